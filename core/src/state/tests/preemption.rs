//! Preemption. The simulator tries it under faults; here are the cases with a name.

use super::{declared::service, extended::extended, system::system, *};
use crate::state::{StopCause, TaskFacts};
use crate::{level::SAFEGUARDS_LEVEL, limits::PREEMPTION_DELAY_MS, offer::SLOTS};
use pb::change_registry_request::Change;

pub(super) fn of(project: &str, priority: i32, mut job: pb::JobSpecification) -> pb::JobSpecification {
    let rules = job.options.as_mut().unwrap().placement.get_or_insert_default();
    rules.project = project.into();
    rules.priority = priority;
    job
}

pub(super) fn sized(tasks: u32, slots_per_task: u32) -> pb::JobSpecification {
    pb::JobSpecification { slots_per_task, ..service("serve", tasks) }
}

impl World {
    /// An executor whose four slots the job `low` fills, of the preemptible project `spare` with priority -1.
    fn crowded() -> (Self, ExecutorId) {
        let mut world = Self::extending();
        let executor = world.offering(4);
        world.project("spare", -1, 100);
        world.preemptible(true);
        world.declare("low", of("spare", 0, sized(4, 1)));
        (world, executor)
    }

    pub(super) fn project(&mut self, name: &str, priority: i32, slots: u64) {
        let quota = vec![pb::Amount { name: SLOTS.into(), amount: slots }];
        self.change_registry(Change::SetProject(pb::Project { name: name.into(), priority, quota }));
    }

    pub(super) fn preemptible(&mut self, preemptible: bool) {
        self.change_registry(Change::SetPolicy(pb::ProjectPolicy { project: "spare".into(), preemptible }));
    }

    fn change_registry(&mut self, change: Change) {
        assert_eq!(
            self.requested(pb::ChangeRegistryRequest { request_id: Some(any_id()), change: Some(change) }),
            None
        );
    }

    fn rounds(&mut self) {
        (0..3).for_each(|_| self.later(PREEMPTION_DELAY_MS));
    }
}

#[test]
fn the_room_of_victims_is_kept_until_the_last_has_ended() {
    let (mut world, executor) = World::crowded();
    world.submit("submitted", |_| {});
    world.declare("high", sized(1, 2));
    world.rounds();
    assert_eq!(world.stops(executor), [0, 1]);
    assert_eq!(world.reasons("high"), "tasks of lower priority are stopping for it on executor 1");
    let stopping = TaskFacts { stop: Some(StopCause::Preempted), ..Default::default() };
    assert_eq!(world.state.task_facts(&key("low", 0)), stopping);

    world.stopped("low", 0);
    assert_eq!(["low", "submitted", "high"].map(|job| world.task(job, 0).executor), [0, 0, 0]);
    world.stopped("low", 1);
    assert_eq!(world.executors_of("high"), [executor.0]);

    // The simulator's oracles rely on these facts.
    let facts = ["low", "high", "submitted"].map(|job| world.state.task_facts(&key(job, 0)));
    let flags = facts.map(|it| (it.stop, it.was_preempted, it.has_preempted));
    assert_eq!(flags, [(None, true, false), (None, false, true), (None, false, false)]);

    assert_eq!(world.task("low", 0).failures_total, 0);
    assert!(world.reasons("low").starts_with("it was preempted on executor 1; no executor fits"));
}

#[test]
fn only_a_project_that_allows_it_is_preempted() {
    let (mut world, executor) = World::crowded();
    world.preemptible(false);
    world.declare("high", system("ship", &[]));
    world.rounds();
    assert_eq!(world.stops(executor), []);

    world.preemptible(true);
    world.rounds();
    assert_eq!(world.stops(executor), [0]);
}

#[test]
fn the_priority_of_a_job_counts_only_in_its_own_project() {
    let (mut world, executor) = World::crowded();
    world.project("peer", -1, 100);
    world.declare("pushy", of("peer", 100, sized(1, 1)));
    world.declare("equal", of("spare", 0, sized(1, 1)));
    world.rounds();
    assert_eq!(world.stops(executor), []);

    world.declare("urgent", of("spare", 1, sized(1, 1)));
    world.rounds();
    assert_eq!(world.stops(executor), [0]);
}

#[test]
fn the_lowest_priority_goes_first_and_one_victim_can_serve_two_tasks() {
    let (mut world, first) = World::crowded();
    let second = world.offering(2);
    world.declare("lowest", of("spare", -5, sized(1, 2)));
    world.declare("high", sized(2, 1));
    world.rounds();
    assert_eq!((world.stops(first), world.stops(second)), (vec![], vec![0]));

    world.stopped("lowest", 0);
    assert_eq!(world.executors_of("high"), [second.0; 2]);
}

#[test]
fn nothing_is_stopped_for_tasks_that_could_not_start() {
    let ports = vec![pb::Port { name: "http".into(), number: 80 }];
    let same_port = extended(sized(3, 1), &pb::JobExtension { ports, ..Default::default() });

    for (job, victims) in [(sized(1, 5), 0), (of("small", 0, sized(3, 1)), 2), (same_port, 1)] {
        let (mut world, executor) = World::crowded();
        world.project("small", 1, 2);
        world.declare("high", job);
        (0..2).for_each(|_| world.rounds());

        assert_eq!(world.stops(executor).len(), victims);
        assert!(!world.state.can_place(ClusterTime(world.time + 60_000)), "an idle cluster writes nothing");
    }
}

#[test]
fn a_task_in_its_backoff_loses_its_room_before_one_that_runs() {
    let (mut world, executor) = World::crowded();
    world.exits("low", 2, 1);
    world.declare("high", sized(1, 1));
    world.later(PREEMPTION_DELAY_MS);
    assert_eq!((world.stops(executor), world.executors_of("high")), (vec![], vec![executor.0]));
}

#[test]
fn a_claim_that_is_no_longer_needed_gives_its_room_back() {
    let ends: [fn(&mut World); 4] = [
        |world| _ = world.offering(2),
        |world| _ = world.cancel("high", 1_000),
        |world| _ = world.control("high", pb::JobAction::Pause),
        |world| {
            let downgrade = Command::HoldLevel { most: SAFEGUARDS_LEVEL };
            assert_eq!(code(&world.client(downgrade)), Some(RefusalCode::Precondition));
            world.preemptible(false);
            world.client(Command::HoldLevel { most: SAFEGUARDS_LEVEL });
            world.internal(Command::SetLevel { level: SAFEGUARDS_LEVEL });
        },
    ];

    for end in ends {
        let (mut world, executor) = World::crowded();
        world.declare("high", sized(1, 2));
        world.rounds();
        world.stopped("low", 0);

        end(&mut world);
        assert_eq!(world.task("low", 0).executor, executor.0);
    }
}

#[test]
fn a_preempted_system_task_does_not_stall_a_restart_when_an_executor_leaves() {
    let mut world = World::extending();
    let [_, second, third] = [1, 1, 1].map(|slots| world.offering(slots));
    world.project("spare", -1, 100);
    world.preemptible(true);
    world.declare("logs", of("spare", 0, system("ship", &[])));
    (1..=3).for_each(|number| _ = world.online("logs", number));
    world.declare("high", sized(1, 1));
    world.rounds();
    world.stopped("logs", 1);

    world.control("logs", pb::JobAction::Restart);
    assert_eq!((world.stops(second), world.stops(third)), (vec![2], vec![]));
    world.expire(second);
    assert_eq!(world.stops(third), [3]);
}
