//! Who leads (Raft, section 5.2; pre-vote and check-quorum: Raft dissertation, sections 9.6 and 6.2).

use super::{
    Effect, Leading, Raft, Role, agreement::Agreement, message::Message, pace::PeerLatency,
    progress::Progress, quorum::Decision, read::Reads,
};
use crate::{
    entry::{Entry, LogPosition},
    mark::{self, CodePath},
    point::FaultPoint,
    trace::{StepDown, TraceEvent},
    types::{Index, NodeId, Term, Time},
};
use bytes::Bytes;
use core::time::Duration;
use std::collections::BTreeMap;

impl Raft {
    /// Starts a pre-vote, if this node may stand: nobody has led for an election timeout.
    pub(crate) fn election_due(&mut self) {
        if !self.is_voter() {
            self.election_at = Time::FAR;
            return self.forget_leader();
        }

        self.reset_election_timer();
        // A sole voter wins as soon as its vote is durable. A new term would need another write, which is no faster.
        if self.role == Role::Candidate && !self.is_term_durable() && self.is_sole_voter() {
            return;
        }
        if self.is_writing_ballot() {
            return self.forget_leader();
        }
        if !self.is_applied_reported && self.applied < self.hard_state.commit {
            let message = "this node cannot stand for election: its driver has never called `Raft::applied`";
            self.trace(TraceEvent::NoVote { message: message.to_owned() });
        }
        if !self.may_campaign() || !self.should_campaign() {
            return self.forget_leader();
        }

        mark::reach_if(self.role == Role::PreCandidate, CodePath::PreVoteRepeated);
        mark::reach_if(self.role == Role::Candidate, CodePath::ElectionUndecided);
        if self.role == Role::Candidate && !self.pace.is_fixed {
            self.overdue_votes = Some(core::mem::take(&mut self.votes));
        }
        self.role = Role::PreCandidate;
        self.leader = None;
        self.leader_heard_at = None;
        self.votes = BTreeMap::from([(self.id, true)]);
        // A refused pre-vote does not raise the term, so it may be repeated soon.
        self.election_at = self.now + self.draw(self.timing.heartbeat, self.timing.heartbeat * 3);

        mark::reach(CodePath::ElectionPreVote);
        let next_term = self.hard_state.term.next();
        let last = self.log.last();
        self.trace(TraceEvent::PreVoteStarted { term: next_term });
        for peer in self.other_voters() {
            self.send(peer, Message::PreVote { next_term, last });
        }
        self.count_votes();
    }

    /// Stands for election without waiting for a timeout; with `asks`, after a pre-vote. Does nothing if this node leads or may
    /// not stand.
    pub fn campaign(&mut self, asks: bool) {
        if self.role == Role::Leader || !self.may_campaign() {
            return;
        }

        if asks {
            self.election_due();
        } else {
            self.stand(false);
        }
    }

    /// Spares a sole voter the election timeout after its start, unless it may have given another leader its promise. Returns
    /// `false` if it is too early to tell, because the node has no vote yet, or has not applied its log.
    #[doc(hidden)]
    pub fn hasten_sole_voter(&mut self) -> bool {
        if !self.has_vote || self.applied < self.hard_state.commit {
            return false;
        }

        let has_entries = self.last_index() >= self.first_index();
        let has_followed = self.hard_state.vote.map_or(has_entries, |vote| vote != self.id);
        if self.is_sole_voter() && !has_followed && self.role == Role::Follower && self.leader.is_none() {
            self.no_vote_until = self.now;
            self.election_at = self.now;
        }
        true
    }

    /// Stands for election without a pre-vote. `handed`: the leader has told this node to stand.
    pub(crate) fn stand(&mut self, handed: bool) {
        self.leader = None;
        self.leader_heard_at = None;
        self.become_candidate(handed);
    }

