//! From feature level 2 on: executors that are drained, removed for good, or set aside, ended jobs that are deleted, and one
//! full disk of three.

use super::*;
use crate::{
    level::{FIRST_LEVEL, LOST_ONCE_LEVEL, OPERATED_LEVEL},
    limits::{ASIDE_MS, DRAIN_DEADLINE_MS, EXECUTOR_UNABLE, LOST_EXECUTORS, LOST_LISTED_MS},
};
use pb::ExecutorDrain as Drain;

impl World {
    fn operated() -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level: OPERATED_LEVEL });
        world
    }

    /// Registers an executor with a data directory: the same directory is the same machine.
    fn machine(&mut self, directory: u64, slots: u32) -> Result<ExecutorId, RefusalCode> {
        let request = pb::RegisterExecutorRequest {
            name: format!("m{directory}"),
            slots,
            incarnation: 7,
            directory,
            ..Default::default()
        };
        let applied = self.client(Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 });
        match applied.reply.body {
            Some(Body::RegisterExecutor(reply)) => Ok(ExecutorId(reply.executor)),
            _ => Err(code(&applied).unwrap()),
        }
    }

    pub(super) fn drain(&mut self, executor: ExecutorId, drain: Drain) -> Applied {
        self.client(Command::DrainExecutor { executor, drain, deadline_ms: DRAIN_DEADLINE_MS.1 })
    }

    /// The tasks that an executor is told to stop.
    pub(super) fn stops(&self, executor: ExecutorId) -> Vec<u32> {
        let desired = self.state.desired(executor, &[]);
        let stopped = desired.into_iter().filter(|one| one.stop);
        stopped.filter_map(|one| one.attempt).map(|attempt| attempt.number).collect()
    }

    fn service(&mut self, id: &str, tasks: u32) {
        self.submit(id, |it| {
            it.set_type(JobType::Service);
            it.tasks = tasks;
        });
    }

    pub(super) fn stopped(&mut self, job: &str, number: u32) {
        self.report(job, number, AttemptPhase::Ended, AttemptEnd::Stopped, 0);
    }

    fn unable(&mut self, job: &str, number: u32) {
        self.report(job, number, AttemptPhase::Ended, AttemptEnd::NotStarted, EXECUTOR_UNABLE);
    }
}

#[test]
fn a_drained_executor_gives_up_a_service_task_by_task_and_lets_batch_tasks_end() {
    let mut world = World::operated();
    let old = world.machine(1, 3).unwrap();
    world.service("web", 2);
    world.submit("batch", |_| {});
    for (job, number) in [("web", 0), ("web", 1), ("batch", 0)] {
        world.online(job, number);
    }
    world.drain(old, Drain::Moving);
    assert_eq!(world.stops(old), [], "there is no room elsewhere");
    let new = world.machine(2, 3).unwrap();
    for number in 0..2 {
        assert_eq!(world.stops(old), [number]);
        world.stopped("web", number);
        assert_eq!(world.task("web", number).executor, new.0);
        assert_eq!(world.stops(old), [], "it is not online yet");
        world.online("web", number);
    }
    assert_eq!(world.task("batch", 0).executor, old.0);
    world.time += DRAIN_DEADLINE_MS.1;
    world.internal(Command::Place);
    assert_eq!(world.stops(old), [0], "time is over");
    world.drain(old, Drain::Unspecified);
    assert_eq!(world.stops(old), []);
}

#[test]
fn a_drain_outlives_a_restart_of_the_executor() {
    let mut world = World::operated();
    let first = world.machine(1, 1).unwrap();
    world.drain(first, Drain::Closed);
    world.expire(first);
    assert_eq!(world.state.drained().count(), 1);
    let second = world.machine(1, 1).unwrap();
    assert_eq!(world.state.drained().count(), 0);
    // It comes back before its former lease has expired.
    let third = world.machine(1, 1).unwrap();
    world.expire(second);
    assert_eq!(world.state.executor(third).unwrap().drain(), Drain::Closed);
    world.submit("job", |_| {});
    assert_eq!(world.executors_of("job"), [0]);
    world.drain(third, Drain::Unspecified);
    assert_eq!(world.executors_of("job"), [third.0]);
}

