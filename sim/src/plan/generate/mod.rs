//! Generates a plan from a seed. Each part has its own random draws, so that changing one part does not affect the others.
//!
//! About a quarter of the seeds give a *mixed* plan, in which anything may meet anything else. The others have a [`focus`]: they press one subject hard.

mod client_scenes;
mod clients;
mod declared;
mod definitions;
mod directories;
mod election;
mod etcd;
mod faults;
mod focus;
mod kinds;
mod leader_changes;
mod members;
mod orders;
mod participants;
mod points;
mod repaired;
mod scenes;
mod service_actions;
mod services;
mod settings;
mod single_fault_scenes;
mod sources;
mod staging;
mod states;
mod upgrades;
mod users;

use super::{
    Action, ClientPlan, Damageable, DiskPlan, Fault, FaultKind, NetworkPlan, Operation, Plan, RecoveryPlan,
    RunPlan, Settings, validate::TIME_MOST_MS,
};
use crate::common::{endpoint::PLACES, random::again};
use quorate_core::{level::VALUE_FILES_LEVEL, random::Rng};

/// Increased with every change of the plans that seeds generate.
pub const GENERATOR: u32 = 43;

/// The limits of generated plans.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The shortest safety phase, in milliseconds.
    pub duration_min_ms: u64,
    /// The longest safety phase, in milliseconds.
    pub duration_max_ms: u64,
    /// Whether there are faults.
    pub faults: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { duration_min_ms: 10_000, duration_max_ms: 30_000, faults: true }
    }
}

const PART_SHAPE: u64 = 1;
const PART_CLOCKS: u64 = 2;
const PART_NETWORK: u64 = 3;
const PART_CLIENTS: u64 = 4;
const PART_FAULTS: u64 = 5;
const PART_LEASE: u64 = 6;
const PART_DISK: u64 = 7;
const PART_TIMING: u64 = 8;
const PART_DAMAGEABLE: u64 = 9;
const PART_CORE: u64 = 10;
const PART_SCENES: u64 = 11;
const PART_FLOW: u64 = 12;
const PART_POINTS: u64 = 13;
const PART_BATCH: u64 = 14;
const PART_STATES: u64 = 15;
const PART_RECOVERY: u64 = 16;
const PART_LOG: u64 = 17;
const PART_SINGLE_FAULT: u64 = 18;
const PART_SOURCES: u64 = 19;
const PART_ELECTION: u64 = 20;
const PART_SERVICES: u64 = 21;
const PART_PIECES: u64 = 22;
const PART_VALUE_FILES: u64 = 23;
const PART_PROGRAMS: u64 = 24;
const PART_DEFINITIONS: u64 = 25;
const PART_ORDERS: u64 = 26;
const PART_FORKS: u64 = 31;
const PART_FOCUS: u64 = 40;
const PART_EAGERNESS: u64 = 41;

/// The percentage of seeds whose cluster loses its majority at the end and is recovered.
const RECOVERIES: u64 = 6;

/// The percentage of seeds whose masters keep their values in files, of those whose programs can. The others can record tapes.
const VALUE_FILES: u64 = 70;

/// The sizes of pieces of work. A quarter of the seeds shrink them.
const PIECE_ITEMS: [usize; 16] = [1, 2, 2, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// The first generator whose plans shrink them.
const FIRST_WITH_PIECES: u32 = 24;

/// How many executors, or names of workers, run a program that knows `quorate.v2`: all of them in half of the seeds.
const NEW_PROGRAMS: [u8; 6] = [1, 2, 3, PLACES as u8, PLACES as u8, PLACES as u8];
/// The first generator whose plans have such programs.
const FIRST_WITH_NEW_PROGRAMS: u32 = 28;

/// The first generator in which the clients of some seeds are eager.
const FIRST_WITH_EAGER_CLIENTS: u32 = 29;

/// How often clients fork. They do so in a quarter of the seeds.
const FORK_PERCENTS: [u8; 8] = [20, 100, 0, 0, 0, 0, 0, 0];
/// The first generator whose clients fork.
const FIRST_WITH_FORKS: u32 = 39;

/// The first generator whose old masters return after a recovery.
const FIRST_WITH_OLD_MASTERS: u32 = 42;

/// The time in which a cluster settles, without the remaining work, in milliseconds.
const SETTLE_MS: u64 = 120_000;

/// True in this percentage of cases.
fn percent(draws: &mut Rng, cases: u64) -> bool {
    draws.range(0, 99) < cases
}

fn pick<'a, T>(draws: &mut Rng, from: &'a [T]) -> &'a T {
    &from[draws.range(0, from.len() as u64 - 1) as usize]
}

/// Generates the plan of a seed, without the actions that only a [`RunPlan`] can hold.
#[must_use]
pub fn generate(seed: u64, limits: &Limits) -> Plan {
    RunPlan::generate(seed, limits, false).base
}

