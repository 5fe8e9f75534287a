//! What keeps services up. The simulator presses it under faults; here are the times and counts that the manual names.

use super::{
    declared::{HEALTHY_FOR_MS, service},
    tails::{apply_command, defined},
    *,
};
use crate::{command::AddedCommand, level::V2_LEVEL, types::Incarnation};
use quorate_proto::v2::Health;

const REPLACE_AFTER_MS: u64 = 20_000;

impl World {
    /// What the leader proposes at the first heartbeat of an executor, and at its first after an absence.
    fn hear(&mut self, executor: ExecutorId) {
        self.apply_full(
            None,
            AddedCommand::KnowExecutor { executor, incarnation: Incarnation(7), level: V2_LEVEL }.into(),
        );
    }

    fn healths(&self) -> Vec<Health> {
        self.state.services().map(|it| it.health()).collect()
    }

    /// The service web, whose one task runs on although the lease of its executor has ended.
    fn with_an_absent_executor() -> (Self, ExecutorId) {
        let mut world = Self::at_level_10();
        let executor = world.offering(2);
        world.hear(executor);

        let mut web = defined("one", 1);
        web.disconnect.get_or_insert_default().replace_after_ms = REPLACE_AFTER_MS;
        world.client_full(apply_command("web", web));
        world.online("web", 0);
        world.later(HEALTHY_FOR_MS);

        world.expire(executor);
        (world, executor)
    }
}

#[test]
fn an_executor_that_is_cut_off_gets_no_task_and_keeps_its_own_for_the_named_time() {
    let (mut world, absent) = World::with_an_absent_executor();
    assert_eq!(world.healths(), [Health::Down]);

    let undrain =
        pb::DrainExecutorRequest { request_id: Some(any_id()), executor: absent.0, ..Default::default() };
    assert_eq!(world.requested(undrain), None);
    world.declare("other", service("one", 1));
    assert_eq!(world.executors_of("other"), [0]);

    let spare = world.offering(2);
    world.hear(spare);
    world.later(REPLACE_AFTER_MS - 1);
    assert_eq!(world.executors_of("web"), [absent.0]);
    world.later(1);
    assert_eq!(world.executors_of("web"), [spare.0]);

    world.expire(absent);
    assert_eq!(world.state.executor(absent), None);
}

#[test]
fn nothing_restarts_on_an_executor_that_is_back_in_time() {
    let (mut world, absent) = World::with_an_absent_executor();
    let task = world.task("web", 0);

    world.hear(absent);
    world.later(2 * REPLACE_AFTER_MS);
    assert_eq!((world.task("web", 0), world.healths()), (task, vec![Health::Healthy]));

    world.declare("other", service("one", 1));
    assert_eq!(world.executors_of("other"), [absent.0]);
}

#[test]
fn a_restart_ends_backoffs_and_waits_for_all_tasks() {
    let (mut world, executor) = World::serving();
    world.internal(Command::SetLevel { level: V2_LEVEL });
    (0..2).for_each(|number| _ = world.exits("web", number, 1));
    assert_eq!(world.executors_of("web"), [0, 0]);

    assert_eq!(world.control("web", pb::JobAction::Restart), None);
    assert_eq!(world.executors_of("web"), [executor.0; 2]);

    for (number, health) in [(0, Health::Down), (1, Health::Degraded)] {
        assert!(world.job("web").progress().rollout.is_some());
        assert_eq!(world.healths(), [health]);
        world.online("web", number);
        world.later(HEALTHY_FOR_MS);
    }
    assert_eq!(world.job("web").progress().rollout, None);
}

#[test]
fn job_masters_leave_room_for_a_worker() {
    let mut world = World::with_job_master();
    world.internal(Command::SetLevel { level: V2_LEVEL });
    let engine = Some(pb::EngineJob { r#type: "own".into(), ..Default::default() });
    let options = Some(pb::JobOptions { engine, ..Default::default() }.into());
    let master = pb::JobSpecification { r#type: JobType::Batch.into(), options, ..Default::default() };

    for id in ["second", "third", "fourth"] {
        world.declare(id, master.clone());
    }
    assert_eq!(world.task_states("third"), [TaskState::Assigned]);
    assert!(world.reasons("fourth").contains("kept for the workers"));

    world.exits("etl", 0, 0);
    assert_eq!(world.task_states("fourth"), [TaskState::Assigned]);
}

fn starting_first(command: &str) -> FullCommand {
    let mut web = defined(command, 1);
    web.update.get_or_insert_default().start_first = true;
    apply_command("web", web)
}

#[test]
fn a_task_that_is_cut_off_waits_for_its_stand_in() {
    let (mut world, absent) = World::with_an_absent_executor();
    world.client_full(starting_first("two"));
    assert_eq!(world.stops(absent), []);

    let spare = world.offering(2);
    world.hear(spare);
    world.online("web", 1);
    world.later(HEALTHY_FOR_MS);
    assert_eq!(world.stops(absent), [0]);
}

#[test]
fn a_change_that_starts_first_is_judged_by_the_services_own_tasks() {
    let (mut world, executor) = World::with_an_absent_executor();
    world.hear(executor);
    world.client_full(starting_first("two"));
    world.online("web", 1);
    world.later(HEALTHY_FOR_MS);

    world.stopped("web", 0);
    world.exits("web", 0, 1);
    assert_eq!(world.job("web").progress().version, 1);
}

#[test]
fn a_mended_version_does_not_wait_for_the_backoff_of_a_stand_in() {
    let (mut world, executor) = World::with_an_absent_executor();
    world.hear(executor);
    let mut bad = defined("bad", 1);
    let update = bad.update.get_or_insert_default();
    update.start_first = true;
    update.halt_on_failure = true;
    world.client_full(apply_command("web", bad));
    world.exits("web", 1, 1);

    world.client_full(starting_first("good"));
    assert_eq!(world.task_states("web"), [TaskState::Online, TaskState::Assigned]);
}

#[test]
fn a_stand_in_that_keeps_failing_does_not_end_its_service() {
    let mut world = World::at_level_10();
    let drained = world.offering(2);
    world.hear(drained);
    let mut web = defined("one", 1);
    web.update.get_or_insert_default().start_first = true;
    web.retry.get_or_insert_default().max_failures = 1;
    world.client_full(apply_command("web", web));
    world.online("web", 0);
    world.later(HEALTHY_FOR_MS);

    let spare = world.offering(2);
    world.hear(spare);
    world.drain(drained, pb::ExecutorDrain::Moving);
    world.exits("web", 1, 1);
    assert_eq!(world.task_states("web"), [TaskState::Online, TaskState::Pending]);
    assert_eq!(world.stops(drained), []);
}

#[test]
fn a_plan_warns_if_no_stand_in_can_be_placed() {
    let mut world = World::at_level_10();
    let mut web = defined("one", 1);
    web.update.get_or_insert_default().start_first = true;
    web.placement.get_or_insert_default().apart = vec!["web".to_owned()];

    for is_warned in [true, false] {
        let executor = world.offering(2);
        world.hear(executor);
        let warnings = world.planned("web", web.clone()).warnings;
        assert_eq!(warnings.concat().contains("placement.apart leaves no room"), is_warned, "{warnings:?}");
    }
}
