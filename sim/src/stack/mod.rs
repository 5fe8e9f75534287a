//! The stack level of the simulator. It runs the real driver, storage, peers, services and client library on madsim, which
//! provides time, network, kills and pauses; the disks are Quorate's own. Plans, draws and oracles are those of the core
//! level.
//!
//! * This file: what all machines of a run share (the plan, the oracles, the trace), and a client. The modules add their methods.
//! * [`masters`], [`disk`]: the machine of a master. [`commits`]: the logs on disks, which the oracles check.
//! * [`membership`]: the members according to that log. [`members`]: requests to change them, and their effects.
//! * [`pods`]: masters in a StatefulSet. [`metastore`]: masters in external mode, and their etcd.
//! * [`executors`]: the machine of an executor, its processes, and what they store.
//! * [`clients`], [`history`]: the workload, and the answers to it.
//! * [`etcd`], [`streams`]: clients of etcd's services, logins, watches and feeds. [`quiet`]: what is held once they have gone.
//! * [`programs`]: machines for [`workers`] of a migration, for processes in [`external`] mode, and for an [`import`].
//! * [`library_store`]: the client library's writers and query nodes.
//! * [`lock_command`]: work under a lock. [`tapes`]: what masters record. [`tls`]: certificates, and their renewal.
//! * [`faults`], [`links`], [`damage`]: the faults. [`rehearsals`]: power losses on copies of disks.
//! * [`repair`], [`settle`]: repairs, and the checks after them.
//! * [`run`]: runs one plan on a new thread.
//!
//! What madsim lacks is left out of the plans or done here: all masters share one clock, while agents have their own;
//! messages are not duplicated; disks lose unsynced data.

mod actions;
mod addresses;
mod application;
mod client_actions;
mod clients;
mod commits;
mod damage;
mod decay;
mod disk;
mod etcd;
mod executors;
mod external;
mod faults;
mod free;
mod history;
mod import;
mod library_store;
mod links;
mod lock_command;
mod masters;
mod members;
mod membership;
mod metastore;
mod observe;
mod pods;
mod programs;
mod quiet;
mod rehearsals;
mod repair;
mod settle;
mod streams;
mod tapes;
mod tls;
mod vector_store;
mod workers;

pub mod run;

use crate::{
    common::random::{Purpose, draw},
    machines::tapes::Tapes,
    oracle::{Invariant, Ledger, ProcessRules},
    plan::{Action, CorePlan, Operation, Plan, RunPlan, ServiceStep, Settings},
    record::outcome::Sink,
    workloads::{requests::RequestBuilder, segments::SharedRows, vector_store::Store},
};
use commits::Commits;
use core::hash::Hasher;
use etcd::{connection::Connections, logins::Token};
use executors::{
    Machine as ExecutorMachine, files::MemoryFiles, job_type::Persisted, output::Outputs, processes::Running,
};
use external::Tenures;
use history::History;
use library_store::LibraryStore;
use links::Links;
use lock_command::Holders;
use madsim::task::AbortHandle;
use masters::Machine as MasterMachine;
use members::Asked;
use metastore::Metastore;
use pods::Pods;
use programs::Programs;
use quorate_net::{
    Client, ClientOptions,
    rt::{Duration, Instant, Tasks, lock, sleep, sleep_until, spawn},
};
use rehearsals::Rehearsals;
use siphasher::sip::SipHasher13;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};
use streams::Subscriptions;
use tapes::RecordedTape;
use tls::{Certificates, visits::Visit};
use workers::files::FileServer;

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
/// With more events than this in one simulated millisecond, the run counts as a storm, which might never end. A turn of a
/// task takes 50 to 100 ns, so at most 20,000 turns fit into a millisecond; fewer than 200 events are usual.
const EVENTS_PER_MILLISECOND: u64 = 2_000;

/// The panic value that ends a run with too many events. The tasks that cause them would not let any other task end it.
struct Stopped;

