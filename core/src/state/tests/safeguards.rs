//! The safeguards of jobs: reservations, careful drains, the trial of a first version, and what may not be deleted.

use super::{
    declared::{DEADLINE_MS, HEALTHY_FOR_MS, service},
    *,
};
use crate::{
    level::{JOBS_LEVEL, SAFEGUARDS_LEVEL},
    limits::STOP_TIMEOUT_MS,
};
use pb::{ExecutorDrain, change_registry_request::Change as Registry, engine_change::Change};

const BACKOFF_MS: u64 = 1_000;

impl World {
    fn safeguarded(mut self) -> Self {
        self.internal(Command::SetLevel { level: SAFEGUARDS_LEVEL });
        self
    }

    pub(super) fn reasons(&self, job: &str) -> String {
        let ask = pb::GetJobRequest { id: job.into(), tasks: true, ..Default::default() };
        let Some(Body::Job(status)) = self.state.query(&pb::ClientRequest { body: Some(ask.into()) }).body
        else {
            panic!("there is no job {job}");
        };
        status.waiting.into_iter().map(|it| it.reason).collect()
    }

    /// Cancels the job web by force while its task runs, and deletes it. Returns the report of that task's end.
    fn forced_and_deleted(&mut self) -> Command {
        let task = self.task("web", 0);
        self.cancel("web", 1);
        self.time += 1;
        self.internal(Command::ForceCancel { jobs: vec![id("web")] });
        self.client(Command::DeleteJob { id: id("web") });

        let reports = vec![report_of(&task, AttemptPhase::Ended)];
        Command::ReportAttempts { executor: ExecutorId(task.executor), incarnation: Incarnation(7), reports }
    }

    fn trial(&self, job: &str) -> Option<String> {
        self.job(job).progress().trial().map(|trial| trial.failure.clone())
    }
}

fn report_of(task: &pb::Task, phase: AttemptPhase) -> pb::AttemptReport {
    let attempt = pb::AttemptKey { job: task.job.clone(), number: task.number, epoch: task.epoch };
    pb::AttemptReport { attempt: Some(attempt), phase: phase.into(), ..Default::default() }
}

#[test]
fn a_service_keeps_its_place_through_its_backoff() {
    for (level, first) in [(JOBS_LEVEL, "batch"), (SAFEGUARDS_LEVEL, "web")] {
        let (mut world, executor) = World::serving();
        world.internal(Command::SetLevel { level });
        world.submit("batch", |_| {});

        world.exits("web", 0, 1);
        world.later(BACKOFF_MS);
        assert_eq!(world.task(first, 0).executor, executor.0, "at level {level}");
    }
}

#[test]
fn a_place_that_is_of_no_use_any_more_goes_to_others() {
    let control = |action: pb::JobAction| pb::ControlJobRequest {
        request_id: Some(any_id()),
        id: "web".into(),
        action: action.into(),
        version: 0,
    };
    let changes: [&dyn Fn(&mut World); 4] = [
        &|world| _ = world.cancel("web", 60_000),
        &|world| _ = world.requested(control(pb::JobAction::Pause)),
        &|world| world.declare("web", service("one", 1)),
        &|world| {
            world.client(Command::HoldLevel { most: JOBS_LEVEL });
            world.internal(Command::SetLevel { level: JOBS_LEVEL });
        },
    ];

    for change in changes {
        let (world, executor) = World::serving();
        let mut world = world.safeguarded();
        world.submit("batch", |_| {});
        world.exits("web", 1, 1);
        assert_eq!(world.task("batch", 0).executor, 0);

        change(&mut world);
        assert_eq!(world.task("batch", 0).executor, executor.0);
    }
}

#[test]
fn more_backoffs_than_an_entry_ends_lose_no_place() {
    let mut world = World::declaring().safeguarded();
    let executors = [world.offering(EXECUTOR_SLOTS), world.offering(EXECUTOR_SLOTS)];
    world.declare("web", service("one", 2 * EXECUTOR_SLOTS));
    world.later(1);
    world.submit("batch", |_| {});

    for executor in executors {
        let held = world.state.held(executor).filter_map(|key| world.state.task(key));
        let failed = |task| pb::AttemptReport {
            end: AttemptEnd::Exited.into(),
            code: 1,
            ..report_of(task, AttemptPhase::Ended)
        };
        let reports = held.map(failed).collect();
        world.internal(Command::ReportAttempts { executor, incarnation: Incarnation(7), reports });
    }
    world.later(BACKOFF_MS);

    assert!(!world.executors_of("web").contains(&0));
    assert_eq!(world.executors_of("batch"), [0]);
}

