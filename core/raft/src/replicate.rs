//! A leader's side of the log (Raft, sections 5.3 and 5.4).

use super::{
    Effect, Leading, Raft,
    message::Message,
    progress::{Mode, Progress},
};
use crate::{
    entry::{Entry, LogPosition},
    mark::{self, CodePath},
    point::FaultPoint,
    trace::StepDown,
    types::{Index, NodeId},
};
use core::ops::Bound;

impl Raft {
    /// A heartbeat is due: checks whether this node still leads, notices lost appends, and tells the followers that it is
    /// alive.
    pub(crate) fn heartbeat_due(&mut self) {
        self.measure_peers();
        // Nobody could take over from a sole voter, which can still answer reads and renew leases.
        if self.is_too_slow_to_lead() && !self.is_sole_voter() {
            mark::reach(CodePath::DeposedStall);
            self.become_follower(self.hard_state.term, None, StepDown::DiskStall);
            self.measure_write();
            self.back_off();
            return;
        }
        if !self.hears_quorum() {
            mark::reach(CodePath::DeposedNoQuorum);
            self.become_follower(self.hard_state.term, None, StepDown::NoQuorum);
            return;
        }
        if self.points.should_fire(FaultPoint::LeaderStepsDown) {
            self.become_follower(self.hard_state.term, None, StepDown::NoQuorum);
            return;
        }

        let now = self.now;
        let heartbeat = self.timing.heartbeat;
        let allowance = self.allowance();
        let Some(leading) = &mut self.leading else { return };
        leading.heartbeat_at = now + heartbeat;
        for progress in leading.progress.values_mut() {
            match &mut progress.mode {
                // A follower that answers heartbeats is probed when its answer arrives. One that does not answer may still
                // receive: probe it now.
                Mode::Probe { waiting } if now.since(progress.active_at) >= heartbeat * 2 => {
                    mark::reach_if(waiting.is_some(), CodePath::ProbeRepeated);
                    *waiting = None;
                }
                Mode::Replicate => {
                    let late = now.since(progress.moved_at) > heartbeat * 3 + allowance;
                    let lost = progress.is_waiting() && late;
                    mark::reach_if(lost, CodePath::AppendsLost);
                    if lost || self.points.should_fire(FaultPoint::ProgressForgotten) {
                        progress.probe(progress.matched.next());
                    }
                }
                Mode::Probe { .. } | Mode::Snapshot { .. } => {}
            }
        }

        self.ask_agreement();
        if !self.points.should_fire(FaultPoint::HeartbeatSkipped) {
            self.send_heartbeats();
        }

        self.transfer_due();
        self.prefer_another();
        self.resume_snapshots();
        self.replicate();
        self.advance_commit();
        self.confirm_reads();
    }

    /// Whether a majority answered within an election timeout (check-quorum).
    fn hears_quorum(&self) -> bool {
        let Some(leading) = &self.leading else { return false };
        let patience = self.timing.election_max;
        let heard = |node: NodeId| match leading.progress.get(&node) {
            Some(peer) => self.now.since(peer.active_at) <= patience,
            None => node == self.id,
        };
        self.membership.reached(|node| u64::from(heard(node))) == 1
    }

    pub(crate) fn send_heartbeats(&mut self) {
        let lease = self.lease_asked();
        let Some(leading) = &mut self.leading else { return };
        let position = leading.reads.send_round();
        let commit = self.hard_state.commit;
        let checkpoint = leading.agreement.asked(self.id);
        let judged = leading.agreement.judged();

        for (&peer, progress) in &leading.progress {
            let commit = commit.min(progress.matched);
            let heartbeat = Message::Heartbeat { commit, position, checkpoint, judged, lease };
            self.effects.push_back(Effect::Send(peer, heartbeat));
        }
    }

    /// Sends every follower the entries that it lacks, as far as the send windows allow. Call it when the step's changes are
    /// complete.
    pub fn replicate(&mut self) {
        let last = self.sendable();
        let wants = |leading: &Leading| leading.progress.values().any(|progress| progress.wants_append(last));
        // This runs after every step, and mostly there is nothing to send.
        if self.leading.as_ref().is_some_and(wants) {
            let mut next = self.follower_behind(None);
            while let Some(peer) = next {
                self.replicate_to(peer);
                next = self.follower_behind(Some(peer));
            }
        }
    }

