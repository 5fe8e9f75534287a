//! Tracks which writes are on the disk, and holds back the messages that wait for them.

use super::{Effect, Raft, Role, message::Message};
use crate::{
    entry::{HardState, LogPosition, Voters, Write},
    fingerprint::Fingerprint,
    limits,
    mark::{self, CodePath},
    point::FaultPoint,
    types::{Index, NodeId, Term, Time, WriteId},
};
use core::time::Duration;
use std::collections::VecDeque;

/// A write in flight.
#[derive(Clone, Debug)]
struct Pending {
    io: WriteId,
    /// The last index of the log after this write; lower if those entries were cut since.
    last: Index,
    /// The durable term after this write.
    term: Term,
    /// The durable vote after this write.
    vote: Option<NodeId>,
    /// When the disk could begin with this write: when it was issued, or when the write before it finished.
    since: Time,
}

/// A message that must not leave before a write is done.
#[derive(Clone, Debug, Hash)]
struct HeldMessage {
    io: WriteId,
    to: NodeId,
    term: Term,
    message: Message,
}

/// The bookkeeping of writes.
#[derive(Clone, Debug)]
pub(crate) struct Durability {
    /// The last write handed out.
    issued: WriteId,
    pending: VecDeque<Pending>,
    held: VecDeque<HeldMessage>,
    /// Promises of the current step; `take_write` assigns them to a write.
    promised: Vec<(NodeId, Term, Message)>,
    /// The hard state in the last write that was issued.
    hard_state: HardState,
    /// Entries up to here are in writes that were issued.
    handed: Index,
    /// Entries up to here are on the disk.
    durable: Index,
    durable_term: Term,
    durable_vote: Option<NodeId>,
    /// A new start of the log, which waits for the next write.
    start: Option<LogPosition>,
    /// The voters' storage ids, which wait for the next write.
    voters: Option<Voters>,
    /// The write that makes a candidate's own vote durable.
    own_vote: OwnVote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum OwnVote {
    None,
    /// Not in a write yet.
    Wanted,
    /// In this write.
    In(WriteId),
}

impl Durability {
    pub(crate) const fn new(hard_state: HardState, last: Index) -> Self {
        Self {
            issued: WriteId(0),
            pending: VecDeque::new(),
            held: VecDeque::new(),
            promised: Vec::new(),
            hard_state,
            handed: last,
            durable: last,
            durable_term: hard_state.term,
            durable_vote: hard_state.vote,
            start: None,
            voters: None,
            own_vote: OwnVote::None,
        }
    }

    /// Gives the writes in flight more time: the node did not run for `late`, which is not counted against its disk.
    pub(crate) fn extend_deadline(&mut self, late: Duration) {
        for write in &mut self.pending {
            write.since = write.since + late;
        }
    }

    /// Whether writes are in flight.
    pub(crate) fn is_writing(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(crate) const fn durable(&self) -> Index {
        self.durable
    }

    pub(crate) fn fingerprint(&self, print: &mut Fingerprint) {
        print.add((&self.held, self.hard_state, self.handed, self.durable, self.durable_term));
        print.add((self.start, &self.voters, self.own_vote, self.issued));
        for write in &self.pending {
            print.add((write.io, write.last, write.term)).add_time(write.since);
        }
    }

    /// Notes that the log was cut: it holds nothing from `index` on, whatever writes are in flight.
    pub(crate) fn cut_from(&mut self, index: Index) {
        let last = Index(index.0.saturating_sub(1));
        self.handed = self.handed.min(last);
        self.durable = self.durable.min(last);
        for write in &mut self.pending {
            write.last = write.last.min(last);
        }
    }

    /// Notes that the log was compacted: it begins at a position that it held.
    pub(crate) const fn release(&mut self, at: LogPosition) {
        self.start = Some(at);
    }

    /// Notes that a snapshot has replaced the log, which now begins at a position that it did not hold.
    pub(crate) fn restart(&mut self, at: LogPosition) {
        self.cut_from(Index(0));
        self.start = Some(at);
        self.handed = at.index;
    }
}

impl Raft {
    /// Sends a message once everything that this node holds now is durable.
    pub(crate) fn promise(&mut self, to: NodeId, message: Message) {
        let term = self.hard_state.term;
        // Of several acknowledgements in one batch, the highest is enough.
        if let (Message::Appended { index }, Some((peer, of, Message::Appended { index: before }))) =
            (&message, self.durability.promised.last_mut())
            && (*peer, *of) == (to, term)
        {
            *before = (*before).max(*index);
            return;
        }

        self.durability.promised.push((to, term, message));
    }

