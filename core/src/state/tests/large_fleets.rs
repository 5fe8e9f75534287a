//! Work that takes several entries, in fleets that are larger than the simulator's.

use super::{
    declared::service,
    preemption::{of, sized},
    system::system,
    *,
};
use crate::limits::{ENTRY_PLACEMENTS, PREEMPTION_DELAY_MS, PREEMPTION_PAUSE_MS, PREEMPTION_WINDOW};
use std::collections::BTreeMap;

const ZONES: [&str; 3] = ["a", "b", "c"];

impl World {
    /// 300 executors, whose zones take turns.
    fn with_three_zones() -> Self {
        let mut world = Self::at_level_10();
        for number in 0..300 {
            world.executor_at(&format!("host-{number}:1"), ZONES[number % 3]);
        }
        world
    }

    /// How many tasks of a job each group of executors has.
    fn tasks_by(&self, job: &str, group: impl Fn(u64) -> u64) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for executor in self.executors_of(job).into_iter().filter(|executor| *executor != 0) {
            *counts.entry(group(executor)).or_default() += 1;
        }
        counts.into_values().collect()
    }
}

#[test]
fn tasks_that_share_their_searches_are_spread_evenly() {
    let mut world = World::with_three_zones();
    let mut job = service("serve", 450);
    job.options.as_mut().unwrap().placement.get_or_insert_default().spread = "zone".into();

    world.declare("web", job);
    assert_eq!(world.tasks_by("web", |executor| executor), [1; ENTRY_PLACEMENTS]);

    world.later(0);
    assert_eq!(world.tasks_by("web", |executor| executor % 3), [150; 3]);
    let each = world.tasks_by("web", |executor| executor);
    assert_eq!((each.len(), each.iter().max()), (300, Some(&2)));
}

#[test]
fn a_system_job_covers_the_fleet_piece_by_piece_while_that_changes() {
    let mut world = World::with_three_zones();
    world.declare("logs", system("ship", &["a", "b"]));
    assert_eq!(world.executors_of("logs").len(), ENTRY_PLACEMENTS);

    world.state = State::decode(world.state.encode()).unwrap();
    world.expire(ExecutorId(299));
    world.executor_at("late:1", "a");
    world.later(1);
    assert_eq!(world.executors_of("logs"), Vec::from_iter((1..=301).filter(|id| id % 3 != 0 && *id != 299)));
}

#[test]
fn a_downgrade_gives_a_system_job_the_rest_of_its_tasks() {
    let mut world = World::with_three_zones();
    world.declare("logs", system("ship", &[]));

    world.client(Command::HoldLevel { most: 9 });
    world.internal(Command::SetLevel { level: 9 });
    world.later(1);
    assert_eq!(world.executors_of("logs"), Vec::from_iter(1..=300));
}

#[test]
fn preemption_sweeps_the_fleet_for_the_one_executor_that_will_do_and_then_rests() {
    let mut world = World::at_level_10();
    world.project("spare", -1, 100_000);
    world.preemptible(true);
    let executors = 3 * PREEMPTION_WINDOW as u32 / 500;
    (0..executors).for_each(|_| _ = world.offering(500));
    world.declare("low", of("spare", 0, sized(executors + 1, 500)));
    let largest = world.offering(600);

    world.declare("hopeless", sized(1, 700));
    world.declare("high", sized(1, 600));
    world.later(PREEMPTION_DELAY_MS);
    assert!(world.stops(largest).is_empty(), "one round looks at a part of the fleet");

    (0..executors).for_each(|_| world.later(PREEMPTION_PAUSE_MS));
    assert_eq!(world.stops(largest), [executors]);

    (0..executors).for_each(|_| world.later(PREEMPTION_DELAY_MS));
    let index = world.state.index();
    world.later(PREEMPTION_DELAY_MS);
    assert_eq!(world.state.index(), index);
}

#[test]
fn a_sweep_spares_a_job_until_no_less_important_one_will_do() {
    let mut world = World::at_level_10();
    world.project("spare", -1, 100_000);
    world.preemptible(true);
    let first = world.offering(600);
    world.declare("middle", of("spare", 5, sized(1, 500)));

    let executors = 3 * PREEMPTION_WINDOW as u32 / 500;
    (0..executors).for_each(|_| _ = world.offering(500));
    world.declare("low", of("spare", 0, sized(executors + 1, 500)));
    let last = world.offering(600);

    for (job, stopped_on_first) in [("high", 0), ("next", 1)] {
        world.declare(job, sized(1, 600));
        (0..executors).for_each(|_| world.later(PREEMPTION_DELAY_MS));
        assert_eq!((world.stops(first).len(), world.stops(last).len()), (stopped_on_first, 1), "for {job}");
    }
}
