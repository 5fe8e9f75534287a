//! Replicas whose states are compared: a master whose state seems to differ takes no part, and an operator restarts it.
//!
//! Only the hash that a master computes at an agreed index is wrong (fault point `hash-wrong`). Its answers stay correct, and
//! after a restart it has the same state as the others, from its log. So this tests the rules about which masters continue, and
//! which do not.

use super::World;
use crate::{
    common::{endpoint::Endpoint, event::Event, time::MILLISECOND, wire},
    machines::master::Master,
    metrics::{marks::SimMark, situation::Situation},
    oracle::{Invariant, answers::is_stale_read, quorum::is_quorum},
};
use quorate_core::{
    Input, Node,
    command::{LogCommand, LogProposal},
    point::FaultPoint,
    raft::Role,
    types::{Index, NodeId, Term},
};
use quorate_proto::v1::{self as pb, client_reply::Body, envelope::Body as Peer};
use std::collections::BTreeMap;

/// The hashes that a leader was told: its run, its term and the index that it asks about, and the hash of each member, by
/// its node and its data directory.
pub(super) type ReportedHashes = ((u64, u64, u64), BTreeMap<(u64, u64), Vec<u8>>);

/// Since when a leader has known that a member differs without raising an alarm, with its term and the member.
pub(super) type MissingAlarm = (u64, (Term, NodeId));

/// The time until a master that takes no part is restarted.
const AGAIN_AFTER: u64 = 100 * MILLISECOND;

impl World {
    pub(super) fn wrong_state(&mut self, fault: usize, at: usize) -> bool {
        self.masters[at].activate_point(fault, FaultPoint::HashWrong, 1);
        self.switch_point(at, FaultPoint::HashWrong);
        self.wronged.insert(at);
        true
    }

    /// Whether this master takes no part because its state seems to differ. If it has just noticed that, checks that there is a reason.
    pub(super) fn check_divergence(&mut self, at: usize) -> bool {
        let master = &self.masters[at];
        let Some((node, divergence)) = master.node.as_ref().and_then(|node| Some((node, node.divergence()?)))
        else {
            return false;
        };
        let mark = match (divergence.decided, master.led) {
            (false, _) => SimMark::StateUndecided,
            (true, true) => SimMark::StateLeaderDiffered,
            (true, false) => SimMark::StateDiffered,
        };
        self.marks.hit(mark);
        self.marks.hit_if(self.settling, SimMark::StateFoundLate);
        let own = node.raft().checkpoint_at(divergence.index).map(|(_, hash)| hash);
        let right = self.oracles.as_ref().and_then(|it| it.reference.hash_at(divergence.index));
        let differs = own.is_some() && right.is_some() && own != right;
        let reason = match divergence.decided {
            true => differs || !self.can_know() || self.oracles.is_none(),
            false => !self.wronged.is_empty(),
        };
        self.ledger.check(Invariant::StateJudged, reason, || {
            format!(
                "node {} takes no part: {divergence:?}; it has {own:x?}, the log gives {right:x?}; wrong: {:?}",
                at + 1,
                self.wronged
            )
        });
        true
    }

    /// Whether masters with wrong hashes are a minority. Otherwise it cannot be known which hash is right.
    fn can_know(&self) -> bool {
        let fewer = |voters: usize| 2 * self.wronged.len() < voters;
        self.in_force().into_iter().all(|it| fewer(it.all_voters().count()))
    }

