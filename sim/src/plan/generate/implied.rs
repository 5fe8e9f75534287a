//! The settings that follow from the seed of a plan that does not name them. Saved plans rely on these values, so they
//! never change.

use crate::{
    common::{endpoint::PLACES, random::again},
    plan::{Fault, FaultKind, Plan, Settings},
};
use quorate_core::{level::VALUE_FILES_LEVEL, random::Rng};

/// Each setting has its own stream of random draws.
const PIECES_STREAM: u64 = 22;
const VALUE_FILES_STREAM: u64 = 23;
const PROGRAMS_STREAM: u64 = 24;
const FORKS_STREAM: u64 = 31;
const EAGERNESS_STREAM: u64 = 41;
const IDENTITIES_STREAM: u64 = 42;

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

/// The last digits of the seeds whose clients hardly rest between requests.
const EAGER_DIGITS: [u64; 6] = [1, 3, 5, 7, 8, 9];
/// The first generator with such clients.
const FIRST_WITH_EAGER_CLIENTS: u32 = 29;

/// How often clients fork. They do so in a quarter of the seeds.
const FORK_PERCENTS: [u8; 8] = [20, 100, 0, 0, 0, 0, 0, 0];
/// The first generator whose clients fork.
const FIRST_WITH_FORKS: u32 = 39;

/// The first generator whose old masters return after a recovery.
const FIRST_WITH_OLD_MASTERS: u32 = 42;

/// How many of the executors that know `quorate.v2` have a durable identity.
const DURABLE_EXECUTORS: [u8; 6] = [0, 1, 2, PLACES as u8, PLACES as u8, PLACES as u8];
/// The first generator with such executors.
const FIRST_WITH_IDENTITIES: u32 = 47;

fn pick<T: Copy>(draws: &mut Rng, from: &[T]) -> T {
    from[draws.range(0, from.len() as u64 - 1) as usize]
}

impl Settings {
    /// The settings of a plan that does not name them. The value of a new setting is the one under which a run stays as it was.
    pub(in crate::plan) fn implied_by(plan: &Plan) -> Self {
        let memory = (again(plan.seed, 0x7A1) % 4) as usize;
        let segment = (again(plan.seed, 0x5E6) % 3) as usize;
        let draws = &mut Rng::new(plan.seed, PROGRAMS_STREAM);
        let new_programs = if plan.generator < FIRST_WITH_NEW_PROGRAMS { &[0][..] } else { &NEW_PROGRAMS };

        let is_eager = plan.generator >= FIRST_WITH_EAGER_CLIENTS
            && EAGER_DIGITS.contains(&(plan.seed % 10))
            && !plan.faults.is_empty();
        let eagerness = &mut Rng::new(plan.seed, EAGERNESS_STREAM);
        let rest_us = pick(eagerness, &[10, 200, 2_000]);

        let may_fork = plan.generator >= FIRST_WITH_FORKS && !plan.faults.is_empty();
        let fork_percents = if may_fork { &FORK_PERCENTS[..] } else { &[0] };

        let durable = if plan.generator < FIRST_WITH_IDENTITIES { &[0][..] } else { &DURABLE_EXECUTORS };

        Self {
            piece_items: plan.piece_items(),
            value_files: plan.has_value_files(),
            value_memory_bytes: [1 << 10, 4 << 10, 8 << 10, 64 << 10][memory],
            segment_bytes: [4 << 10, 64 << 10, 1 << 20][segment],
            clients_killed: plan.seed.is_multiple_of(2),
            new_executors: pick(draws, new_programs),
            durable_executors: pick(&mut Rng::new(plan.seed, IDENTITIES_STREAM), durable),
            cloned_executors: 0,
            image_has_volume: false,
            new_workers: pick(draws, new_programs),
            client_rest_us: if is_eager { rest_us } else { Self::LONGEST_REST_US },
            clients_roam: is_eager && eagerness.range(0, 99) < 80,
            fork_percent: pick(&mut Rng::new(plan.seed, FORKS_STREAM), fork_percents),
            serial_syncs: false,
            old_masters_return: plan.generator >= FIRST_WITH_OLD_MASTERS,
        }
    }
}

impl Plan {
    /// How many items one piece of work takes at most, such as the tasks that one entry places; 0 = as in a shipped program. It
    /// is drawn from the seed, in a plan that has faults. A [`RunPlan`](crate::plan::RunPlan) may name another size.
    #[must_use]
    pub fn piece_items(&self) -> usize {
        if self.generator < FIRST_WITH_PIECES || self.faults.is_empty() {
            return 0;
        }
        pick(&mut Rng::new(self.seed, PIECES_STREAM), &PIECE_ITEMS)
    }

    /// Whether the masters keep their values in files. That is drawn from the seed, in a plan whose programs can.
    #[must_use]
    pub fn has_value_files(&self) -> bool {
        self.can_have_value_files() && Rng::new(self.seed, VALUE_FILES_STREAM).range(0, 99) < VALUE_FILES
    }

    /// Whether any program of the plan can keep its values in files.
    pub(in crate::plan) fn can_have_value_files(&self) -> bool {
        let is_new =
            |fault: &Fault| matches!(fault.kind, FaultKind::NewProgram { level: VALUE_FILES_LEVEL.., .. });

        self.masters.programs.iter().any(|level| *level >= VALUE_FILES_LEVEL)
            || self.faults.iter().any(is_new)
    }
}
