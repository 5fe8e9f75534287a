//! Jobs that are larger than the simulator's, and so are reviewed only at intervals.

use super::{
    declared::{HEALTHY_FOR_MS, service},
    extended::extended,
    *,
};
use crate::{
    level::PACED_JOBS_LEVEL,
    limits::{LARGE_JOB_TASKS, REVIEWED_TASKS_PER_MS},
};

const TASKS: u32 = LARGE_JOB_TASKS;
const PERIOD_MS: u64 = (TASKS / REVIEWED_TASKS_PER_MS) as u64;
/// Each level with the longest delay that it may add to a decision.
const LEVELS: [(u32, u64); 2] = [(PACED_JOBS_LEVEL - 1, 0), (PACED_JOBS_LEVEL, PERIOD_MS)];

impl World {
    /// The job `big`, whose tasks have come online over some time. The last one has done so just now.
    fn with_large_job(level: u32, job: pb::JobSpecification) -> Self {
        let mut world = Self::at_level(level);
        (0..8).for_each(|_| _ = world.offering(TASKS / 8));
        world.declare("big", job);
        for number in 0..TASKS {
            world.later(u64::from(number % 8 == 0));
            world.online("big", number);
        }
        world
    }

    /// How many milliseconds pass until a condition holds, if the leader wakes the job whenever it asks for that.
    fn ms_until(&mut self, holds: impl Fn(&Self) -> bool) -> u64 {
        let found = (0..10 * HEALTHY_FOR_MS).find(|ms| {
            self.later(u64::from(*ms > 0));
            holds(self)
        });
        found.expect("the condition holds in the end")
    }

    fn stopping(&self) -> Vec<u32> {
        (0..TASKS).filter(|number| !self.task("big", *number).stopping.is_empty()).collect()
    }

    fn is_rolled_out(&self) -> bool {
        self.job("big").progress().rollout.is_none()
    }
}

#[test]
fn a_first_version_passes_at_most_one_period_late_and_then_needs_no_entries() {
    for (level, delay) in LEVELS {
        let mut world = World::with_large_job(level, service("one", TASKS));
        let waited = world.ms_until(World::is_rolled_out);
        assert!((HEALTHY_FOR_MS..=HEALTHY_FOR_MS + delay).contains(&waited), "level {level}: {waited} ms");

        world.later(PERIOD_MS);
        assert_eq!(world.job("big").progress().wake_ms, 0, "level {level}");
    }
}

#[test]
fn a_large_job_is_reviewed_at_most_once_in_a_period() {
    let mut world = World::with_large_job(PACED_JOBS_LEVEL, service("one", TASKS));
    let before = world.index;

    let waited = world.ms_until(World::is_rolled_out);
    assert!(
        world.index - before <= waited / PERIOD_MS + 1,
        "{} entries in {waited} ms",
        world.index - before
    );
}

#[test]
fn an_update_begins_and_fails_at_once_and_advances_at_most_one_period_late() {
    for (level, delay) in LEVELS {
        let mut world = World::with_large_job(level, service("one", TASKS));
        world.ms_until(World::is_rolled_out);

        world.declare("big", service("two", TASKS));
        let [first] = world.stopping()[..] else { panic!("level {level}: {:?}", world.stopping()) };
        world.stopped("big", first);
        world.later(1);
        world.online("big", first);
        let waited = world.ms_until(|world| !world.stopping().is_empty());
        assert!((HEALTHY_FOR_MS..=HEALTHY_FOR_MS + delay).contains(&waited), "level {level}: {waited} ms");

        let second = world.stopping()[0];
        world.stopped("big", second);
        world.later(1);
        world.exits("big", second, 1);
        assert_eq!(world.job("big").progress().version, 1, "level {level}");
    }
}

#[test]
fn each_task_is_stopped_at_most_one_period_after_its_time_limit() {
    const LIMIT_MS: u64 = 1_000;
    let batch = pb::JobSpecification { argv: vec!["work".into()], tasks: TASKS, ..Default::default() };
    let batch = pb::JobSpecification { r#type: JobType::Batch.into(), ..batch };
    let job = extended(batch, &pb::JobExtension { task_time_limit_ms: LIMIT_MS, ..Default::default() });

    for (level, delay) in LEVELS {
        let mut world = World::with_large_job(level, job.clone());
        for _ in 0..LIMIT_MS + delay {
            world.later(1);
            for (key, task) in world.state.tasks(&id("big")) {
                let age = world.time - task.online_since_ms;
                let is_right =
                    if task.stopping.is_empty() { age < LIMIT_MS + delay } else { age >= LIMIT_MS };
                assert!(is_right, "level {level}: {key} after {age} ms");
            }
        }
        assert_eq!(world.stopping().len(), TASKS as usize, "level {level}");
    }
}