    /// A node that does not stand for election waits for the next leader. Meanwhile it names no leader: clients that it sent to
    /// the old one would only come back.
    fn forget_leader(&mut self) {
        self.leader_heard_at = None;
        if self.leader.take().is_some() {
            mark::reach(CodePath::LearnerForgets);
            self.trace(TraceEvent::Following { term: self.hard_state.term, leader: None });
        }
    }

    /// Whether this node may stand for election. It must have applied everything that it knows to be committed: otherwise its
    /// membership could be more than one change old, and two majorities might not overlap.
    pub(crate) fn may_campaign(&self) -> bool {
        let votes = self.has_vote && !self.is_stalled();
        mark::reach_if(!votes, CodePath::ElectionStalled);
        let applied = self.applied >= self.hard_state.commit;
        mark::reach_if(votes && !applied, CodePath::ElectionUnapplied);
        votes && applied && self.is_voter() && !self.is_promised()
    }

    /// Whether this node has a working leader: it has heard one recently, or leads and has recently heard from a majority.
    pub(crate) fn is_led(&self) -> bool {
        if self.is_promised() {
            return true;
        }

        let lately = |at: Time| self.now.since(at) < self.timing.election_min;
        let Some(leading) = &self.leading else { return self.leader_heard_at.is_some_and(lately) };
        let answers = |node: NodeId| match leading.progress.get(&node) {
            Some(peer) => lately(peer.active_at),
            None => node == self.id,
        };
        self.membership.reached(|node| u64::from(answers(node))) == 1
    }

    /// Answers a pre-vote. A node with a working leader stays silent, so that a node that was cut off cannot disturb the others.
    pub(crate) fn pre_vote_asked(&mut self, from: NodeId, next_term: Term, last: LogPosition) {
        self.hear_log_end(from, last);
        let leads = self.role == Role::Leader;
        let led = self.is_led();
        mark::reach_if(led && !leads, CodePath::PreVoteRefusedHeard);
        mark::reach_if(led && leads, CodePath::PreVoteRefusedLeader);
        if led {
            return;
        }

        let granted = self.has_vote && next_term > self.hard_state.term && last >= self.log.last();
        let granted = granted && self.covers_lost_entries(last);
        let granted = granted && !self.points.should_fire(FaultPoint::PreVoteRefused);
        mark::reach_if(last < self.log.last(), CodePath::PreVoteRefusedLog);

        let commit = self.committed();
        self.send(from, Message::PreVoteReply { next_term, granted, commit });
        if granted {
            self.yield_to(from, last);
        }
    }

    pub(crate) fn pre_vote_answered(&mut self, from: NodeId, next_term: Term, granted: bool) {
        if self.role == Role::PreCandidate && next_term == self.hard_state.term.next() {
            self.votes.insert(from, granted);
            self.count_votes();
        } else {
            mark::reach(CodePath::PreVoteAnswerLate);
        }
    }

    /// Grants one vote per term, which is durable before it is sent. The candidate's log must hold all that may be committed
    /// (section 5.4.1).
    pub(crate) fn vote_asked(&mut self, from: NodeId, last: LogPosition) {
        self.hear_log_end(from, last);
        let free = self.hard_state.vote.is_none_or(|vote| vote == from);
        // A candidate and a leader have voted for themselves.
        let granted = self.has_vote && free && last >= self.log.last();
        let granted = granted && self.covers_lost_entries(last);
        // A repeated request gets the same vote again.
        let first = granted && self.hard_state.vote.is_none();
        if !granted || (first && self.points.should_fire(FaultPoint::VoteRefused)) {
            mark::reach_if(!free && self.role == Role::Follower, CodePath::VoteRefusedTaken);
            mark::reach_if(self.role == Role::Candidate, CodePath::VoteRefusedRival);
            mark::reach_if(free && last < self.log.last(), CodePath::VoteRefusedLog);
            let commit = self.committed();
            self.send(from, Message::VoteReply { granted: false, commit });
            return;
        }

        mark::reach_if(self.hard_state.vote == Some(from), CodePath::VoteRepeated);
        self.hard_state.vote = Some(from);
        self.role = Role::Follower;
        self.reset_election_timer();

        let commit = self.committed();
        self.promise(from, Message::VoteReply { granted, commit });
    }

