//! Applies committed entries.

use super::{Divergence, Node, ticks};
use crate::{
    codec,
    command::LogCommand,
    contract::{Entry, Output, StopReason},
    level::V2_LEVEL,
    limits,
    mark::{self, CodePath},
    point::FaultPoint,
    raft::log::entry_bytes,
    state::{ApplyContext, RecordId, StateHash, missing_value, poison::naming_panics},
    trace::ClusterEvent,
    types::{Index, JobId, NodeId},
};
use std::collections::BTreeSet;

/// So many puts take as long as writing the record of a task.
const PUTS_IN_A_RECORD: usize = 16;

/// The changes of a run of entries that watchers must be told of.
#[derive(Default)]
struct Changed {
    jobs: BTreeSet<JobId>,
    feeds: bool,
}

/// Limits the work of applying entries in one step, so that heartbeats are not delayed.
#[derive(Clone, Debug, Default)]
pub(super) struct Turn {
    /// The effort of the entries that were applied since the last step has ended.
    effort: usize,
    /// Committed entries wait for a later turn, because of the effort of those before them.
    has_backlog: bool,
}

impl Turn {
    pub(super) const fn spend(&mut self, effort: usize) {
        self.effort += effort;
    }

    pub(super) const fn end(&mut self) {
        self.effort = 0;
    }

    pub(super) const fn has_backlog(&self) -> bool {
        self.has_backlog
    }
}

impl Node {
    /// Applies committed entries, up to the limit of one step.
    pub(super) fn apply_committed(&mut self) {
        let mut changed = Changed::default();
        let several = self.raft.commit() > self.state.index().next();
        let one = several && self.raft.points.should_fire(FaultPoint::ApplyOne);

        self.turn.has_backlog = false;
        for _ in 0..if one { 1 } else { limits::APPLY_ENTRIES } {
            let index = self.state.index().next();
            let commit = self.raft.commit();
            if index > commit || self.health.is_stopped() || self.values.fetches.hold_up_log() {
                break;
            }
            // Tapes of lower levels must replay as they were recorded.
            if self.turn.effort >= limits::TURN_RECORDS && self.config.level >= V2_LEVEL {
                self.turn.has_backlog = true;
                break;
            }

            let Some(entry) = self.raft.entry(index).cloned() else { break };
            naming_panics(&entry, || self.apply(&entry, &mut changed));
        }
        mark::reach_if(
            self.state.index() < self.raft.commit() && !self.health.is_stopped(),
            CodePath::ApplyGoesOn,
        );

        if changed.feeds {
            self.outputs.push_back(Output::Changed { index: self.state.index(), jobs: Vec::new() });
        }
        if !changed.jobs.is_empty() {
            let jobs = changed.jobs.into_iter().collect();
            self.outputs.push_back(Output::Changed { index: self.state.index(), jobs });
        }

        self.save_if_due();
        self.leave_higher_level();
    }

    /// Applies one entry, and answers the request that waits for it. Stops the node if it cannot read the entry. Does nothing
    /// yet if the entry needs values from files.
    fn apply(&mut self, entry: &Entry, changed: &mut Changed) {
        let index = entry.index;

        // An empty entry, such as the first one of a leader's term, carries no command.
        if entry.data.is_empty() {
            self.snapshots.count_applied(entry_bytes(entry));
            self.state.skip(index);
            self.entry_applied(entry, None);
            self.after_entry(index, &[]);
            return;
        }

        let proposal = match codec::decode_proposal(&entry.data, self.config.level) {
            Ok(proposal) => proposal,
            Err(error) => {
                self.stop(StopReason::UnknownEntry { index, message: error.to_string() });
                return;
            }
        };
        let command = &proposal.command;
        if self.is_too_old(command) || self.fetches_for(command) {
            return;
        }

        // Applying consumes the proposal and may change the alarms, so what is needed afterwards is noted first.
        let session = proposal.request.map(|request| request.session);
        let ticked = ticks::sender(command);
        let puts = if let LogCommand::PutBatch { batch } = command { batch.puts.len() } else { 0 };
        if puts > 0 || matches!(command, LogCommand::Keys { .. } | LogCommand::ExpireKeyLeases) {
            self.keys_changed();
        }
        let diverged = self.diverged_members();
        let added_before = self.state.values().added_bytes();

        let mut applied = self.state.apply_proposal(&ApplyContext { index }, proposal);
        if self.state.values_mut().return_lent() {
            self.plan_cover();
        }
        if let Some(why) = missing_value(&applied.reply) {
            return self.stop_unread(why);
        }
        if let Some(why) = applied.blocker {
            return self.stop_for_application(index, why);
        }

        // A put that keeps the value of its key adds more to memory than to the log.
        self.snapshots
            .count_applied(entry_bytes(entry).max(self.state.values().added_bytes() - added_before));

        self.turn.spend(self.state.effort(&applied.touched) + puts / PUTS_IN_A_RECORD);
        self.trace_entry(index, applied.events);

        for key in &applied.touched {
            match key {
                RecordId::Job(job) => _ = changed.jobs.insert(job.clone()),
                RecordId::Task(task) => _ = changed.jobs.insert(task.job.clone()),
                RecordId::Message(_) => changed.feeds = true,
                _ => {}
            }
        }
        if applied.touched.iter().any(|key| matches!(key, RecordId::Alarm(_))) {
            self.alarms_changed(&diverged);
        }

        self.after_entry(index, &applied.touched);
        self.measure_commit(&applied.touched, &applied.reply);

        // A client that changes something is alive: this renews its session.
        if let Some(lease) = session.and_then(|session| self.state.session_lease(session))
            && let Some(lead) = &mut self.lead
        {
            lead.renew(lease, self.now.time);
        }
        if let Some(participant) = ticked {
            applied.reply = self.renew_participant(participant, applied.reply);
        }

        self.entry_applied(entry, Some(applied.reply));
    }

