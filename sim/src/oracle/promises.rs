//! Read leases: a leader may answer a read or a keep-alive without a round of heartbeats only while a majority of the voters has
//! promised to elect nobody else. The promises are taken from the messages and clocks of the voters, not from what the leader believes.

pub use crate::machines::bookkeeping::Asked;

use super::{Invariant, Ledger, quorum::is_quorum};
use crate::{machines::master::Master, metrics::situation::Situation};
use quorate_core::{
    Input,
    contract::Timing,
    raft::Role,
    types::{NodeId, Term, Time},
};
use quorate_proto::v1::{self as pb, envelope::Body};
use std::collections::BTreeSet;

/// What one master has said, and was told.
#[derive(Clone, Copy, Debug, Default)]
struct Promise {
    /// It has promised to elect nobody before this time of its own clock.
    until: Time,
    /// The term of the leader that has the promise.
    term: Term,
    /// The run and the term in which it told another one to take over: that message may arrive at any time.
    told: Option<(u64, Term)>,
    /// Answers to heartbeats that it has taken, and those of leaders to what it has asked them.
    answers: u64,
    /// The term in which it led when a former leader's answer came, to a request that it had passed on as a follower.
    relayed: Option<Term>,
}

/// The rules' memory.
#[derive(Default)]
pub struct Promises {
    promises: Vec<Promise>,
    /// A voter, a term, and a candidate to which the leader hands over: it may have the vote in spite of a promise. A term has
    /// several if a successor hears late of a hand-over that was given up.
    handed: BTreeSet<(NodeId, Term, NodeId)>,
}

impl Promises {
    fn promise(&mut self, master: &Master) -> &mut Promise {
        let place = usize::from(master.place);
        if self.promises.len() <= place {
            self.promises.resize(place + 1, Promise::default());
        }
        &mut self.promises[place]
    }

    /// A node takes an input.
    pub fn takes(&mut self, master: &Master, input: &Input) {
        let (Input::Peer(envelope), Some(node)) = (input, &master.node) else { return };
        let from = NodeId(envelope.from);
        let term = Term(envelope.term);
        let raft = node.raft();
        let follows = raft.role() == Role::Follower && raft.leader() == Some(from) && raft.term() == term;
        let promise = self.promise(master);
        match &envelope.body {
            Some(Body::HeartbeatAnswer(_)) => promise.answers += 1,
            // It may be elected before it has answered a read that its leader has confirmed.
            Some(Body::ForwardReply(_)) if raft.role() != Role::Leader => promise.answers += 1,
            Some(Body::ForwardReply(_)) => promise.relayed = Some(raft.term()),
            Some(Body::Vote(vote)) if vote.handed => _ = self.handed.insert((master.id, term, from)),
            // The leader that has the promise gives it back.
            Some(Body::TimeoutNow(_)) if follows => promise.until = Time(0),
            _ => {}
        }
    }

    /// A node sends a message.
    pub fn sends(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        now: Time,
        envelope: &pb::Envelope,
        timing: &Timing,
    ) {
        let to = NodeId(envelope.to);
        let term = Term(envelope.term);
        // A directory that was lost, or went back in time, has forgotten its promises.
        let forgot = master.wiped || master.rolled;
        let promise = self.promise(master);
        let until = promise.until;
        let promised = promise.term;
        let free = now >= until || term <= promised || forgot;
        match &envelope.body {
            Some(Body::HeartbeatAnswer(answer)) if answer.lease > 0 => {
                promise.until = until.max(now + timing.election_min);
                promise.term = term;
            }
            Some(Body::TimeoutNow(_)) => promise.told = Some((master.run, term)),
            Some(Body::VoteReply(reply)) if reply.granted => {
                let successors = self.handed.iter().filter(|it| (it.0, it.1) == (master.id, term));
                if !free && successors.count() > 1 {
                    ledger.reach(Situation::TwoSuccessors);
                }

                let holds = free || self.handed.contains(&(master.id, term, to));
                ledger.check(Invariant::PromiseKept, holds, || {
                    format!(
                        "node {} votes for {to} in term {term} at {now:?}; it has promised the leader of term {promised} to vote \
                         for nobody until {until:?}",
                        master.id
                    )
                });
            }
            Some(Body::Vote(vote)) if !vote.handed => {
                ledger.check(Invariant::PromiseKept, free, || {
                    format!(
                        "node {} stands in term {term} at {now:?}; it has promised the leader of term {promised} to vote for \
                         nobody until {until:?}",
                        master.id
                    )
                });
            }
            _ => {}
        }
    }

