//! Estimates how long entries about jobs keep a master's loop busy, in records that are written. No decision depends on it.

use super::Tables;
use crate::{state::RecordId, types::ExecutorId};

/// With fewer executors and tasks, even the most entries that a step applies are quick.
const SMALL_FLEET: usize = 512;
/// Going over so many tasks of a job takes as long as writing one.
const TASKS_IN_A_RECORD: usize = 512;
/// A round of preemption that finds nothing takes as long as writing so many tasks.
const RECORDS_IN_A_ROUND: usize = 64;

impl Tables {
    /// The effort of an entry that has touched these records.
    pub(crate) fn effort(&self, touched: &[RecordId]) -> usize {
        if self.fleet.len() + self.jobs.sizes().1 < SMALL_FLEET {
            return 0;
        }

        let mut effort = 0;
        let mut last_job = None;
        for key in touched {
            effort += match key {
                RecordId::Task(_) | RecordId::Job(_) | RecordId::Executor(_) => 1,
                RecordId::Preemption => RECORDS_IN_A_ROUND,
                _ => 0,
            };
            if let RecordId::Task(task) = key
                && last_job.replace(&task.job) != Some(&task.job)
            {
                effort += self.jobs.counts(&task.job).total() as usize / TASKS_IN_A_RECORD;
            }
        }
        effort
    }

    /// The effort of an executor's loss: its record, its entry in the list of the lost, and its tasks.
    pub(crate) fn effort_of_loss(&self, executor: ExecutorId) -> usize {
        2 + self.jobs.slots.held(executor).count()
    }
}
