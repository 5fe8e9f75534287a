//! The core level of the simulator: a single-threaded event loop that runs all machines of a plan in
//! simulated time, without async code.
//!
//! This file defines [`World`] and the loop. The other files add its methods by subject: for example,
//! `masters.rs`, `executors.rs` and `clients.rs` drive the machines, `faults.rs` injects faults, and
//! `settle.rs` checks that the cluster recovers afterwards.

mod actions;
mod application;
mod clients;
mod committed;
pub(crate) mod describe;
mod disk_space;
pub(crate) mod disks;
mod durable;
mod executors;
mod faults;
mod forks;
mod guard;
mod hosted;
mod inputs;
mod latency;
mod masters;
pub(crate) mod members;
mod network_faults;
mod old_masters;
mod processes;
mod programs;
pub mod recoverable;
mod recovery;
mod removed;
mod requests;
mod services;
mod settle;
mod slow_hardware;
mod states;
pub(crate) mod steps;
mod stray;
mod ticks;
mod values;

pub use crate::{
    common::{
        event::{DiskEvent, Event, Origin},
        time::MILLISECOND,
    },
    machines::process_options::Hosted,
};
pub use committed::CommittedLog;

use crate::{
    common::{
        application::Session,
        endpoint::{Actor, Endpoint},
        event::{Events, WorldEvent},
    },
    machines::{
        data_directory::DataDirectory,
        executor::{self, Executor},
        master::Master,
        network::Network,
        tapes::Tapes,
    },
    metrics::{latency::Latency, marks::SimCounts, meter::Cost, situation::Situation},
    oracle::{Invariant, Ledger, Oracles, Register, availability::Availability, log, models::Executors},
    plan::{Action, CorePlan, Damageable, Plan, RunPlan, Settings},
    record::{
        Shared,
        outcome::{Outcome, RunOutcome, Sink},
    },
    workloads::{client::Client, segments::SharedRows, vector_store::Store},
};
use core::hash::Hasher;
use quorate_core::{
    contract::Timing,
    raft::membership::Membership,
    types::{AttemptId, Index, NodeId, Term},
};
use quorate_models::Observation;
use siphasher::sip::SipHasher13;
use std::collections::{BTreeMap, BTreeSet};

/// The most events in one simulated millisecond. More count as a message storm.
const EVENTS_PER_MILLISECOND: u64 = 50_000;

