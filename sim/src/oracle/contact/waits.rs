//! Checks how long a node waits before an election: not at all if its leader is known to be gone, and longer if leaders change too often.

use super::{Invariant, Ledger, NodeView, Stepped, sending::Said};
use crate::metrics::situation::Situation;
use core::time::Duration;
use quorate_core::{
    Input, Node,
    level::ADAPTIVE_TIMEOUTS_LEVEL,
    limits::{FLAPPING_REIGNS, FLAPPING_WITHIN, HAND_OVER_BACKOFF, PREFERRED_AFTER},
    raft::{Raft, Role},
    types::{NodeId, Term, Time},
};
use quorate_proto::v1::envelope::Body;
use std::collections::VecDeque;

/// The heartbeat periods within which a node must stand for election after the connection to its leader was reset.
const SOON_HEARTBEATS: u32 = 2;
/// How late a step may be, which includes the time of an open batch.
const LATE: Duration = Duration::from_millis(20);

/// The waits of one run of a node.
#[derive(Default)]
pub(super) struct Waits {
    /// When it handled its first input.
    begun: Option<Time>,
    /// When it was elected, the newest last.
    reigns: VecDeque<Time>,
    /// When it last led or received a message from its leader; `None` if there is a reason for a shorter wait.
    quiet_since: Option<Time>,
    /// When the connection to its leader was reset, and in which term.
    reset: Option<(Time, Term)>,
    /// When it last led, heard a leader, stood, was asked for its vote, or could not stand.
    idle_since: Option<Time>,
    /// The term in which it has let another candidate go first, since it last heard a leader.
    yielded_in: Option<Term>,
    /// Whether its term or vote was not durable after its last step.
    writes_ballot: bool,
    /// Whether its last step has left committed entries unapplied.
    is_behind: bool,
    /// A leader speaks in this step, of whatever term.
    spoken_to: bool,
    /// Its next deadline after its last step.
    due: Option<Time>,
    /// Whether the present step was caused only by a deadline.
    on_time: bool,
    /// The last transfer that it began by itself, and how many have followed each other closely.
    handed: Option<(Time, u32)>,
    /// To whom it was transferring the leadership after the last step.
    to: Option<NodeId>,
    /// The members whose states differed, as it knew by then.
    differing: Vec<NodeId>,
}

impl Waits {
    /// A node handles an input.
    pub(super) fn takes(&mut self, raft: &Raft, now: Time, input: &Input) {
        self.begun.get_or_insert(now);
        self.on_time = matches!(input, Input::Deadline);
        self.spoken_to = matches!(
            input,
            Input::Peer(envelope)
                if matches!(&envelope.body, Some(Body::Append(_) | Body::Heartbeat(_) | Body::SnapshotChunk(_)))
        );
        if let Input::PeerLost(peer) = input {
            self.quiet_since = None;
            if raft.role() == Role::Follower && raft.leader() == Some(*peer) {
                self.reset = Some((now, raft.term()));
            }
        }
    }

    /// Checks a pre-vote that nobody asked the node for.
    pub(super) fn stands(&mut self, ledger: &mut Ledger, Said { master, now, timing, .. }: Said<'_>) {
        let Some(since) = self.quiet_since.take() else { return };
        let lately = |at: &Time| now.since(*at) < timing.election_max * FLAPPING_WITHIN;
        if self.reigns.len() < FLAPPING_REIGNS || !self.reigns.front().is_some_and(lately) {
            return;
        }
        let (waited, least) = (now.since(since), timing.election_min + timing.election_max);
        ledger.check(Invariant::FlappingWaits, waited >= least, || {
            format!(
                "node {} was elected {FLAPPING_REIGNS} times in {:?}, and stands {waited:?} after it led or heard a leader; \
                 {least:?} is the least",
                master.id,
                self.reigns.front().map(|at| now.since(*at))
            )
        });
    }

