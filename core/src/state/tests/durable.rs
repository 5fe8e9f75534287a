//! Results, volumes and copies of executors with a durable identity, in cases that seeds rarely reach.

use super::{
    declared::{DEADLINE_MS, HEALTHY_FOR_MS},
    tails::{apply_command, defined},
    users::caller,
    *,
};
use crate::{
    command::{AddedCommand, LogCommand},
    level::IDENTITY_LEVEL,
    offer,
    state::{Area, ROOT},
};
use quorate_proto::{etcd::permission::Type, message, v2};

impl World {
    fn with_identities() -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level: IDENTITY_LEVEL });
        world
    }

    fn join_with(&mut self, directory: u64, results: Vec<pb::AttemptReport>) -> ExecutorId {
        self.join_with_slots(directory, 1, results)
    }

    fn join_with_slots(&mut self, directory: u64, slots: u32, results: Vec<pb::AttemptReport>) -> ExecutorId {
        let released = pb::RegisterExecutorRequest {
            name: format!("m{directory}"),
            slots,
            incarnation: 7,
            labels: offer::labels(&[]),
            directory,
            ..Default::default()
        };
        let request = Box::new(message!(v2::RegisterExecutorRequest {
            released: Some(released),
            level: IDENTITY_LEVEL,
            results: results,
            requested_ns: self.index,
        }));

        let command = LogCommand::JoinExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 };
        match self.client_full(AddedCommand::Other(command).into()).released.reply.body {
            Some(Body::RegisterExecutor(reply)) => ExecutorId(reply.executor),
            other => panic!("{other:?}"),
        }
    }

    fn apply_with_volume(&mut self, id: &str, mut job: v2::JobDefinition) {
        job.volumes.push(message!(v2::VolumeMount { name: "data".to_owned() }));
        assert_eq!(code(&self.client_full(apply_command(id, job)).released), None);
    }
}

/// The service db with `disconnect`, whose one task is online.
fn with_a_database() -> (World, ExecutorId) {
    let mut world = World::with_identities();
    let home = world.join_with(1, Vec::new());
    world.apply_with_volume("db", database("one"));
    world.online("db", 0);
    world.later(HEALTHY_FOR_MS);
    (world, home)
}

fn database(command: &str) -> v2::JobDefinition {
    let mut job = defined(command, 1);
    job.disconnect.get_or_insert_default().replace_after_ms = 3_600_000;
    job
}

fn batch(tasks: u32) -> v2::JobDefinition {
    let mut job = defined("work", tasks);
    job.set_type(v2::JobType::Batch);
    job.update = None;
    job
}

#[test]
fn a_success_counts_unless_a_later_attempt_has_come_online_or_may_yet() {
    // The exit code, whether the second attempt comes online, and whether it is lost.
    for case in [(0, false, true), (1, false, true), (0, true, true), (0, false, false)] {
        let (code, is_online, is_lost) = case;
        let mut world = World::with_identities();
        let first = world.join_with(1, Vec::new());
        world.client_full(apply_command("work", batch(1)));
        world.online("work", 0);
        let attempt = pb::AttemptKey { job: "work".into(), number: 0, epoch: world.task("work", 0).epoch };

        let second = world.join_with(2, Vec::new());
        world.expire(first);
        assert_eq!(world.executors_of("work"), [second.0]);
        if is_online {
            world.online("work", 0);
        }
        if is_lost {
            world.expire(second);
        }

        let (phase, end) = (AttemptPhase::Ended.into(), AttemptEnd::Exited.into());
        let result = pb::AttemptReport { attempt: Some(attempt), phase, end, code, message: String::new() };
        world.join_with(1, vec![result]);

        let task = world.task("work", 0);
        assert_eq!(world.job_state("work") == JobState::Finished, case == (0, false, true), "{case:?}");
        assert_eq!(task.failures_total, 0);
        assert_eq!(task.attempts.last().map(|it| it.epoch), Some(task.epoch));
    }
}