#[test]
fn a_removed_executor_finishes_its_tasks_and_is_refused_until_readmitted() {
    let mut world = World::operated();
    let executor = world.machine(1, 1).unwrap();
    world.submit("job", |_| {});
    world.online("job", 0);
    assert_eq!(code(&world.client(Command::RemoveExecutor { executor })), None);
    assert_eq!(world.stops(executor), [], "its task has its time");
    world.exits("job", 0, 0);
    assert!(world.state.executor(executor).unwrap().removing, "it is told to go");
    assert_eq!(world.machine(1, 1), Err(RefusalCode::Precondition));
    world.expire(executor);
    assert_eq!(world.machine(1, 1), Err(RefusalCode::Precondition));
    assert!(world.machine(2, 1).is_ok());
    world.drain(executor, Drain::Unspecified);
    assert!(world.machine(1, 1).is_ok());
}

#[test]
fn an_executor_that_cannot_start_tasks_is_set_aside_and_fails_no_job() {
    let mut world = World::operated();
    let broken = world.machine(1, 8).unwrap();
    world.submit("job", |it| it.retry = Some(pb::RetryPolicy { max_failures: 1, ..Default::default() }));
    let mut expected = ASIDE_MS.0;
    for _ in 0..12 {
        world.unable("job", 0);
        let task = world.task("job", 0);
        assert_eq!((task.state(), task.failures_total), (TaskState::Pending, 0));
        let until = world.state.executor(broken).unwrap().aside_until_ms;
        assert_eq!(until - world.time, expected);
        assert_eq!(world.state.next_backoff(), Some(ClusterTime(until)));
        expected = (expected * 2).min(ASIDE_MS.1);
        world.time = until;
        assert!(world.state.can_place(ClusterTime(until)));
        world.internal(Command::Place);
        assert_eq!(world.executors_of("job"), [broken.0], "it is tried again");
    }
    world.unable("job", 0);
    let healthy = world.machine(2, 1).unwrap();
    assert_eq!(world.executors_of("job"), [healthy.0]);
    world.exits("job", 0, 0);
    assert_eq!(world.job_state("job"), JobState::Finished);
}

#[test]
fn an_executor_that_starts_a_task_is_no_longer_set_aside() {
    let mut world = World::operated();
    let executor = world.machine(1, 1).unwrap();
    world.submit("job", |_| {});
    world.unable("job", 0);
    world.time += ASIDE_MS.0;
    world.internal(Command::Place);
    world.online("job", 0);
    let executor = world.state.executor(executor).unwrap();
    assert_eq!((executor.unable, executor.aside_until_ms), (0, 0));
    assert_eq!(executor.unable_message, "");
}

#[test]
fn ended_jobs_are_deleted_after_their_retention() {
    let mut world = World::operated();
    world.machine(1, 1).unwrap();
    for (id, keep_ms) in [("short", 1_000), ("long", 0)] {
        world.submit(id, |it| it.keep_ms = keep_ms);
        world.exits(id, 0, 0);
    }
    let until = ClusterTime(world.time + 1_000);
    assert_eq!(world.state.next_forgettable(), Some(until));
    assert_eq!(world.state.forgettable_jobs(ClusterTime(until.0 - 1)), []);
    let jobs = vec![id("short"), id("long")];
    world.internal(Command::ForgetJobs { jobs: jobs.clone() });
    assert_eq!(world.state.jobs().count(), 2, "it is early");
    world.time = until.0;
    assert_eq!(world.state.forgettable_jobs(until), [id("short")]);
    world.internal(Command::ForgetJobs { jobs });
    assert_eq!(world.state.jobs().map(|(id, _)| id.as_str()).collect::<Vec<_>>(), ["long"]);
}

#[test]
fn a_downgrade_forgets_drains_and_still_removes_executors() {
    let mut world = World::operated();
    let away = world.machine(1, 1).unwrap();
    let leaves = world.machine(2, 1).unwrap();
    let stays = world.machine(3, 1).unwrap();
    for _ in 0..3 {
        world.submit("", |_| {});
    }
    world.drain(away, Drain::Closed);
    world.expire(away);
    world.client(Command::RemoveExecutor { executor: leaves });
    world.drain(stays, Drain::Moving);
    world.client(Command::HoldLevel { most: FIRST_LEVEL });
    world.internal(Command::SetLevel { level: FIRST_LEVEL });
    assert_eq!(world.state.drained().count(), 0);
    assert!(world.state.executor(leaves).unwrap().removing);
    let stays = world.state.executor(stays).unwrap();
    assert_eq!((stays.drain, stays.drain_deadline_ms, stays.directory, stays.removing), (0, 0, 0, false));
}

