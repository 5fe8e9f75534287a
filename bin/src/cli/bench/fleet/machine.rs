//! A machine whose tasks are not processes: they start at once, and run until they are told to end.

use futures::{FutureExt as _, future::BoxFuture};
use quorate_core::{
    agent::{Inventory, ProcessEvent},
    types::{AttemptId, Now, Time},
};
use quorate_net::{
    agent::{
        self,
        machine::{Attempt, Files, Guard, Machine, Order, Output},
    },
    rt::lock,
};
use quorate_proto::{v1 as pb, v2};
use std::{
    collections::BTreeSet,
    future::pending,
    io,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

/// How often a real executor reports the resource usage of its tasks.
const MEASUREMENT_PERIOD: Duration = Duration::from_secs(2);

/// What has happened on all machines together.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) registrations: u64,
    pub(super) starts: u64,
    pub(super) running: u64,
    /// The shortest time that a lease had left when it was renewed.
    pub(super) lease_margin: Option<Duration>,
}

pub(super) struct LightMachine {
    counts: Arc<Mutex<Counts>>,
    attempts: Arc<Mutex<BTreeSet<AttemptId>>>,
}

impl LightMachine {
    pub(super) fn new(counts: Arc<Mutex<Counts>>) -> Self {
        Self { counts, attempts: Arc::default() }
    }
}

impl Machine for LightMachine {
    type Workplace = ();
    type Guard = LightTask;

    fn now(&self) -> Now {
        agent::now()
    }

    fn takes_tails(&self) -> bool {
        true
    }

    fn inventory(&self) -> Option<Inventory> {
        Some(Inventory::default())
    }

    async fn prepare(&self, _: &Attempt) -> Result<(), ProcessEvent> {
        Ok(())
    }

    fn start(
        &self,
        attempt: &Attempt,
        (): &(),
        deadline: Time,
        _: Output,
    ) -> Result<LightTask, ProcessEvent> {
        lock(&self.attempts).insert(attempt.id.clone());
        let mut counts = lock(&self.counts);
        counts.starts += 1;
        counts.running += 1;

        Ok(LightTask {
            id: attempt.id.clone(),
            deadline,
            report: Some(ProcessEvent::Started),
            counts: Arc::clone(&self.counts),
            attempts: Arc::clone(&self.attempts),
        })
    }

    /// Reports made-up usage, so that heartbeats are as large as those of a real executor.
    async fn measure(&self) -> v2::Measurement {
        tokio::time::sleep(MEASUREMENT_PERIOD).await;

        let mut usage = v2::Usage::default();
        (usage.cpu, usage.memory_bytes) = (250, 1 << 30);
        let mut measured = v2::Measurement::default();
        measured.used = Some(usage);
        for AttemptId { task, epoch } in lock(&self.attempts).iter() {
            let mut own = v2::TaskUsage::default();
            own.attempt =
                Some(pb::AttemptKey { job: task.job.to_string(), number: task.number, epoch: epoch.0 });
            own.used = Some(usage);
            measured.tasks.push(own);
        }
        measured
    }

    fn check(&self, _: &Attempt, (): &()) -> BoxFuture<'static, Option<String>> {
        async { None }.boxed()
    }

    async fn finish(&self, _: LightTask, (): &(), reported: Option<ProcessEvent>) -> ProcessEvent {
        reported.expect("a task without a process always reports its end")
    }

    fn discard(&self, _: &AttemptId) {}
}

/// A running task. It needs no timer for its deadline, because the agent kills it at the same time.
pub(super) struct LightTask {
    id: AttemptId,
    deadline: Time,
    report: Option<ProcessEvent>,
    counts: Arc<Mutex<Counts>>,
    attempts: Arc<Mutex<BTreeSet<AttemptId>>>,
}

impl Guard for LightTask {
    async fn order(&mut self, order: Order) {
        match order {
            Order::Deadline(deadline) => {
                let left = std::mem::replace(&mut self.deadline, deadline).since(agent::time());
                let margin = &mut lock(&self.counts).lease_margin;
                *margin = Some(margin.map_or(left, |least| least.min(left)));
            }
            Order::Terminate | Order::Kill => {
                let end = pb::AttemptEnd::Stopped;
                self.report = Some(ProcessEvent::Ended { end, code: 0, message: String::new() });
            }
        }
    }

    /// The supervisor asks again after each order, so nothing has to wake it.
    async fn report(&mut self) -> Option<ProcessEvent> {
        match self.report.take() {
            Some(report) => Some(report),
            None => pending().await,
        }
    }
}

impl Drop for LightTask {
    fn drop(&mut self) {
        lock(&self.attempts).remove(&self.id);
        lock(&self.counts).running -= 1;
    }
}

/// A file system that discards what is written to it.
#[derive(Debug)]
pub(super) struct NoFiles;

impl Files for NoFiles {
    fn create_directory(&self, _: &Path, _: u32) -> io::Result<()> {
        Ok(())
    }

    fn names(&self, _: &Path) -> Vec<String> {
        Vec::new()
    }

    fn files_below(&self, _: &Path, _: usize) -> io::Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn read(&self, _: &Path, _: usize) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn read_at(&self, _: &Path, _: u64, _: &mut [u8]) -> io::Result<()> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn write(&self, _: &Path, _: &str, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn write_at(&self, _: &Path, _: &[(u64, &[u8])]) -> io::Result<()> {
        Ok(())
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove_tree(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}
