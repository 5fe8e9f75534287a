//! What a worker says of a subtask that has failed, and which run gets an operator's order.

use super::*;
use crate::limits::SOURCE_TEXT_BYTES;

/// A worker with one subtask, and a clock that moves by one heartbeat at each answer.
struct Bench {
    worker: Worker,
    ms: u64,
    /// The last heartbeat of `quorate.v2`.
    beat: v2::WorkerHeartbeatRequest,
}

/// What the worker has done with its units.
#[derive(Debug, PartialEq)]
enum Did {
    /// The number of the run, and the id of its order.
    Start(u64, Option<u64>),
    Stop(u64),
}

impl Bench {
    /// The subtask has not been assigned yet.
    fn registered(constructor: fn(pb::RegisterWorkerRequest, Time) -> Worker) -> Self {
        let registration =
            pb::RegisterWorkerRequest { name: "w".into(), incarnation: 1, ..Default::default() };
        let worker = constructor(registration, at(0));
        let mut bench = Self { worker, ms: 0, beat: v2::WorkerHeartbeatRequest::default() };

        bench.step(WorkerInput::Deadline);
        bench.step(WorkerInput::Answer(1, Some(Box::new(Reply::Worker(pb::Worker::default())))));
        bench
    }

    /// The first run has failed at the transaction at `log:7`.
    fn stuck() -> Self {
        let mut bench = Self::registered(Worker::full);
        assert_eq!(bench.assign(0, None), [Did::Start(1, None)]);
        bench.reach(1, "log:7", "");
        bench.fail(1);
        bench
    }

    fn step(&mut self, input: impl Into<MigrationWorkerInput>) -> Vec<Did> {
        self.worker.step_full(at(self.ms), input.into());

        let mut did = Vec::new();
        while let Some(output) = self.worker.poll_full() {
            match output {
                MigrationWorkerOutput::Ask(_, request) => {
                    let Some(v2::request::Body::WorkerHeartbeat(beat)) = request.body else {
                        panic!("{request:?}")
                    };
                    self.beat = beat;
                }
                MigrationWorkerOutput::Start { unit, order, .. } => {
                    did.push(Did::Start(unit.0, Some(order.id)));
                }
                MigrationWorkerOutput::Released(WorkerOutput::Start(unit, _)) => {
                    did.push(Did::Start(unit.0, None));
                }
                MigrationWorkerOutput::Released(WorkerOutput::Stop(unit)) => did.push(Did::Stop(unit.0)),
                MigrationWorkerOutput::Released(WorkerOutput::Ask(..)) => {}
                MigrationWorkerOutput::Released(other) => panic!("{other:?}"),
            }
        }
        did
    }

    /// Answers the open heartbeat, so late that the next is sent at once.
    fn assign(&mut self, resumed: u64, order: Option<u64>) -> Vec<Did> {
        let expected = pb::Stage::Running.into();
        let subtask =
            pb::Subtask { source: "s".into(), task: "t".into(), expected, resumed, ..Default::default() };
        let config = Some(pb::SourceConfig { name: "s".into(), ..Default::default() });
        let assignment = pb::WorkerAssignment {
            ttl_ms: 5_000,
            source: Some(Box::new(pb::Source { config, ..Default::default() })),
            subtasks: vec![pb::AssignedSubtask { subtask: Some(subtask), password: String::new() }],
            ..Default::default()
        };

        let mut tail = v2::ReplyTail::default();
        tail.orders.push(order_for("other", 99));
        tail.orders.extend(order.map(|id| order_for("t", id)));

        let reply = pb::ClientReply { index: 0, body: Some(Reply::WorkerAssignment(assignment)) };
        self.ms += WORKER_HEARTBEAT_MS;
        self.step(MigrationWorkerInput::Answer(
            self.worker.asked,
            Some(Box::new(v2::Reply::new(reply, tail))),
        ))
    }

    fn reach(&mut self, run: u64, position: &str, gtids: &str) {
        let mut measured = Box::<v2::Progress>::default();
        measured.position = position.to_owned();
        measured.gtids = gtids.to_owned();
        measured.lag_seconds = Some(3);

        let text = format!("{position}, lag 3 s, gtids {gtids}");
        self.step(MigrationWorkerInput::Progress { unit: UnitId(run), measured, text, loaded: true });
    }

    fn fail(&mut self, run: u64) -> Vec<Did> {
        self.step(MigrationWorkerInput::FailedAtTransaction(UnitId(run), "it cannot be copied".into()))
    }

