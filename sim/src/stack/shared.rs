//! The state that all machines of one run share.

use super::{
    commits::Commits,
    executors::{
        Machine as ExecutorMachine, files::MemoryFiles, job_type::Persisted, output::Outputs,
        processes::Running,
    },
    external::Tenures,
    history::History,
    links::Links,
    lock_command::Holders,
    masters::Machine as MasterMachine,
    members::Asked,
    pods::Pods,
    programs::Programs,
    streams::Subscriptions,
    tapes::RecordedTape,
    workers::files::FileServer,
};
use crate::{
    draw::{Purpose, draw},
    oracle::{Ledger, ProcessRules, Rule},
    plan::{Action, CorePlan, FullPlan, Operation, Plan, ServiceStep, Settings},
    rows::SharedRows,
    run::Sink,
    tapes::Tapes,
};
use core::hash::Hasher;
use madsim::task::AbortHandle;
use quorate_net::rt::{Duration, Instant, lock, sleep, sleep_until, spawn};
use siphasher::sip::SipHasher13;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

pub(super) const MILLISECOND: u64 = 1_000_000;
pub(super) const SECOND: u64 = 1_000 * MILLISECOND;
/// With more events than this in one simulated millisecond, the run counts as a storm, which might never end. A turn of a
/// task takes 50 to 100 ns, so at most 20,000 turns fit into a millisecond; fewer than 200 events are usual.
const EVENTS_PER_MILLISECOND: u64 = 2_000;

/// The panic value that ends a run with too many events. The tasks that cause them would not let any other task end it.
pub(super) struct Stopped;

/// One run. Clones are cheap.
#[derive(Clone)]
pub(super) struct Simulation {
    start: Instant,
    world: Arc<Mutex<World>>,
}

/// Everything that the simulator knows about a run.
pub(super) struct World {
    /// The plan.
    pub(super) plan: Plan,
    /// Its settings.
    pub(super) settings: Settings,
    /// Its actions.
    pub(super) actions: Vec<Action>,
    /// Whether it lets the masters keep their values in files.
    pub(super) has_value_files: bool,
    /// The kinds of steps that its clients of services make.
    pub(super) steps: BTreeSet<ServiceStep>,
    /// The results of the oracles.
    pub(super) ledger: Ledger,
    /// The logs on disks.
    pub(super) commits: Commits,
    /// The answers to clients.
    pub(super) history: History,
    /// The rows that clients write.
    pub(super) rows: SharedRows,
    /// The tasks that really run.
    pub(super) process_rules: ProcessRules,
    /// The machines of the masters.
    pub(super) masters: Vec<MasterMachine>,
    /// The machines of the executors.
    pub(super) executors: Vec<ExecutorMachine>,
    /// The processes by serial number.
    pub(super) processes: BTreeMap<u64, Running>,
    /// The last serial number.
    pub(super) serial: u64,
    /// What the processes have printed.
    pub(super) outputs: Outputs,
    /// The object store of all executors.
    pub(super) bucket: MemoryFiles,
    /// What JobMasters and job workers rely on.
    pub(super) persisted: Persisted,
    /// The work that runs under a lock.
    pub(super) lock_holders: Holders,
    /// The StatefulSet, if the masters are its pods.
    pub(super) pods: Pods,
    /// The learners whose promotion was asked for over etcd's API.
    pub(super) promotions: BTreeSet<usize>,
    /// The machines of the programs that clients start.
    pub(super) programs: Programs,
    /// The targets of workers. They have a lock of their own, because killing a process releases its files while the world is locked.
    pub(super) file_server: Arc<Mutex<FileServer>>,
    /// What processes in external mode have written.
    pub(super) tenures: Tenures,
    /// What the watches of keys have got.
    pub(super) subscriptions: Subscriptions,
    /// Cut links and other faults of the network.
    pub(super) links: Links,
    /// The machine for processes and guards, which never fails.
    pub(super) reality: Option<madsim::runtime::NodeHandle>,
    /// Whether the faults are over.
    pub(super) settling: bool,
    /// The machines that were repaired then.
    pub(super) core: Option<CorePlan>,
    /// If the cluster did not recover, and could not have: why.
    pub(super) excused: Option<String>,
    /// The tasks of the clients.
    pub(super) clients: Vec<AbortHandle>,
    /// How many clients are still working.
    pub(super) clients_busy: usize,
    /// The requested changes of the members.
    pub(super) asked: Asked,
    /// Counters of what happened.
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// Records the masters, if that is wanted.
    pub(super) tapes: Option<Tapes>,
    /// The tapes that the plan lets masters record.
    pub(super) recorded: Vec<RecordedTape>,
    /// How many events there were.
    pub(super) events: u64,
    /// The run ends after this many.
    events_max: u64,
    /// Whether the run ended because of that. Later events, during unwinding, are ignored.
    pub(super) over_bound: bool,
    /// The last millisecond with an event, and how many events it had.
    storm: (u64, u64),
    /// Tasks of the run itself, which belong to no machine.
    pub(super) tasks: Vec<AbortHandle>,
    /// Whether the run has ended and its results were taken.
    closed: bool,
    hasher: SipHasher13,
    sink: Option<Sink>,
}

/// Ends the run by unwinding, unless that is already happening.
fn stop() {
    if !std::thread::panicking() {
        std::panic::resume_unwind(Box::new(Stopped));
    }
}

