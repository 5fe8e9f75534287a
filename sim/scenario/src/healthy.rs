//! The healthy processes, from which availability is measured. This module looks at
//! the processes on the machines, and never at what the masters believe.

use quorate_core::types::{AttemptId, Epoch, JobId, TaskKey};
use std::collections::BTreeMap;

/// The processes that have passed a check, and have neither ended nor been asked to, each with its machine.
#[derive(Clone, Debug, Default)]
pub struct HealthyProcesses<Machine>(BTreeMap<AttemptId, Machine>);

impl<Machine> HealthyProcesses<Machine> {
    /// A process has passed a check.
    pub fn passed_check(&mut self, attempt: &AttemptId, machine: Machine) {
        self.0.insert(attempt.clone(), machine);
    }

    /// A process has ended, or is asked to. Returns whether it was healthy.
    pub fn stopped(&mut self, attempt: &AttemptId) -> bool {
        self.0.remove(attempt).is_some()
    }

    /// The machine of a process, if that is healthy.
    #[must_use]
    pub fn machine(&self, attempt: &AttemptId) -> Option<&Machine> {
        self.0.get(attempt)
    }

    /// Those of one job, in order.
    pub fn of_job<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = (&'a AttemptId, &'a Machine)> {
        let first = AttemptId { task: TaskKey { job: job.clone(), number: 0 }, epoch: Epoch(0) };
        self.0.range(first..).take_while(move |(attempt, _)| attempt.task.job == *job)
    }

    /// The numbers of a job's healthy tasks. One that runs twice counts once.
    pub fn tasks<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = u32> {
        let mut last = None;
        let numbers = self.of_job(job).map(|(attempt, _)| attempt.task.number);
        numbers.filter(move |number| last.replace(*number) != Some(*number))
    }
}
