//! Decides whether a directory may be replaced by an older copy at this moment.
//!
//! A master that forgets acknowledged entries or a vote can break Raft's guarantees alone: with its vote, a majority may
//! elect a leader that lacks a committed entry. The core refuses such a directory its vote as soon as a peer reports the
//! contradiction, but that peer may be down. So an old copy is restored, or data is lost after a false sync, only while
//! the other masters have everything that would be forgotten. Then nothing is lost even if nobody notices. This is
//! checked on the disks themselves, so it works with any other faults in the plan.

use super::World;
use crate::{
    common::endpoint::Endpoint,
    machines::{disk::Image, master::Master},
    oracle::{Invariant, quorum::is_quorum},
};
use quorate_core::{
    Input,
    raft::Role,
    types::{Index, NodeId, StorageId, Term},
};
use quorate_proto::v1::{self as pb, envelope::Body};
use std::collections::BTreeSet;

/// What a data directory has promised a master since that one started.
pub(super) struct Promised {
    run: u64,
    storage: StorageId,
    /// The term, and the highest index in that term.
    up_to: (Term, Index),
}

impl World {
    /// Whether the cluster has begun everywhere, which means that every directory contains the voters.
    pub(super) fn known_to_all(&self) -> bool {
        let known = |place: usize, master: &Master| {
            master.wiped || !master.disk.image.voters.is_empty() || !self.is_member(place)
        };
        let founders = self.masters.iter().enumerate().take(self.plan.masters.founding());
        founders.into_iter().all(|(place, master)| known(place, master))
    }

    /// Whether this master may start from `older` without breaking a promise.
    pub(super) fn may_forget(&self, at: usize, older: &Image) -> bool {
        let master = &self.masters[at];
        let now = &master.disk.image;
        let promised = now.hard_state;
        if !self.known_to_all() || older.voters.is_empty() || master.wiped || master.gone {
            return false;
        }
        // It could lead a second time in a term in which others have voted for it.
        if promised.vote == Some(master.id) {
            return false;
        }
        if self.changes_members() && self.change_pending() {
            return false;
        }
        let mut holders = BTreeSet::new();
        for (place, other) in self.masters.iter().enumerate() {
            if place == at || other.wiped || other.gone || !self.is_member(place) {
                continue;
            }
            let hard_state = other.disk.image.hard_state;
            if hard_state.term < promised.term {
                return false;
            }
            // Another candidate may still request the vote that it would then give a second time.
            let asks = other.node.as_ref().is_some_and(|node| {
                node.raft().term() == promised.term && node.raft().role() == Role::Candidate
            });
            let rival = asks || (hard_state.term == promised.term && hard_state.vote == Some(other.id));
            if rival && promised.vote.is_some_and(|vote| vote != other.id) {
                return false;
            }
            let reliable = other.intact() && !self.damageable.masters.contains(&(place as u8));
            if reliable && other.disk.image.holds(now.last()) {
                holders.insert(place);
            }
        }
        self.in_force().into_iter().all(|voters| is_quorum(voters, |place| holders.contains(&place)))
    }

    /// The data directory with which a master knows another one.
    fn known_storage(&self, at: usize, peer: NodeId) -> Option<StorageId> {
        self.masters[at].node.as_ref()?.identity().known().get(&peer).copied()
    }

    /// Checks that a master reports to a damageable one what that has promised.
    pub(super) fn promises(&mut self, at: usize, envelope: &pb::Envelope) {
        let Some(Body::Hello(hello)) = &envelope.body else { return };
        let Some(place) = envelope.to.checked_sub(1).and_then(|place| u8::try_from(place).ok()) else {
            return;
        };
        let Some(promised) = self.promised.get(&(at as u8, place)) else { return };
        let master = &self.masters[at];
        // What a directory has promised does not bind the one that replaced it.
        let knows = self.known_storage(at, NodeId(envelope.to)) == Some(promised.storage);
        let told = (Term(hello.seen_term), Index(hello.seen_index));
        let kept = promised.run != master.run || !knows || told >= promised.up_to;
        self.ledger.check(Invariant::NoVoteWiped, kept, || {
            let to = envelope.to;
            format!("node {} tells {to} that it promised {told:?}; it was {:?}", at + 1, promised.up_to)
        });
    }

    /// Checks that a node that was told about its outdated directory does not take part any more.
    pub(super) fn check_outdated_is_quiet(&mut self, at: usize) {
        let master = &self.masters[at];
        let votes = master.node.as_ref().is_some_and(|node| node.raft().has_vote());
        self.ledger.check(Invariant::NoVoteWiped, !votes || master.caught != master.run, || {
            format!("node {} was told that it went back in time, and takes part", at + 1)
        });
    }

    /// Delivers a message to a master. If the message shows that the master has promised more than it knows, it must not take part any
    /// more.
    pub(super) fn hears(&mut self, at: usize, envelope: pb::Envelope) {
        let from = envelope.from.saturating_sub(1) as u8;
        let master = &self.masters[at];
        let steps_now = master.pauses == 0 && master.steps.is_empty() && master.busy_until <= self.time;
        let votes = |world: &Self| world.masters[at].node.as_ref().is_some_and(|node| node.raft().has_vote());
        let term = Term(envelope.term);
        let promise = match &envelope.body {
            Some(Body::AppendReply(reply)) if reply.accepted => Some((term, Index(reply.index))),
            Some(Body::VoteReply(reply)) if reply.granted => Some((term, Index(0))),
            Some(Body::HeartbeatAnswer(answer)) if answer.verified_index > 0 => {
                Some((term, Index(answer.verified_index)))
            }
            _ => None,
        };
        // A delayed greeting may speak of the directory that this one replaced.
        let of_another = |it: &pb::VoterStorage| it.node == master.id.0 && it.storage != master.storage.0;
        let told = match &envelope.body {
            Some(Body::Hello(hello))
                if master.rolled && !hello.empty && steps_now && !hello.voters.iter().any(of_another) =>
            {
                Some((Term(hello.seen_term), Index(hello.seen_index)))
            }
            _ => None,
        };
        let held = master.node.as_ref().map(|node| (node.raft().term(), node.raft().held_index()));
        // A message from a replaced directory may still arrive, and does not count.
        let said = (NodeId(envelope.from), StorageId(envelope.storage));
        let is_current = || {
            self.known_storage(at, said.0) == Some(said.1)
                && self.masters.get(usize::from(from)).is_some_and(|it| it.storage == said.1)
        };
        let counts = promise
            .filter(|_| steps_now && self.damageable.masters.contains(&from) && is_current() && votes(self));
        let run = master.run;
        self.step_master(at, Input::Peer(Box::new(envelope)));
        if let Some(promise) = counts {
            let same = |known: &&Promised| known.run == run && known.storage == said.1;
            let before = self.promised.get(&(at as u8, from)).filter(same).map(|known| known.up_to);
            let up_to = before.map_or(promise, |before| before.max(promise));
            self.promised.insert((at as u8, from), Promised { run, storage: said.1, up_to });
        }
        if let (Some(told), Some(held)) = (told, held) {
            let forgot = told.0 > held.0 || (told.0 == held.0 && told.1 > held.1);
            self.ledger.check(Invariant::NoVoteWiped, !forgot || !votes(self), || {
                format!("node {} holds {held:?}, hears that it promised {told:?}, and takes part", at + 1)
            });
            if forgot {
                self.masters[at].caught = run;
                self.line(Endpoint::Master(at as u8), "forgot", || format!("{told:?}, holds {held:?}"));
            }
        }
    }
}