    /// A request arrives at a node. `time`: the true one.
    #[must_use]
    pub fn asked(&self, masters: &[Master], at: usize, time: u64) -> Asked {
        let Some(node) = &masters[at].node else { return Asked::default() };
        let own = self.promises.get(at).copied().unwrap_or_default();
        let term = node.raft().term();
        // A hand-over ends the promises of the others. The only voter needs none.
        let told = own.told == Some((masters[at].run, term));
        let promises = |place: usize| {
            let promise = self.promises.get(place).copied().unwrap_or_default();
            let in_time = masters.get(place).is_some_and(|it| it.clock.local(time) < promise.until);
            place == at || (!told && promise.term == term && in_time)
        };
        let alone = is_quorum(node.raft().membership(), promises);
        Asked { answers: own.answers, alone, followed: node.raft().role() == Role::Follower }
    }

    /// A leader answers a request that only a leader may answer. Without an answer to a heartbeat since the request came, it relies on
    /// promises: of the voters of that time, or of those that are left since.
    pub fn answered(
        &self,
        ledger: &mut Ledger,
        (masters, at, time): (&[Master], usize, u64),
        asked: Asked,
        reply: &pb::ClientReply,
    ) {
        if asked.followed {
            ledger.reach(Situation::ElectedWhileReading);
        }

        let own = self.promises.get(at).copied().unwrap_or_default();
        let term = masters[at].node.as_ref().map(|node| node.raft().term());
        if asked.followed && own.relayed.is_some() && own.relayed == term {
            return ledger.reach(Situation::RelayedAsLeader);
        }

        let holds = asked.alone || own.answers > asked.answers || self.asked(masters, at, time).alone;
        ledger.check(Invariant::LeaseTrue, holds, || {
            format!(
                "leader {} answers {:?} without having asked anybody; no majority has promised to elect nobody else",
                at + 1,
                reply.body
            )
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Limits, generate};
    use core::time::Duration;

    const SECOND: u64 = 1_000_000_000;

    fn envelope(to: u64, term: u64, body: Body) -> pb::Envelope {
        pb::Envelope { from: 1, to, term, body: Some(body), ..pb::Envelope::default() }
    }

    /// What comes of a vote in term 6, so many seconds after a promise to the leader of term 5 that lasts for two.
    fn votes(after: u64, handed: &[(u64, u64)]) -> bool {
        let master = Master::new(0, &generate(1, &Limits::default()).masters);
        let mut promises = Promises::default();
        let mut ledger = Ledger::default();
        let timing = Timing { election_min: Duration::from_secs(2), ..Timing::default() };
        let promise = pb::HeartbeatAnswer { lease: 7, ..pb::HeartbeatAnswer::default() };
        let promise = envelope(2, 5, Body::HeartbeatAnswer(promise));
        promises.sends(&mut ledger, &master, Time(SECOND), &promise, &timing);
        promises.handed.extend(handed.iter().map(|&(node, term)| (master.id, Term(term), NodeId(node))));
        let vote = pb::VoteReply { granted: true, ..pb::VoteReply::default() };
        let now = Time((1 + after) * SECOND);
        promises.sends(&mut ledger, &master, now, &envelope(3, 6, Body::VoteReply(vote)), &timing);
        ledger.violation.is_none()
    }

    #[test]
    fn a_promise_to_a_leader_allows_a_vote_only_later_or_for_its_successor() {
        assert!(!votes(1, &[]) && votes(2, &[]));
        assert!(votes(1, &[(3, 6)]) && !votes(1, &[(4, 6)]) && !votes(1, &[(3, 5)]));
        assert!(votes(1, &[(3, 6), (4, 6)]));
    }
}