    /// A node may start its wait again for the first candidate that it supports.
    pub(super) fn grants_pre_vote(&mut self, Said { master, now, .. }: Said<'_>, term: Term) {
        if master.program >= ADAPTIVE_TIMEOUTS_LEVEL && self.yielded_in.replace(term) != Some(term) {
            self.reset = None;
            self.idle_since = Some(now);
        }
    }

    /// Whether the node has waited for the write of a term or a vote since its last step.
    fn waits_for_ballot(&mut self, Stepped { master, raft, .. }: Stepped<'_>) -> bool {
        let durable = master.disk.image.hard_state;
        let writes = (durable.term, durable.vote) != (raft.term(), raft.hard_state().vote);
        let wrote = std::mem::replace(&mut self.writes_ballot, writes);
        master.program >= ADAPTIVE_TIMEOUTS_LEVEL && (writes || wrote)
    }

    /// The node requests votes. If it does not get them, it may try again soon.
    pub(super) const fn stood(&mut self) {
        self.quiet_since = None;
    }

    /// The node was elected.
    fn reigns(&mut self, now: Time) {
        self.reigns.push_back(now);
        if self.reigns.len() > FLAPPING_REIGNS {
            self.reigns.pop_front();
        }
    }

    /// Whether something prevents the node from standing for election, however long there is no leader.
    fn is_hindered(ledger: &Ledger, Stepped { master, raft, .. }: Stepped<'_>, node: &Node) -> bool {
        let record = node.state().members().and_then(|it| it.get(master.id));
        let priority = record.map_or(0, |it| it.priority);
        // The applied members may refer to a former directory of this node.
        let another = record.is_some_and(|it| it.storage != master.storage.0);
        let slow = !master.steps.is_empty() || master.pauses > 0 || master.busy_until > ledger.time;
        !raft.has_vote()
            || !raft.membership().is_voter(master.id)
            || raft.is_stalled()
            || raft.commit() > node.state().index()
            || priority < 0
            || another
            || slow
    }

    /// Checks that a node stands for election soon after it lost the connection to its leader.
    fn heeds_reset(&mut self, ledger: &mut Ledger, step: Stepped<'_>, node: &Node, heard: bool) {
        let Stepped { master, raft, now, timing, .. } = step;
        let Some((at, term)) = self.reset else { return };
        let slept = self.due.is_some_and(|due| now.since(due) > timing.heartbeat);
        if heard || slept || raft.term() != term || Self::is_hindered(ledger, step, node) {
            return self.reset = None;
        }
        let soon = timing.heartbeat * SOON_HEARTBEATS;
        // A node that has promised its leader not to vote keeps that promise, and one that has just started may have made it before.
        let came_up = self.begun.is_some_and(|begun| at.since(begun) < timing.election_min);
        let promised = timing.read_lease_drift_ppm.is_some() || came_up;
        let most = if promised { soon.max(timing.election_min) } else { soon };
        let waited = now.since(at);
        ledger.check(Invariant::ResetStands, waited <= most + timing.heartbeat + LATE, || {
            format!(
                "node {} is {:?} in term {term} {waited:?} after the connection to its leader was reset; {most:?} is the most",
                master.id,
                raft.role()
            )
        });
        if raft.role() != Role::Follower {
            self.reset = None;
        }
    }

    /// Who hears nobody stands: after two election timeouts, because it may have been elected too often, and after as many again, if it
    /// may have promised its leader to vote for nobody when the first were over.
    fn stands_soon(&mut self, ledger: &mut Ledger, step: Stepped<'_>, node: &Node, heard: bool) {
        let Stepped { master, raft, now, timing, late, allowance } = step;
        let slept = self.due.is_some_and(|due| now.since(due) > timing.heartbeat);

        // It must not stand before it has applied what is committed, and no step need come while it waits for a value.
        let was_behind = std::mem::replace(&mut self.is_behind, raft.commit() > node.state().index());
        if was_behind && !self.is_behind {
            let since = self.idle_since.replace(now);
            if since.is_some_and(|since| now.since(since) > timing.election_max * 2) {
                ledger.reach(Situation::BehindAtTimeout);
            }
        }

        if heard || self.spoken_to || slept || Self::is_hindered(ledger, step, node) {
            self.idle_since = Some(now);
            return;
        }
        let came_up = self.begun.is_some_and(|begun| now.since(begun) < timing.election_max * 4);
        let promises = timing.read_lease_drift_ppm.is_some() || came_up;
        let waited = now.since(*self.idle_since.get_or_insert(now));
        let most = timing.election_max * if promises { 4 } else { 2 } + allowance + late;
        if raft.role() != Role::Follower {
            self.idle_since = Some(now);
        }
        ledger.check(Invariant::StandsSoon, waited <= most, || {
            format!(
                "node {} has heard no leader for {waited:?}, and does not stand; {most:?} is the most",
                master.id
            )
        });
    }