/// One run. Clones are cheap.
#[derive(Clone)]
struct Simulation {
    start: Instant,
    world: Arc<Mutex<World>>,
}

/// Everything that the simulator knows about a run.
struct World {
    /// The plan.
    plan: Plan,
    /// Its settings.
    settings: Settings,
    /// Its actions.
    actions: Vec<Action>,
    /// Whether it lets the masters keep their values in files.
    has_value_files: bool,
    /// The kinds of steps that its clients of services make.
    steps: BTreeSet<ServiceStep>,
    /// The results of the oracles.
    ledger: Ledger,
    /// The logs on disks.
    commits: Commits,
    /// The answers to clients.
    history: History,
    /// The rows that clients write.
    rows: SharedRows,
    /// The processes of the vector store.
    store: Store,
    /// The row logs, files and processes of the store that runs on the client library.
    library_store: LibraryStore,
    /// The tasks that really run.
    process_rules: ProcessRules,
    /// The machines of the masters.
    masters: Vec<MasterMachine>,
    /// The machines of the executors.
    executors: Vec<ExecutorMachine>,
    /// The processes by serial number.
    processes: BTreeMap<u64, Running>,
    /// The last serial number.
    serial: u64,
    /// What the processes have printed.
    outputs: Outputs,
    /// The object store of all executors.
    bucket: MemoryFiles,
    /// What JobMasters and job workers rely on.
    persisted: Persisted,
    /// The work that runs under a lock.
    lock_holders: Holders,
    /// The StatefulSet, if the masters are its pods.
    pods: Pods,
    /// The learners whose promotion was asked for over etcd's API.
    promotions: BTreeSet<usize>,
    /// The machines of the programs that clients start.
    programs: Programs,
    /// The targets of workers. They have a lock of their own, because killing a process releases its files while the world is locked.
    file_server: Arc<Mutex<FileServer>>,
    /// What processes in external mode have written.
    tenures: Tenures,
    /// The etcd in which the masters keep their files, if the plan has one.
    metastore: Option<Metastore>,
    /// What the watches of keys have got.
    subscriptions: Subscriptions,
    /// The certificates of masters and users, if the plan has TLS.
    certificates: Option<Certificates>,
    /// The writes after which a power loss could be rehearsed.
    rehearsals: Rehearsals,
    /// Cut links and other faults of the network.
    links: Links,
    /// The machine for processes and guards, which never fails.
    reality: Option<madsim::runtime::NodeHandle>,
    /// Whether the faults are over.
    settling: bool,
    /// The machines that were repaired then.
    core: Option<CorePlan>,
    /// If the cluster did not recover, and could not have: why.
    excused: Option<String>,
    /// The tasks of the clients.
    clients: Vec<AbortHandle>,
    /// How many clients are still working.
    clients_busy: usize,
    /// The requested changes of the members.
    asked: Asked,
    /// Counters of what happened.
    counts: BTreeMap<&'static str, u64>,
    /// Records the masters, if that is wanted.
    tapes: Option<Tapes>,
    /// The tapes that the plan lets masters record.
    recorded: Vec<RecordedTape>,
    /// How many events there were.
    events: u64,
    /// The run ends after this many.
    events_max: u64,
    /// Whether the run ended because of that. Later events, during unwinding, are ignored.
    over_bound: bool,
    /// The last millisecond with an event, and how many events it had.
    storm: (u64, u64),
    /// Tasks of the run itself, which belong to no machine.
    tasks: Vec<AbortHandle>,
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
    fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// The true time, in nanoseconds.
    const fn time(&self) -> u64 {
        self.ledger.time
    }