    /// Drops granted votes that still wait for the disk.
    pub(crate) fn withdraw_votes(&mut self) {
        let vote = |message: &Message| matches!(message, Message::VoteReply { granted: true, .. });
        self.durability.promised.retain(|(.., message)| !vote(message));
        self.durability.held.retain(|held| !vote(&held.message));
    }

    /// Makes a candidate's own vote count once the next write is done.
    pub(crate) fn want_own_vote(&mut self) {
        self.durability.own_vote = OwnVote::Wanted;
    }

    /// Keeps the voters' storage ids durably.
    #[inline]
    pub fn keep_voters(&mut self, voters: Voters) {
        self.durability.voters = Some(voters);
    }

    /// Empties the log, which begins after a snapshot from now on.
    pub(crate) fn restart_log(&mut self, at: LogPosition) {
        self.log.start_at(at);
        self.durability.restart(at);
        self.hard_state.commit = self.hard_state.commit.max(at.index);
    }

    /// The lowest index such that the entries after it, up to `last`, have at most `bytes` together.
    #[must_use]
    #[inline]
    pub fn trailing(&self, last: Index, bytes: u64) -> Index {
        self.log.trailing(last, bytes)
    }

    /// Compacts the log up to `index`, which must be committed and covered by a snapshot, but only as far as the log is
    /// durable: a crash could lose the rest. Returns the last index that this call removed; call it again when more is durable.
    pub fn compact(&mut self, index: Index) -> Option<Index> {
        let last = index.min(self.durable_index());
        mark::reach_if(last < index, CodePath::CompactTooSoon);
        if last <= self.log.start().index {
            return None;
        }

        let at = LogPosition { term: self.log.term_at(last)?, index: last };
        self.log.start_at(at);
        self.durability.start = Some(at);
        Some(last)
    }

    /// The next write for the changes of this step; each has a bounded size. Call it at the end of a step, until it returns
    /// `None`.
    pub fn take_write(&mut self) -> Option<Write> {
        let end = self.log.last().index;
        let first = self.durability.handed.next();
        let one = end > first && self.points.should_fire(FaultPoint::WriteOne);
        let entries = self.log.slice(first, if one { 1 } else { usize::MAX }, limits::WRITE_BYTES);
        let last = entries.last().map_or(end, |entry| entry.index);
        let hard_state = HardState { commit: self.hard_state.commit.min(last), ..self.hard_state };

        let term_or_vote = {
            let newest = self.hard_state;
            let handed = self.durability.hard_state;
            newest.term != handed.term || newest.vote != handed.vote
        };
        let state = &mut self.durability;
        let dirty = last > state.handed || term_or_vote || state.start.is_some() || state.voters.is_some();
        let write = dirty.then(|| {
            mark::reach_if(!state.pending.is_empty(), CodePath::WritesOverlap);
            state.issued = state.issued.next();
            state.handed = last;
            let HardState { term, vote, .. } = hard_state;
            state.pending.push_back(Pending { io: state.issued, last, term, vote, since: self.now });
            let changed = hard_state != state.hard_state;
            state.hard_state = hard_state;
            Write {
                io: state.issued,
                start: state.start.take(),
                entries,
                hard_state: changed.then_some(hard_state),
                voters: state.voters.take(),
            }
        });

        if state.own_vote == OwnVote::Wanted {
            state.own_vote = OwnVote::In(state.issued);
        }
        if last < end {
            // Promises wait for the last write of the step.
            return write;
        }

        let io = state.issued;
        for (to, term, message) in core::mem::take(&mut state.promised) {
            if state.pending.is_empty() {
                self.effects.push_back(Effect::Send(to, message));
            } else {
                state.held.push_back(HeldMessage { io, to, term, message });
            }
        }
        write
    }

