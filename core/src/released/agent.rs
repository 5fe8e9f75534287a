//! The earlier ways to drive an [`Agent`] and a [`Worker`].

use crate::{
    agent::{
        Agent, AgentConfig, AgentInput, AgentOutput, ExecutorInput, ExecutorOutput,
        worker::{MigrationWorkerInput, MigrationWorkerOutput, Worker, WorkerInput, WorkerOutput},
    },
    types::{Now, Time},
};
use quorate_proto::v1 as pb;

/// Methods of earlier releases. A new driver begins with [`Agent::start`].
impl Agent {
    /// The former name of [`start`](Self::start).
    #[must_use]
    pub fn full(config: AgentConfig, seed: u64, now: Now) -> Self {
        Self::start(config, seed, now)
    }

    /// Like [`process`](Self::process), for any [`AgentInput`].
    pub fn step(&mut self, now: Now, input: AgentInput) {
        self.process(now, input.into());
    }

    /// The former name of [`process`](Self::process).
    #[inline]
    pub fn step_full(&mut self, now: Now, input: ExecutorInput) {
        self.process(now, input);
    }

    /// Like [`next_output`](Self::next_output), for a driver that knows only [`AgentOutput`].
    ///
    /// # Panics
    /// The next output is of another kind, which is possible only after [`start`](Self::start).
    pub fn poll_output(&mut self) -> Option<AgentOutput> {
        let ExecutorOutput::Released(output) = self.next_output()? else {
            panic!("an agent from `Agent::full` must be polled with `poll_full`");
        };
        Some(output)
    }

    /// The former name of [`next_output`](Self::next_output).
    #[inline]
    pub fn poll_full(&mut self) -> Option<ExecutorOutput> {
        self.next_output()
    }
}

/// Methods of earlier releases. A new driver begins with [`Worker::start`].
impl Worker {
    /// The former name of [`start`](Self::start).
    #[must_use]
    pub fn full(registration: pb::RegisterWorkerRequest, now: Time) -> Self {
        Self::start(registration, now)
    }

    /// Like [`process`](Self::process), for any [`WorkerInput`].
    pub fn step(&mut self, now: Time, input: WorkerInput) {
        self.process(now, input.into());
    }

    /// The former name of [`process`](Self::process).
    #[inline]
    pub fn step_full(&mut self, now: Time, input: MigrationWorkerInput) {
        self.process(now, input);
    }

    /// Like [`next_output`](Self::next_output), for a driver that knows only [`WorkerOutput`].
    ///
    /// # Panics
    /// The next output is of another kind, which is possible only after [`start`](Self::start).
    pub fn poll_output(&mut self) -> Option<WorkerOutput> {
        let MigrationWorkerOutput::Released(output) = self.next_output()? else {
            panic!("a worker from `Worker::full` must be polled with `poll_full`");
        };
        Some(output)
    }

    /// The former name of [`next_output`](Self::next_output).
    #[inline]
    pub fn poll_full(&mut self) -> Option<MigrationWorkerOutput> {
        self.next_output()
    }
}
