//! Runs plans, each on a new thread, because madsim keeps its state in thread-locals, and so does the standard library the keys of its hash
//! maps.

use super::{
    MILLISECOND, SECOND, SimulatedClient, Simulation, Stopped, World, free::free, settle::inspector,
};
use crate::{
    bugs::planted,
    common::{endpoint::Endpoint, panics::take_panic},
    machines::tapes::Tapes,
    metrics::reached_marks,
    oracle::{Invariant, InvariantViolation},
    plan::{Plan, RunPlan},
    record::outcome::{Outcome, RunOutcome, Sink},
};
use madsim::runtime::{Handle, Runtime};
use std::{
    net::IpAddr,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, OnceLock},
};
use tokio::{
    runtime::{Builder, RngSeed},
    task::unconstrained,
};

/// The counter in [`Outcome::counts`] of runs that leaked memory. Runs that end normally never do.
pub const MEMORY_LEFT: &str = "a run left memory behind";

/// Runs a plan on a new thread. `log`: receives the lines of events. `verbose`: also prints the product's own log. `tapes`:
/// records each run of each master.
#[must_use]
pub fn run_plan(plan: &Plan, log: Option<Sink>, verbose: bool, tapes: Option<Tapes>) -> Outcome {
    run_bounded(&plan.clone().into(), log, verbose, tapes, u64::MAX).0.into()
}

/// Runs a plan. `None`: it has more events than this, such as writes, answers and elections. Activity without events
/// cannot go on forever, because each turn of a task takes some simulated time.
#[must_use]
pub fn run_within(plan: &Plan, events_max: u64) -> Option<Outcome> {
    let (outcome, over_bound) = run_bounded(&plan.clone().into(), None, false, None, events_max);
    (!over_bound).then(|| outcome.into())
}

/// Runs a plan. Also returns whether the run had too many events.
pub(crate) fn run_bounded(
    plan: &RunPlan,
    log: Option<Sink>,
    verbose: bool,
    tapes: Option<Tapes>,
    events_max: u64,
) -> (RunOutcome, bool) {
    let seed = plan.seed();
    let plan = plan.clone();
    let shared = Arc::new(OnceLock::new());
    let kept = Arc::clone(&shared);

    let work = planted::for_thread(move || {
        quorate_core::limits::shrink_pieces(plan.settings().piece_items);
        let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        // The runtime must exist before the simulated time can begin.
        let run = perform(|| Simulation::new(plan, log, tapes, events_max), &kept);
        reached_marks::clear();
        let ended = catch_unwind(AssertUnwindSafe(|| block_on(&runtime, seed, run, verbose)));
        // `Stopped` ends a run after a storm, which is already reported, or after too many events, which is no violation.
        let panicked = ended.as_ref().is_err_and(|what| !what.is::<Stopped>());
        let text = panicked.then(|| take_panic().unwrap_or_else(|| "a panic without a text".to_owned()));
        let over_bound = kept.get().is_some_and(|world| Simulation::after(world).over_bound);
        let marks = reached_marks::take();
        let mut outcome = outcome(&kept, text);
        outcome.marks = marks;
        if let Some(world) = kept.get()
            && !free(runtime, world, ended.is_ok())
        {
            outcome.counts.insert(MEMORY_LEFT, 1);
        }
        (outcome, over_bound)
    });

    let thread = std::thread::Builder::new().name(format!("seed {seed}")).stack_size(8 << 20).spawn(work);
    match thread.map(std::thread::JoinHandle::join) {
        Ok(Ok((ended, questions))) => {
            planted::add_questions(&questions);
            ended
        }
        Ok(Err(_)) => (outcome(&shared, Some("the seed's thread panicked".to_owned())), false),
        Err(error) => (outcome(&shared, Some(format!("no thread for the seed: {error}"))), false),
    }
}

/// `verbose`: also prints the product's own log.
fn block_on(runtime: &Runtime, seed: u64, run: impl Future<Output = ()>, verbose: bool) {
    if !verbose {
        return with_seeded_tokio(seed, || runtime.block_on(run));
    }
    let lines = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_timer(SimulatedTime)
        .with_ansi(false)
        .finish();
    tracing::subscriber::with_default(lines, || with_seeded_tokio(seed, || runtime.block_on(run)));
}

/// Runs `work` with seeded random numbers in tokio, which uses them to choose a branch of `select!` and the order in which a
/// `watch` channel wakes its readers. They can be seeded only inside one of its runtimes. That runtime runs no task.
fn with_seeded_tokio(seed: u64, work: impl FnOnce()) {
    let seed = RngSeed::from_bytes(&seed.to_le_bytes());
    let runtime = Builder::new_current_thread()
        .rng_seed(seed)
        .build()
        .expect("a runtime without IO needs nothing of the system");

    // Through the handle and without a budget, because tokio must never put off a task of madsim for its own scheduler.
    runtime.handle().block_on(unconstrained(async { work() }));
}

struct SimulatedTime;

impl tracing_subscriber::fmt::time::FormatTime for SimulatedTime {
    fn format_time(&self, writer: &mut tracing_subscriber::fmt::format::Writer<'_>) -> std::fmt::Result {
        let time = madsim::time::TimeHandle::try_current().map_or(0.0, |time| time.elapsed().as_secs_f64());
        write!(writer, "{time:>13.6}")
    }
}

