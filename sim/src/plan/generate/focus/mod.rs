//! Focused plans. In a mixed plan, faults and other workloads keep each feature from getting far. A focused one has a small, fast
//! cluster, one workload that presses, and only the faults that matter to it.
//!
//! Six seeds of ten take the subjects in turn, so any fifty seeds in a row have each subject once.

mod absence;
mod consensus;
mod contention;
mod disks;
mod hardware;
mod jobs;
mod levels;
mod marathons;
mod metastore;
mod neighbours;
mod repeats;
mod stage;
mod store;
mod values;
mod website;

use super::Limits;
use crate::plan::RunPlan;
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
const FIVE: &[usize] = &[5];

/// The last digits of the seeds that have a subject.
const DIGITS: [u64; 6] = [1, 3, 5, 7, 8, 9];

/// All subjects. One about jobs leaves room for a neighbour, which has nothing to do with executors.
const SUBJECTS: [Focus; 30] = [
    focus(THREE_OR_FIVE, &[marathons::terms]),
    focus(THREE, &[marathons::executors]),
    focus(THREE_OR_FIVE, &[contention::hot_keys]),
    focus(THREE_OR_FIVE, &[marathons::followers, neighbours::last_moment_ticks]),
    focus(THREE, &[levels::back_and_forth]),
    focus(THREE, &[marathons::clients, disks::no_room_for_snapshots, consensus::lost_chunks]),
    focus(THREE, &[jobs::rollouts, neighbours::election]),
    focus(THREE, &[jobs::submitted, neighbours::limited_keys]),
    focus(THREE_OR_FIVE, &[consensus::members]),
    focus(THREE_OR_FIVE, &[consensus::snapshots]),
    focus(
        THREE,
        &[jobs::resubmitted, neighbours::contested_election, consensus::deaf_favourite, jobs::overtaken_sets],
    ),
    focus(THREE, &[jobs::placement, neighbours::migration, neighbours::skips]),
    focus(THREE, &[jobs::ports, neighbours::rows]),
    focus(THREE, &[contention::deposed_leaders]),
    focus(THREE, &[jobs::system, neighbours::users]),
    focus(THREE_OR_FIVE, &[consensus::writes]),
    focus(THREE, &[marathons::stalls, neighbours::restless_migration]),
    focus(THREE, &[jobs::preemption, neighbours::election]),
    focus(THREE_OR_FIVE, &[consensus::priorities]),
    focus(THREE, &[jobs::batches, neighbours::migration, neighbours::last_moment_rows]),
    focus(THREE, &[consensus::directories]),
    focus(THREE, &[jobs::schedules, neighbours::rows, neighbours::history]),
    focus(FIVE, &[consensus::split_votes, neighbours::timestamps]),
    focus(THREE_OR_FIVE, &[consensus::differing_states]),
    focus(THREE, &[jobs::engines, neighbours::election]),
    focus(THREE, &[contention::read_leases]),
    focus(THREE_OR_FIVE, &[consensus::levels_and_alarms]),
    focus(THREE, &[jobs::drains, neighbours::users]),
    focus(THREE, &[disks::rotten_log, neighbours::catalog]),
    focus(THREE, &[consensus::recovery, neighbours::keys]),
];

/// The subject of a seed, if it has one.
pub(super) fn of(seed: u64) -> Option<&'static Focus> {
    let digit = DIGITS.iter().position(|digit| *digit == seed % 10)?;
    let row = (seed / 10) as usize % (SUBJECTS.len() / DIGITS.len());
    Some(&SUBJECTS[row * DIGITS.len() + digit])
}

/// The vector store needs most clients for itself, and is costly. Two seeds of fifty have it in the place of a mixed plan.
pub(super) fn of_store(seed: u64) -> Option<&'static Focus> {
    const STORE: Focus = focus(THREE, &[store::vector_store, jobs::unheard_registrations]);

    matches!(seed % 50, 36 | 46).then_some(&STORE)
}

