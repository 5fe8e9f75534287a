//! Adoption, retries and holds, and how they depend on the feature level.

use super::{
    declared::{DEADLINE_MS, HEALTHY_FOR_MS},
    tails::{apply_command, defined},
    *,
};
use crate::{
    command::AddedCommand,
    level::{JOB_ACTIONS_LEVEL, V2_LEVEL},
};
use pb::{JobAction, JobEffect};
use quorate_proto::{message, v2};

fn at(level: u32) -> (World, ExecutorId) {
    let mut world = World::new();
    world.internal(Command::SetLevel { level });
    let executor = world.offering(8);
    (world, executor)
}

/// The service web with three healthy tasks, and the running batch job migrate.
fn serving_at(level: u32) -> (World, ExecutorId) {
    let (mut world, executor) = at(level);
    world.apply_definition("web", defined("one", 3));
    (0..3).for_each(|number| _ = world.online("web", number));
    world.later(HEALTHY_FOR_MS);

    world.submit("migrate", |it| it.retry = Some(pb::RetryPolicy { max_failures: 1, ..Default::default() }));
    (world, executor)
}

fn after_migration() -> v2::JobDefinition {
    let mut job = defined("two", 3);
    job.after.push("migrate".to_owned());
    job
}

fn with_canary() -> v2::JobDefinition {
    let mut job = defined("two", 3);
    job.update.get_or_insert_default().canaries = 1;
    job
}

impl World {
    fn act(&mut self, request: impl Into<v2::Request>) -> Applied {
        let (_, command) = AddedCommand::from_request(&request.into()).unwrap().unwrap();
        self.client_full(command.into()).released
    }

    fn retry(&mut self, id: &str) -> Applied {
        self.act(message!(v2::RetryJobRequest { request_id: Some(any_id()), id: id.to_owned() }))
    }

    fn promote(&mut self, id: &str) -> Applied {
        self.act(message!(v2::PromoteJobRequest { request_id: Some(any_id()), id: id.to_owned() }))
    }
}

#[test]
fn a_submitted_service_takes_controls_from_level_11_on() {
    for action in [JobAction::Pause, JobAction::Restart] {
        for (level, refusal) in [(V2_LEVEL, Some(RefusalCode::Precondition)), (JOB_ACTIONS_LEVEL, None)] {
            let (mut world, executor) = at(level);
            world.submit("web", |it| it.set_type(JobType::Service));
            world.online("web", 0);

            assert_eq!(world.control("web", action), refusal, "{action:?} at level {level}");
            assert_eq!(world.stops(executor).is_empty(), refusal.is_some());
        }
    }
}

#[test]
fn a_rejected_request_adopts_no_job() {
    let (mut world, _) = at(JOB_ACTIONS_LEVEL);
    world.submit("web", |it| it.set_type(JobType::Service));

    assert!(world.control("web", JobAction::RollBack).is_some());
    assert!(code(&world.retry("web")).is_some() && code(&world.promote("web")).is_some());
    assert_eq!(world.job("web").progress, None);
}

#[test]
fn an_update_waits_for_its_dependency_from_level_11_on() {
    for (level, stopped) in [(V2_LEVEL, vec![0]), (JOB_ACTIONS_LEVEL, vec![])] {
        let (mut world, executor) = serving_at(level);
        assert_eq!(world.apply_definition("web", after_migration()), JobEffect::Rolling);
        assert_eq!(world.stops(executor), stopped, "level {level}");
    }
}

#[test]
fn the_deadline_of_an_update_begins_when_its_dependency_has_finished() {
    let (mut world, executor) = serving_at(JOB_ACTIONS_LEVEL);
    world.apply_definition("web", after_migration());
    world.later(2 * DEADLINE_MS);

    world.exits("migrate", 0, 0);
    assert_eq!((world.stops(executor), world.job("web").progress().version), (vec![0], 2));
    world.later(DEADLINE_MS);
    assert_eq!(world.job("web").progress().version, 1);
}

#[test]
fn an_update_cannot_close_a_cycle() {
    let (mut world, _) = serving_at(JOB_ACTIONS_LEVEL);
    let mut proxy = defined("proxy", 1);
    proxy.after.push("web".to_owned());
    world.apply_definition("proxy", proxy);

    let mut web = defined("two", 3);
    web.after.push("proxy".to_owned());
    let refused = world.client_full(apply_command("web", web)).released;
    assert_eq!(why(&refused), "after makes a cycle: proxy comes after web");
}

#[test]
fn a_promotion_needs_healthy_canaries() {
    let (mut world, executor) = serving_at(JOB_ACTIONS_LEVEL);
    world.apply_definition("web", with_canary());
    world.stopped("web", 0);
    world.online("web", 0);
    assert!(why(&world.promote("web")).contains("have not all been healthy"));

    world.later(HEALTHY_FOR_MS);
    world.later(2 * DEADLINE_MS);
    assert_eq!(world.stops(executor), []);
    assert_eq!(code(&world.promote("web")), None);
    assert_eq!(world.stops(executor), [1]);
}

#[test]
fn holds_and_canaries_block_a_downgrade() {
    for (job, reason) in [(after_migration(), "waits for another job"), (with_canary(), "`update.canaries`")]
    {
        let (mut world, _) = serving_at(JOB_ACTIONS_LEVEL);
        world.apply_definition("web", job);

        let refused = world.client(Command::HoldLevel { most: V2_LEVEL });
        assert!(why(&refused).contains(reason), "{}", why(&refused));
    }
}

#[test]
fn a_retried_task_waits_until_its_abandoned_attempt_has_stopped() {
    let (mut world, executor) = at(JOB_ACTIONS_LEVEL);
    world.submit("sum", |it| {
        it.tasks = 3;
        it.retry = Some(pb::RetryPolicy { max_failures: 1, ..Default::default() });
    });
    world.exits("sum", 0, 0);
    world.exits("sum", 1, 1);
    let abandoned = world.state.desired(executor, &[]).remove(0).attempt;

    assert_eq!(code(&world.retry("sum")), None);
    assert_eq!(world.task_states("sum"), [TaskState::Finished, TaskState::Pending, TaskState::Pending]);

    let (phase, end) = (AttemptPhase::Ended.into(), AttemptEnd::Stopped.into());
    let reports = vec![pb::AttemptReport { attempt: abandoned, phase, end, ..Default::default() }];
    world.internal(Command::ReportAttempts { executor, incarnation: Incarnation(7), reports });
    assert_eq!(world.task_states("sum"), [TaskState::Finished, TaskState::Assigned, TaskState::Assigned]);
}