    /// A leader is about to receive the hash of a member at an agreed index.
    pub(super) fn note_state_hash(&mut self, at: usize, input: &Input) {
        let Input::Peer(envelope) = input else { return };
        let Some(Peer::HeartbeatAnswer(answer)) = &envelope.body else { return };
        let master = &self.masters[at];
        let Some(raft) = master.node.as_ref().map(Node::raft) else { return };
        let leads = raft.role() == Role::Leader && raft.term().0 == envelope.term;
        let asked = raft.asked_index().is_some_and(|index| index.0 == answer.hash_index);
        if !leads || !asked || answer.hash.is_empty() {
            return;
        }

        let is_replaced = |it: &Master| it.id.0 == envelope.from && it.storage.0 != envelope.storage;
        if self.masters.iter().any(is_replaced) {
            return self.ledger.reach(Situation::HashOfReplaced);
        }

        // The leader counts only members, with the directories that it knows.
        let heard = self.masters.iter().find(|it| it.id.0 == envelope.from).is_some_and(|it| {
            it.intact()
                && self.is_member(usize::from(it.place))
                && raft.membership().members().any(|node| node == it.id)
        });
        if !heard {
            return;
        }
        let question = (master.run, envelope.term, answer.hash_index);
        let told = self.reported_hashes.entry(at).or_default();
        if told.0 != question {
            *told = (question, BTreeMap::new());
        }
        // A repeated hash does not trigger a comparison. If the members have changed since, the leader's next period does.
        let hash = answer.hash.to_vec();
        if told.1.insert((envelope.from, envelope.storage), hash.clone()).is_none_or(|before| before != hash)
        {
            self.takes_answer = Some(raft.membership().clone());
        }
    }

    /// Checks that a leader compares states as soon as it has the hash of a majority.
    fn check_judgement(&mut self, at: usize) {
        let Some(membership) = self.takes_answer.take() else { return };
        let master = &self.masters[at];
        let Some(raft) = master.node.as_ref().map(Node::raft) else { return };
        let Some(((run, term, index), hashes)) = self.reported_hashes.get(&at) else { return };
        let same = (*run, *term) == (master.run, raft.term().0) && raft.role() == Role::Leader;
        let judged = raft.judged().is_some_and(|judged| judged.index.0 >= *index);
        let Some((_, own)) = raft.checkpoint_at(Index(*index)).filter(|_| same && !judged) else { return };
        let own = own.0.to_le_bytes().to_vec();

        // What a directory has said does not speak for the one that replaces it.
        let directories = Vec::from_iter(self.masters.iter().map(|it| (it.id.0, it.storage.0)));
        if hashes.keys().any(|told| !directories.contains(told)) {
            self.ledger.reach(Situation::ReplacedAfterItsHash);
        }

        let has = |hash: &[u8], place: usize| match directories.get(place).and_then(|it| hashes.get(it)) {
            Some(told) => told == hash,
            None => place == at && own == hash,
        };
        let majority =
            hashes.values().chain([&own]).any(|hash| is_quorum(&membership, |place| has(hash, place)));
        self.ledger.check(Invariant::StateJudged, !majority, || {
            format!("node {} leads, and says nothing of what a majority has at {index}", at + 1)
        });
    }

    /// Checks after a step that the hash which a leader considers right is that of its own state.
    pub(super) fn check_leader_hash(&mut self, at: usize) {
        self.check_judgement(at);
        self.check_divergence_alarm(at);
        let Some(raft) = self.masters[at].node.as_ref().map(Node::raft) else { return };
        let Some(judged) = raft.judged().filter(|_| raft.role() == Role::Leader) else { return };
        let own = raft.checkpoint_at(judged.index).map(|(_, hash)| hash);
        let term = raft.term();
        self.ledger.check(Invariant::StateJudged, own.is_none() || own == judged.hash, || {
            format!("node {} leads on with {own:x?}, and says {judged:x?}", at + 1)
        });
        let right = self.oracles.as_ref().and_then(|it| it.reference.hash_at(judged.index));
        if right.is_some() && judged.hash.is_some() && judged.hash != right && !self.can_know() {
            self.misjudged.insert((at, term, judged.index));
        }
    }