/// A run.
pub struct World {
    plan: Plan,
    /// The actions of the plan.
    actions: Vec<Action>,
    /// Whether the masters keep their values in files.
    has_value_files: bool,
    settings: Settings,
    /// The timing of the plan's masters, which every step needs.
    timing: Timing,
    time: u64,
    queue: Events,
    network: Network,
    masters: Vec<Master>,
    executors: Vec<Executor>,
    clients: Vec<Client>,
    rows: SharedRows,
    store: Store,
    application: Option<Session>,
    /// The cluster time up to which the application's timers must be delivered before the run ends.
    application_awaited_ms: Option<u64>,
    availability: Availability,
    slow_hardware: Option<slow_hardware::SlowHardware>,
    /// When the newest sync of each master begins, if syncs are serial.
    sync_begins: Vec<u64>,
    /// The attempts whose jobs have chosen to run on without a lease, and so to run twice at worst.
    unleased: BTreeSet<AttemptId>,
    oracles: Option<Box<Oracles>>,
    ledger: Ledger,
    chain: SipHasher13,
    /// See [`RunOutcome::visible_hash`].
    visible_hash: u64,
    log: Option<Sink>,
    tapes: Option<Tapes>,
    recorder: Option<Shared>,
    counts: BTreeMap<&'static str, u64>,
    latency: Latency,
    cost: Option<Box<Cost>>,
    events: u64,
    storm: (u64, u64),
    serial: u64,
    /// The links that each fault cuts.
    cuts: BTreeMap<usize, Vec<(Endpoint, Endpoint)>>,
    /// Faults that are active.
    active: BTreeSet<usize>,
    /// For each fault how far it has moved a wall clock, in milliseconds.
    stepped: BTreeMap<usize, i64>,
    damageable: Damageable,
    marks: SimCounts,
    /// What each damageable master has promised each other one, in this order.
    promised: BTreeMap<(u8, u8), guard::Promised>,
    excused: Option<String>,
    /// Whether the time limit has passed, and whatever is missing only depends on how much is written.
    let_off: bool,
    /// The members, as soon as any node has applied them.
    member_history: members::MemberHistory,
    forks: forks::Forks,
    levels: programs::Levels,
    levels_in_use: programs::LevelsInUse,
    /// The members before the cluster has begun.
    founders: Membership,
    /// For each master its run, and the entry that made the members it uses.
    follows: Vec<(u64, Index)>,
    /// For each master its run, and the entries that made the members of its state and of its Raft, when they were last compared.
    members_checked: Vec<(u64, Index, Index)>,
    /// Masters with a wrong hash of their state.
    wronged: BTreeSet<usize>,
    /// Leaders that took a wrong hash for that of the majority, because it was: with the term and the index.
    misjudged: BTreeSet<(usize, Term, Index)>,
    /// The hashes that each leader was told.
    reported_hashes: BTreeMap<usize, states::ReportedHashes>,
    missing_alarms: BTreeMap<usize, states::MissingAlarm>,
    /// The members of a leader that is told a hash in the present step.
    takes_answer: Option<Membership>,
    /// The machines that are repaired at the end, once that is decided.
    core: Option<CorePlan>,
    settling: bool,
    /// The founder that has bootstrapped again, and the run of the real one after which it has started.
    stray: Option<(u64, stray::Stray)>,
    /// For each place the master of the old cluster that runs there; empty until they return.
    old_masters: Vec<Option<Box<old_masters::OldMaster>>>,
    /// How many clusters were given up.
    recoveries: u32,
    /// In a plan with users, the caller of all who do not log in.
    root: Option<std::sync::Arc<quorate_proto::v1::Caller>>,
    /// When the newest replica of the core was last checked while settling, and its index.
    looked_back: Option<(u64, Index)>,
    /// The index at the check before.
    held_before: Option<Index>,
    /// The log of each cluster; empty unless they are asked for.
    committed: Vec<CommittedLog>,
    finished: bool,
}

impl World {
    /// A world according to its plan, before any event.
    #[must_use]
    pub fn new(plan: Plan, oracles: bool, log: Option<Sink>) -> Self {
        Self::of(plan.into(), oracles, log)
    }

