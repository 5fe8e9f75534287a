//! The runtime around the migration workers. Their units copy nothing, and stop at once.

use super::{Cluster, Timer};
use quorate_core::{
    agent::worker::{MigrationWorkerOutput, UnitEnd, Worker, WorkerInput, WorkerOutput},
    limits::WORKER_HEARTBEAT_MS,
};
use quorate_proto::v1::{self as pb, client_reply::Body as Reply};
use std::{collections::VecDeque, time::Duration};

#[derive(Clone, Debug, Default)]
pub(super) struct MigrationWorker {
    pub(super) host: usize,
    pub(super) registration: pb::RegisterWorkerRequest,
    pub(super) worker: Option<Worker>,
    /// The source that it may work on.
    pub(super) source: Option<String>,
}

impl Cluster {
    pub(super) fn add_worker(&mut self, worker: MigrationWorker) {
        self.set_timer(self.now.time, Timer::Worker(self.workers.len()));
        self.workers.push(worker);
    }

    pub(super) fn kill_workers(&mut self, host: usize) {
        for worker in self.workers.iter_mut().filter(|worker| worker.host == host) {
            worker.worker = None;
            self.holdings_changed |= worker.source.take().is_some();
        }
    }

    pub(super) fn wake_worker(&mut self, at: usize) {
        self.set_timer(self.now.time + Duration::from_millis(WORKER_HEARTBEAT_MS), Timer::Worker(at));

        let worker = &mut self.workers[at];
        let host = &self.hosts[worker.host];
        if worker.worker.is_none() && host.losses == 0 && host.drains == 0 {
            worker.registration.incarnation = worker.registration.incarnation.wrapping_add(1).max(1);
            worker.worker = Some(Worker::new(worker.registration.clone(), self.now.time));
        }

        let before = worker.source.clone();
        self.step_worker(at, if host.drains > 0 { WorkerInput::Leave } else { WorkerInput::Deadline });

        let worker = &mut self.workers[at];
        if worker.worker.as_ref().and_then(Worker::leased_until).is_none() {
            worker.source = None;
        }
        self.holdings_changed |= worker.source != before;
    }

    fn step_worker(&mut self, at: usize, input: WorkerInput) {
        let mut inputs = VecDeque::from([input]);

        while let Some((input, worker)) = inputs.pop_front().zip(self.workers[at].worker.as_mut()) {
            worker.process(self.now.time, input.into());

            for output in Vec::from_iter(std::iter::from_fn(|| worker.next_output())) {
                let MigrationWorkerOutput::Released(output) = output else {
                    unreachable!("a worker that takes no orders has no other outputs");
                };
                inputs.extend(self.on_worker_output(at, output));
            }
        }
    }

    /// Returns what comes of an output at once.
    fn on_worker_output(&mut self, at: usize, output: WorkerOutput) -> Option<WorkerInput> {
        match output {
            WorkerOutput::Ask(number, request) if self.reaches_masters(self.workers[at].host) => {
                let reply = self.ask(*request).unwrap_or_else(Reply::Refusal);
                if let Reply::WorkerAssignment(assignment) = &reply {
                    let bound = assignment.bound.as_ref().filter(|bound| !bound.releasing);
                    self.workers[at].source = bound.map(|bound| bound.source.clone());
                }
                Some(WorkerInput::Answer(number, Some(Box::new(reply))))
            }
            WorkerOutput::Ask(..) | WorkerOutput::Start(..) => None,
            WorkerOutput::Stop(unit) => Some(WorkerInput::Ended(unit, UnitEnd::Stopped)),
            WorkerOutput::Abort(_) | WorkerOutput::Done(_) => {
                self.workers[at].worker = None;
                None
            }
        }
    }
}
