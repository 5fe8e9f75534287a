//! How masters handle inputs: singly or in batches, and at once or later on a slow processor.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::{Event, WorldEvent},
        random::{Purpose, draw, within},
        time::MICROSECOND,
        v1_form,
    },
    machines::{bookkeeping::Batch, master::Master, value_files::ValueNews},
    metrics::marks::SimMark,
    oracle::{Invariant, disk_space},
};
use quorate_core::{
    Input, Node, NodeInput,
    limits::TURN_INPUTS,
    raft::Role,
    types::{Term, Time},
};
use quorate_models::Observation;
use quorate_proto::v1 as pb;
use std::borrow::Cow;

/// How many inputs a paused process finds when it continues. The system has dropped the others.
const HELD_INPUTS: usize = 20_000;

impl World {
    pub(super) fn step_master(&mut self, at: usize, input: impl Into<NodeInput>) {
        let input = input.into();
        let master = &mut self.masters[at];
        if master.node.is_none() {
            return;
        }
        if master.pauses > 0 {
            if master.held_count() < HELD_INPUTS {
                self.marks.hit(SimMark::PauseHeld);
                master.hold(input);
            }
            return;
        }
        let slow = master.steps.iter().map(|(_, time)| *time).max().unwrap_or(0);
        if slow > 0 || master.busy_until > self.time {
            self.marks.hit_if(master.busy_until > self.time, SimMark::SlowProcessorQueued);
            master.busy_until = master.busy_until.max(self.time) + slow.max(1) * MICROSECOND;
            let event = WorldEvent::Step { master: at as u8, run: master.run, input: Box::new(input) };
            return self.queue.push(master.busy_until, event);
        }
        self.take(at, input);
    }

    /// Handles an input, in a batch if the master uses them. A deadline ends the batch.
    fn take(&mut self, at: usize, input: NodeInput) {
        let most = self.plan.masters.batch_most_us(at);
        if matches!(input, NodeInput::Released(Input::Deadline))
            || (most == 0 && self.masters[at].batch.is_none())
        {
            return self.give(at, input, false);
        }
        if self.masters[at].batch.is_none() {
            let batch = self.open_batch(at);
            let run = self.masters[at].run;
            let luck = draw(self.plan.seed, Purpose::Batch, &[at as u64, run, batch.number]);
            let event = Event::BatchEnd { master: at as u8, run, number: batch.number };
            self.queue.push(self.time + within(luck, 0, most) * MICROSECOND, event);
        }
        self.feed(at, input);
        if self.masters[at].batch.is_some_and(|batch| batch.inputs >= TURN_INPUTS) {
            self.marks.hit(SimMark::BatchFull);
            self.end_batch(at);
        }
    }

    fn open_batch(&mut self, at: usize) -> Batch {
        let master = &mut self.masters[at];
        master.batches += 1;
        let batch = Batch { number: master.batches, inputs: 0 };
        master.batch = Some(batch);
        batch
    }

    /// Feeds another input of the open batch.
    fn feed(&mut self, at: usize, input: NodeInput) {
        if let Some(batch) = &mut self.masters[at].batch {
            batch.inputs += 1;
        }
        self.give(at, input, true);
    }

    fn end_batch(&mut self, at: usize) {
        let Some(batch) = self.masters[at].batch else { return };
        self.marks.hit_if(batch.inputs > 1, SimMark::BatchOfMany);
        self.line(Endpoint::Master(at as u8), "batch", || format!("of {} inputs", batch.inputs));
        self.give(at, Input::Deadline.into(), false);
    }

    /// The time of a batch is over.
    pub(super) fn batch_ends(&mut self, place: u8, run: u64, number: u64) {
        let at = usize::from(place);
        let master = &self.masters[at];
        let open = master.run == run && master.batch.is_some_and(|batch| batch.number == number);
        if !open || master.pauses > 0 {
            return;
        }
        // Inputs that wait for a slow processor belong to the batch.
        if master.busy_until > self.time {
            return self.queue.push(master.busy_until, Event::BatchEnd { master: place, run, number });
        }
        self.mark(15, place, run, &[]);
        self.end_batch(at);
    }