/// A website needs a full cluster for itself. Three seeds of fifty have it in the place of a mixed plan.
pub(super) fn of_site(seed: u64) -> Option<&'static Focus> {
    const SITES: [Focus; 3] = [
        focus(THREE, &[website::stops_first]),
        focus(THREE, &[website::starts_first_or_fails]),
        focus(THREE, &[website::runs_on]),
    ];
    [34, 42, 44].iter().position(|own| *own == seed % 50).map(|place| &SITES[place])
}

/// Ten seeds of 300 have troubles with reads. They replace mixed plans that the rarest faults can do without.
pub(super) fn of_reads(seed: u64) -> Option<&'static Focus> {
    const HANGING: Focus = focus(THREE_OR_FIVE, &[values::comparisons, values::hanging_reads]);
    const SLOW: Focus = focus(THREE, &[values::comparisons, values::slow_reads]);

    match seed % 300 {
        50 | 54 | 66 | 150 | 154 | 166 | 250 | 266 => Some(&HANGING),
        82 | 182 => Some(&SLOW),
        _ => None,
    }
}

/// Ten seeds of 300 have a subject in which two features meet.
pub(super) fn of_meetings(seed: u64) -> Option<&'static Focus> {
    const AUDITED: Focus = focus(THREE, &[store::audited]);
    const ABSENCES: Focus = focus(THREE, &[website::long_absences]);
    const CONTESTED: Focus = focus(THREE, &[website::contested]);
    const BATCHES: Focus = focus(THREE, &[repeats::batches]);
    const TIMESTAMPS: Focus = focus(THREE, &[repeats::timestamps]);
    const EARLY_SNAPSHOT: Focus = focus(THREE, &[disks::snapshot_before_term]);

    match seed % 300 {
        202 | 264 | 272 => Some(&AUDITED),
        232 | 276 => Some(&ABSENCES),
        214 | 282 => Some(&CONTESTED),
        216 => Some(&BATCHES),
        222 => Some(&TIMESTAMPS),
        256 => Some(&EARLY_SNAPSHOT),
        _ => None,
    }
}

/// Six seeds of 300 have slow disks or distant masters. They replace mixed plans without rare faults.
pub(super) fn of_hardware(seed: u64) -> Option<&'static Focus> {
    const SLOW: Focus = focus(THREE_OR_FIVE, &[hardware::slow]);

    matches!(seed % 300, 156 | 160 | 162 | 164 | 180 | 190).then_some(&SLOW)
}

/// The subject of a seed on the stack level: twelve seeds of a hundred have one.
pub(super) fn on_stack(seed: u64, limits: &Limits) -> Option<&'static Focus> {
    const ABSENCE: Focus = focus(THREE, &[absence::all_others_exchanged]);
    const TROUBLES: Focus = focus(THREE, &[metastore::workload, metastore::troubles]);
    const SOLE_MASTER: Focus = focus(&[1], &[metastore::workload, metastore::troubles]);
    const OUTAGES: Focus = focus(&[1, 3], &[metastore::workload, metastore::outages]);
    const DECAY: Focus = focus(THREE_OR_FIVE, &[values::comparisons, values::decay]);

    match seed % 50 {
        _ if (92..96).contains(&(seed % 100)) => Some(&DECAY),
        46 => Some(&TROUBLES),
        47 => Some(&SOLE_MASTER),
        48 => Some(&OUTAGES),
        49 if limits.duration_min_ms >= absence::LEAST_DURATION_MS => Some(&ABSENCE),
        _ => None,
    }
}

impl Focus {
    pub(super) fn plan(&self, seed: u64, limits: &Limits) -> RunPlan {
        let turn = seed / 10 / (SUBJECTS.len() / DIGITS.len()) as u64;
        let mut stage = Stage::new(seed, limits, self.masters, turn);

        for scene in self.scenes {
            scene(&mut stage);
        }
        stage.finish()
    }
}
