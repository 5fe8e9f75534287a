//! Jobs with options. The simulator tries them under faults; here are the cases with a name, and those too large for it.

use super::*;
use crate::{
    level::{JOBS_LEVEL, REPLACED_RUNS_LEVEL, UPDATED_DEADLINES_LEVEL, USERS_LEVEL, V2_LEVEL},
    limits::{SEARCHED_PLACEMENTS, SWEPT_KEYS},
    offer,
};
use pb::{client_request::Body as Ask, engine_change::Change, engine_request::Call};

pub(super) const HEALTHY_FOR_MS: u64 = 100;
pub(super) const DEADLINE_MS: u64 = 1_000;

pub(super) fn service(command: &str, tasks: u32) -> pb::JobSpecification {
    let update =
        pb::UpdatePolicy { healthy_for_ms: HEALTHY_FOR_MS, deadline_ms: DEADLINE_MS, ..Default::default() };
    let options = Some(pb::JobOptions { update: Some(update), ..Default::default() }.into());
    pb::JobSpecification {
        r#type: JobType::Service.into(),
        argv: vec![command.into()],
        tasks,
        options,
        ..Default::default()
    }
}

impl World {
    pub(super) fn declaring() -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level: JOBS_LEVEL });
        world
    }

    pub(super) fn offering(&mut self, slots: u32) -> ExecutorId {
        let request = pb::RegisterExecutorRequest {
            slots,
            incarnation: 7,
            labels: offer::labels(&[]),
            directory: self.index,
            ..Default::default()
        };
        match self.client(Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 }).reply.body {
            Some(Body::RegisterExecutor(reply)) => ExecutorId(reply.executor),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn requested(&mut self, request: impl Into<Ask>) -> Option<RefusalCode> {
        let request = pb::ClientRequest { body: Some(request.into()) };
        let (_, command) = Command::from_request(&request, &LeaseTimes::default()).unwrap().unwrap();
        code(&self.client(command))
    }

    pub(super) fn declare(&mut self, id: &str, specification: pb::JobSpecification) {
        let request_id = Some(any_id());
        let specification = Some(specification);
        assert_eq!(
            self.requested(pb::ApplyJobRequest { request_id, id: id.into(), specification, only_new: false }),
            None
        );
    }

    /// Lets time pass, and proposes what a leader would.
    pub(super) fn later(&mut self, ms: u64) {
        self.time += ms;
        for _ in 0..10 {
            if !self.state.can_place(ClusterTime(self.time)) {
                return;
            }
            self.internal(Command::Place);
        }
        panic!("a leader would write entries without end");
    }

    /// The service web, with two tasks online on a full executor.
    pub(super) fn serving() -> (Self, ExecutorId) {
        let mut world = Self::declaring();
        let executor = world.offering(2);
        world.declare("web", service("one", 2));
        (0..2).for_each(|number| _ = world.online("web", number));
        (world, executor)
    }

    /// The job etl of a registered type, whose JobMaster runs.
    pub(super) fn with_job_master() -> Self {
        let mut world = Self::declaring();
        world.offering(4);
        let change = pb::change_registry_request::Change::SetType(pb::RegisteredType {
            name: "own".into(),
            argv: vec!["own".into()],
        });
        world.requested(pb::ChangeRegistryRequest { request_id: Some(any_id()), change: Some(change) });
        let engine = Some(pb::EngineJob { r#type: "own".into(), ..Default::default() });
        let options = Some(pb::JobOptions { engine, ..Default::default() }.into());
        world.declare(
            "etl",
            pb::JobSpecification { r#type: JobType::Batch.into(), options, ..Default::default() },
        );
        world.online("etl", 0);
        world
    }

    pub(super) fn call_of(&self, job: &str, change: Change) -> pb::EngineRequest {
        let task = self.task(job, 0);
        pb::EngineRequest {
            executor: task.executor,
            attempt: Some(pb::AttemptKey { job: job.into(), number: 0, epoch: task.epoch }),
            sequence: task.sequence + 1,
            call: Some(Call::Change(pb::EngineChange { change: Some(change) })),
        }
    }
}

fn checkpoint(key: usize) -> Change {
    Change::Put(pb::MetastoreEntry { key: key.to_string(), value: "v".into() })
}

#[test]
fn the_next_task_is_replaced_when_the_last_has_been_healthy_for_long_enough() {
    let (mut world, executor) = World::serving();
    world.declare("web", service("two", 2));
    for number in 0..2 {
        assert_eq!(world.stops(executor), [number]);
        world.stopped("web", number);
        world.online("web", number);
        world.later(HEALTHY_FOR_MS - 1);
        assert_eq!(world.stops(executor), []);
        assert!(world.job("web").progress().rollout.is_some());
        world.later(1);
    }
    assert_eq!(world.job("web").progress().rollout, None);
}

#[test]
fn an_attempt_keeps_its_version_while_the_job_has_the_next() {
    let (mut world, executor) = World::serving();
    world.declare("web", service("two", 2));

    let launched = world.state.desired(executor, &[]).into_iter().filter_map(|it| it.specification);
    assert_eq!(Vec::from_iter(launched.flat_map(|it| it.argv)), ["one", "one"]);
}

#[test]
fn a_version_that_fits_nowhere_costs_one_task_until_its_deadline() {
    let (mut world, executor) = World::serving();
    world.declare("web", pb::JobSpecification { slots_per_task: 3, ..service("one", 2) });
    world.stopped("web", 0);
    world.later(DEADLINE_MS - 1);
    assert_eq!((world.executors_of("web"), world.stops(executor)), (vec![0, executor.0], vec![]));
    world.later(1);
    assert_eq!((world.executors_of("web"), world.job("web").progress().version), (vec![executor.0; 2], 1));
}

#[test]
fn a_new_deadline_applies_to_the_update_in_progress() {
    const ELAPSED_MS: u64 = 300;

    for level in [V2_LEVEL, UPDATED_DEADLINES_LEVEL] {
        for deadline_ms in [DEADLINE_MS / 2, DEADLINE_MS, 3 * DEADLINE_MS] {
            let (mut world, _) = World::serving();
            world.internal(Command::SetLevel { level });
            let mut two = service("two", 2);
            world.declare("web", two.clone());
            world.later(ELAPSED_MS);

            two.tasks = 3;
            two.options.as_mut().unwrap().update.as_mut().unwrap().deadline_ms = deadline_ms;
            world.declare("web", two);

            let in_force_ms = if level == V2_LEVEL { DEADLINE_MS } else { deadline_ms };
            world.later(in_force_ms - ELAPSED_MS - 1);
            assert_eq!(world.job("web").progress().version, 2, "level {level}, {deadline_ms} ms");
            world.later(1);
            assert_eq!(world.job("web").progress().version, 1, "level {level}, {deadline_ms} ms");
        }
    }
}

#[test]
fn a_change_upon_a_change_takes_no_second_task_and_goes_back_to_what_has_worked() {
    let (mut world, executor) = World::serving();
    for command in ["two", "three"] {
        world.declare("web", service(command, 2));
        assert_eq!(world.stops(executor), [0]);
        world.stopped("web", 0);
    }
    world.exits("web", 0, 1);
    assert_eq!(world.job("web").specification().argv, ["one"]);
}

#[test]
fn a_rollback_keeps_the_number_of_tasks() {
    let (mut world, _) = World::serving();
    world.declare("web", service("two", 4));
    let action = pb::JobAction::RollBack.into();
    world.requested(pb::ControlJobRequest {
        request_id: Some(any_id()),
        id: "web".into(),
        action,
        version: 0,
    });
    assert_eq!((world.job("web").progress().version, world.task_states("web").len()), (1, 4));
}

#[test]
fn a_change_that_fails_never_leaves_fewer_tasks() {
    for (asked, left) in [(4, 4), (1, 2)] {
        let (mut world, _) = World::serving();
        world.declare("web", service("two", asked));
        world.later(DEADLINE_MS);
        let job = world.job("web");
        assert_eq!((job.progress().version, job.specification().tasks), (1, left));
    }
}

#[test]
fn a_schedule_waits_for_another_job_once() {
    let mut world = World::declaring();
    world.offering(1);
    world.submit("migrate", |_| {});
    let schedule = Some(pb::Schedule { cron: "@daily".into(), ..Default::default() });
    let options =
        Some(pb::JobOptions { schedule, after: vec!["migrate".into()], ..Default::default() }.into());
    world.declare(
        "nightly",
        pb::JobSpecification { r#type: JobType::Batch.into(), options, ..service("one", 1) },
    );
    let days_later = 1_700_200_000_000;
    assert_eq!(world.state.due_runs(days_later), []);
    world.exits("migrate", 0, 0);
    world.client(Command::DeleteJob { id: id("migrate") });
    world.internal(Command::StartRuns { runs: world.state.due_runs(days_later) });
    assert_eq!(world.task_states("nightly.20231117-000000"), [TaskState::Assigned]);
}

/// A schedule whose runs have two tasks, fail at the first failure, and replace each other.
fn replacing(stop_timeout_ms: u64) -> pb::JobSpecification {
    let overlap = pb::Overlap::Replace.into();
    let schedule = Some(pb::Schedule { cron: "@daily".into(), overlap, ..Default::default() });
    pb::JobSpecification {
        r#type: JobType::Batch.into(),
        options: Some(pb::JobOptions { schedule, ..Default::default() }.into()),
        retry: Some(pb::RetryPolicy { max_failures: 1, ..Default::default() }),
        stop_timeout_ms,
        ..service("one", 2)
    }
}

#[test]
fn a_run_that_is_replaced_keeps_its_grace_period() {
    const FIRST_RUN: &str = "nightly.20231117-000000";
    const STOP_TIMEOUT_MS: u64 = 60_000;

    for level in [V2_LEVEL, REPLACED_RUNS_LEVEL] {
        for has_failed in [false, true] {
            let mut world = World::declaring();
            world.internal(Command::SetLevel { level });
            let executor = world.offering(2);
            world.declare("nightly", replacing(STOP_TIMEOUT_MS));
            world.internal(Command::StartRuns { runs: world.state.due_runs(1_700_200_000_000) });
            (0..2).for_each(|number| _ = world.online(FIRST_RUN, number));
            if has_failed {
                world.exits(FIRST_RUN, 0, 1);
            }

            world.declare("nightly", replacing(1_000));
            world.requested(pb::RunJobRequest {
                request_id: Some(any_id()),
                id: "nightly".into(),
                parameters: vec![],
            });
            world.later(STOP_TIMEOUT_MS - 1);
            world.internal(Command::ForceCancel {
                jobs: world.state.overdue_cancels(ClusterTime(world.time)),
            });

            // An executor kills a running attempt that it is no longer told about.
            let running =
                |it: pb::DesiredAttempt| pb::AttemptReport { attempt: it.attempt, ..Default::default() };
            let reports = Vec::from_iter(world.state.desired(executor, &[]).into_iter().map(running));
            let is_stopping = world.state.desired(executor, &reports).iter().any(|it| it.stop);
            assert_eq!(is_stopping, level == REPLACED_RUNS_LEVEL, "level {level}, failed: {has_failed}");
        }
    }
}

#[test]
fn two_drains_move_one_task_of_a_service_at_a_time() {
    let mut world = World::declaring();
    let old = [world.offering(1), world.offering(1)];
    world.declare("web", service("one", 2));
    (0..2).for_each(|number| _ = world.online("web", number));
    world.offering(2);
    old.into_iter().for_each(|executor| _ = world.drain(executor, pb::ExecutorDrain::Moving));
    assert_eq!(old.map(|executor| world.stops(executor).len()), [1, 0]);
}

#[test]
fn a_task_starts_again_when_its_backoff_ends_though_nothing_else_happens() {
    let (mut world, executor) = World::serving();
    world.exits("web", 0, 1);
    world.later(world.task("web", 0).not_before_ms - world.time - 1);
    assert_eq!(world.task("web", 0).executor, 0);
    world.later(1);
    assert_eq!(world.task("web", 0).executor, executor.0);
}

#[test]
fn more_tasks_than_an_entry_places_are_placed_by_the_next() {
    let mut world = World::declaring();
    (0..2).for_each(|_| _ = world.offering(EXECUTOR_SLOTS));
    world.declare("web", service("one", 2 * EXECUTOR_SLOTS + 1));
    let placed = |world: &World| world.executors_of("web").iter().filter(|executor| **executor != 0).count();
    assert_eq!(placed(&world), SEARCHED_PLACEMENTS);
    world.later(1);
    assert_eq!(placed(&world), 2 * EXECUTOR_SLOTS as usize);
}

#[test]
fn an_applied_job_keeps_the_cluster_from_a_level_that_would_lose_it() {
    let mut world = World::declaring();
    world.declare("web", service("one", 1));
    let hold = || Command::HoldLevel { most: USERS_LEVEL };
    assert_eq!(code(&world.client(hold())), Some(RefusalCode::Precondition));
    world.cancel("web", 1);
    world.client(Command::DeleteJob { id: id("web") });
    assert_eq!(code(&world.client(hold())), None);
}

#[test]
fn neither_a_late_copy_nor_a_replaced_job_master_writes_a_checkpoint() {
    let mut world = World::with_job_master();
    let first = world.call_of("etl", checkpoint(0));
    assert_eq!(world.requested(first.clone()), None);
    assert_eq!(world.requested(world.call_of("etl", checkpoint(0))), None);
    assert_eq!(world.requested(first), Some(RefusalCode::Stale));
    let delayed = world.call_of("etl", checkpoint(0));
    world.stopped("etl", 0);
    world.later(60_000);
    assert_eq!(world.task("etl", 0).executor, delayed.executor);
    assert_eq!(world.requested(delayed), Some(RefusalCode::Stale));
}

#[test]
fn the_keys_of_a_deleted_job_go_and_no_others() {
    let mut world = World::with_job_master();
    world.client(put("/_jobs/etl/mine", "v"));
    (0..=SWEPT_KEYS).for_each(|key| assert_eq!(world.requested(world.call_of("etl", checkpoint(key))), None));
    let keys = |world: &World| world.state.store(Space::User).from(b"").count();
    world.exits("etl", 0, 0);
    world.later(1);
    assert_eq!(keys(&world), SWEPT_KEYS + 2);
    world.client(Command::DeleteJob { id: id("etl") });
    world.later(60_000);
    assert_eq!(keys(&world), 1);
}

#[test]
fn a_job_master_reads_the_records_of_its_own_family_and_no_others() {
    let mut world = World::with_job_master();
    world.requested(
        world.call_of("etl", Change::StartWorker(pb::NewWorker { name: "a".into(), ..Default::default() })),
    );
    for stranger in ["etl.b", "etl2"] {
        world.submit(stranger, |_| {});
    }
    let range = pb::MetastoreRange { store: pb::Metastore::Frame.into(), ..Default::default() };
    let query = Call::Query(pb::EngineQuery { query: Some(pb::engine_query::Query::Entries(range)) });
    let request = pb::EngineRequest { call: Some(query), ..world.call_of("etl", checkpoint(0)) };
    let Some(Body::Engine(reply)) = world.state.query(&pb::ClientRequest { body: Some(request.into()) }).body
    else {
        panic!("it is refused");
    };
    let keys = Vec::from_iter(reply.entries.iter().map(|entry| entry.key.as_str()));
    assert_eq!(keys, ["jobs/etl", "jobs/etl.a", "tasks/etl.a/0000000000", "tasks/etl/0000000000"]);
}