#[test]
fn an_id_is_not_free_until_the_old_attempt_has_ended_or_its_executor_is_gone() {
    for is_lost in [false, true] {
        let mut world = World::declaring().safeguarded();
        let executor = world.offering(1);
        world.declare("web", service("one", 1));
        let other = world.offering(1);
        let ended = world.forced_and_deleted();

        world.declare("web", service("one", 1));
        world.declare("web", service("two", 1));
        world.later(DEADLINE_MS / 2);
        assert_eq!(world.reasons("web"), "a task of an earlier job web may still run on executor 1");
        assert_eq!(State::decode(world.state.encode()).unwrap().hash(), world.state.hash());

        if is_lost {
            world.expire(executor)
        } else {
            world.internal(ended)
        };
        assert_eq!(world.executors_of("web"), [if is_lost { other.0 } else { executor.0 }]);
    }
}

#[test]
fn a_forced_attempt_is_killed_and_then_asked_for() {
    let mut world = World::declaring().safeguarded();
    let executor = world.offering(1);
    world.declare("web", service("one", 1));
    let task = world.task("web", 0);
    world.forced_and_deleted();

    assert_eq!(world.state.desired(executor, &[report_of(&task, AttemptPhase::Stopping)]), []);
    assert_eq!(world.stops(executor), [0]);
}

#[test]
fn the_other_tasks_of_a_failed_job_have_their_time_to_stop() {
    let mut world = World::declaring().safeguarded();
    let executor = world.offering(2);
    world.submit("batch", |it| {
        it.tasks = 2;
        it.retry = Some(pb::RetryPolicy { max_failures: 1, ..Default::default() });
    });
    let running = report_of(&world.task("batch", 1), AttemptPhase::Running);

    world.exits("batch", 0, 1);
    assert_eq!(world.job_state("batch"), JobState::Failed);
    let desired = world.state.desired(executor, core::slice::from_ref(&running));
    assert_eq!(desired, [pb::DesiredAttempt { attempt: running.attempt, stop: true, specification: None }]);
}

#[test]
fn a_cancel_waits_for_longer_than_the_tasks_may_take() {
    let mut world = World::declaring();
    world.submit("quick", |_| {});
    world.submit("slow", |it| it.stop_timeout_ms = STOP_TIMEOUT_MS.0);
    assert_eq!(["quick", "slow"].map(|job| world.state.cancel_timeout_ms(&id(job))), [10_000, 305_000]);
}

#[test]
fn a_drain_waits_until_the_moved_task_has_been_healthy_and_says_so() {
    let (world, executor) = World::serving();
    let mut world = world.safeguarded();
    world.drain(executor, ExecutorDrain::Moving);
    assert!(world.reasons("web").contains("it cannot move: no executor fits"));

    world.offering(2);
    assert_eq!(world.stops(executor), [0]);
    world.stopped("web", 0);
    world.online("web", 0);
    world.later(HEALTHY_FOR_MS - 1);
    assert_eq!(world.stops(executor), []);
    assert!(world.reasons("web").contains("healthy for long enough"));

    world.later(1);
    assert_eq!(world.stops(executor), [1]);
}

#[test]
fn a_worker_comes_to_its_local_resource_on_an_executor_that_waits_for_its_job_master() {
    let mut world = World::with_job_master().safeguarded();
    let executor = world.task("etl", 0).executor;
    world.requested(world.call_of("etl", Change::OpenResource("/local/a".into())));
    world.requested(world.call_of("etl", Change::PersistResource("/local/a".into())));
    world.drain(ExecutorId(executor), ExecutorDrain::Moving);

    let worker = pb::NewWorker { name: "a".into(), opens: vec!["/local/a".into()], ..Default::default() };
    assert_eq!(world.requested(world.call_of("etl", Change::StartWorker(worker))), None);
    assert_eq!(world.executors_of("etl.a"), [executor]);
}

#[test]
fn a_first_version_passes_when_all_its_tasks_have_stayed_healthy() {
    let mut world = World::declaring().safeguarded();
    world.offering(2);
    world.declare("web", service("one", 2));
    world.online("web", 0);
    world.later(HEALTHY_FOR_MS);

    world.online("web", 1);
    world.later(HEALTHY_FOR_MS - 1);
    assert_eq!(world.trial("web").as_deref(), Some(""));
    world.later(1);
    assert_eq!(world.trial("web"), None);
}

