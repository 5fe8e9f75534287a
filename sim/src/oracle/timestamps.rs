//! Checks the timestamps that clients get: against each other, and against those that leaders put into entries.

pub use super::stamps::Stamps;

use super::{Invariant, Ledger, Reference, stamps::newest_before};
use quorate_core::{
    limits::TIMESTAMP_WINDOW_MS,
    state::State,
    types::{Index, Timestamp},
};
use quorate_proto::v1::{self as pb, client_reply::Body};
use std::collections::BTreeMap;

/// The timestamps that were given, as clients saw it.
#[derive(Default)]
pub struct Timestamps {
    /// The end of each block, by its first timestamp.
    blocks: BTreeMap<u64, u64>,
    /// Above all timestamps that were answered up to a time, by that time in nanoseconds.
    above: BTreeMap<u64, u64>,
}

impl Timestamps {
    /// Checks that timestamps and entries are in the order of real time: what was asked for at `call` is below nothing that was
    /// answered or committed before. `index`: the entry of the answer, if that is known.
    pub fn check_entries(
        &self,
        ledger: &mut Ledger,
        reference: &Reference,
        call: u64,
        reply: &Body,
        index: Index,
    ) {
        if reference.state.level_record().lowered_at > 0 {
            return;
        }

        let own = match reply {
            Body::AllocateTimestamps(reply) => Some(reply.first),
            Body::AssignSegments(_) | Body::DropCollection(_) | Body::DropPartition(_) => {
                reference.stamps.by_index.get(&index).copied()
            }
            _ => None,
        };
        let Some(own) = own else { return };

        let given = newest_before(&self.above, call);
        let committed = newest_before(&reference.stamps.highest, call);
        ledger.check(Invariant::TimestampOrder, own >= given.max(committed), || {
            format!(
                "{reply:?} is at {own}; before it was asked for, {given} was given, and {committed} committed"
            )
        });
    }

    /// Whether a state's bound was raised after this time, in nanoseconds: no earlier one reaches so far.
    pub(crate) fn was_raised_since(&self, time: u64, state: &State) -> bool {
        self.above.range(time..).next().is_some_and(|(_, given)| {
            state.timestamp_bound().unix_ms() > Timestamp(*given).unix_ms() + TIMESTAMP_WINDOW_MS * 11 / 10
        })
    }

    /// Checks an answer to a request that was first sent at `call`, in nanoseconds. `state`: as of the newest committed entry.
    pub fn answered(&mut self, ledger: &mut Ledger, state: &State, call: u64, reply: &Body) {
        let &Body::AllocateTimestamps(pb::AllocateTimestampsReply { first, count }) = reply else { return };
        // On the way to a lower feature level, a cluster forgets which timestamps were given.
        if state.level_record().lowered_at > 0 {
            return;
        }
        let end = first + u64::from(count);
        let other = self.blocks.range(..end).next_back().filter(|(_, other)| **other > first);
        ledger.check(Invariant::TimestampOnce, other.is_none() && count > 0, || {
            format!("{first} to {end} are given, and {other:?} were given before")
        });
        let bound = state.timestamp_bound().0;
        ledger.check(Invariant::TimestampBound, end <= bound, || {
            format!("{first} to {end} are given, and the bound is {bound}")
        });
        let before = newest_before(&self.above, call);
        ledger.check(Invariant::TimestampOrder, first >= before, || {
            format!("{first} is given; when it was asked for, all below {before} had been given")
        });
        self.blocks.insert(first, end);
        let highest = self.above.last_key_value().map_or(0, |(_, above)| *above);
        self.above.insert(ledger.time, highest.max(end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::{
        command::{LogCommand, LogProposal},
        level::TIMESTAMPS_LEVEL,
        state::ApplyContext,
        types::ClusterTime,
    };

    fn violated(answers: &[(u64, u64, u64, u32)]) -> Option<Invariant> {
        let (mut ledger, mut given) = (Ledger::default(), Timestamps::default());
        let mut state = State::default();
        let level = LogCommand::SetLevel { level: TIMESTAMPS_LEVEL };
        for (index, command) in [(1, level), (2, LogCommand::RaiseTimestampBound { until_ms: 1 })] {
            let proposal = LogProposal::new(ClusterTime(0), 0, command);
            state.apply_proposal(&ApplyContext { index: Index(index) }, proposal);
        }
        for &(call, time, first, count) in answers {
            ledger.time = time;
            given.answered(
                &mut ledger,
                &state,
                call,
                &Body::AllocateTimestamps(pb::AllocateTimestampsReply { first, count }),
            );
        }
        ledger.first_violation().map(|violation| violation.rule)
    }

    #[test]
    fn blocks_that_overlap_and_blocks_below_older_answers_are_noticed() {
        assert_eq!(violated(&[(1, 2, 10, 5), (3, 4, 15, 1)]), None);
        assert_eq!(violated(&[(1, 2, 10, 5), (3, 4, 14, 1)]), Some(Invariant::TimestampOnce));
        assert_eq!(violated(&[(1, 2, 14, 1), (3, 4, 10, 5)]), Some(Invariant::TimestampOnce));
        assert_eq!(violated(&[(1, 2, 20, 1), (3, 4, 10, 5)]), Some(Invariant::TimestampOrder));
        // They were asked for at the same time.
        assert_eq!(violated(&[(1, 3, 20, 1), (2, 4, 10, 5)]), None);
        assert_eq!(violated(&[(1, 2, 1 << 18, 1)]), Some(Invariant::TimestampBound));
    }
}