    /// Checks that a leader records in its log that a member differs, unless it is transferring its leadership or cannot accept entries.
    fn check_divergence_alarm(&mut self, at: usize) {
        let told = |node: &Node, other: NodeId| {
            let raft = node.raft();
            let about = |index| {
                let proposal = raft.entry(Index(index)).and_then(|entry| wire::proposal(&entry.data));
                matches!(proposal, Some(LogProposal { command: LogCommand::RaiseAlarm { alarm }, caller: None, .. }) if alarm.node == other.0)
            };
            node.state().alarms().any(|alarm| alarm.node == other.0)
                || (node.state().index().0 + 1..=raft.last_index().0).any(about)
        };
        let missing = self.masters[at].node.as_ref().filter(|node| node.raft().role() == Role::Leader);
        let missing = missing.and_then(|node| {
            let member =
                |other: NodeId| node.state().members().is_some_and(|members| members.get(other).is_some());
            let first = node.raft().first_of_term().is_some_and(|first| first <= node.state().index());
            let raft = node.raft();
            let free = first && raft.transferring().is_none() && raft.commit() == raft.last_index();
            let found =
                node.raft().differing().find(|(other, _)| free && member(*other) && !told(node, *other));
            found.map(|(other, _)| (node.raft().term(), other))
        });
        let Some(found) = missing else {
            self.missing_alarms.remove(&at);
            return;
        };
        let time = self.time;
        let (since, before) = *self.missing_alarms.entry(at).or_insert((time, found));
        if before != found {
            self.missing_alarms.insert(at, (time, found));
            return;
        }
        let patience = self.timing.election_max.as_nanos() as u64;
        self.ledger.check(Invariant::StateJudged, time - since <= patience, || {
            format!("node {} leads, knows that node {} differs, and raises no alarm", at + 1, found.1)
        });
    }

    /// Checks the messages of a master that takes no part.
    pub(super) fn check_diverged_sends(&mut self, at: usize, envelope: &pb::Envelope) {
        let Some(divergence) = self.masters[at].divergence else { return };
        // A vote is sent only when it is durable, so it may have been cast before the node knew.
        let is_new_vote = self.masters[at].last_sound_vote < Term(envelope.term);
        let elects = match &envelope.body {
            Some(Peer::PreVote(_) | Peer::Append(_) | Peer::Heartbeat(_)) => true,
            Some(Peer::Vote(_)) => is_new_vote,
            Some(Peer::VoteReply(reply)) => reply.granted && is_new_vote,
            _ => false,
        };
        self.ledger.check(Invariant::DoubterQuiet, !elects, || {
            format!("node {} takes no part ({divergence:?}), and says {:?}", at + 1, envelope.body)
        });
    }

    /// Checks the answers of a master that takes no part.
    pub(super) fn check_diverged_answers(
        &mut self,
        at: usize,
        request: &pb::ClientRequest,
        reply: &pb::ClientReply,
    ) {
        let Some(divergence) = self.masters[at].divergence else { return };
        // It still says what it knows about itself, and where clients find the other masters.
        let serves = is_stale_read(request)
            && !matches!(
                reply.body,
                Some(Body::Refusal(_) | Body::Status(_) | Body::GetLeader(_) | Body::ListMembers(_)) | None
            );
        self.ledger.check(Invariant::DoubterQuiet, !serves, || {
            format!("node {} takes no part ({divergence:?}), and answers {request:?}", at + 1)
        });
    }

    /// Restarts masters that take no part, once their hashes are correct again. If they are right and their leader is wrong, that
    /// alone never helps: the operator, who is told to compare the masters, restarts the leader too.
    pub(super) fn restart_diverged(&mut self) {
        let misjudging = self.misjudging_leader();
        let again = |master: &&Master| {
            let wrong = master.active_points().any(|(point, _)| point == FaultPoint::HashWrong);
            let diverged = master.node.as_ref().is_some_and(|node| node.divergence().is_some());
            (diverged || misjudging == Some(master.place)) && !wrong && !master.outside && master.pauses == 0
        };
        let places: Vec<u8> = self.masters.iter().filter(again).map(|master| master.place).collect();

        for place in places {
            if misjudging == Some(place) {
                self.ledger.reach(Situation::LoneVoterMisjudges);
            }
            self.line(Endpoint::Master(place), "operator", || "starts it again".to_owned());
            self.stop_master(place, false);
            let run = self.masters[usize::from(place)].run;
            self.queue.push(self.time + AGAIN_AFTER, Event::StartMaster { master: place, run });
        }
    }