    /// Like [`new`](Self::new), for a [`RunPlan`].
    #[must_use]
    pub fn of(plan: RunPlan, oracles: bool, log: Option<Sink>) -> Self {
        let settings = plan.settings();
        quorate_core::limits::shrink_pieces(settings.piece_items);
        let has_value_files = plan.has_value_files();
        let application = crate::workloads::application::start(&plan);
        let RunPlan { base: plan, actions, .. } = plan;

        let count = |length: usize| 0..u8::try_from(length).unwrap_or(u8::MAX);
        let masters_count = plan.masters.clocks.len() as u8;
        let masters =
            count(plan.masters.clocks.len()).map(|place| Master::new(place, &plan.masters)).collect();
        let mut executors = Vec::from_iter(
            count(plan.executors.clocks.len()).map(|place| Executor::new(place, &plan.executors)),
        );
        for executor in &mut executors {
            executor.reads_tails = executor.place < settings.new_executors;
            executor.directory = DataDirectory::of(executor.place, &settings);
        }

        let mut oracles = oracles.then(|| Box::new(Oracles::of(&plan)));
        if let Some(oracles) = &mut oracles {
            oracles.reference.host(application.clone());
            oracles.reference.start_models(
                &plan,
                &actions,
                Executors {
                    name: executor::name,
                    preparation_ms: 0,
                    sees_requests: true,
                    keeps_survivors: true,
                    cloned: settings.cloned_executors,
                },
            );
        }

        let rows = SharedRows::default();
        rows.migration().new_workers = settings.new_workers;
        let clients = plan
            .clients
            .iter()
            .zip(0..)
            .map(|(client, place)| Client::new(place, client, masters_count, rows.clone()))
            .collect();
        Self {
            network: Network::new(plan.seed, plan.network),
            timing: plan.masters.timing(),
            time: 0,
            queue: Events::default(),
            masters,
            executors,
            clients,
            rows,
            store: Store::new(&plan),
            application,
            application_awaited_ms: None,
            availability: Availability::default(),
            slow_hardware: slow_hardware::SlowHardware::of(&plan, &actions).filter(|_| oracles.is_some()),
            sync_begins: vec![0; plan.masters.clocks.len()],
            unleased: BTreeSet::new(),
            oracles,
            ledger: Ledger::default(),
            chain: SipHasher13::new(),
            visible_hash: 0,
            log,
            tapes: None,
            recorder: None,
            counts: BTreeMap::new(),
            latency: Latency::default(),
            cost: None,
            events: 0,
            storm: (0, 0),
            serial: 0,
            cuts: BTreeMap::new(),
            active: BTreeSet::new(),
            stepped: BTreeMap::new(),
            damageable: Damageable::of(&plan),
            marks: SimCounts::default(),
            promised: BTreeMap::new(),
            excused: None,
            let_off: false,
            member_history: members::MemberHistory::default(),
            forks: forks::Forks::default(),
            levels: programs::Levels::default(),
            levels_in_use: programs::LevelsInUse::default(),
            founders: Membership::of((1..=plan.masters.founding() as u64).map(NodeId)),
            follows: vec![(0, Index(0)); plan.masters.clocks.len()],
            members_checked: vec![Default::default(); plan.masters.clocks.len()],
            wronged: BTreeSet::new(),
            misjudged: BTreeSet::new(),
            reported_hashes: BTreeMap::new(),
            missing_alarms: BTreeMap::new(),
            takes_answer: None,
            core: None,
            settling: false,
            stray: None,
            old_masters: Vec::new(),
            recoveries: 0,
            root: crate::workloads::users::root(&plan),
            looked_back: None,
            held_before: None,
            committed: Vec::new(),
            finished: false,
            actions,
            has_value_files,
            settings,
            plan,
        }
    }

    /// Records a tape of each run of each master. This does not affect the run.
    #[must_use]
    pub fn taped(mut self, tapes: Option<Tapes>) -> Self {
        self.tapes = tapes;
        self
    }

    /// Adds a recorder. This does not affect the run.
    #[must_use]
    pub fn recorded(mut self, recorder: Shared) -> Self {
        recorder.borrow_mut().begin(&self.plan);
        recorder.borrow_mut().add_actions(&self.actions);
        self.recorder = Some(recorder);
        self
    }

    /// Runs the plan to its end, or to the first violation.
    #[must_use]
    pub fn run(self) -> Outcome {
        self.execute().into()
    }

    /// Like [`run`](Self::run), with the whole outcome.
    pub(crate) fn execute(mut self) -> RunOutcome {
        self.go(u64::MAX);
        self.end()
    }

    /// The same, with the cost of the safety phase.
    #[must_use]
    pub fn metered(mut self, cost: Cost) -> (Outcome, Cost) {
        self.cost = Some(Box::new(cost));
        self.go(u64::MAX);
        let cost = self.cost.take().map_or_else(Cost::default, |cost| *cost);
        (self.end().into(), cost)
    }

    /// Runs the plan. `None`: it has more events than this.
    #[must_use]
    pub fn run_within(self, events_max: u64) -> Option<Outcome> {
        self.execute_within(events_max).map(Outcome::from)
    }

    /// Like [`run_within`](Self::run_within), with the whole outcome.
    pub(crate) fn execute_within(mut self, events_max: u64) -> Option<RunOutcome> {
        self.go(events_max).then(|| self.end())
    }

