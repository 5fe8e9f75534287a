//! Checks which messages a node may send: only after its handshakes, and only as an answer where one is required.

use super::{Invariant, Ledger, NodeView};
use crate::{machines::master::Master, oracle::quorum::is_quorum};
use quorate_core::{
    contract::Timing,
    limits::LAST_RESORT,
    raft::{Raft, Role, membership::Membership},
    types::{NodeId, Time},
};
use quorate_proto::v1::envelope::Body;

/// The most empty appends to one peer between two heartbeats. A link that delivers the answers of several seconds at once can
/// cause hundreds.
const EMPTY_APPENDS: u32 = 2_000;

/// A message of a node.
#[derive(Clone, Copy)]
pub(super) struct Said<'a> {
    /// The sender.
    pub(super) master: &'a Master,
    /// The time by its own clock.
    pub(super) now: Time,
    pub(super) timing: &'a Timing,
    /// The receiver.
    pub(super) to: NodeId,
}

impl NodeView {
    pub(super) fn greets_first(
        &mut self,
        ledger: &mut Ledger,
        said: Said<'_>,
        body: &Body,
        past: &[Membership],
    ) {
        if self.speaking || matches!(body, Body::Hello(_) | Body::Denied(_)) {
            return;
        }
        self.speaking = true;
        let Said { master, to, .. } = said;
        // A node that joins or founds a cluster has made no promises yet, so it needs no handshakes.
        if master.joined_in == Some(master.run) {
            return;
        }
        let Some(own) = master.node.as_ref().map(|node| node.raft().membership()) else { return };
        let heard = |place: usize| {
            place == usize::from(master.place) || self.greeted.contains(&NodeId(place as u64 + 1))
        };
        // Its peers may have told it about newer members than it has applied, and these may have changed since.
        let greeted = is_quorum(own, heard) || past.iter().any(|members| is_quorum(members, heard));
        ledger.check(Invariant::GreetsFirst, greeted, || {
            format!(
                "node {} sends {body:?} to {to} after the handshakes of {:?}; the voters are {own}",
                master.id, self.greeted
            )
        });
    }

    /// Checks an append without entries.
    pub(super) fn sends_nothing(&mut self, ledger: &mut Ledger, Said { master, now, timing, to }: Said<'_>) {
        let (since, count) = self.idle.entry(to).or_insert((now, 0));
        if now.since(*since) > timing.heartbeat {
            (*since, *count) = (now, 0);
        }
        *count += 1;
        ledger.check(Invariant::Storm, *count <= EMPTY_APPENDS, || {
            format!(
                "node {} sends {count} appends without entries to {to} in {:?}",
                master.id, timing.heartbeat
            )
        });
    }

    /// Checks a pre-vote that nobody asked the node for.
    pub(super) fn stands(&self, ledger: &mut Ledger, Said { master, now, timing, .. }: Said<'_>) {
        let members = master.node.as_ref().and_then(|node| node.state().members());
        let priority = members.and_then(|it| it.get(master.id)).map_or(0, |it| it.priority);
        // A message of an older term does not come from the present leader.
        let own = master.node.as_ref().map(|node| node.raft().term());
        let led = self.led.filter(|(term, _)| Some(*term) == own);
        // A reset connection shortens the waits.
        let least = timing.election_min * (LAST_RESORT / 2);
        let alone = led.is_none_or(|(_, at)| now.since(at) >= least);
        ledger.check(Invariant::AvoidedStands, priority >= 0 || alone, || {
            format!(
                "node {} has priority {priority}, and stands {:?} after it heard its leader",
                master.id,
                led.map(|(_, at)| now.since(at))
            )
        });
    }

    pub(super) fn grants_pre_vote(&self, ledger: &mut Ledger, said: Said<'_>, raft: &Raft) {
        let Said { master, now, timing, to } = said;
        let follows = raft.role() == Role::Follower && raft.leader().is_some();
        let led = self.led.filter(|(term, _)| follows && *term == raft.term());
        let quiet = led.is_none_or(|(_, at)| now.since(at) >= timing.election_min);
        ledger.check(Invariant::PreVoteQuiet, quiet, || {
            format!(
                "node {} grants a pre-vote to {to}; it heard leader {:?} of term {} {:?} ago, and {:?} is the least",
                master.id,
                raft.leader(),
                raft.term(),
                led.map(|(_, at)| now.since(at)),
                timing.election_min
            )
        });
    }

    pub(super) fn refuses_vote(&self, ledger: &mut Ledger, Said { master, to, .. }: Said<'_>, raft: &Raft) {
        let on_disk = master.disk.image.hard_state;
        let asked = self.vote_asked == Some((to, raft.term()));
        // If the log has an entry of this term, the node has accepted its leader, possibly before a restart.
        let led = self.led.is_some_and(|(term, _)| term == raft.term())
            || raft.term_at(raft.last_index()) == Some(raft.term());
        let given = on_disk.term == raft.term() && on_disk.vote == Some(to);
        ledger.check(Invariant::VoteRepeated, !(asked && given && !led && raft.has_vote()), || {
            format!("node {} refuses a vote to {to}; on its disk: {on_disk:?}", master.id)
        });
    }
}