    /// The leader, if it keeps another master out by its own falsified hash. Only the sole voter has a majority for that.
    fn misjudging_leader(&self) -> Option<u8> {
        let leader = self.leader()?;
        let raft = self.masters[usize::from(leader)].node.as_ref()?.raft();
        let (index, hash) = raft.checkpoint_at(raft.judged()?.index)?;

        // A falsified hash is the right one XOR the node's id. The oracles are not asked, because a run is the same without them.
        let is_kept_out = |master: &Master| {
            master.node.as_ref().is_some_and(|node| {
                let own = node.raft().checkpoint_at(index).map(|(_, own)| own.0);
                node.divergence().is_some() && own == Some(hash.0 ^ u128::from(leader + 1))
            })
        };
        self.masters.iter().any(is_kept_out).then_some(leader)
    }

    /// A master whose hash differs from the leader's at the index that the leader asks about, without an alarm about it.
    pub(super) fn states_differ(&self) -> Option<String> {
        self.find_differing_states(|_| true)
    }

    /// The same, if the leader can know it from the members that it reaches. If it needs others for a majority, and a voter has
    /// lost its hash, the leader waits for the next agreed index, which requires more entries.
    pub(super) fn states_differ_among_reachable(&self) -> Option<String> {
        let leader = self.masters.get(usize::from(self.leader()?))?;
        self.find_differing_states(|master| master.id == leader.id || follows(master, leader.id))
    }

    fn find_differing_states(&self, is_heard: impl Fn(&Master) -> bool) -> Option<String> {
        let leader = self.masters.get(usize::from(self.leader()?)).filter(|leader| !leader.outside)?;
        let (index, hash) = leader.node.as_ref()?.raft().newest_checkpoint()?;
        let differs = |master: &&Master| {
            let own = master.node.as_ref().and_then(|node| node.raft().checkpoint_at(index));
            let counts = !master.outside && master.intact() && self.is_member(usize::from(master.place));
            counts && follows(master, leader.id) && own.is_some_and(|(_, own)| own != hash)
        };
        let other = self.masters.iter().find(differs)?;
        if !self.can_judge(leader, index, is_heard) {
            return None;
        }
        Some(format!("the states of nodes {} and {} differ at {index}", leader.id, other.id))
    }

    /// Whether a leader can know the right hash at an index: a majority has the same one, or no answering voter has lost its
    /// hash. A voter without one will have the next, and the leader waits for that.
    fn can_judge(&self, leader: &Master, index: Index, is_heard: impl Fn(&Master) -> bool) -> bool {
        let Some(membership) = leader.node.as_ref().map(|node| node.raft().membership()) else {
            return false;
        };
        let hash = |master: &Master| {
            let node = master.node.as_ref()?;
            node.raft().checkpoint_at(index).map(|(_, hash)| hash)
        };
        let heard = |place: usize| self.masters.get(place).filter(|master| is_heard(master)).and_then(hash);
        let same = |right| is_quorum(membership, |place| heard(place) == Some(right));
        // Masters outside of the core may answer as well.
        let runs = |master: &&Master| membership.is_voter(master.id) && master.node.is_some();
        let mut voters = self.masters.iter().filter(runs);
        self.masters.iter().filter_map(hash).any(same) || voters.all(|master| hash(master).is_some())
    }
}

fn follows(master: &Master, leader: NodeId) -> bool {
    master.node.as_ref().is_some_and(|node| {
        let raft = node.raft();
        raft.role() == Role::Follower && raft.leader() == Some(leader)
    })
}