    /// The only place that changes a node. `fed`: more inputs of the same batch follow.
    fn give(&mut self, at: usize, input: NodeInput, fed: bool) {
        let mut seen = v1_form::of_input(&input);
        // A message of another cluster must not justify anything that the node does.
        if matches!(&*seen, Input::Peer(envelope) if envelope.cluster != self.masters[at].cluster.0) {
            seen = Cow::Owned(Input::Peer(Box::default()));
        }
        if self.oracles.is_some() {
            self.note_state_hash(at, &seen);
            self.note_level_in_use(at);
        }
        let refused = match &*seen {
            Input::SnapshotChunkRefused { at, number } => Some((*at, *number)),
            _ => None,
        };
        let master = &mut self.masters[at];
        let Some(node) = &mut master.node else { return };
        if !fed {
            master.batch = None;
        }
        (master.led, master.divergence) = (node.raft().role() == Role::Leader, node.divergence());
        if master.divergence.is_none() && node.raft().hard_state().vote.is_some() {
            master.last_sound_vote = node.raft().term();
        }
        let now = master.clock.now(self.time);
        master.ended_at = node.raft().last_index();
        if let (Input::DiskDamaged, Some(told)) = (&*seen, &mut master.told_damage) {
            // A busy node hears of the damage late, when its log may have grown.
            (told.time, told.last) = (self.time, master.ended_at);
        }
        master.handed_over = node.raft().transferring().is_some();
        master.short = disk_space::refused_for(node.state()).is_some();
        if let Some(oracles) = &mut self.oracles {
            oracles.contact.takes(master, now.time, &seen);
            oracles.logs.takes(master, &seen, &self.plan.masters);
            oracles.retained_log.takes(master, &seen);
            oracles.promises.takes(master, &seen);
            oracles.duties.takes(master, now.time, &seen);
        }
        let Some(node) = &mut master.node else { return };
        if let Some(tape) = &mut master.tape {
            tape.record_input(now, &input, fed);
        }
        let reads = master.values.reads();
        for news in master.values.news.drain(..) {
            match news {
                ValueNews::Stored(position, stored) => node.feed_stored(now, position, stored),
                ValueNews::Cold(result) => {
                    master.values.open_reads -= 1;
                    node.feed_cold(now, result);
                }
            }
        }
        let mut step = |input| if fed { node.process_batched(now, input) } else { node.process(now, input) };
        match &mut self.cost {
            Some(cost) => {
                let mut input = Some(input);
                cost.step(self.time, || {
                    if let Some(input) = input.take() {
                        step(input);
                    }
                });
            }
            None => step(input),
        }
        self.ledger.check(Invariant::NeverWaitsForDisk, master.values.reads() == reads, || {
            format!("node {} reads a value file within a step", at + 1)
        });
        if let (Some(refused), Some(node)) = (refused, &self.masters[at].node) {
            let (id, waits) = (at + 1, node.raft().storing() == Some(refused));
            self.ledger
                .check(Invariant::RefusedHeard, !waits, || format!("node {id} waits for chunk {refused:?}"));
        }
        self.stepped(at);
    }

    /// A slow processor handles an input.
    pub(super) fn slow_step(&mut self, place: u8, run: u64, input: NodeInput) {
        let at = usize::from(place);
        let master = &mut self.masters[at];
        if master.node.is_none() || master.run != run {
            return;
        }
        if master.pauses > 0 {
            return master.hold(input);
        }
        self.mark(14, place, run, &[]);
        self.take(at, input);
    }

    /// Continues a paused process. It handles the waiting inputs in batches and by priority, like the real driver; all urgent
    /// ones are in the first batch.
    pub(super) fn resume_master(&mut self, at: usize) {
        let mut held = self.masters[at].take_held();
        held.sort_by_cached_key(lane_of);
        let master = &self.masters[at];
        if !master.steps.is_empty() || master.busy_until > self.time {
            for input in held {
                self.step_master(at, input);
            }
            return self.step_master(at, Input::Deadline);
        }
        let urgent = held.iter().filter(|input| lane_of(input) < CLIENTS).count();
        let mut most = urgent.max(TURN_INPUTS);
        let run = master.run;
        for input in held {
            let inputs = self.masters[at].batch.map_or(0, |batch| batch.inputs);
            if inputs >= most {
                most = TURN_INPUTS;
                self.end_batch(at);
            }
            // It may have stopped.
            if self.masters[at].node.is_none() || self.masters[at].run != run {
                return;
            }
            if self.masters[at].batch.is_none() {
                self.open_batch(at);
            }
            self.feed(at, input);
        }
        self.marks.hit_if(self.masters[at].batch.is_some_and(|batch| batch.inputs > 1), SimMark::PauseBatch);
        self.give(at, Input::Deadline.into(), false);
    }

    pub(super) fn master_wakes(&mut self, place: u8) {
        let at = usize::from(place);
        self.old_master_wakes(at);
        let master = &mut self.masters[at];
        if master.wake > self.time {
            return;
        }
        master.wake = u64::MAX;
        // Deadlines are handled at the end of the batch.
        let takes = master.pauses == 0 && master.batch.is_none();
        let Some(node) = master.node.as_ref().filter(|_| takes) else { return };
        // The deadline may have moved since this event was planned.
        let due = node.next_deadline().filter(|(time, _)| *time <= master.clock.local(self.time));
        if let Some((_, why)) = due {
            self.mark(4, place, 0, &[]);
            self.line(Endpoint::Master(place), "deadline", || format!("{why:?}").to_lowercase());
            self.step_master(at, Input::Deadline);
        } else {
            self.arm_master(at);
        }
    }