    /// Notes that a write and all before it are on the disk, and releases what has waited for them.
    pub fn write_done(&mut self, io: WriteId) {
        let was_held_back = self.role == Role::Candidate && self.is_stalled();
        let was_writing_ballot = self.is_writing_ballot();
        self.measure_write();

        let state = &mut self.durability;
        while let Some(write) = state.pending.front()
            && write.io <= io
        {
            state.durable = state.durable.max(write.last);
            state.durable_term = write.term;
            state.durable_vote = write.vote;
            state.pending.pop_front();
            if let Some(next) = state.pending.front_mut() {
                next.since = next.since.max(self.now);
            }
        }

        while let Some(held) = state.held.front()
            && held.io <= io
        {
            let held = state.held.pop_front().expect("the front was just seen");
            mark::reach_if(held.term != self.hard_state.term, CodePath::PromiseOutdated);
            // A promise of an older term is obsolete.
            if held.term == self.hard_state.term {
                self.effects.push_back(Effect::Send(held.to, held.message));
            }
        }

        if was_writing_ballot && self.is_ballot_durable() {
            self.back_off();
        }
        if let OwnVote::In(needed) = self.durability.own_vote
            && needed <= io
        {
            self.durability.own_vote = OwnVote::None;
            mark::reach_if(self.role != Role::Candidate, CodePath::OwnVoteLate);
            if self.role == Role::Candidate {
                self.votes.insert(self.id, true);
                self.count_votes();
            }
        } else if was_held_back {
            // The deciding vote may have come while the disk stalled.
            self.count_votes();
        }

        self.advance_commit();
    }

    /// Whether the current term is on the disk.
    pub(crate) fn is_term_durable(&self) -> bool {
        self.durability.durable_term == self.hard_state.term
    }

    /// Whether the current term and vote are on the disk.
    pub(crate) fn is_ballot_durable(&self) -> bool {
        self.is_term_durable() && self.durability.durable_vote == self.hard_state.vote
    }

    /// Whether the oldest write has taken `disk_stall` longer than is usual for this disk.
    #[must_use]
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.oldest_write() > self.timing.disk_stall + self.allowance()
    }

    /// How long the disk has worked on the oldest write. This counts from the end of the write before it: a long queue does not
    /// mean that the disk is stalled.
    #[must_use]
    #[inline]
    pub fn oldest_write(&self) -> Duration {
        self.durability.pending.front().map_or(Duration::ZERO, |write| self.now.since(write.since))
    }

    /// Commits what a majority holds durably. Only entries of the own term are counted; those before them follow
    /// (Raft, section 5.4.2). A leader counts itself when its own write is done.
    pub(crate) fn advance_commit(&mut self) {
        let Some(leading) = &self.leading else { return };
        let own = self.durability.durable.0;
        let matched = |node: NodeId| match leading.progress.get(&node) {
            Some(progress) => progress.matched.0,
            None if node == self.id => own,
            None => 0,
        };
        let reached = Index(self.membership.reached(matched));

        let counts = self.log.term_at(reached) == Some(self.hard_state.term);
        let commit = self.hard_state.commit;
        if reached > commit {
            let of_term = |index| self.log.term_at(index) == Some(self.hard_state.term);
            mark::reach_when(|| !of_term(reached), CodePath::CommitNotByCount);
            mark::reach_when(|| of_term(reached) && !of_term(commit.next()), CodePath::CommitOldTerm);
            mark::reach_when(
                || of_term(reached) && reached > self.durability.durable,
                CodePath::CommitWithoutLeader,
            );
        }

        if reached > commit && counts {
            self.set_commit(reached);
            self.membership_confirmed(reached);
        }
    }

    pub(crate) fn set_commit(&mut self, index: Index) {
        assert!(index <= self.log.last().index, "an entry that is not there cannot be committed");

        if let Some(leading) = &mut self.leading {
            let committed = (self.hard_state.commit.0 + 1..=index.0)
                .filter_map(|at| self.log.entry(Index(at)))
                .map(|entry| entry.data.len())
                .sum::<usize>();
            leading.uncommitted_bytes = leading.uncommitted_bytes.saturating_sub(committed);
        }

        self.hard_state.commit = self.hard_state.commit.max(index);
    }
}
