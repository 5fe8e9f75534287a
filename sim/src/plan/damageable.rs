//! Chooses the masters whose directories may be lost or damaged. A majority must always be intact, because data that a
//! majority has lost cannot be recovered.
//!
//! These masters are chosen once per run, never more than a minority, and every fault that damages a directory hits one of
//! them. So it does not matter when these faults occur, whether they overlap, or which of them a shrinker removes. Faults
//! that a directory survives (a crash, a full disk, a disk that hangs) may hit any master.
//!
//! If a directory is replaced by an old copy, or loses data after a false sync, without the master's knowledge, a single
//! one can break Raft's guarantees if the lost data was relied on. The plan does not show that; see `world::guard`, which
//! decides when it would happen.

use super::Plan;
use quorate_core::random::Rng;
use std::collections::BTreeSet;

/// The masters whose directories may be damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damageable {
    /// The numbers of the masters.
    pub masters: BTreeSet<u8>,
}

impl Damageable {
    /// The most directories that may be damaged in a cluster of this size.
    #[must_use]
    pub const fn most(masters: usize) -> usize {
        masters.saturating_sub(1) / 2
    }

    /// Chooses them at random.
    #[must_use]
    pub fn choose(draws: &mut Rng, masters: usize) -> Self {
        let first = draws.range(0, masters as u64 - 1) as usize;
        let count = draws.range(0, Self::most(masters) as u64) as usize;
        let count = count.max(draws.range(0, Self::most(masters) as u64) as usize);
        Self { masters: (0..count).map(|number| ((first + number) % masters) as u8).collect() }
    }

    /// The masters that a plan damages, or stops for good.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        let damaged = plan.faults.iter().filter_map(|fault| fault.kind.damages());
        Self { masters: damaged.chain(plan.left_out.iter().copied()).collect() }
    }

    /// One of them, at random.
    #[must_use]
    pub fn one(&self, draws: &mut Rng) -> Option<u8> {
        let last = self.masters.len().checked_sub(1)?;
        self.masters.iter().nth(draws.range(0, last as u64) as usize).copied()
    }

    /// Whether a majority of directories stays intact.
    #[must_use]
    pub fn recoverable(&self, masters: usize) -> bool {
        self.masters.len() <= Self::most(masters)
    }
}

impl Plan {
    /// Whether a correct cluster recovers from the plan: a majority of the directories stays intact, and a majority of
    /// masters with an intact one is repaired at the end, and an executor. If members change, this is checked when a
    /// directory is about to be damaged.
    #[must_use]
    pub fn survivable(&self) -> bool {
        let masters = self.masters.founding();
        let damageable = Damageable::of(self);
        let Some(core) = &self.core else { return damageable.recoverable(masters) };
        let intact = core.masters.iter().filter(|place| !damageable.masters.contains(place)).count();
        intact > masters / 2 && (!core.executors.is_empty() || self.executors.clocks.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Limits, generate};

    #[test]
    fn every_plan_and_every_part_of_it_leaves_a_majority_of_disks_intact() {
        let mut hit = 0;
        for seed in 0..3_000 {
            let mut plan = generate(seed, &Limits::default());
            let masters = plan.masters.founding();
            let all = Damageable::of(&plan);
            assert!(all.recoverable(masters), "seed {seed}: {all:?} of {masters}");
            // A plan without a core has all machines repaired.
            let Some(core) = plan.core.clone() else { continue };
            let intact = core.masters.iter().filter(|place| !all.masters.contains(place)).count();
            assert!(intact > masters / 2, "seed {seed}: {intact} intact masters in {core:?} of {masters}");
            assert!(!core.executors.is_empty() && plan.survivable(), "seed {seed}");
            hit += usize::from(!all.masters.is_empty());
            // A part of the faults, as a shrinker leaves them.
            let mut draws = Rng::new(seed, 99);
            plan.faults.retain(|_| draws.range(0, 1) == 0);
            let some = Damageable::of(&plan);
            assert!(some.masters.is_subset(&all.masters), "seed {seed}");
        }
        assert!(hit > 150, "only {hit} of 3,000 plans damage a disk");
    }

    #[test]
    fn a_minority_is_less_than_half() {
        assert_eq!([1, 2, 3, 4, 5, 7, 9].map(Damageable::most), [0, 0, 1, 1, 2, 3, 4]);
    }
}