    pub(crate) fn vote_answered(&mut self, from: NodeId, granted: bool) {
        if self.role == Role::Candidate {
            self.votes.insert(from, granted);
            self.count_votes();
        } else {
            mark::reach(CodePath::VoteAnswerLate);
            self.count_overdue_vote(from, granted);
        }
    }

    /// A vote is valid for its whole term, so a voter's disk may be slower than any timeout of the candidate.
    fn count_overdue_vote(&mut self, from: NodeId, granted: bool) {
        let Some(mut votes) = self.overdue_votes.take() else { return };
        debug_assert_eq!(self.hard_state.vote, Some(self.id), "the votes are of this term");
        votes.insert(from, granted);

        if self.membership.decide(&votes) == Decision::Won && self.may_campaign() {
            self.votes = votes;
            self.role = Role::Candidate;
            self.count_votes();
        } else {
            self.overdue_votes = Some(votes);
        }
    }

    /// Decides the election as soon as the answers allow it, without waiting for nodes that are down.
    pub(crate) fn count_votes(&mut self) {
        // With an uncertain tail, a node needs the same proof for its own vote as for any other.
        let supports_itself = self.covers_lost_entries(self.log.last());
        self.votes.entry(self.id).and_modify(|own| *own = supports_itself);

        let decision = self.membership.decide(&self.votes);
        // An answer may have named a higher commit index than this node has applied.
        if decision == Decision::Won && !self.may_campaign() {
            return;
        }

        match (self.role, decision) {
            (Role::PreCandidate, Decision::Won) => self.become_candidate(false),
            (Role::Candidate, Decision::Won) => self.become_leader(),
            (Role::Candidate, Decision::Lost) => {
                mark::reach(CodePath::ElectionLost);
                // Try again soon, after a random time: in the next term all votes are free again.
                let soon = self.now + self.draw(Duration::from_millis(1), self.timing.heartbeat * 3);
                self.election_at = self.election_at.min(soon);
                self.role = Role::Follower;
                self.back_off();
            }
            (Role::PreCandidate, Decision::Lost) => self.role = Role::Follower,
            _ => {}
        }
    }

    fn become_candidate(&mut self, handed: bool) {
        self.drop_unsent_messages();
        self.overdue_votes = None;
        self.hard_state.term = self.hard_state.term.next();
        self.hard_state.vote = Some(self.id);
        self.verified = Index(0);
        self.receiving = None;
        self.role = Role::Candidate;
        self.votes = BTreeMap::new();
        self.reset_election_timer();
        self.want_own_vote();

        let last = self.log.last();
        self.trace(TraceEvent::ElectionStarted { term: self.hard_state.term });
        for peer in self.other_voters() {
            // Sent when the term is durable, so that a restarted node does not stand a second time in the same term.
            self.promise(peer, Message::Vote { last, handed });
        }
    }

    /// The term is about to change. Messages do not carry their term, so a vote or an acknowledgement that the
    /// driver has not polled yet would be sent as one of the new term.
    fn drop_unsent_messages(&mut self) {
        self.effects.retain(|effect| !matches!(effect, Effect::Send(..)));
    }

    fn become_leader(&mut self) {
        let term = self.hard_state.term;
        mark::reach(CodePath::ElectionWon);
        self.note_election();
        self.role = Role::Leader;
        self.leader = Some(self.id);
        self.uncertain_tail = None;

        let next = self.log.last().index.next();
        let inherited = (self.hard_state.commit.0 + 1..next.0).filter_map(|at| self.log.entry(Index(at)));
        let inherited = inherited.map(|entry| entry.data.len()).sum();
        let uncommitted_bytes = inherited;
        let progress = self.peers().into_iter().map(|peer| (peer, Progress::new(next, self.now))).collect();
        self.leading = Some(Leading {
            progress,
            first_of_term: next,
            reads: Reads::default(),
            heartbeat_at: self.now,
            uncommitted_bytes,
            // A change waits until an entry of the own term is committed: another leader's change may be in this log, or may be
            // committed without being here (Ongaro, correction of 2015 to section 4.1).
            changes_until: next,
            confirms: None,
            transfer: None,
            given_up_on: None,
            sent_timeout_now: false,
            agreement: Agreement::default(),
            chunks: super::sending::Chunks::new(self.now),
            peer_latency: PeerLatency::like(&self.pace),
            since: self.now,
        });

        // Until an entry of its own term is committed, a leader does not know which entries are committed (section 8).
        self.log.push(Entry { term, index: next, data: Bytes::new() });
        self.trace(TraceEvent::LeaderElected { term });
        self.heartbeat_due();
    }