    /// The last entry that may be sent: also one that this node's own disk is still writing (Raft dissertation, section
    /// 10.2.1).
    fn sendable(&self) -> Index {
        self.log.last().index
    }

    /// The next follower, in the order of ids. This runs for every command, so it allocates no list.
    fn follower_behind(&self, peer: Option<NodeId>) -> Option<NodeId> {
        let from = peer.map_or(Bound::Unbounded, Bound::Excluded);
        let followers = &self.leading.as_ref()?.progress;
        followers.range((from, Bound::Unbounded)).next().map(|(peer, _)| *peer)
    }

    /// Sends one follower as many appends as its mode and window allow, or starts a snapshot if the entries are compacted.
    fn replicate_to(&mut self, peer: NodeId) {
        let now = self.now;
        let last = self.sendable();
        let commit = self.hard_state.commit;
        let flow = self.flow;
        loop {
            let Some(leading) = &mut self.leading else { return };
            let Some(progress) = leading.progress.get_mut(&peer) else { return };
            mark::reach_if(
                progress.mode == Mode::Replicate && progress.next <= last && !progress.has_window(&flow),
                CodePath::InflightFull,
            );
            let probing = match progress.mode {
                Mode::Probe { .. } if progress.wants_append(last) => true,
                Mode::Replicate if progress.next <= last && progress.has_window(&flow) => false,
                Mode::Probe { .. } | Mode::Replicate | Mode::Snapshot { .. } => return,
            };

            let silent = now.since(progress.active_at) > self.timing.heartbeat * 3;
            let before = Index(progress.next.0 - 1);
            let Some(term) = self.log.term_at(before) else {
                // A snapshot is large, and useless to a follower that does not answer.
                if progress.answered && !silent {
                    self.start_snapshot(peer);
                } else {
                    progress.lost(last);
                    progress.mode = Mode::Probe { waiting: Some(last) };
                }
                return;
            };

            // A follower that does not answer is probed with an empty append.
            let count = if probing && silent { 0 } else { flow.append_entries };
            mark::reach_if(probing && silent && progress.next <= last, CodePath::ProbeEmpty);
            let several = count > 1 && progress.next < last;
            let count = if several && self.points.should_fire(FaultPoint::AppendOne) { 1 } else { count };
            let entries = self.log.slice(progress.next, count, flow.append_bytes);
            mark::reach_if(
                count > 0 && entries.last().is_some_and(|entry| entry.index < last),
                CodePath::AppendSplit,
            );

            if probing {
                progress.mode = Mode::Probe { waiting: Some(last) };
                progress.moved_at = now;
            } else {
                let bytes = entries.iter().map(|entry| entry.data.len()).sum();
                let sent = entries.last().map_or(before, |entry: &Entry| entry.index);
                progress.sent(now, sent, bytes);
            }

            let previous = LogPosition { term, index: before };
            // Even with this failpoint the follower learns that the newest membership is committed: the rules in `change.rs`
            // depend on that.
            let commit =
                if self.points.should_fire(FaultPoint::AppendNoCommit) { self.membership_at } else { commit };
            self.send(peer, Message::Append { previous, entries, commit });
        }
    }

    pub(crate) fn append_answered(&mut self, from: NodeId, index: Index) {
        let now = self.now;
        let start = self.log.start().index;
        let last = self.log.last().index;
        let Some(progress) = self.active(from) else { return };
        // A follower cannot hold what the leader does not.
        if index > last {
            return;
        }

        progress.acknowledged(now, index);
        progress.skip_snapshot(start);
        self.replicate_to(from);
        self.advance_commit();
        self.hand_over();
    }