    /// Runs the event loop. Returns whether it came to its end.
    fn go(&mut self, events_max: u64) -> bool {
        self.begin();
        while let Some((time, cause, event)) = self.queue.0.pop_caused() {
            self.time = time;
            self.events += 1;
            self.ledger.time = time;
            if self.stormy() {
                break;
            }
            if self.events > events_max {
                return false;
            }
            if let Some(recorder) = &self.recorder {
                recorder.borrow_mut().popped_any(time, cause, &event);
            }
            match event {
                WorldEvent::Released(event) => self.handle(event),
                WorldEvent::Step { master, run, input } => self.slow_step(master, run, *input),
                WorldEvent::MachineAnswers { executor, run, input } => {
                    self.machine_answers(executor, run, *input);
                }
            }
            if let Some(oracles) = &mut self.oracles {
                oracles.reference.check_deadlines(&mut self.ledger);
            }
            if let Some(recorder) = &self.recorder {
                recorder.borrow_mut().look(time, &self.masters, &self.executors, &self.clients);
            }
            if self.finished || self.ledger.violation.is_some() {
                break;
            }
        }
        if let Some(recorder) = &self.recorder {
            recorder.borrow_mut().finish_queue(&mut self.queue);
        }
        true
    }

    fn begin(&mut self) {
        inputs::planned(&self.plan, &mut self.marks);
        use crate::common::random::{Purpose, draw, within};
        for master in 0..self.masters.len() {
            let at = within(draw(self.plan.seed, Purpose::Start, &[0, master as u64]), 0, 50 * MILLISECOND);
            self.queue.push(at, Event::StartMaster { master: master as u8, run: 0 });
        }
        self.spares_begin();
        for executor in 0..self.executors.len() {
            let at =
                within(draw(self.plan.seed, Purpose::Start, &[1, executor as u64]), 0, 500 * MILLISECOND);
            self.queue.push(at, Event::StartAgent { executor: executor as u8, run: 0 });
        }
        for client in 0..self.clients.len() {
            self.queue.push(100 * MILLISECOND, Event::ClientNext { client: client as u8 });
        }
        for (fault, planned) in self.plan.faults.iter().enumerate() {
            self.queue.push(planned.at_ms * MILLISECOND, Event::FaultBegin { fault });
        }
        for (action, fault) in self.actions.iter().zip(self.plan.faults.len()..) {
            self.queue.push(action.at_ms * MILLISECOND, Event::FaultBegin { fault });
        }
        self.queue.push(self.plan.duration_ms * MILLISECOND, Event::Settle);
    }

    fn stormy(&mut self) -> bool {
        let millisecond = self.time / MILLISECOND;
        self.storm =
            if self.storm.0 == millisecond { (millisecond, self.storm.1 + 1) } else { (millisecond, 1) };
        let calm = self.storm.1 <= EVENTS_PER_MILLISECOND;
        if !calm {
            self.ledger
                .report(Invariant::Storm, format!("over {EVENTS_PER_MILLISECOND} events in one millisecond"));
        }
        !calm
    }

    fn handle(&mut self, event: Event) {
        if let Some(executor) = self.frozen_machine(&event) {
            self.executors[executor].frozen.push(event);
            return;
        }
        match event {
            Event::Envelope { to, from, bytes } => self.envelope_arrives(to, from, bytes),
            Event::Link { at, peer, up } => self.link_changes(at, peer, up),
            Event::Request { to, origin, bytes } => self.request_arrives(to, origin, &bytes),
            Event::RequestGone { to, origin } => self.request_gone(to, origin),
            Event::Answer { origin, from, recoveries, reply } => {
                // Answers of a cluster that was given up are ignored.
                let reply = if recoveries == self.recoveries { reply } else { None };
                self.answer_arrives(origin, from, reply);
            }
            Event::Wake { master } => self.master_wakes(master),
            Event::Disk { master, run, done } => self.disk_did(master, run, done),
            Event::Call { to, from, run, key, bytes } => self.call_arrives(to, from, run, key, &bytes),
            Event::CallAnswer { to, run, key, reply } => self.call_answered(to, run, key, reply.as_ref()),
            Event::AgentWake { executor } => self.agent_wakes(executor),
            Event::AgentTimeout { executor, run, key } => self.agent_answered(executor, run, key, None),
            Event::ProcessUp { executor, serial } => self.process_up(executor, serial),
            Event::Checked { executor, serial } => self.checked(executor, serial),
            Event::ProcessAsks { executor, serial } => self.process_asks(executor, serial),
            Event::ProcessEnd { executor, serial, event } => self.process_end(executor, serial, event),
            Event::Guard { executor, serial } => self.guard_looks(executor, serial),
            Event::ClientNext { client } => self.client_next(client),
            Event::ClientTimeout { client, attempt } => self.client_timeout(client, attempt),
            Event::ClientRetry { client, attempt } => self.client_retry(client, attempt),
            Event::FaultBegin { fault } => self.watching_the_leader(|world| world.fault_begins(fault)),
            Event::FaultEnd { fault } => self.watching_the_leader(|world| world.fault_ends(fault)),
            Event::Tick { fault, number } => self.watching_the_leader(|world| world.tick(fault, number)),
            Event::Step { master, run, input } => self.slow_step(master, run, (*input).into()),
            Event::BatchEnd { master, run, number } => self.batch_ends(master, run, number),
            Event::StartMaster { master, run } => self.start_master(master, run),
            Event::StartAgent { executor, run } => self.start_agent(executor, run),
            Event::Operator => self.operator_looks(),
            Event::Settle => self.settle(),
            Event::SettleCheck => self.settle_check(),
        }
    }

