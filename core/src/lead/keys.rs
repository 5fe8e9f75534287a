//! Decides when the leases of keys are ended, and when the history of keys is compacted.

use crate::{
    limits::{
        COMPACTION_DELAY_MS, COMPACTION_PERIOD_MS, COMPACTION_STEPS, KEY_LEASE_CLOCK_MS, KEY_LEASE_GRACE_MS,
    },
    state::{Space, State},
    types::{ClusterTime, Revision},
};
use quorate_proto::v1::key_limits::History;
use std::collections::VecDeque;

/// What a leader remembers to end leases and to compact the history.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    /// No lease is ended before this time.
    spared_until: ClusterTime,
    /// The revisions at some past times, the oldest first.
    samples: VecDeque<(ClusterTime, Revision)>,
    /// How much history is kept if no operator has said otherwise, in bytes.
    history_bytes: u64,
}

impl Keys {
    pub(super) const fn new(history_bytes: u64) -> Self {
        Self { spared_until: ClusterTime(0), samples: VecDeque::new(), history_bytes }
    }

    /// Holds back expiries after no keep-alive could get through for `unreachable_ms`, so that their senders can try again.
    pub(super) fn spare(&mut self, time: ClusterTime, unreachable_ms: u64) {
        self.spared_until = self.spared_until.max(time.plus_ms(unreachable_ms.min(KEY_LEASE_GRACE_MS)));
    }

    pub(super) const fn spared_until(&self) -> ClusterTime {
        self.spared_until
    }

    /// Whether a lease has expired, or the log needs a fresh time stamp: the next leader counts on from the last entry's time.
    pub(super) fn is_expiry_due(&self, time: ClusterTime, state: &State) -> bool {
        let is_idle = state.time().plus_ms(KEY_LEASE_CLOCK_MS) <= time;
        // Otherwise no time would pass for leases under leaders that each last less than that period.
        let is_idle = is_idle || state.time() < self.spared_until;
        time >= self.spared_until && state.next_key_lease_end().is_some_and(|ends| ends < time || is_idle)
    }

    /// The revision up to which the history is to be compacted now, if any.
    pub(super) fn compaction_due(&mut self, time: ClusterTime, state: &State) -> Option<Revision> {
        let history = state.store(Space::User).history();
        let wanted = match state.key_limits().history {
            Some(History::Everything(_)) => None,
            Some(History::AgeMs(age)) => self.revision_before(age, time, history.revision),
            // Counted from an older revision: under load, a few revisions are too short a time for a watch to come back.
            Some(History::Revisions(kept)) => self
                .revision_before(COMPACTION_PERIOD_MS, time, history.revision)
                .map(|it| Revision(it.0.saturating_sub(kept))),
            None => {
                let limit = if state.out_of_space().is_some() { 0 } else { self.history_bytes };
                let old = self.revision_before(COMPACTION_DELAY_MS, time, history.revision);
                old.filter(|_| history.bytes() > limit)
                    .map(|old| old.min(history.leaving(limit - limit / COMPACTION_STEPS)))
            }
        };

        wanted
            .filter(|it| *it > history.compacted)
            .or_else(|| history.has_garbage().then_some(history.compacted))
    }

    /// A revision that is at least `age_ms` old. Samples the present revision for later calls.
    fn revision_before(&mut self, age_ms: u64, time: ClusterTime, revision: Revision) -> Option<Revision> {
        if self.samples.back().is_none_or(|(at, _)| at.plus_ms(age_ms / COMPACTION_STEPS) < time) {
            self.samples.push_back((time, revision));
        }

        let old = self.samples.partition_point(|(at, _)| at.plus_ms(age_ms) <= time);
        self.samples.drain(..old.checked_sub(1)?);
        self.samples.front().map(|(_, revision)| *revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::{Command, Proposal},
        level::KEYS_LEVEL,
        state::ApplyContext,
    };
    use quorate_proto::{
        etcd::{LeaseGrantRequest, PutRequest, TxnRequest},
        v1 as pb,
    };

    fn apply(state: &mut State, command: Command) {
        let proposal = Proposal { time: ClusterTime(0), wall_ms: 0, request: None, command };
        state.apply(&ApplyContext { index: state.index().next() }, proposal);
    }

    fn call(request: impl Into<pb::KeysRequest>) -> Command {
        Command::Keys { request: Box::new(request.into()), once: false }
    }

    fn after(first: Command) -> State {
        let mut state = State::default();
        [Command::SetLevel { level: KEYS_LEVEL }, first].into_iter().for_each(|it| apply(&mut state, it));
        state
    }

    #[test]
    fn the_leader_keeps_as_much_history_as_it_is_told() {
        // A revision of 100 bytes each second.
        for (history, kept) in [
            (None, 44..=50),
            (Some(History::AgeMs(100_000)), 100..=111),
            (Some(History::Revisions(200)), 210..=212),
            (Some(History::Everything(true)), 501..=501),
        ] {
            let mut state = after(call(pb::KeyLimits { history, ..Default::default() }));
            let mut keys = Keys::new(5_000);
            for second in 0..500 {
                apply(&mut state, call(TxnRequest::of(PutRequest::of("a", vec![0; 66]))));
                while let Some(revision) = keys.compaction_due(ClusterTime(second * 1_000), &state) {
                    apply(&mut state, Command::CompactKeys { revision });
                }
            }
            let found = state.revision().0 - state.key_status().compacted.0;
            assert!(kept.contains(&found) && keys.samples.len() < 13, "{history:?} keeps {found}");
        }
    }

    #[test]
    fn a_new_leader_writes_the_time_as_soon_as_it_may_end_leases() {
        let state = after(call(LeaseGrantRequest { id: 1, ttl: 3_600 }));
        let mut keys = Keys::new(0);
        keys.spare(ClusterTime(0), u64::MAX);

        let due = |ms| keys.is_expiry_due(ClusterTime(ms), &state);
        assert!(due(KEY_LEASE_GRACE_MS) && !due(KEY_LEASE_GRACE_MS - 1));
    }

    #[test]
    fn an_idle_log_gets_the_time_while_a_lease_runs() {
        let state = after(call(LeaseGrantRequest { id: 1, ttl: 3_600 }));
        let keys = Keys::new(0);
        let due = |ms, state| keys.is_expiry_due(ClusterTime(ms), state);
        assert!(due(KEY_LEASE_CLOCK_MS, &state) && !due(KEY_LEASE_CLOCK_MS - 1, &state));
        assert!(!keys.is_expiry_due(ClusterTime(KEY_LEASE_CLOCK_MS), &State::default()));
    }
}
