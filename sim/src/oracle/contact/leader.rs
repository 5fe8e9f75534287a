//! Checks the duties of a leader: it sends followers the entries that they lack, counts only what they have acknowledged, and steps down
//! without a majority.

use super::{
    super::{flow::REPEAT_HEARTBEATS, quorum::reached},
    Contact, Followers, Invariant, Ledger, NodeView, Stepped,
};
use crate::{machines::master::Master, metrics::situation::Situation};
use quorate_core::{
    level::ADAPTIVE_TIMEOUTS_LEVEL,
    limits::DISK_ALLOWANCE,
    raft::{membership::Membership, progress::Mode},
    types::{Index, NodeId, Time},
};
use std::time::Duration;

impl Contact {
    /// How long a leader has had no answers from a majority of these members. Members without an answer in its term count from the
    /// beginning of its term, of its run, or of the present members, whichever is latest. `None`: it does not lead.
    #[must_use]
    pub fn silence_of(&self, leader: &Master, now: Time, members: &Membership) -> Option<Duration> {
        let view = self.views.get(usize::from(leader.place)).filter(|view| view.run == leader.run)?;
        let (term, since) = view.leads?;
        let from = since.max(view.awake_since).max(view.members_since);
        let heard = |node: NodeId| match view.heard.get(&(term, node)) {
            _ if node == leader.id => now.0,
            Some(at) => (*at).max(from).0,
            None => 0,
        };
        Some(now.since(Time(reached(members, heard))))
    }
}

impl NodeView {
    /// Checks a leader after a step.
    pub(super) fn leads_on(&mut self, ledger: &mut Ledger, step: Stepped<'_>) {
        let Stepped { raft, now, .. } = step;
        let term = raft.term();
        let since = match self.leads {
            Some((led, since)) if led == term => since,
            _ => now,
        };
        if self.leads.is_none_or(|(led, _)| led != term) {
            self.followers = Followers::default();
            self.unstored = None;
            self.has_slow_peers = self.slowest_write > step.timing.heartbeat / 2;
        }
        self.leads = Some((term, since));
        // A member that was removed and added again starts over. The leader sends it something at the end of the batch that adds it.
        self.followers.retain(|peer| raft.matched(peer).is_some());
        for peer in raft.membership().members() {
            let Some(counted) = raft.matched(peer) else { continue };
            self.feeds(ledger, step, peer, counted);
            self.counts(ledger, step, peer, counted);
            self.skips_snapshot(ledger, step, peer, counted);
        }
        self.is_heard(ledger, step, since.max(self.awake_since));
        self.times_peers(step);
        self.writes_in_time(ledger, step);
    }

    fn feeds(&mut self, ledger: &mut Ledger, step: Stepped<'_>, peer: NodeId, counted: Index) {
        let Stepped { master, raft, now, timing, late, .. } = step;
        let follower = self.followers.of(peer);
        let fed = follower.fed.get_or_insert((now, false));
        let moved = follower.counted.is_some_and(|before| before != counted);
        if counted >= raft.last_index() {
            *fed = (now, false);
        } else if moved || counted.next() < raft.first_index() {
            fed.0 = now;
        }
        // A follower that does not answer is sent nothing.
        let answers = follower.beats_since.unwrap_or(now);
        let waits = now.since(fed.0.max(self.awake_since).max(answers));
        let patience = timing.heartbeat * REPEAT_HEARTBEATS + step.allowance + late;
        ledger.check(Invariant::AppendRepeated, fed.1 || waits <= patience, || {
            format!(
                "leader {} has sent nothing to {peer} for {waits:?}; it holds {counted}, the log ends at {}",
                master.id,
                raft.last_index()
            )
        });
    }

    fn skips_snapshot(&mut self, ledger: &mut Ledger, step: Stepped<'_>, peer: NodeId, counted: Index) {
        let follower = self.followers.of(peer);
        let before = follower.snapshot.take();

        match step.raft.progress(peer).map(|it| &it.mode) {
            Some(Mode::Snapshot { at, .. }) => follower.snapshot = Some(at.index),
            Some(Mode::Replicate) if before.is_some_and(|end| counted < end) => {
                ledger.reach(Situation::SnapshotSkipped);
            }
            Some(Mode::Replicate | Mode::Probe { .. }) | None => {}
        }
    }

    fn counts(&mut self, ledger: &mut Ledger, step: Stepped<'_>, peer: NodeId, counted: Index) {
        if counted == Index(0) || self.followers.of(peer).counted.replace(counted) == Some(counted) {
            return;
        }
        let (id, term) = (step.master.id, step.raft.term());
        let said = self.acknowledged.get(&(peer, term)).copied();
        ledger.check(Invariant::AckOwnTerm, said.is_some_and(|said| counted <= said), || {
            format!(
                "leader {id} takes {counted} to be on the disk of node {peer}, which said {said:?} in term {term}"
            )
        });
    }

    /// Checks that the leader steps down without a majority. `from`: silence before this time does not count.
    fn is_heard(&mut self, ledger: &mut Ledger, step: Stepped<'_>, from: Time) {
        let Stepped { master, raft, now, timing, late, .. } = step;
        let term = raft.term();
        let heard = |node: NodeId| match self.heard.get(&(term, node)) {
            _ if node == master.id => now.0,
            Some(at) => (*at).max(from).0,
            None => from.0,
        };
        let at = Time(reached(raft.membership(), heard));
        // After a change of the members, the leader may still use the former ones until it checks again.
        if now.since(self.members_since) > late {
            self.heard_before = Time(0);
        } else if self.members_since == now {
            self.heard_before = self.heard_before.max(self.heard_last);
        }
        self.heard_last = at;
        let silent = now.since(at.max(self.heard_before));
        ledger.check(Invariant::StepsDown, silent <= timing.election_max + late, || {
            format!(
                "node {} leads in term {term}; no majority has answered for {silent:?}, and {:?} is the most",
                master.id, timing.election_max
            )
        });
    }

    fn times_peers(&mut self, Stepped { raft, now, timing, .. }: Stepped<'_>) {
        self.has_slow_peers |=
            self.unstored.is_some_and(|(_, since)| now.since(since) >= timing.heartbeat / 2);

        let stored = Index(reached(raft.membership(), |node| raft.matched(node).map_or(0, |index| index.0)));
        if self.unstored.is_none_or(|(index, _)| index <= stored) {
            self.unstored = (stored < raft.last_index()).then_some((raft.last_index(), now));
        }
    }

    /// Checks that a leader whose disk hangs steps down, if there is another voter to take over. It may wait
    /// longer if the others are slow too.
    fn writes_in_time(&self, ledger: &mut Ledger, step: Stepped<'_>) {
        let Stepped { master, raft, now, timing, late, .. } = step;

        // It takes a new voter into account with its next heartbeat.
        let is_alone = raft.membership().all_voters().all(|voter| voter == master.id);
        if is_alone || now.since(self.members_since) <= late {
            return;
        }

        let hangs = self.writes.front().map_or(Time(0), |(_, at)| *at);
        let hung =
            if self.writes.is_empty() { timing.heartbeat } else { now.since(hangs.max(self.awake_since)) };
        let may_wait = self.has_slow_peers && master.program >= ADAPTIVE_TIMEOUTS_LEVEL;
        let most = timing.disk_stall + if may_wait { DISK_ALLOWANCE } else { Duration::ZERO };
        ledger.check(Invariant::StallGivesUp, hung <= most + late, || {
            format!(
                "node {} leads in term {}; a write has taken {hung:?}, and {most:?} is the most",
                master.id,
                raft.term()
            )
        });
    }
}