    /// The machine on which an event is delayed because it is frozen.
    fn frozen_machine(&self, event: &Event) -> Option<usize> {
        let executor = match event {
            Event::Call { to, .. } => *to,
            Event::AgentWake { executor }
            | Event::AgentTimeout { executor, .. }
            | Event::ProcessUp { executor, .. }
            | Event::Checked { executor, .. }
            | Event::ProcessAsks { executor, .. }
            | Event::ProcessEnd { executor, .. }
            | Event::Guard { executor, .. }
            | Event::StartAgent { executor, .. }
            | Event::Answer { origin: Origin::Agent { executor, .. }, .. } => *executor,
            _ => return None,
        };
        let place = usize::from(executor);
        (self.executors[place].freezes > 0).then_some(place)
    }

    /// Adds an event to the hash of the run.
    fn mark(&mut self, kind: u8, place: u8, number: u64, bytes: &[u8]) {
        let mut head = [0; 24];
        head[..8].copy_from_slice(&self.time.to_le_bytes());
        head[8..16].copy_from_slice(&number.to_le_bytes());
        head[16..].copy_from_slice(&[kind, place, 0, 0, 0, 0, 0, 0]);
        self.chain.write(&head);
        self.chain.write(bytes);
    }

    /// Adds something that a user sees on a machine to the visible hash.
    fn mark_visible(&mut self, machine: Endpoint, what: impl FnOnce() -> bytes::Bytes) {
        if cfg!(feature = "planted-bugs") {
            let mut hasher = SipHasher13::new();
            hasher.write(format!("{machine:?}").as_bytes());
            hasher.write(&what());
            self.visible_hash = self.visible_hash.wrapping_add(hasher.finish());
        }
    }

    /// Shows the black-box models something that has really happened.
    fn observe(&mut self, observation: Observation) {
        if let Some(oracles) = &mut self.oracles {
            oracles.reference.observe(&mut self.ledger, observation);
        }
    }

    /// Whether the event log is used.
    fn watched(&self) -> bool {
        self.log.is_some() || self.recorder.is_some()
    }

    /// Adds a line to the event log, if it is used.
    fn line(&mut self, who: Endpoint, kind: &'static str, text: impl FnOnce() -> String) {
        if self.watched() {
            self.tell(who.into(), kind, text());
        }
    }

    /// The same for events that concern the whole cluster.
    fn note(&mut self, kind: &'static str, text: impl FnOnce() -> String) {
        if self.watched() {
            self.tell(Actor::Cluster, kind, text());
        }
    }

    fn tell(&mut self, who: Actor, kind: &'static str, text: String) {
        if let Some(log) = &mut self.log {
            log(self.time, &format!("{:<9} {kind:<9} {text}", who.to_string()));
        }
        if let Some(recorder) = &self.recorder {
            let id = recorder.borrow_mut().line(who, kind, text, &self.masters);
            self.queue.0.set_cause(id);
        }
    }