/// Generates the plan of a seed for the stack level: a mixed one, with clients of the services that only that level runs.
#[must_use]
pub fn generate_with_services(seed: u64, limits: &Limits) -> Plan {
    RunPlan::generate(seed, limits, true).base
}

impl RunPlan {
    /// Generates the plan of a seed. `services`: for the stack level, with the clients of the services that only it runs.
    pub(crate) fn generate(seed: u64, limits: &Limits, services: bool) -> Self {
        let focus = if services {
            focus::on_stack(seed, limits)
        } else {
            [
                focus::of,
                focus::of_store,
                focus::of_site,
                focus::of_reads,
                focus::of_meetings,
                focus::of_hardware,
            ]
            .iter()
            .find_map(|of| of(seed))
        };
        if let Some(focus) = focus
            && limits.faults
        {
            return focus.plan(seed, limits);
        }

        let (mut base, actions) = mixed(seed, limits);
        if !services || !limits.faults {
            return Self { base, settings: None, actions }.with_named_settings();
        }

        services::add_to(&mut base);
        let mut plan = Self { base, settings: None, actions }.with_named_settings();
        service_actions::add_to(&mut plan);
        plan
    }
}

/// The machines of a seed with their settings, and clients that use keys and jobs. Also the masters whose directories may be damaged.
fn cluster(seed: u64, limits: &Limits) -> (Plan, Damageable) {
    let mut draws = Rng::new(seed, PART_SHAPE);
    let masters = *pick(&mut draws, &[3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 5, 1, 7]);
    let executors = if percent(&mut draws, 95) { draws.range(2, 6) } else { *pick(&mut draws, &[1, 10]) };
    let duration_ms = draws.range(limits.duration_min_ms, limits.duration_max_ms);
    let slots = *pick(&mut draws, &[1, 1, 2, 3, 4, 8]);

    let shape = Shape { masters, executors: executors as usize, slots, duration_ms };
    shape.cluster(seed, settings::network(seed, limits.faults), settings::disk(seed), limits.faults)
}

/// The size of a run.
struct Shape {
    masters: usize,
    executors: usize,
    slots: u32,
    duration_ms: u64,
}

impl Shape {
    /// See [`cluster`]. The times of the machines are long enough for this network and these disks.
    fn cluster(&self, seed: u64, network: NetworkPlan, disk: DiskPlan, faults: bool) -> (Plan, Damageable) {
        let batch_us = settings::batches(seed, self.masters);
        let pace = settings::Pace::of(&network, &disk, &batch_us);

        let mut executors = settings::executors(seed, self.executors, self.slots, &pace);
        let mut masters = settings::masters(seed, batch_us, executors.drift_ppm, &pace);
        settings::lease_for(&masters.flow, &mut executors, &pace);
        if !faults {
            masters.timing_ms = settings::calm_timing(&pace);
            // So that no client is kept waiting until it gives up.
            masters.flow.clear();
        }

        let damageable = Damageable::choose(&mut Rng::new(seed, PART_DAMAGEABLE), self.masters);
        let plan = Plan {
            generator: GENERATOR,
            seed,
            duration_ms: self.duration_ms,
            settle_ms: SETTLE_MS,
            masters,
            executors,
            network,
            disk,
            clients: clients::clients(seed, self.duration_ms, self.slots, &pace),
            faults: Vec::new(),
            left_out: Vec::new(),
            core: Some(repaired::core(seed, (self.masters, self.executors), &damageable)),
            recovery: None,
        };
        (plan, damageable)
    }
}

/// The slots of the executors that work at the end.
fn usable_slots(plan: &Plan) -> u64 {
    let executors = plan.core.as_ref().map_or(plan.executors.clocks.len(), |core| core.executors.len());
    (executors as u64 * u64::from(plan.executors.slots)).max(1)
}

/// A plan in which anything may meet anything else, and its actions.
fn mixed(seed: u64, limits: &Limits) -> (Plan, Vec<Action>) {
    let (mut plan, damageable) = cluster(seed, limits);
    let usable = usable_slots(&plan);

    // Scenes may add more work than a small cluster can do, which is acceptable only if the seed has faults.
    let (more, alone) = if limits.faults { scenes::add(&mut plan) } else { (Vec::new(), false) };
    plan.settle_ms = (plan.settle_ms + work_ms(&plan.clients) / usable).min(TIME_MOST_MS);
    if !limits.faults {
        return (Plan { core: None, ..plan }, Vec::new());
    }

    if !alone {
        (plan.faults, plan.left_out) = faults::faults(&plan, &damageable);
        plan.faults.extend(points::points(&plan));
    }
    plan.faults.extend(more);
    keep_faults_possible(&mut plan);

    states::states(&mut plan);
    plan.recovery = recovery(&plan);
    sources::add_to(&mut plan);
    election::add_to(&mut plan);

    let mut actions = orders::add_to(&mut plan);
    actions.extend(definitions::add_to(&mut plan));
    single_fault_scenes::add_to(&mut plan);
    (plan, actions)
}

