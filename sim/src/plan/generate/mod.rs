//! Generates a plan from a seed. Each part has its own random draws, so that changing one part does not affect the others.

mod client_scenes;
mod clients;
mod declared;
mod definitions;
mod directories;
mod election;
mod etcd;
mod faults;
mod kinds;
mod leader_changes;
mod members;
mod orders;
mod participants;
mod points;
mod repaired;
mod scenes;
mod services;
mod settings;
mod single_fault_scenes;
mod sources;
mod staging;
mod states;
mod upgrades;
mod users;

use super::{
    Action, ClientPlan, Damageable, Fault, FaultKind, FullPlan, Operation, Plan, RecoveryPlan, Settings,
    validate::TIME_MOST_MS,
};
use crate::{draw::again, endpoint::PLACES};
use quorate_core::{level::VALUE_FILES_LEVEL, random::Rng};

/// Increased with every change of the plans that seeds generate.
pub const GENERATOR: u32 = 28;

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

/// The time in which a cluster settles, without the remaining work, in milliseconds.
const SETTLE_MS: u64 = 120_000;

/// True in this percentage of cases.
fn percent(draws: &mut Rng, cases: u64) -> bool {
    draws.range(0, 99) < cases
}

fn pick<'a, T>(draws: &mut Rng, from: &'a [T]) -> &'a T {
    &from[draws.range(0, from.len() as u64 - 1) as usize]
}

/// Generates the plan of a seed, without the actions that only a [`FullPlan`] can hold.
#[must_use]
pub fn generate(seed: u64, limits: &Limits) -> Plan {
    with_actions(seed, limits).0
}

/// The plan of a seed, and its actions.
fn with_actions(seed: u64, limits: &Limits) -> (Plan, Vec<Action>) {
    let mut draws = Rng::new(seed, PART_SHAPE);
    let masters = *pick(&mut draws, &[3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 5, 1, 7]);
    let executors = if percent(&mut draws, 95) { draws.range(2, 6) } else { *pick(&mut draws, &[1, 10]) };
    let duration_ms = draws.range(limits.duration_min_ms, limits.duration_max_ms);
    let slots = *pick(&mut draws, &[1, 1, 2, 3, 4, 8]);
    let network = settings::network(seed, limits.faults);
    let disk = settings::disk(seed);
    let batch_us = settings::batches(seed, masters);
    let pace = settings::Pace::of(&network, &disk, &batch_us);
    let mut executors = settings::executors(seed, executors as usize, slots, &pace);
    let mut masters = settings::masters(seed, batch_us, executors.drift_ppm, &pace);
    settings::lease_for(&masters.flow, &mut executors, &pace);
    if !limits.faults {
        masters.timing_ms = settings::calm_timing(&pace);
        // So that no client is kept waiting until it gives up.
        masters.flow.clear();
    }
    let clients = clients::clients(seed, duration_ms, slots, &pace);
    let sizes = (masters.clocks.len(), executors.clocks.len());
    let damageable = Damageable::choose(&mut Rng::new(seed, PART_DAMAGEABLE), sizes.0);
    let core = repaired::core(seed, sizes, &damageable);
    let usable = core.executors.len() as u64 * u64::from(slots);
    let core = limits.faults.then_some(core);
    let mut plan = Plan {
        generator: GENERATOR,
        seed,
        duration_ms,
        settle_ms: SETTLE_MS,
        masters,
        executors,
        network,
        disk,
        clients,
        faults: Vec::new(),
        left_out: Vec::new(),
        core,
        recovery: None,
    };
    // Scenes may add more work than a small cluster can do, which is acceptable only if the seed has faults.
    let (more, alone) = if limits.faults { scenes::add(&mut plan) } else { (Vec::new(), false) };
    plan.settle_ms = (plan.settle_ms + work_ms(&plan.clients) / usable.max(1)).min(TIME_MOST_MS);
    let mut actions = Vec::new();
    if limits.faults {
        if !alone {
            (plan.faults, plan.left_out) = faults::faults(&plan, &damageable);
        }
        if !alone {
            plan.faults.extend(points::points(&plan));
        }
        plan.faults.extend(more);
        for fault in &mut plan.faults {
            fault.at_ms = fault.at_ms.min(TIME_MOST_MS);
            // No leader lease is safe if a clock may stop.
            if let (FaultKind::Suspend { master }, 1..) = (&fault.kind, plan.masters.read_lease_drift_ppm) {
                fault.kind = FaultKind::Pause { master: *master };
            }
        }
        plan.faults.sort_by_key(|fault| fault.at_ms);
        states::states(&mut plan);
        plan.recovery = recovery(&plan);
        sources::add_to(&mut plan);
        election::add_to(&mut plan);
        actions.extend(orders::add_to(&mut plan));
        actions.extend(definitions::add_to(&mut plan));
        single_fault_scenes::add_to(&mut plan);
    }
    (plan, actions)
}

/// Generates the plan of a seed for the stack level: that of [`generate`], with clients of the services that only it runs.
#[must_use]
pub fn generate_with_services(seed: u64, limits: &Limits) -> Plan {
    FullPlan::generate(seed, limits, true).base
}

impl FullPlan {
    /// Generates the plan of a seed. `services`: with the clients of the services that only the stack level runs.
    pub(crate) fn generate(seed: u64, limits: &Limits, services: bool) -> Self {
        let (mut base, actions) = with_actions(seed, limits);
        if services && limits.faults {
            services::add_to(&mut base);
        }

        Self { base, settings: None, actions }.with_named_settings()
    }
}

impl Settings {
    /// The settings of a plan that does not name them. Saved plans rely on these values, so they never change, and that of a new
    /// setting is the one under which a run stays as it was.
    pub(super) fn implied_by(plan: &Plan) -> Self {
        let memory = (again(plan.seed, 0x7A1) % 4) as usize;
        let segment = (again(plan.seed, 0x5E6) % 3) as usize;
        let draws = &mut Rng::new(plan.seed, PART_PROGRAMS);
        let new_programs = if plan.generator < FIRST_WITH_NEW_PROGRAMS { &[0][..] } else { &NEW_PROGRAMS };

        Self {
            piece_items: plan.piece_items(),
            value_files: plan.has_value_files(),
            value_memory_bytes: [1 << 10, 4 << 10, 8 << 10, 64 << 10][memory],
            segment_bytes: [4 << 10, 64 << 10, 1 << 20][segment],
            clients_killed: plan.seed.is_multiple_of(2),
            new_executors: *pick(draws, new_programs),
            new_workers: *pick(draws, new_programs),
        }
    }
}

impl Plan {
    /// How many items one piece of work takes at most, such as the tasks that one entry places; 0 = as in a shipped program. It
    /// is drawn from the seed, in a plan that has faults. A [`FullPlan`] may name another size.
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
    let (given_up, snapshot) = (percent(&mut draws, RECOVERIES), percent(&mut draws, 35));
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