    /// Adds an event to the hash and the log. `what` must not contain a colon.
    fn event(&mut self, who: &str, what: &str, text: impl FnOnce() -> String) {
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
            self.ledger
                .report(Invariant::Storm, format!("over {EVENTS_PER_MILLISECOND} events in one millisecond"));
            stop();
        } else if self.events > self.events_max && !self.over_bound && self.ledger.violation.is_none() {
            self.over_bound = true;
            stop();
        }
    }

    /// Ends the recording of events.
    fn close(&mut self) {
        self.closed = true;
        self.sink = None;
        self.tapes = None;
    }

    /// Counts something.
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// A random number for this run.
    fn draw(&self, purpose: Purpose, counters: &[u64]) -> u64 {
        draw(self.plan.seed, purpose, counters)
    }

    /// Reports a violation.
    fn fail(&mut self, rule: Invariant, message: String) {
        self.event("", "violation", || format!("{}: {message}", rule.name()));
        self.ledger.report(rule, message);
    }

    /// The state of each machine as a line.
    fn lines(&self) -> Vec<String> {
        let masters = self.masters.iter().map(MasterMachine::line);
        masters.chain((0..self.executors.len()).map(|at| self.executor_line(at))).collect()
    }
}

impl Simulation {
    /// A run that begins at the present simulated time, and ends if it has more than `events_max` events.
    fn new(plan: RunPlan, sink: Option<Sink>, tapes: Option<Tapes>, events_max: u64) -> Self {
        let settings = plan.settings();
        let has_value_files = plan.has_value_files();
        let application = crate::workloads::application::start(&plan);
        let RunPlan { base: plan, actions, .. } = plan;

        let masters = MasterMachine::all(&plan);
        let executors = ExecutorMachine::all(&plan, &settings);
        let operations = plan.clients.iter().flat_map(|client| &client.operations);
        let steps = operations.filter_map(|planned| match planned.operation {
            Operation::Service { step, .. } => Some(step),
            _ => None,
        });

        let mut world = World {
            steps: steps.collect(),
            ledger: Ledger::default(),
            commits: Commits::new(
                masters.iter().map(|master| master.storage).collect(),
                plan.masters.founding(),
            ),
            history: History::default(),
            process_rules: ProcessRules::default(),
            rows: SharedRows::default(),
            store: Store::new(&plan),
            library_store: LibraryStore::default(),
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
            metastore: Metastore::of(&plan, &actions),
            subscriptions: Vec::new(),
            certificates: Certificates::of(&actions, plan.masters.clocks.len()),
            rehearsals: Rehearsals::new(),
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
        let machines = executors::for_models(world.settings.cloned_executors);
        world.commits.reference.host(application);
        world.commits.reference.start_models(&world.plan, &world.actions, machines);
        Self { start: Instant::now(), world: Arc::new(Mutex::new(world)) }
    }

    /// Locks the world and updates its time. The lock must not be held across an `await`.
    fn world(&self) -> MutexGuard<'_, World> {
        let mut world = lock(&self.world);
        world.ledger.time = self.now();
        world
    }

    /// Locks the world without updating its time, which also works outside of the simulation.
    fn after(shared: &Arc<Mutex<World>>) -> MutexGuard<'_, World> {
        lock(shared)
    }

    /// The world, for use after the end of the simulation.
    fn shared(&self) -> Arc<Mutex<World>> {
        Arc::clone(&self.world)
    }

    /// The true time, in nanoseconds.
    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Starts a task that belongs to the run itself.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let task = spawn(work);
        self.world().tasks.push(task.abort_handle());
    }

    /// Waits until a true time.
    async fn until(&self, time: u64) {
        sleep_until(self.start + Duration::from_nanos(time)).await;
    }

    /// Waits this many milliseconds.
    async fn wait_ms(&self, milliseconds: u64) {
        sleep(Duration::from_millis(milliseconds)).await;
    }
}

/// One client.
struct SimulatedClient {
    simulation: Simulation,
    place: usize,
    name: String,
    options: ClientOptions,
    client: Client,
    request_builder: RequestBuilder,
    /// Its connections for etcd's API.
    connections: Connections,
    /// How long it waits for an answer of that API.
    patience: Duration,
    tokens: Vec<Token>,
    /// Its connections with TLS.
    visits: Vec<Visit>,
    /// What it follows in the background.
    streams: Vec<Tasks>,
}
