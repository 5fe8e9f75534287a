//! What the simulator seldom reaches.

mod orders;

use super::*;

const fn at(ms: u64) -> Time {
    Time(ms * 1_000_000)
}

fn step(worker: &mut Worker, ms: u64, input: WorkerInput) -> Vec<WorkerOutput> {
    worker.step(at(ms), input);
    core::iter::from_fn(|| worker.poll_output()).collect()
}

fn answer(worker: &mut Worker, ms: u64, reply: Reply) -> Vec<WorkerOutput> {
    let number = worker.asked;
    step(worker, ms, WorkerInput::Answer(number, Some(Box::new(reply))))
}

/// A worker whose relay runs, under a lease that ends at 5,000.
fn relaying() -> Worker {
    let mut worker = Worker::new(pb::RegisterWorkerRequest::default(), at(0));
    step(&mut worker, 0, WorkerInput::Deadline);
    answer(&mut worker, 0, Reply::Worker(pb::Worker::default()));
    let source = Some(Box::default());
    let relay = pb::Stage::Running.into();
    let assignment = pb::WorkerAssignment { ttl_ms: 5_000, source, relay, ..Default::default() };
    let outputs = answer(&mut worker, 10, Reply::WorkerAssignment(assignment));
    assert!(matches!(outputs[..], [WorkerOutput::Start(..)]), "{outputs:?}");
    worker
}

#[test]
fn a_unit_that_is_slow_to_stop_does_not_outlast_the_lease() {
    let mut worker = relaying();
    assert_eq!(step(&mut worker, 100, WorkerInput::Leave), [WorkerOutput::Stop(UnitId(1))]);
    let mut last = Vec::new();
    while let Some(deadline) = worker.next_deadline() {
        assert!(deadline < at(5_000 + WORKER_STOP_MS), "it still runs at {deadline:?}");
        last = step(&mut worker, deadline.0 / 1_000_000, WorkerInput::Deadline);
    }
    assert!(matches!(last[..], [WorkerOutput::Abort(_)]), "{last:?}");
}

#[test]
fn a_missing_right_ends_only_a_worker_that_has_never_served() {
    let denied = pb::Refusal { code: RefusalCode::Denied.into(), ..Default::default() };
    let mut new = Worker::new(pb::RegisterWorkerRequest::default(), at(0));
    step(&mut new, 0, WorkerInput::Deadline);
    assert_eq!(
        answer(&mut new, 1, Reply::Refusal(denied.clone())),
        [WorkerOutput::Done(Some(denied.clone()))]
    );
    let mut old = relaying();
    step(&mut old, WORKER_HEARTBEAT_MS, WorkerInput::Deadline);
    assert_eq!(answer(&mut old, WORKER_HEARTBEAT_MS, Reply::Refusal(denied)), []);
}

#[test]
fn a_valid_registration_is_repeated_whatever_its_refusal_says() {
    let refusal = pb::Refusal { code: RefusalCode::Invalid.into(), ..Default::default() };

    for (name, outputs) in [("w", vec![]), ("no name", vec![WorkerOutput::Done(Some(refusal.clone()))])] {
        let registration =
            pb::RegisterWorkerRequest { name: name.into(), incarnation: 1, ..Default::default() };
        let mut worker = Worker::new(registration, at(0));
        step(&mut worker, 0, WorkerInput::Deadline);

        assert_eq!(answer(&mut worker, 1, Reply::Refusal(refusal.clone())), outputs, "{name}");
    }
}