    /// Later events are caused by the input of this step, and not by its last output.
    fn caused_by_input(&mut self) {
        if let Some(recorder) = &self.recorder {
            self.queue.0.set_cause(recorder.borrow().input());
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn end(mut self) -> RunOutcome {
        if self.ledger.violation.is_none() && !self.finished {
            self.ledger.report(Invariant::Liveness, "nothing is left to happen".to_owned());
        }
        if self.ledger.violation.is_none() {
            self.final_checks();
        }
        for client in &self.clients {
            for (outcome, count) in &client.outcomes {
                *self.counts.entry(outcome).or_default() += count;
            }
        }
        self.counts.extend(self.application.iter().flat_map(Session::counts));
        self.counts.extend(self.ledger.situations());
        self.marks.add(&self.network.marks.all);
        let machines = self.masters.iter().map(Master::line).chain(self.executors.iter().map(Executor::line));
        RunOutcome {
            violation: self.ledger.first_violation(),
            machines: machines.collect(),
            hash: self.chain.finish(),
            visible_hash: self.visible_hash,
            time: self.time,
            events: self.events,
            steps: self.ledger.step,
            looked: self.ledger.looked(),
            counts: self.counts,
            marks: self.marks.reached().collect(),
            excused: self.excused,
            samples: self.latency.samples,
            journal: self.application.iter().flat_map(Session::journal).collect(),
        }
    }

    fn final_checks(&mut self) {
        self.damage_is_mended();
        for master in &self.masters {
            let Some(node) = &master.node else { continue };
            let checked = node.state().check();
            self.ledger
                .check(Invariant::Tables, checked.is_ok(), || format!("node {}: {checked:?}", master.id));
            let books = node.check_books();
            let lost_call = node
                .open_calls()
                .find(|key| master.pauses == 0 && master.batch.is_none() && !master.calls.contains(key));
            self.ledger.check(Invariant::BooksKept, books.is_ok() && lost_call.is_none(), || {
                format!("node {}: {books:?}; it waits in vain for the call {lost_call:?}", master.id)
            });

            // Entries that are not durable yet are compacted later.
            let late = !master.disk.waiting.is_empty() || master.learns_late_of_snapshot(self.time);
            if master.is_frozen_while_saving() {
                self.ledger.reach(Situation::FrozenWhileSaving);
            } else if !late && master.awaits_snapshot() {
                self.ledger.reach(Situation::SavingAtEnd);
                let saving = master.commit_at_save;
                log::is_bounded_behind(&mut self.ledger, node, master.id, &self.plan.masters, saving);
            } else if !late {
                // Entries that a leader had kept for a follower outlast its restart, until the next snapshot.
                let covered = master.started_from;
                log::is_bounded_behind(&mut self.ledger, node, master.id, &self.plan.masters, covered);
            }
            let mut alarms = node.alarms();
            alarms.retain(|alarm| !self.reports_stray(alarm));
            let mut tolerated = self.tolerated(master, node);
            // The disk of a master outside of the core may stay stalled.
            let is_read_stalled =
                master.hung.iter().any(|(_, done)| matches!(done, DiskEvent::ValuesRead(_)));
            if is_read_stalled && alarms.len() > tolerated {
                self.ledger.reach(Situation::ReadStalledAtEnd);
                tolerated += 1;
            }

            // A joining master may still be waiting outside of the core.
            let waits = master.joins.is_some() && master.outside;
            let starves = self.let_off && self.starves(node);
            let counts = !master.wiped && !master.rolled && !waits && !starves;
            let counts = counts && self.is_member(usize::from(master.place));
            self.ledger.check(Invariant::Contract, !counts || alarms.len() == tolerated, || {
                format!("node {} kept its disk, and raises {alarms:?}", master.id)
            });
        }
        let Some(oracles) = &self.oracles else { return };
        oracles.reference.finish_application(&mut self.ledger);
        let mut history = Vec::with_capacity(self.clients.iter().map(|client| client.history.len()).sum());
        for client in &mut self.clients {
            history.append(&mut client.history);
        }
        Register::default().check(&mut self.ledger, &oracles.reference, &history);
    }
}