    /// Outputs the events of an entry. Tapes depend on the repeated kinds coming first.
    fn trace_entry(&mut self, index: Index, mut events: Vec<ClusterEvent>) {
        self.news.applied(index, events.iter().filter(|event| event.is_repeated_at_start()).count());
        for event in events.extract_if(.., |event| event.is_repeated_at_start()) {
            self.trace(event);
        }

        if self.news.is_new(index) {
            events.into_iter().for_each(|event| self.trace(event));
        }
    }

    /// Tells Raft and the leader's state that an entry was applied, and hashes the state at checkpoints.
    fn after_entry(&mut self, index: Index, touched: &[RecordId]) {
        if touched.contains(&RecordId::Membership) {
            self.follow_members(index);
        } else {
            self.raft.applied(index);
        }

        let first_of_term = self.raft.first_of_term();
        if let Some(lead) = &mut self.lead {
            if first_of_term == Some(index) {
                lead.wall_ms = self.now.wall_ms;
                lead.activate(self.now.time, &self.state);
            }
            lead.follow_entry(self.now.time, &self.state, touched);
        }

        if index.0.is_multiple_of(limits::CHECKPOINT_ENTRIES) {
            let hash = self.checkpoint_hash();
            self.raft.set_checkpoint(index, hash);
        }
    }

    /// The hash that this node reports for its state at a checkpoint.
    fn checkpoint_hash(&mut self) -> StateHash {
        let hash = self.state.hash();
        match self.raft.points.should_fire(FaultPoint::HashWrong) {
            true => StateHash(hash.0 ^ u128::from(self.config.node.0)),
            false => hash,
        }
    }

    /// States have diverged, and this node's is wrong, or no state is known to be right: it serves nothing until an operator
    /// has looked. `with`: the nodes whose state is right; `None`: unknown.
    pub(super) fn disagrees(&mut self, index: Index, with: Option<&[NodeId]>) {
        if !self.is_serving() {
            return;
        }

        self.health.note_divergence(Divergence { index, decided: with.is_some() });
        let own = self.config.node;
        let said = match with {
            None if let Some((leader, _)) = self.raft.contradiction() => format!(
                "this entry was committed, and the log of leader {leader} has a different one, so the cluster has \
                 lost acknowledged writes that this master still holds"
            ),
            None => "states differ, and no majority agrees: the masters serve nothing".to_owned(),
            Some([]) => {
                let leader =
                    self.raft.leader().map_or_else(String::new, |leader| format!(", as node {leader} says"));
                format!("it differs from the majority's{leader}")
            }
            Some(with) => {
                let with: Vec<String> = with.iter().map(ToString::to_string).collect();
                format!("it differs from the majority's (nodes {})", with.join(", "))
            }
        };

        self.stop_serving(format!(
            "the state of node {own} at index {index}: {said}: compare with the other masters, keep the data directories of those that differ, and report it"
        ));
    }
}