/// Why the first task of a job waits.
fn reason(world: &World, job: &str) -> String {
    let body = pb::client_request::Body::GetJob(pb::GetJobRequest {
        id: job.into(),
        tasks: true,
        ..Default::default()
    });
    match world.state.query(&pb::ClientRequest { body: Some(body) }).body {
        Some(Body::Job(status)) => status.waiting.first().map_or_else(String::new, |it| it.reason.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_job_says_why_it_waits() {
    let mut world = World::operated();
    world.submit("job", |it| it.slots_per_task = 4);
    assert_eq!(reason(&world, "job"), "no executor is registered");
    world.machine(1, 2).unwrap();
    assert_eq!(reason(&world, "job"), "it takes 4 slots, and the largest executor, m1, has 2");
    let large = world.machine(2, 4).unwrap();
    assert_eq!(reason(&world, "job"), "");
    world.submit("other", |it| it.slots_per_task = 4);
    assert_eq!(reason(&world, "other"), "no executor has 4 free slots; no other task waits");
    world.exits("job", 0, 9);
    assert_eq!(reason(&world, "job"), "it failed: exit code 9");
    world.drain(large, Drain::Closed);
    world.submit("third", |it| it.slots_per_task = 4);
    assert!(reason(&world, "third").starts_with("no executor takes tasks"), "{}", reason(&world, "third"));
}

impl World {
    fn lost_names(&self) -> Vec<&str> {
        self.state.lost_executors().map(|it| it.name.as_str()).collect()
    }

    fn lose_machine(&mut self, directory: u64) -> ExecutorId {
        let id = self.machine(directory, 1).unwrap();
        self.expire(id);
        id
    }
}

#[test]
fn a_lost_executor_is_listed_until_it_is_back_or_removed_or_a_day_is_over() {
    let mut world = World::at_level_10();
    let [_, second, _] = [1, 2, 3].map(|directory| world.lose_machine(directory));
    assert_eq!(world.lost_names(), ["m1", "m2", "m3"]);

    world.machine(1, 1).unwrap();
    world.client(Command::RemoveExecutor { executor: second });
    assert_eq!(world.machine(2, 1), Err(RefusalCode::Precondition));

    world.later(LOST_LISTED_MS - 1_000);
    assert_eq!(world.lost_names(), ["m3"]);
    world.later(1_000);
    assert!(world.lost_names().is_empty());
}

#[test]
fn a_machine_is_listed_once_when_its_last_registration_is_lost() {
    // At the first feature level, a registration loses its directory.
    for first_level in [FIRST_LEVEL, LOST_ONCE_LEVEL] {
        for order in [[0, 1], [1, 0]] {
            let mut world = World::new();
            world.internal(Command::SetLevel { level: first_level });
            let older = world.machine(1, 1).unwrap();
            world.internal(Command::SetLevel { level: LOST_ONCE_LEVEL });
            let registrations = [older, world.machine(1, 1).unwrap()];

            world.expire(registrations[order[0]]);
            assert!(world.lost_names().is_empty(), "{first_level}, {order:?}");
            world.expire(registrations[order[1]]);
            assert_eq!(world.lost_names(), ["m1"], "{first_level}, {order:?}");
        }
    }
}

#[test]
fn the_first_of_too_many_lost_executors_is_forgotten() {
    let mut world = World::at_level_10();
    for directory in 0..=LOST_EXECUTORS as u64 {
        world.lose_machine(directory);
    }
    assert_eq!((world.lost_names().len(), world.lost_names()[0]), (LOST_EXECUTORS, "m1"));
}

#[test]
fn machines_with_copies_of_one_directory_are_drained_singly_from_level_10_on() {
    for (mut world, of_copy) in
        [(World::operated(), Drain::Moving), (World::at_level_10(), Drain::Unspecified)]
    {
        let original = world.machine(1, 1).unwrap();
        let request = pb::RegisterExecutorRequest {
            name: "m1".into(),
            address: "copy:1".into(),
            slots: 1,
            incarnation: 7,
            directory: 1,
            ..Default::default()
        };
        world.client(Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 });
        world.drain(original, Drain::Moving);

        assert_eq!(
            Vec::from_iter(world.state.executors().map(pb::Executor::drain)),
            [Drain::Moving, of_copy]
        );
    }
}

#[test]
fn a_namesake_with_another_directory_and_address_is_not_the_lost_executor() {
    let mut world = World::at_level_10();
    world.lose_machine(1);

    let request = pb::RegisterExecutorRequest {
        name: "m1".into(),
        address: "other:1".into(),
        slots: 1,
        directory: 2,
        ..Default::default()
    };
    world.client(Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 });
    assert_eq!((world.state.executors().count(), world.lost_names()), (1, vec!["m1"]));
}