    /// Handles a refused append: goes back to where the logs may still agree, and probes from there.
    pub(crate) fn append_refused(&mut self, from: NodeId, previous: Index, hint: LogPosition) {
        // Before the start of the log nothing can be compared: such a follower needs a snapshot.
        let known = hint.index >= self.log.start().index;
        let agree = if known { self.log.last_not_above(hint.index, hint.term) } else { hint };
        let Some(progress) = self.active(from) else { return };

        // The answer is outdated if the leader has moved on since it sent that append.
        let stale = previous <= progress.matched
            || match progress.mode {
                Mode::Probe { .. } => previous.next() != progress.next,
                Mode::Replicate => previous >= progress.next,
                Mode::Snapshot { .. } => true,
            };
        mark::reach_if(stale, CodePath::RefusalStale);

        if !stale {
            mark::reach_if(agree.index.next() < previous, CodePath::RefusalSkips);
            progress.refused(agree.index.next().min(previous));
            self.replicate_to(from);
        }
    }

    pub(crate) fn heartbeat_answered(&mut self, from: NodeId, position: u64, verified: Index) {
        let now = self.now;
        let start = self.log.start().index;
        let last = self.log.last().index;
        let Some(progress) = self.active(from) else { return };
        progress.position = progress.position.max(position);

        if verified <= last && verified > progress.matched {
            mark::reach(CodePath::HeartbeatAcknowledges);
            progress.acknowledged(now, verified);
            progress.skip_snapshot(start);
            self.advance_commit();
        } else if verified < progress.matched && progress.is_idle(last) {
            mark::reach(CodePath::FollowerForgot);
            // The follower restarted in this term, and no longer knows that its log equals this one.
            progress.probe(progress.matched.next());
        }

        self.find_gap(from);
        self.replicate_to(from);
        self.confirm_reads();
    }

    /// Handles a follower that answers heartbeats, but not the append that was sent more than a heartbeat ago. A probe is sent
    /// again. While appends follow each other, an empty one is sent, which the follower refuses if the others were lost. If the
    /// entries that the follower lacks were compacted meanwhile, it gets a snapshot.
    fn find_gap(&mut self, peer: NodeId) {
        let now = self.now;
        let last = self.log.last().index;
        let heartbeat = self.timing.heartbeat;
        let Some(progress) = self.leading.as_mut().and_then(|leading| leading.progress.get_mut(&peer)) else {
            return;
        };

        let known = self.log.term_at(Index(progress.next.0 - 1)).is_some();
        let late = now.since(progress.moved_at) > heartbeat;
        match progress.mode {
            Mode::Probe { waiting: Some(_) } if late || !known => {
                mark::reach(CodePath::ProbeRepeated);
                progress.mode = Mode::Probe { waiting: None };
            }
            Mode::Replicate if late && progress.is_waiting() => {
                let stuck = progress.next > last || !progress.has_window(&self.flow);
                if stuck && known {
                    self.tell_commit(peer);
                } else if stuck {
                    self.start_snapshot(peer);
                }
            }
            Mode::Probe { .. } | Mode::Replicate | Mode::Snapshot { .. } => {}
        }
    }

    /// Tells a follower the commit index with an empty append, although no heartbeat is due. Does nothing while the follower is
    /// probed or sent a snapshot.
    pub fn tell_commit(&mut self, peer: NodeId) {
        let commit = self.hard_state.commit;
        let Some(progress) = self.progress(peer).filter(|progress| progress.mode == Mode::Replicate) else {
            return;
        };

        let before = Index(progress.next.0 - 1);
        if let Some(term) = self.log.term_at(before) {
            let previous = LogPosition { term, index: before };
            self.send(peer, Message::Append { previous, entries: Vec::new(), commit });
        }
    }

    /// Notes that a follower has answered, and returns its progress.
    pub(crate) fn active(&mut self, peer: NodeId) -> Option<&mut Progress> {
        let now = self.now;
        let patience = self.timing.election_max;
        let progress = self.leading.as_mut()?.progress.get_mut(&peer)?;
        if !progress.answered || now.since(progress.active_at) > patience {
            progress.answers_since = now;
        }

        progress.active_at = now;
        progress.answered = true;
        Some(progress)
    }
}
