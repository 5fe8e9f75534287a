//! System jobs. The simulator tries them under faults; here are the cases with a name, and those too large for it.

use super::{
    declared::{HEALTHY_FOR_MS, service},
    extended::extended,
    *,
};
use crate::{command::applied_specification, limits::JOB_TASKS, offer};
use pb::ExecutorDrain;

/// A system job for the executors of these zones; for all if there are none.
pub(super) fn system(command: &str, zones: &[&str]) -> pb::JobSpecification {
    let values = zones.iter().map(|zone| (*zone).to_owned()).collect();
    let selector = pb::Selector { label: "zone".into(), comparison: pb::Comparison::In.into(), values };

    let mut job = extended(service(command, 0), &pb::JobExtension { system: true, ..Default::default() });
    let rules = job.options.as_mut().unwrap().placement.get_or_insert_default();
    rules.required.extend((!zones.is_empty()).then_some(selector));
    job
}

#[test]
fn tasks_come_and_go_with_the_executors_that_match() {
    let mut world = World::extending();
    world.declare("logs", system("ship", &["a"]));
    assert_eq!(world.reasons("logs"), "no executor is registered");

    let [first, _, third] = ["a", "b", "a"].map(|zone| world.executor_at("host:1", zone));
    assert_eq!(world.executors_of("logs"), [first.0, third.0]);

    world.expire(first);
    assert_eq!(world.executors_of("logs"), [third.0]);
    world.expire(third);
    assert_eq!(world.job_state("logs"), JobState::Created);

    world.cancel("logs", 1_000);
    assert_eq!(world.job_state("logs"), JobState::Canceled);
}

#[test]
fn a_full_executor_holds_up_no_other_and_gives_its_next_room_to_the_system_task() {
    let mut world = World::extending();
    world.offering(1);
    world.submit("batch", |it| it.tasks = 5);
    let mut job = system("ship", &[]);
    job.options.as_mut().unwrap().placement.as_mut().unwrap().priority = -1;
    world.declare("logs", job);
    assert_eq!(world.reasons("logs"), "the executor does not fit: less than 1 slots free");

    world.offering(1);
    assert_eq!(world.executors_of("logs"), [0, 2]);
    world.exits("batch", 0, 0);
    assert_eq!(world.executors_of("logs"), [1, 2]);
}

#[test]
fn a_system_task_leaves_a_drained_executor_last_and_returns_with_it() {
    let mut world = World::extending();
    let executor = world.offering(2);
    world.submit("batch", |_| {});
    world.drain(executor, ExecutorDrain::Closed);
    world.declare("logs", system("ship", &[]));
    world.online("logs", 1);

    world.drain(executor, ExecutorDrain::Moving);
    assert_eq!(world.stops(executor), []);
    world.exits("batch", 0, 0);
    assert_eq!(world.stops(executor), [1]);

    world.stopped("logs", 1);
    assert_eq!(world.executors_of("logs"), []);
    world.drain(executor, ExecutorDrain::Unspecified);
    assert_eq!(world.executors_of("logs"), [executor.0]);
}

#[test]
#[allow(clippy::disallowed_methods, reason = "an executor gets the released encoding")]
fn a_new_executor_is_told_that_its_first_task_is_a_system_task_if_it_reads_extensions() {
    for reads_extensions in [false, true] {
        let mut world = World::extending();
        world.declare("logs", system("ship", &[]));

        let mut labels = offer::labels(&[]);
        labels.extend(
            reads_extensions.then(|| pb::Pair { name: offer::DELAYS_STOPS.into(), value: "1".into() }),
        );
        let request = pb::RegisterExecutorRequest { slots: 1, incarnation: 7, labels, ..Default::default() };
        world.client(Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 });

        let task = TaskKey { job: JobId::parse("logs").unwrap(), number: 1 };
        assert_eq!(world.state.launch(&task).unwrap().is_system(), reads_extensions);
    }
}

#[test]
fn a_change_ends_although_executors_no_longer_match_or_never_had_room() {
    let mut world = World::extending();
    world.executor_at("host:1", "a");
    world.submit("batch", |it| it.tasks = 8);
    let [unwanted, wanted] = ["b", "a"].map(|zone| world.executor_at("host:1", zone));
    world.declare("logs", system("ship", &[]));
    world.online("logs", 2);
    world.online("logs", 3);

    world.declare("logs", system("ship", &["a"]));
    assert_eq!((world.stops(unwanted), world.stops(wanted)), (vec![], vec![3]));
    world.stopped("logs", 3);
    world.online("logs", 3);
    world.later(HEALTHY_FOR_MS);
    assert_eq!(world.stops(unwanted), [2]);

    world.stopped("logs", 2);
    assert_eq!((world.job("logs").progress().version, &world.job("logs").progress().rollout), (2, &None));
    assert_eq!(world.executors_of("logs"), [0, wanted.0]);
}

#[test]
fn a_fleet_beyond_the_limit_of_tasks_is_refused_or_named() {
    let mut world = World::extending();
    let first = world.offering(1);
    (1..JOB_TASKS).for_each(|_| _ = world.offering(1));
    world.declare("logs", pb::JobSpecification { slots_per_task: 2, ..system("ship", &[]) });

    let last = world.offering(2);
    assert!(world.reasons("logs").contains("further executors get no task"));
    let specification = Some(system("count", &[]));
    let second =
        pb::ApplyJobRequest { request_id: Some(any_id()), id: "more".into(), specification, only_new: false };
    assert_eq!(world.requested(second), Some(RefusalCode::Exhausted));

    world.expire(first);
    assert_eq!(world.executors_of("logs").last(), Some(&last.0));
}

#[test]
fn a_number_of_tasks_is_refused() {
    let job = pb::JobSpecification { tasks: 3, ..system("ship", &[]) };
    let refusal = applied_specification("logs", Some(&job)).unwrap_err();
    assert!(refusal.message.starts_with("tasks is set for a system job"), "{refusal:?}");
}