    fn end(&mut self, run: u64, end: UnitEnd) -> Vec<Did> {
        self.step(WorkerInput::Ended(UnitId(run), end))
    }

    /// The subtask's progress in the last heartbeat.
    fn progress(&self) -> &v2::Progress {
        let [progress] = &self.beat.progress[..] else { panic!("{:?}", self.beat) };
        progress
    }

    fn observed(&self) -> &pb::Observed {
        self.beat.released.as_ref().unwrap().reports[0].observed.as_ref().unwrap()
    }
}

fn order_for(task: &str, id: u64) -> v2::Order {
    let mut order = v2::Order::default();
    order.source = "s".to_owned();
    order.task = task.to_owned();
    order.id = id;
    order
}

#[test]
fn a_heartbeat_says_in_fields_where_a_subtask_has_failed() {
    let mut bench = Bench::stuck();
    assert_eq!(bench.assign(0, None), []);

    let progress = bench.progress();
    assert_eq!([&progress.source, &progress.task, &progress.position], ["s", "t", "log:7"]);
    assert_eq!(progress.lag_seconds, Some(3));
    assert!(progress.can_be_skipped && progress.takes_orders);
    assert_eq!(bench.observed().position, "log:7, lag 3 s, gtids ");
    assert_eq!(bench.observed().error, "it cannot be copied");
}

#[test]
fn long_texts_are_cut_so_that_the_heartbeat_is_taken() {
    let mut bench = Bench::registered(Worker::full);
    bench.assign(0, None);
    bench.reach(1, &"€".repeat(SOURCE_TEXT_BYTES), &"€".repeat(SOURCE_TEXT_BYTES));
    bench.assign(0, None);

    assert!(bench.progress().gtids.len() > SOURCE_TEXT_BYTES - "€".len());
    assert!(crate::command::AddedCommand::from_request(&bench.beat.clone().into()).is_ok());
}

#[test]
fn only_the_failure_at_a_transaction_can_be_skipped() {
    let mut bench = Bench::stuck();
    assert_eq!(bench.assign(20, None), [Did::Start(2, None)]);
    assert!(!bench.progress().can_be_skipped);

    bench.end(2, UnitEnd::Failed("the password is wrong".into()));
    bench.assign(20, None);
    assert!(!bench.progress().can_be_skipped);
    assert_eq!(bench.progress().resumed, 20);
}

#[test]
fn a_run_that_is_being_replaced_is_reported_under_its_own_resume() {
    let mut bench = Bench::stuck();
    assert_eq!(bench.assign(20, Some(20)), [Did::Start(2, Some(20))]);

    assert_eq!(bench.assign(21, Some(20)), [Did::Stop(2)]);
    assert_eq!(bench.progress().resumed, 20);

    assert_eq!(bench.fail(2), [Did::Start(3, Some(20))], "a quick resume does not lose the order");
    bench.assign(21, Some(20));
    assert_eq!((bench.progress().resumed, bench.progress().can_be_skipped), (21, false));
}

#[test]
fn an_answer_without_its_tail_neither_restarts_a_subtask_nor_takes_its_order() {
    let mut bench = Bench::stuck();
    bench.assign(20, Some(20));
    assert_eq!(bench.assign(20, None), []);
    assert_eq!(bench.assign(20, Some(20)), []);

    bench.end(2, UnitEnd::Interrupted("the connection is lost".into()));
    let retried = Vec::from_iter((0..4).flat_map(|_| bench.assign(20, None)));
    assert_eq!(retried, [Did::Start(3, Some(20))]);
}

#[test]
fn an_order_that_comes_after_its_resume_is_not_lost() {
    let mut bench = Bench::stuck();
    assert_eq!(bench.assign(20, None), [Did::Start(2, None)]);
    bench.fail(2);

    assert_eq!(bench.assign(20, Some(20)), [Did::Start(3, Some(20))]);
    bench.fail(3);
    assert_eq!(bench.assign(20, Some(20)), [], "the same order starts nothing again");
}

#[test]
fn a_change_of_the_task_withdraws_its_order() {
    let mut bench = Bench::stuck();
    bench.assign(20, Some(20));
    bench.fail(2);

    assert_eq!(bench.assign(30, None), [Did::Start(3, None)]);
}

#[test]
fn a_worker_of_a_released_driver_neither_offers_nor_gets_orders() {
    let mut bench = Bench::registered(Worker::new);

    assert_eq!(bench.assign(20, Some(20)), [Did::Start(1, None)]);
    assert_eq!(bench.beat, v2::WorkerHeartbeatRequest::default());
}