    /// Checks a transfer that the leader began by itself.
    fn hands_over(
        &mut self,
        ledger: &mut Ledger,
        Stepped { master, raft, now, timing, .. }: Stepped<'_>,
        to: NodeId,
    ) {
        let last = raft.last_index();
        // The step may have continued and changed the members.
        let close = raft.progress(to).is_none_or(|peer| peer.is_close(last)) || raft.is_confirming();
        ledger.check(Invariant::HandsOverClose, close, || {
            format!("leader {} with {last} entries hands over to {:?}", master.id, raft.progress(to))
        });
        let settle = timing.election_max * PREFERRED_AFTER;
        let mut again = 0;
        if let Some((at, times)) = self.handed {
            let (waited, least) = (now.since(at), settle * (1 << times.min(HAND_OVER_BACKOFF)));
            ledger.check(Invariant::HandsOverRarely, waited >= least, || {
                format!(
                    "leader {} hands over to {to} {waited:?} after it did so last, and {times} times soon after another; \
                     {least:?} is the least",
                    master.id
                )
            });
            again = if waited < least * 4 { times.saturating_add(1) } else { 0 };
        }
        self.handed = Some((now, again));
    }
}

impl NodeView {
    /// Checks a node after a step. `due`: its next deadline.
    pub(super) fn waits_rightly(&mut self, ledger: &mut Ledger, step: Stepped<'_>, due: Option<Time>) {
        let Stepped { master, raft, now, .. } = step;
        let Some(node) = &master.node else { return };
        let (leads, waits) = (raft.role() == Role::Leader, &mut self.waits);
        if leads && self.leads.is_none_or(|(term, _)| term != raft.term()) {
            waits.reigns(now);
        }
        let spoken = self.speaks.filter(|(_, term)| *term == raft.term());
        let follows =
            raft.role() == Role::Follower && spoken.is_some_and(|(by, _)| raft.leader() == Some(by));
        if leads || follows {
            waits.quiet_since = Some(now);
        }
        // A node that was just asked for its vote may have granted it, and then starts a new wait.
        let heard = waits.waits_for_ballot(step) || self.speaks.is_some() || self.vote_asked.is_some();
        // A pre-candidate does not yield to every rival that it supports.
        if waits.spoken_to || raft.role() == Role::PreCandidate {
            waits.yielded_in = None;
        }
        waits.heeds_reset(ledger, step, node, heard);
        waits.stands_soon(ledger, step, node, heard);
        let to = raft.transferring();
        let begun = to.filter(|_| waits.to != to);
        ledger.check(
            Invariant::HandsOverToPart,
            begun.is_none_or(|to| !waits.differing.contains(&to)),
            || format!("leader {} hands over to {begun:?}, whose state differs", master.id),
        );
        waits.differing.clear();
        waits.differing.extend(raft.differing().map(|(node, _)| node));
        // A leader that waits for its value files has another reason than a preference.
        if let Some(to) = to.filter(|_| waits.to != to && waits.on_time && master.values.open_reads == 0) {
            waits.hands_over(ledger, step, to);
        }
        // Whoever requested the transfer, the next one that the leader begins by itself must wait.
        if leads && waits.to.is_some() && to.is_none() {
            waits.handed = Some((now, waits.handed.map_or(0, |(_, times)| times)));
        }
        waits.to = to;
        waits.due = due;
    }
}