    /// Becomes a follower in `term`. Every leadership ends here.
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>, why: StepDown) {
        if let Some(leading) = &self.leading {
            mark::reach_if(why == StepDown::HigherTerm, CodePath::DeposedHigherTerm);
            mark::reach_if(self.log.last().index > self.hard_state.commit, CodePath::DeposedUncommitted);
            mark::reach_if(leading.reads.is_waiting(), CodePath::DeposedReading);
        }

        if self.leading.take().is_some() {
            self.trace(TraceEvent::SteppedDown { term: self.hard_state.term, reason: why });
            self.effects.push_back(Effect::Deposed);
            self.reset_election_timer();
        }

        if term > self.hard_state.term {
            self.drop_unsent_messages();
            self.hard_state.term = term;
            self.hard_state.vote = None;
            self.verified = Index(0);
            self.receiving = None;
            self.leader_heard_at = None;
        }

        let changed = self.leader != leader || self.role != Role::Follower;
        self.role = Role::Follower;
        self.leader = leader;
        self.votes.clear();
        self.overdue_votes = None;
        if changed && leader.is_some() {
            self.trace(TraceEvent::Following { term, leader });
        }
    }

    /// Notes that a message of this term's leader has arrived, and follows that leader.
    pub(crate) fn hear_leader(&mut self, from: NodeId) {
        if self.leader != Some(from) || self.role != Role::Follower {
            mark::reach_if(self.role == Role::Candidate, CodePath::CandidateYields);
            self.become_follower(self.hard_state.term, Some(from), StepDown::HigherTerm);
        }

        self.leader_heard_at = Some(self.now);
        self.pace.yielded_in = None;
        self.leader_is_there();
        self.reset_election_timer();
    }

    /// Notes that a peer's connection was reset. If that peer led, an election follows soon, without waiting for the timeout. If
    /// it is a follower of this node, the messages in flight to it are lost.
    pub fn peer_lost(&mut self, peer: NodeId) {
        if self.leader == Some(peer) && self.has_vote {
            mark::reach(CodePath::ElectionHastened);
            self.leader_heard_at = None;
            let soon = self.now + self.draw(Duration::from_millis(1), self.timing.heartbeat * 2);
            self.election_at = self.election_at.min(soon.max(self.no_vote_until));
        }

        let last = self.log.last().index;
        if let Some(progress) = self.leading.as_mut().and_then(|leading| leading.progress.get_mut(&peer)) {
            progress.lost(last);
        }
    }

    /// Whether the connection to the leader was lost, and nothing has come from it since.
    #[doc(hidden)]
    #[inline]
    pub const fn has_lost_leader(&self) -> bool {
        self.leader_heard_at.is_none()
    }

    pub(crate) fn reset_election_timer(&mut self) {
        self.election_at = if self.has_vote {
            let early = self.points.should_fire(FaultPoint::ElectionEarly);
            let most = if early { self.timing.election_min } else { self.timing.election_max };
            self.now + self.draw(self.timing.election_min, most) + self.flapping_wait()
        } else {
            Time::FAR
        };
    }

    /// A random time between `least` and `most`.
    fn draw(&mut self, least: Duration, most: Duration) -> Duration {
        let nanoseconds = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.draws.range(nanoseconds(least), nanoseconds(most)))
    }
}