fn outcome(shared: &OnceLock<Arc<Mutex<World>>>, panicked: Option<String>) -> RunOutcome {
    let mut outcome = RunOutcome::default();
    if let Some(world) = shared.get() {
        let mut world = Simulation::after(world);
        if let Some(text) = &panicked {
            world.fail(Invariant::Panic, text.clone());
        }
        outcome = RunOutcome {
            violation: world.ledger.first_violation(),
            hash: world.hash(),
            time: world.time(),
            events: world.events,
            steps: world.ledger.step,
            machines: world.lines(),
            looked: world.ledger.looked(),
            counts: world.counts.clone(),
            excused: world.excused.clone(),
            ..RunOutcome::default()
        };
        if let Some(session) = &world.commits.reference.application {
            outcome.counts.extend(session.counts());
            outcome.journal = session.journal();
        }
    }
    if let (Some(message), None) = (panicked, &outcome.violation) {
        outcome.violation = Some(InvariantViolation {
            rule: Invariant::Panic,
            message,
            time: outcome.time,
            step: outcome.events,
        });
    }
    outcome
}

/// The whole run: starts the machines, runs faults and workload, and then settles the cluster.
async fn perform(simulation: impl FnOnce() -> Simulation, shared: &OnceLock<Arc<Mutex<World>>>) {
    let simulation = simulation();
    let plan = simulation.world().plan.clone();
    let _ = shared.set(simulation.shared());
    let machines = build(&simulation, &plan);
    let duration = plan.duration_ms * MILLISECOND;
    let first_action = plan.faults.len();
    for (number, fault) in plan.faults.into_iter().enumerate() {
        simulation.spawn(simulation.clone().fault(number, fault));
    }

    let actions = simulation.world().actions.clone();
    for (action, number) in actions.into_iter().zip(first_action..) {
        simulation.spawn(simulation.clone().act(number, action));
    }

    while simulation.now() < duration {
        simulation.until(duration.min(simulation.now() + SECOND / 4)).await;
        // Madsim frees ended tasks only when it is asked for their number.
        let _ = Handle::current().metrics().num_tasks();
        if simulation.world().ledger.violation.is_some() {
            return;
        }
    }
    simulation.mend().await;
    let mut client = SimulatedClient::new(&simulation, plan.clients.len(), &inspector());
    let last = simulation.clone();
    let finish = async move {
        last.settle(&mut client).await;
        last.world().commits.reference.stop_models();
        let whole = {
            let world = last.world();
            world.ledger.violation.is_none() && world.excused.is_none()
        };
        if whole {
            last.await_reign().await;
            last.read_all(&mut client).await;
            client.check_library_store().await;
            last.stop_masters_outside_core().await;
            last.watches_catch_up().await;
            client.check_lock().await;
            client.check_broken_lock().await;
            client.check_garbage().await;

            drop(client);
            last.all_is_released().await;

            let world = &mut *last.world();
            world.commits.reference.finish_application(&mut world.ledger);
        }
        if last.world().ledger.violation.is_none() {
            last.open_all().await;
        }
    };
    if let Some(inspector) = machines.last() {
        // It fails only after a panic, and then the run is over.
        let _ = inspector.spawn(finish).await;
    }
}

fn build(simulation: &Simulation, plan: &Plan) -> Vec<madsim::runtime::NodeHandle> {
    let handle = Handle::current();
    let reality = handle.create_node().name("reality").ip(IpAddr::from([10, 0, 3, 1])).build();
    simulation.start_metastore(&reality);
    simulation.world().reality = Some(reality);
    let machine = |place: usize| {
        let address = IpAddr::from([10, 0, 2, place as u8 + 1]);
        handle.create_node().name(format!("c{}", place + 1)).ip(address).build()
    };
    let machines: Vec<_> = (0..=plan.clients.len()).map(machine).collect();
    simulation.world().spares_begin();
    for place in 0..plan.masters.clocks.len() {
        simulation.build_master(place);
        simulation.spawn(simulation.clone().observe(place));
    }
    if simulation.world().has_pods() {
        simulation.spawn(simulation.clone().run_kubernetes());
    }
    for place in 0..plan.executors.clocks.len() {
        simulation.build_executor(place);
    }
    {
        let mut world = simulation.world();
        let world = &mut *world;
        for (place, master) in world.masters.iter().enumerate() {
            let machine = master.machine.as_ref().map(madsim::runtime::NodeHandle::id);
            machine.into_iter().for_each(|id| world.links.add(Endpoint::Master(place as u8), id));
        }
        for (place, executor) in world.executors.iter().enumerate() {
            let machine = executor.machine.as_ref().map(madsim::runtime::NodeHandle::id);
            machine.into_iter().for_each(|id| world.links.add(Endpoint::Executor(place as u8), id));
        }
        for (place, machine) in machines.iter().enumerate() {
            world.links.add(Endpoint::Client(place as u8), machine.id());
        }
        world.apply_links();
    }
    for (place, planned) in plan.clients.iter().enumerate() {
        let task =
            machines[place].spawn(SimulatedClient::new(simulation, place, planned).work(planned.clone()));
        simulation.world().clients.push(task.abort_handle());
    }
    machines
}