/// Brings the faults of all scenes into order, and within what a plan may have.
fn keep_faults_possible(plan: &mut Plan) {
    for fault in &mut plan.faults {
        fault.at_ms = fault.at_ms.min(TIME_MOST_MS);

        // No leader lease is safe if a clock may stop.
        if let FaultKind::Suspend { master } = fault.kind
            && plan.masters.read_lease_drift_ppm > 0
        {
            fault.kind = FaultKind::Pause { master };
        }
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
}

impl Settings {
    /// The settings of a plan that does not name them. Saved plans rely on these values, so they never change, and that of a new
    /// setting is the one under which a run stays as it was.
    pub(super) fn implied_by(plan: &Plan) -> Self {
        let memory = (again(plan.seed, 0x7A1) % 4) as usize;
        let segment = (again(plan.seed, 0x5E6) % 3) as usize;
        let draws = &mut Rng::new(plan.seed, PART_PROGRAMS);
        let new_programs = if plan.generator < FIRST_WITH_NEW_PROGRAMS { &[0][..] } else { &NEW_PROGRAMS };

        let is_eager = plan.generator >= FIRST_WITH_EAGER_CLIENTS
            && focus::of(plan.seed).is_some()
            && !plan.faults.is_empty();
        let eagerness = &mut Rng::new(plan.seed, PART_EAGERNESS);
        let rest_us = *pick(eagerness, &[10, 200, 2_000]);

        let may_fork = plan.generator >= FIRST_WITH_FORKS && !plan.faults.is_empty();
        let fork_percents = if may_fork { &FORK_PERCENTS[..] } else { &[0] };

        Self {
            piece_items: plan.piece_items(),
            value_files: plan.has_value_files(),
            value_memory_bytes: [1 << 10, 4 << 10, 8 << 10, 64 << 10][memory],
            segment_bytes: [4 << 10, 64 << 10, 1 << 20][segment],
            clients_killed: plan.seed.is_multiple_of(2),
            new_executors: *pick(draws, new_programs),
            new_workers: *pick(draws, new_programs),
            client_rest_us: if is_eager { rest_us } else { Self::LONGEST_REST_US },
            clients_roam: is_eager && percent(eagerness, 80),
            fork_percent: *pick(&mut Rng::new(plan.seed, PART_FORKS), fork_percents),
            serial_syncs: false,
            old_masters_return: plan.generator >= FIRST_WITH_OLD_MASTERS,
        }
    }
}

impl Plan {
    /// How many items one piece of work takes at most, such as the tasks that one entry places; 0 = as in a shipped program. It
    /// is drawn from the seed, in a plan that has faults. A [`RunPlan`] may name another size.
    #[must_use]
    pub fn piece_items(&self) -> usize {
        if self.generator < FIRST_WITH_PIECES || self.faults.is_empty() {
            return 0;
        }
        *pick(&mut Rng::new(self.seed, PART_PIECES), &PIECE_ITEMS)
    }

    /// Whether the masters keep their values in files. That is drawn from the seed, in a plan whose programs can.
    #[must_use]
    pub fn has_value_files(&self) -> bool {
        self.can_have_value_files() && percent(&mut Rng::new(self.seed, PART_VALUE_FILES), VALUE_FILES)
    }

    /// Whether any program of the plan can keep its values in files.
    pub(super) fn can_have_value_files(&self) -> bool {
        let is_new =
            |fault: &Fault| matches!(fault.kind, FaultKind::NewProgram { level: VALUE_FILES_LEVEL.., .. });

        self.masters.programs.iter().any(|level| *level >= VALUE_FILES_LEVEL)
            || self.faults.iter().any(is_new)
    }
}

/// In some plans, how the cluster is recovered at the end.
fn recovery(plan: &Plan) -> Option<RecoveryPlan> {
    let mut draws = Rng::new(plan.seed, PART_RECOVERY);
    let master = draws.range(0, plan.masters.clocks.len() as u64 - 1) as u8;
    let given_up = percent(&mut draws, RECOVERIES);
    let snapshot = percent(&mut draws, 35);
    given_up.then_some(RecoveryPlan { master, snapshot })
}

/// How much slot time all jobs may need in the worst case, in milliseconds.
fn work_ms(clients: &[ClientPlan]) -> u64 {
    let operations = clients.iter().flat_map(|client| &client.operations);
    let jobs = operations.filter_map(|planned| match &planned.operation {
        Operation::Submit { job } | Operation::SubmitAhead { job, .. } if !job.service => Some(job),
        _ => None,
    });
    jobs.map(|job| {
        let attempts = u64::from(job.max_failures).max(u64::from(quorate_core::limits::RETRY_FAILURES.1));
        u64::from(job.tasks) * u64::from(job.slots) * job.run_ms[1] * attempts
    })
    .sum()
}
