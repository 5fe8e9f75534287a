//! A follower's side of the log (Raft, section 5.3).

use super::{Effect, Raft, agreement::HashVerdict, message::Message};
use crate::{
    entry::{Entry, LogPosition},
    mark::{self, CodePath},
    point::FaultPoint,
    types::StateHash,
    types::{Index, NodeId, Time},
};

impl Raft {
    /// Handles the leader's append: refuses it unless the log holds `previous`, cuts off entries that conflict, and adds the
    /// rest.
    pub(crate) fn append_asked(
        &mut self,
        from: NodeId,
        previous: LogPosition,
        mut entries: Vec<Entry>,
        leader_commit: Index,
    ) {
        self.hear_leader(from);
        if self.points.should_fire(FaultPoint::AppendPassedOver) {
            return;
        }

        let positions = [previous].into_iter().chain(entries.iter().map(Entry::position));
        let mut committed = positions.take_while(|at| at.index <= self.commit());
        if let Some(at) = committed.find(|at| self.contradicts_commit(*at)) {
            self.contradiction = Some((from, at.index));
            self.withdraw_vote_right();
            self.effects.push_back(Effect::Disagrees { index: at.index, with: None });
            return;
        }

        let last = entries.last().map_or(previous.index, |entry| entry.index);
        let mut previous = previous;
        // Committed entries equal the leader's, and may already be compacted away here.
        let commit = self.hard_state.commit;
        if previous.index < commit {
            if last <= commit {
                mark::reach(CodePath::AppendBehindCommit);
                self.promise(from, Message::Appended { index: last });
                return;
            }
            mark::reach(CodePath::AppendAcrossCommit);
            entries.retain(|entry| entry.index > commit);
            previous = LogPosition { term: self.log.term_at(commit).unwrap_or(previous.term), index: commit };
        }

        if !self.log.holds(previous) {
            mark::reach_if(previous.index > self.log.last().index, CodePath::AppendRefusedShort);
            mark::reach_if(previous.index <= self.log.last().index, CodePath::AppendRefusedTerm);
            let mut hint = self.log.last_not_above(previous.index, previous.term);
            if self.points.should_fire(FaultPoint::RefusalFromStart) {
                hint = LogPosition::default();
            }
            self.send(from, Message::AppendRefused { previous: previous.index, hint });
            return;
        }

        for entry in entries {
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => mark::reach(CodePath::AppendRepeated),
                Some(_) => {
                    assert!(entry.index > commit, "what is committed is never overwritten");
                    mark::reach(CodePath::AppendCuts);
                    mark::reach_if(entry.index <= self.durable_index(), CodePath::AppendCutsDurable);
                    mark::reach_if(self.durability.is_writing(), CodePath::AppendCutsUnwritten);
                    self.log.truncate_from(entry.index);
                    self.durability.cut_from(entry.index);
                    self.verified = self.verified.min(Index(entry.index.0 - 1));
                    self.log.push(entry);
                }
                None => self.log.push(entry),
            }
        }

        self.verified = self.verified.max(last);
        self.trust_tail_if_verified();
        self.follow_commit(leader_commit);
        self.promise(from, Message::Appended { index: last });
    }

    /// Handles the leader's heartbeat, and answers it at once.
    pub(crate) fn heartbeat_heard(
        &mut self,
        from: NodeId,
        commit: Index,
        position: u64,
        (checkpoint, judged): (Option<(Index, StateHash)>, Option<HashVerdict>),
        lease: Option<Time>,
    ) {
        self.hear_leader(from);
        if lease.is_some() {
            self.promise_no_vote();
        }
        self.follow_commit(commit);
        if let Some(judged) = judged {
            self.judgement_heard(judged);
        }

        let state = checkpoint.and_then(|(index, _)| self.checkpoint_at(index));
        mark::reach_if(!self.is_term_durable(), CodePath::HeartbeatVouchesNothing);
        // A follower that forgot this term in a crash could follow an older leader again, and cut entries that it has
        // acknowledged.
        let verified =
            if self.is_term_durable() { self.verified.min(self.durable_index()) } else { Index(0) };
        // A node that restarts without knowing any term would not keep the promise.
        let lease = lease.filter(|_| self.is_term_durable());
        let silent = verified > Index(0) && self.points.should_fire(FaultPoint::HeartbeatVouchesNothing);
        let verified = if silent { Index(0) } else { verified };

        self.send(from, Message::HeartbeatReply { position, verified, state, lease });
    }

    /// Follows the leader's commit index, but only as far as this log is known to equal the leader's.
    fn follow_commit(&mut self, leader_commit: Index) {
        let commit = leader_commit.min(self.verified);
        mark::reach_if(leader_commit > self.verified, CodePath::CommitHeldBack);
        if commit > self.hard_state.commit {
            self.set_commit(commit);
        }
    }
}
