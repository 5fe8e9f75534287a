//! A service without tasks, against each rule that counts on one.

use super::{
    declared::{DEADLINE_MS, HEALTHY_FOR_MS, service},
    tails::defined,
    *,
};
use crate::{command::applied_definition, level::V2_LEVEL};
use pb::{JobAction, JobEffect};
use quorate_proto::v2;

/// The service web, with two tasks that have proven its first version.
fn serving() -> (World, ExecutorId) {
    let (mut world, executor) = World::serving();
    world.internal(Command::SetLevel { level: V2_LEVEL });
    world.later(HEALTHY_FOR_MS);
    (world, executor)
}

impl World {
    /// The version of web and its number of tasks, and whether a rollout is under way.
    fn web(&self) -> (u32, usize, bool) {
        let job = self.job("web");
        (job.progress().version, self.task_states("web").len(), job.progress().rollout.is_some())
    }
}

#[test]
fn only_a_service_may_have_no_tasks() {
    for kind in [v2::JobType::Batch, v2::JobType::System] {
        let mut definition = defined("one", 0);
        definition.set_type(kind);

        let refusal = applied_definition("web", Some(definition)).unwrap_err();
        assert!(refusal.message.starts_with("tasks is 0"), "{refusal:?}");
    }
}

#[test]
fn it_stays_through_all_controls_until_it_is_canceled() {
    let mut world = World::at_level_10();
    world.offering(1);
    assert_eq!(world.apply_definition("web", defined("one", 0)), JobEffect::Created);

    for action in [JobAction::Restart, JobAction::Pause, JobAction::Resume] {
        assert_eq!(world.control("web", action), None);
        world.later(DEADLINE_MS);
        assert_eq!((world.web(), world.job_state("web")), ((1, 0, false), JobState::Created), "{action:?}");
    }
    assert_eq!(world.control("web", JobAction::Run), Some(RefusalCode::Precondition));

    world.cancel("web", 1);
    assert_eq!(world.job_state("web"), JobState::Canceled);
}

#[test]
fn it_is_scaled_down_and_up_within_its_version() {
    let (mut world, executor) = serving();
    assert_eq!(world.apply_definition("web", defined("one", 0)), JobEffect::Updated);
    assert_eq!(world.stops(executor), [0, 1]);

    for number in 0..2 {
        world.stopped("web", number);
    }
    assert_eq!((world.web(), world.job_state("web")), ((1, 0, false), JobState::Running));

    world.apply_definition("web", defined("one", 1));
    assert_eq!((world.web(), world.executors_of("web")), ((1, 1, false), vec![executor.0]));
}

#[test]
fn a_change_to_no_tasks_does_not_go_back_however_slowly_the_old_ones_stop() {
    let (mut world, _) = serving();
    assert_eq!(world.apply_definition("web", defined("two", 0)), JobEffect::Rolling);

    for number in 0..2 {
        world.later(DEADLINE_MS);
        assert_eq!(world.web(), (2, 2 - number as usize, true));
        world.stopped("web", number);
    }
    assert_eq!(world.web(), (2, 0, false));

    assert_eq!(world.control("web", JobAction::RollBack), None);
    assert_eq!(world.web(), (1, 0, false), "a rollback keeps the scale");
}

#[test]
fn a_job_that_comes_after_it_waits_until_it_serves() {
    let mut world = World::at_level_10();
    let executor = world.offering(2);
    world.apply_definition("web", defined("one", 0));
    let mut crawler = defined("crawl", 1);
    crawler.after.push("web".into());
    world.apply_definition("crawler", crawler);

    world.apply_definition("web", defined("one", 1));
    assert_eq!(world.executors_of("crawler"), [0]);
    world.online("web", 0);
    assert_eq!(world.executors_of("crawler"), [executor.0]);
}

#[test]
fn the_older_api_does_not_give_it_a_task_by_reading_and_applying_it() {
    let mut world = World::at_level_10();
    world.apply_definition("web", defined("one", 0));

    let specification = world.job("web").specification;
    let again =
        pb::ApplyJobRequest { request_id: Some(any_id()), id: "web".into(), specification, only_new: false };
    assert_eq!(world.requested(again), Some(RefusalCode::Precondition));

    world.declare("web", service("one", 2));
    assert_eq!(world.task_states("web").len(), 2);
}

#[test]
fn it_blocks_a_downgrade_until_it_has_a_task() {
    let mut world = World::at_level_10();
    world.apply_definition("web", defined("one", 0));
    assert!(why(&world.hold_at_9()).starts_with("job web has 0 tasks"));

    world.apply_definition("web", defined("two", 1));
    assert_eq!(code(&world.hold_at_9()), None, "the version that it keeps is no obstacle");
    assert_eq!(world.control("web", JobAction::RollBack), None);
    assert_eq!(world.job("web").specification().tasks, 1);
}

#[test]
fn a_bad_version_that_wakes_it_goes_back() {
    let (mut world, _) = serving();
    world.apply_definition("web", defined("one", 0));
    for number in 0..2 {
        world.stopped("web", number);
    }

    assert_eq!(world.apply_definition("web", defined("bad", 1)), JobEffect::Rolling);
    world.exits("web", 0, 1);
    assert_eq!((world.web().0, world.task_states("web")), (1, vec![TaskState::Assigned]));
}