impl World {
    /// The hash of all events with their times.
    pub(super) fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// The true time, in nanoseconds.
    pub(super) const fn time(&self) -> u64 {
        self.ledger.time
    }

    /// Adds an event to the hash and the log. `what` must not contain a colon.
    pub(super) fn event(&mut self, who: &str, what: &str, text: impl FnOnce() -> String) {
        if self.closed {
            return;
        }
        self.events += 1;
        self.ledger.step += 1;
        let text = text();
        self.hasher.write_u64(self.ledger.time);
        self.hasher.write(who.as_bytes());
        self.hasher.write(what.as_bytes());
        self.hasher.write(text.as_bytes());
        if let Some(sink) = &mut self.sink {
            sink(self.ledger.time, &format!("{who:<4} {what:<10} {text}"));
        }
        self.bound();
    }

    /// Ends the run if there are too many events, in one millisecond or in total.
    fn bound(&mut self) {
        let millisecond = self.ledger.time / MILLISECOND;
        let before = if self.storm.0 == millisecond { self.storm.1 } else { 0 };
        self.storm = (millisecond, before + 1);
        // Only once, because values that are dropped during unwinding may cause events as well.
        if before == EVENTS_PER_MILLISECOND {
            self.ledger.fail(Rule::Storm, format!("over {EVENTS_PER_MILLISECOND} events in one millisecond"));
            stop();
        } else if self.events > self.events_max && !self.over_bound && self.ledger.violation.is_none() {
            self.over_bound = true;
            stop();
        }
    }

    /// Ends the recording of events.
    pub(super) fn close(&mut self) {
        (self.closed, self.sink, self.tapes) = (true, None, None);
    }

    /// Counts something.
    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// A random number for this run.
    pub(super) fn draw(&self, purpose: Purpose, counters: &[u64]) -> u64 {
        draw(self.plan.seed, purpose, counters)
    }

    /// Reports a violation.
    pub(super) fn fail(&mut self, rule: Rule, message: String) {
        self.event("", "violation", || format!("{}: {message}", rule.name()));
        self.ledger.fail(rule, message);
    }

    /// The state of each machine as a line.
    pub(super) fn lines(&self) -> Vec<String> {
        let masters = self.masters.iter().map(MasterMachine::line);
        masters.chain((0..self.executors.len()).map(|at| self.executor_line(at))).collect()
    }
}

impl Simulation {
    /// A run that begins at the present simulated time, and ends if it has more than `events_max` events.
    pub(super) fn new(plan: FullPlan, sink: Option<Sink>, tapes: Option<Tapes>, events_max: u64) -> Self {
        let settings = plan.settings();
        let has_value_files = plan.has_value_files();
        let FullPlan { base: plan, actions, .. } = plan;

        let masters = MasterMachine::all(&plan);
        let executors = ExecutorMachine::all(&plan);
        let operations = plan.clients.iter().flat_map(|client| &client.operations);
        let steps = operations.filter_map(|planned| match planned.operation {
            Operation::Service { step, .. } => Some(step),
            _ => None,
        });

        let world = World {
            steps: steps.collect(),
            ledger: Ledger::default(),
            commits: Commits::new(
                masters.iter().map(|master| master.storage).collect(),
                plan.masters.founding(),
            ),
            history: History::default(),
            process_rules: ProcessRules::default(),
            rows: SharedRows::default(),
            masters,
            executors,
            processes: BTreeMap::new(),
            serial: 0,
            outputs: Outputs::new(),
            bucket: MemoryFiles::default(),
            persisted: Persisted::new(),
            lock_holders: Holders::new(),
            pods: Pods::default(),
            promotions: BTreeSet::new(),
            programs: Programs::new(),
            file_server: Arc::default(),
            tenures: Tenures::new(),
            subscriptions: Vec::new(),
            links: Links::default(),
            reality: None,
            settling: false,
            core: None,
            excused: None,
            clients: Vec::new(),
            clients_busy: plan.clients.len(),
            asked: Asked::default(),
            counts: BTreeMap::new(),
            tapes,
            recorded: Vec::new(),
            events: 0,
            events_max,
            over_bound: false,
            storm: (0, 0),
            tasks: Vec::new(),
            closed: false,
            hasher: SipHasher13::new(),
            sink,
            plan,
            settings,
            actions,
            has_value_files,
        };
        Self { start: Instant::now(), world: Arc::new(Mutex::new(world)) }
    }

    /// Locks the world and updates its time. The lock must not be held across an `await`.
    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        let mut world = lock(&self.world);
        world.ledger.time = self.now();
        world
    }

    /// Locks the world without updating its time, which also works outside of the simulation.
    pub(super) fn after(shared: &Arc<Mutex<World>>) -> MutexGuard<'_, World> {
        lock(shared)
    }

    /// The world, for use after the end of the simulation.
    pub(super) fn shared(&self) -> Arc<Mutex<World>> {
        Arc::clone(&self.world)
    }

    /// The true time, in nanoseconds.
    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Starts a task that belongs to the run itself.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let task = spawn(work);
        self.world().tasks.push(task.abort_handle());
    }

    /// Waits until a true time.
    pub(super) async fn until(&self, time: u64) {
        sleep_until(self.start + Duration::from_nanos(time)).await;
    }

    /// Waits this many milliseconds.
    pub(super) async fn wait_ms(&self, milliseconds: u64) {
        sleep(Duration::from_millis(milliseconds)).await;
    }
}