#[test]
fn a_first_version_fails_with_a_task_or_at_its_deadline_and_may_still_pass() {
    let mut world = World::declaring().safeguarded();
    world.offering(1);
    world.declare("web", service("one", 1));
    world.declare("unplaced", service("one", 1));

    world.exits("web", 0, 3);
    assert_eq!(world.trial("web").unwrap(), "task 0: exit code 3");
    world.later(DEADLINE_MS.max(BACKOFF_MS));
    assert_eq!(world.trial("unplaced").unwrap(), "no further task has become healthy within 1 s");

    world.online("web", 0);
    world.later(HEALTHY_FOR_MS);
    assert_eq!(world.trial("web"), None);
}

#[test]
fn the_time_of_a_trial_begins_when_the_job_may_run() {
    let mut world = World::declaring().safeguarded();
    world.offering(2);
    world.submit("migrate", |_| {});
    let mut web = service("one", 1);
    web.options.get_or_insert_default().after = vec!["migrate".into()];
    world.declare("web", web);

    world.later(2 * DEADLINE_MS);
    world.exits("migrate", 0, 0);
    world.later(DEADLINE_MS - 1);
    assert_eq!(world.trial("web").as_deref(), Some(""));
}

#[test]
fn what_a_running_job_needs_is_not_deleted() {
    let mut world = World::with_job_master().safeguarded();
    world.requested(
        world.call_of("etl", Change::StartWorker(pb::NewWorker { name: "a".into(), ..Default::default() })),
    );
    world.exits("etl.a", 0, 0);
    let delete_both = |world: &mut World| {
        let change = Some(Registry::DeleteType("own".into()));
        let job_type = world.requested(pb::ChangeRegistryRequest { request_id: Some(any_id()), change });
        [job_type, code(&world.client(Command::DeleteJob { id: id("etl.a") }))]
    };

    assert_eq!(delete_both(&mut world), [Some(RefusalCode::Precondition); 2]);
    world.exits("etl", 0, 0);
    assert_eq!(delete_both(&mut world), [None; 2]);
}

#[test]
fn a_service_keeps_its_place_through_a_failed_change_and_from_a_job_that_keeps_apart() {
    let (world, executor) = World::serving();
    let mut world = world.safeguarded();
    world.submit("batch", |_| {});
    world.later(1);

    world.declare("web", service("two", 2));
    world.stopped("web", 0);
    world.exits("web", 0, 1);
    assert_eq!((world.job("web").progress().version, world.executors_of("web")), (1, vec![executor.0; 2]));

    let mut world = World::declaring().safeguarded();
    world.offering(2);
    world.declare("web", service("one", 1));
    let mut shy = service("one", 1);
    shy.options.get_or_insert_default().placement.get_or_insert_default().apart = vec!["web".into()];
    world.declare("shy", shy);
    world.exits("web", 0, 1);
    assert_eq!(world.executors_of("shy"), [0]);
}

#[test]
fn a_first_version_that_has_not_passed_is_on_trial_again_after_a_way_back() {
    let mut world = World::declaring().safeguarded();
    world.offering(1);
    world.declare("web", service("one", 1));
    world.exits("web", 0, 1);

    world.declare("web", service("two", 1));
    world.exits("web", 0, 1);
    assert_eq!((world.job("web").progress().version, world.trial("web")), (1, Some(String::new())));
}

#[test]
fn a_run_is_skipped_while_a_task_of_a_failed_one_stops_and_a_cancel_kills_that() {
    let mut world = World::declaring().safeguarded();
    let executor = world.offering(4);
    let schedule = Some(pb::Schedule { cron: "@daily".into(), ..Default::default() });
    let options = Some(pb::JobOptions { schedule, ..Default::default() }.into());
    let retry = Some(pb::RetryPolicy { max_failures: 1, ..Default::default() });
    world.declare(
        "daily",
        pb::JobSpecification { r#type: JobType::Batch.into(), options, retry, ..service("one", 2) },
    );

    let run = pb::ControlJobRequest {
        request_id: Some(any_id()),
        id: "daily".into(),
        action: pb::JobAction::Run.into(),
        version: 0,
    };
    assert_eq!(world.requested(run.clone()), None);
    let first = format!("daily.run-{:x}", world.index);
    let stopping = [report_of(&world.task(&first, 1), AttemptPhase::Stopping)];
    world.exits(&first, 0, 1);
    assert_eq!(world.requested(run), Some(RefusalCode::Precondition));

    world.cancel("daily", 10);
    world.later(9);
    assert_eq!(world.state.desired(executor, &stopping).len(), 1);
    world.later(1);
    assert_eq!(world.state.desired(executor, &stopping), []);
}