#[test]
fn an_executor_cannot_report_the_result_of_another_user_under_any_directory_id() {
    const SHARED: u64 = 1;
    let send_as = |world: &mut World, user: &str, command: FullCommand| {
        world.open_as(user);
        code(&world.client_full(command.asked_by(caller(user).into())).released)
    };
    let join_as = |world: &mut World, user: &str, directory, ended_executor, results| {
        let released = pb::RegisterExecutorRequest {
            name: user.to_owned(),
            address: format!("{user}:1"),
            slots: 1,
            incarnation: world.index,
            labels: offer::labels(&[]),
            directory,
            ended_executor,
            ..Default::default()
        };
        let request = Box::new(message!(v2::RegisterExecutorRequest {
            released: Some(released),
            level: IDENTITY_LEVEL,
            results: results,
            has_files: true,
            requested_ns: world.index,
        }));
        let command =
            AddedCommand::Other(LogCommand::JoinExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 });
        send_as(world, user, command.into())
    };

    // An executor that names its earlier registration gets the directory id of that one, whichever it sends.
    for (user, directory) in [("ann", SHARED), ("ann", 99), ("bob", SHARED), ("bob", 99)] {
        let mut world = World::with_users();
        world.internal(Command::SetLevel { level: IDENTITY_LEVEL });
        for role in ["ann", "bob"] {
            world.permit(role, Type::Write, Area::Agents.key(""));
        }
        assert_eq!(join_as(&mut world, "ann", SHARED, 0, Vec::new()), None);
        assert_eq!(send_as(&mut world, ROOT, apply_command("work", batch(1))), None);
        world.online("work", 0);
        assert_eq!(join_as(&mut world, "bob", SHARED, 0, Vec::new()), None);
        assert_eq!(world.executors_of("work"), [1]);

        let attempt = pb::AttemptKey { job: "work".into(), number: 0, epoch: world.task("work", 0).epoch };
        let (phase, end) = (AttemptPhase::Ended.into(), AttemptEnd::Exited.into());
        let result =
            pb::AttemptReport { attempt: Some(attempt), phase, end, code: 0, message: String::new() };
        let is_owner = user == "ann";
        let refusal = join_as(&mut world, user, directory, if is_owner { 1 } else { 2 }, vec![result]);

        assert_eq!(refusal, (!is_owner).then_some(RefusalCode::Denied), "{user} {directory}");
        assert_eq!(world.job_state("work") == JobState::Finished, is_owner, "{user} {directory}");
    }
}

#[test]
fn a_batch_task_with_volumes_is_retried_on_their_executor() {
    let mut world = World::with_identities();
    (1..=2).for_each(|directory| _ = world.join_with(directory, Vec::new()));
    let mut job = batch(2);
    job.retry.get_or_insert_default().max_failures = 5;
    world.apply_with_volume("work", job);
    let homes = world.executors_of("work");

    for _ in 0..4 {
        world.exits("work", 1, 1);
        world.later(600_000);
        assert_eq!(world.executors_of("work"), homes);
    }

    (0..2).for_each(|number| _ = world.exits("work", number, 0));
    assert_eq!(world.control("work", pb::JobAction::Run), Some(RefusalCode::Precondition));
}

#[test]
fn a_restart_leaves_a_task_with_volumes_running_while_its_executor_is_drained() {
    for drain in [pb::ExecutorDrain::Closed, pb::ExecutorDrain::Moving] {
        let (mut world, home) = with_a_database();
        world.drain(home, drain);
        assert_eq!(world.control("db", pb::JobAction::Restart), None);
        assert_eq!(world.stops(home), [0; 0], "{drain:?}");

        world.drain(home, pb::ExecutorDrain::Unspecified);
        assert_eq!(world.stops(home), [0], "{drain:?}");
    }
}

#[test]
fn the_only_copy_outlasts_a_partition_although_a_drain_or_a_failed_update_has_given_it_up() {
    for (is_drain, is_before_expiry) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut world, home) = with_a_database();
        let epoch = world.task("db", 0).epoch;
        if !is_before_expiry {
            world.expire(home);
        }

        if is_drain {
            world.drain(home, pb::ExecutorDrain::Moving);
        } else {
            world.apply_with_volume("db", database("two"));
        }
        world.expire(home);
        world.later(DEADLINE_MS);
        world.expire(home);
        assert_eq!(world.executors_of("db"), [0]);

        let back = AddedCommand::know_executor(home, Incarnation(7), IDENTITY_LEVEL);
        world.apply_full(None, back.into());
        let task = world.task("db", 0);
        assert_eq!((task.state(), task.epoch), (TaskState::Online, epoch), "{is_drain}, {is_before_expiry}");
        assert_eq!(world.stops(home), [0; 0]);
    }
}