    pub(super) fn arm_master(&mut self, at: usize) {
        self.arm_master_for(at, self.deadline_of(at));
    }

    /// The next deadline of a master, by its own clock.
    fn deadline_of(&self, at: usize) -> Option<Time> {
        self.masters[at].node.as_ref().and_then(Node::next_deadline).map(|(deadline, _)| deadline)
    }

    fn arm_master_for(&mut self, at: usize, deadline: Option<Time>) {
        self.caused_by_input();
        let master = &mut self.masters[at];
        let Some(deadline) = deadline.filter(|_| master.batch.is_none()) else { return };
        let wake = master.clock.true_time(deadline).max(self.time);
        if wake < master.wake {
            master.wake = wake;
            self.queue.push(wake, Event::Wake { master: at as u8 });
        }
    }

    /// Shows the models whether a master leads, and what it has proposed. A master that has stopped does not lead.
    pub(super) fn observe_role(&mut self, at: usize) {
        let raft = self.masters[at].node.as_ref().map(Node::raft);
        let (term, is_leader) =
            raft.map_or((Term(0), false), |raft| (raft.term(), raft.role() == Role::Leader));
        if let Some(up_to) = raft.filter(|_| is_leader).map(|raft| raft.last_index()) {
            self.observe(Observation::Proposed { up_to });
        }
        self.observe(Observation::Master { master: at as u8, term, is_leader });
    }

    /// Takes the outputs of a node, and checks the rules.
    pub(super) fn stepped(&mut self, at: usize) {
        self.ledger.step += 1;
        self.follow_members(at);
        self.follow_level(at);
        self.observe_role(at);
        // Taken out of the master, because a node that stops ends its run while its outputs are handled.
        let mut tape = self.masters[at].tape.take();
        while let Some(output) = self.masters[at].node.as_mut().and_then(Node::next_output) {
            if let Some(tape) = &mut tape {
                tape.record_output(&output);
            }
            self.handle_output(at, output);
        }
        if let Some(mut tape) = tape {
            tape.end();
            let master = &mut self.masters[at];
            master.tape = master.node.is_some().then_some(tape);
        }

        if let Master { node: Some(node), provenance: Some(stored), .. } = &mut self.masters[at]
            && let Some(changed) = node.poll_provenance()
        {
            **stored = changed;
        }
        self.read_values(at);

        // Nothing below changes the node, so the oracles and its next wake share one search for its deadline.
        let deadline = self.deadline_of(at);
        self.check_outdated_is_quiet(at);
        if self.oracles.is_some() {
            self.check_leader_hash(at);
            self.note_level_in_use(at);
        }
        if let Some(oracles) = &mut self.oracles {
            oracles.consensus.stepped(&mut self.ledger, &mut oracles.reference, &self.masters, at);
            let master = &self.masters[at];
            let now = master.clock.local(self.time);
            oracles.contact.stepped_until(&mut self.ledger, master, (now, deadline), &self.timing);
            let plan = &self.plan.masters;
            let flow = plan.flow(at);
            oracles.logs.stepped(&mut self.ledger, master, now, plan, flow.uncommitted_bytes);
            oracles.retained_log.stepped(master, now, self.timing.election_max);
            oracles.duties.stepped(&mut self.ledger, master, now, (&self.timing, &flow));
            oracles.watchers.stepped(&mut self.ledger, &oracles.reference, &self.masters, at);
            disk_space::stepped(&mut self.ledger, master);
            self.availability.follow(&mut self.ledger, &oracles.reference.state, master);
            for claim in core::mem::take(&mut oracles.reference.jobs.claims) {
                oracles.process_rules.claimed(&mut self.ledger, &claim);
            }
            for executor in core::mem::take(&mut oracles.reference.jobs.departed) {
                oracles.process_rules.departed(&mut self.ledger, executor);
            }
            for event in oracles.reference.news.drain(..) {
                self.latency.happened(&event, self.time);
            }
        }
        self.watch_new_leader(at);
        self.check_leader_kept();
        self.arm_master_for(at, deadline);
    }
}

/// The priority of clients' requests.
const CLIENTS: u8 = 2;

/// The priority of an input: finished writes and control messages first, then keep-alives, then clients' requests.
fn lane_of(input: &NodeInput) -> u8 {
    match &*v1_form::of_input(input) {
        Input::Request { request, .. } | Input::RequestAs { request, .. } => {
            let keeps = matches!(
                request.body,
                Some(pb::client_request::Body::Heartbeat(_) | pb::client_request::Body::KeepSession(_))
            );
            if keeps { 1 } else { CLIENTS }
        }
        _ => 0,
    }
}
