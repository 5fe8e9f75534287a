//! Focused plans. In a mixed plan, faults and other workloads keep each feature from getting far. A focused one has a small, fast
//! cluster, one workload that presses, and only the faults that matter to it.
//!
//! The odd seeds take the subjects in turn, so any fifty seeds in a row have each subject once.

mod consensus;
mod contention;
mod jobs;
mod marathons;
mod neighbours;
mod stage;

use super::Limits;
use crate::plan::{Action, Plan};
use stage::Stage;

/// Puts a workload or faults into a plan.
type Scene = fn(&mut Stage);

/// One subject.
pub(super) struct Focus {
    /// The sizes of the clusters that suit it.
    masters: &'static [usize],
    scenes: &'static [Scene],
}

const fn focus(masters: &'static [usize], scenes: &'static [Scene]) -> Focus {
    Focus { masters, scenes }
}

const THREE: &[usize] = &[3];
const THREE_OR_FIVE: &[usize] = &[3, 3, 5];

/// All subjects. One about jobs leaves room for a neighbour, which has nothing to do with executors.
const SUBJECTS: [Focus; 25] = [
    focus(THREE_OR_FIVE, &[marathons::terms]),
    focus(THREE, &[marathons::executors]),
    focus(THREE_OR_FIVE, &[contention::hot_keys]),
    focus(THREE_OR_FIVE, &[marathons::followers]),
    focus(THREE, &[marathons::clients]),
    focus(THREE, &[jobs::rollouts, neighbours::election]),
    focus(THREE, &[jobs::submitted, neighbours::limited_keys]),
    focus(THREE_OR_FIVE, &[consensus::members]),
    focus(THREE_OR_FIVE, &[consensus::snapshots]),
    focus(THREE, &[jobs::placement, neighbours::migration]),
    focus(THREE, &[jobs::ports, neighbours::rows]),
    focus(THREE, &[contention::deposed_leaders]),
    focus(THREE, &[jobs::system, neighbours::users]),
    focus(THREE_OR_FIVE, &[consensus::writes]),
    focus(THREE, &[jobs::preemption, neighbours::election]),
    focus(THREE_OR_FIVE, &[consensus::priorities]),
    focus(THREE, &[jobs::batches, neighbours::migration]),
    focus(THREE, &[consensus::directories]),
    focus(THREE, &[jobs::schedules, neighbours::rows]),
    focus(THREE_OR_FIVE, &[consensus::differing_states]),
    focus(THREE, &[jobs::engines, neighbours::election]),
    focus(THREE, &[contention::read_leases]),
    focus(THREE_OR_FIVE, &[consensus::levels_and_alarms]),
    focus(THREE, &[jobs::drains, neighbours::users]),
    focus(THREE, &[consensus::recovery, neighbours::keys]),
];

/// The subject of a seed, if it has one.
pub(super) fn of(seed: u64) -> Option<&'static Focus> {
    (seed % 2 == 1).then(|| &SUBJECTS[(seed / 2 % SUBJECTS.len() as u64) as usize])
}

impl Focus {
    /// The plan of a seed, and its actions.
    pub(super) fn plan(&self, seed: u64, limits: &Limits) -> (Plan, Vec<Action>) {
        let turn = seed / 2 / SUBJECTS.len() as u64;
        let mut stage = Stage::new(seed, limits, self.masters, turn);

        for scene in self.scenes {
            scene(&mut stage);
        }
        stage.finish()
    }
}