#[test]
fn a_copy_on_a_drained_executor_serves_until_its_replacement_does_or_the_drain_is_over() {
    const DRAIN_MS: u64 = DEADLINE_MS / 2;

    for (is_drained_first, is_replaced) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = World::with_identities();
        let home = world.join_with(1, Vec::new());
        let mut job = defined("web", 1);
        job.disconnect.get_or_insert_default().replace_after_ms = 1;
        assert_eq!(code(&world.client_full(apply_command("web", job)).released), None);
        world.online("web", 0);
        world.later(HEALTHY_FOR_MS);

        let other = world.join_with(2, Vec::new());
        world.expire(home);
        world.later(1);
        assert_eq!(world.executors_of("web"), [other.0]);

        for is_drain in [is_drained_first, !is_drained_first] {
            if is_drain {
                let drain = pb::ExecutorDrain::Moving;
                world.client(Command::DrainExecutor { executor: home, drain, deadline_ms: DRAIN_MS });
            } else {
                let back = AddedCommand::know_executor(home, Incarnation(7), IDENTITY_LEVEL);
                world.apply_full(None, back.into());
            }
        }
        assert_eq!(world.stops(home), [0; 0], "{is_drained_first}");

        if is_replaced {
            world.online("web", 0);
        } else {
            world.later(DRAIN_MS);
        }
        assert_eq!(world.stops(home), [0], "{is_drained_first}, {is_replaced}");
    }
}

#[test]
fn a_task_does_not_abandon_its_volumes_at_the_end_of_a_stall_of_the_masters() {
    const WAIT_MS: u64 = 15_000;

    for (steps_ms, has_moved) in
        [(&[WAIT_MS][..], true), (&[2 * WAIT_MS], false), (&[2 * WAIT_MS, 10_000], true)]
    {
        let mut world = World::with_identities();
        let home = world.join_with(1, Vec::new());
        let mut job = defined("db", 1);
        job.abandon_volumes_after_ms = WAIT_MS;
        world.apply_with_volume("db", job);
        world.online("db", 0);
        world.later(HEALTHY_FOR_MS);

        let other = world.join_with(2, Vec::new());
        world.expire(home);
        steps_ms.iter().for_each(|ms| world.later(*ms));
        assert_eq!(world.executors_of("db") == [other.0], has_moved, "{steps_ms:?}");
    }
}

#[test]
fn a_volume_is_in_use_only_by_its_own_task_or_by_a_system_task() {
    let delete_first = |world: &mut World| {
        let id = message!(v2::VolumeName { job: "db".to_owned(), task: 0, name: "data".to_owned() });
        let request = Box::new(message!(v2::DeleteVolumeRequest { id: Some(id), directory: 1 }));
        code(&world.client_full(AddedCommand::Other(LogCommand::DeleteVolume { request }).into()).released)
    };

    let mut world = World::with_identities();
    world.join_with(1, Vec::new());
    let mut system = defined("db", 1);
    system.tasks = None;
    system.set_type(v2::JobType::System);
    world.apply_with_volume("db", system);
    assert_eq!(delete_first(&mut world), Some(RefusalCode::Precondition));

    let mut world = World::with_identities();
    let home = world.join_with(1, Vec::new());
    let mut service = defined("db", 1);
    service.abandon_volumes_after_ms = 1_000;
    world.apply_with_volume("db", service.clone());
    world.online("db", 0);
    world.later(HEALTHY_FOR_MS);
    assert_eq!(delete_first(&mut world), Some(RefusalCode::Precondition));

    // Task 0 abandons its volume, and task 1 takes its place on executor 1.
    let other = world.join_with(2, Vec::new());
    world.drain(home, pb::ExecutorDrain::Moving);
    world.stopped("db", 0);
    world.drain(home, pb::ExecutorDrain::Unspecified);
    service.tasks = Some(2);
    world.apply_with_volume("db", service);

    assert_eq!(world.executors_of("db"), [other.0, 1]);
    assert_eq!(delete_first(&mut world), None);
}

#[test]
fn a_task_whose_volumes_are_elsewhere_keeps_its_turn_in_a_drain() {
    let deploy = |world: &mut World, id: &str, job| {
        assert_eq!(code(&world.client_full(apply_command(id, job)).released), None);
        if id == "db" {
            world.stopped(id, 0);
        }
        world.online(id, 0);
        world.later(HEALTHY_FOR_MS);
    };

    // A version without the volume runs on another executor, beside a job that leaves later in a drain.
    let (mut world, home) = with_a_database();
    let drained = world.join_with_slots(2, 2, Vec::new());
    world.drain(home, pb::ExecutorDrain::Closed);
    deploy(&mut world, "db", database("two"));
    let mut last = defined("api", 1);
    last.placement.get_or_insert_default().drain_order = 1;
    deploy(&mut world, "api", last);

    world.join_with(3, Vec::new());
    world.drain(home, pb::ExecutorDrain::Unspecified);
    world.apply_with_volume("db", database("three"));
    world.drain(drained, pb::ExecutorDrain::Moving);
    world.later(1);
    assert_eq!(world.stops(drained), [0], "only db is stopped");

    world.stopped("db", 0);
    world.later(1);
    assert_eq!(world.stops(drained), [0], "now api is stopped");
}
