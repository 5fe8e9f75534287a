//! Follows batch jobs through a story: how they end, and how much work they lose.

use super::{Cluster, outlook::Outlook};
use crate::{
    batch::{BatchJob, BatchResult},
    time::seconds,
};
use quorate_core::types::{JobId, TaskKey};
use quorate_proto::v1::{self as pb, JobState};
use std::{collections::BTreeMap, mem, time::Duration};

/// Separates the id of a job from the number of a run that an operator has started.
const MANUAL_RUN: &str = ".run-";

/// A batch job that has not ended.
#[derive(Clone, Debug)]
pub(super) struct OpenBatch {
    pub(super) job: BatchJob,
    /// Its schedule has started it.
    is_scheduled: bool,
    /// The work of the tasks whose processes have succeeded. It is lost after all if the masters start the task again.
    done: BTreeMap<u32, Duration>,
}

impl OpenBatch {
    fn lose(&mut self, work: Duration) {
        self.job.lost_attempts += 1;
        self.job.lost_work += work;
    }
}

impl Cluster {
    /// Notes that a batch job is new or has ended, or that a schedule has skipped a run.
    pub(super) fn sample_batch(&mut self, id: &JobId) {
        let state = self.master.node().state();
        let Some(job) = state.job(id).filter(|job| job.specification().r#type() == pb::JobType::Batch) else {
            return;
        };
        let at = self.elapsed();

        if job.options().schedule.is_some() {
            let events = job.events.iter().filter(|event| event.index > self.noted);
            self.outcome.batch_jobs.extend(events.filter_map(|event| skipped_run(id, &event.text, at)));
            return;
        }
        if !job.state().is_terminal() {
            return self.follow_batch(id);
        }

        let open = self.open_batch.remove(id);
        let Some(mut open) = open.or_else(|| (job.created_index > self.noted).then(|| self.new_batch(job)))
        else {
            return;
        };
        self.end_batch(&mut open.job, id, job);
        self.outcome.batch_jobs.push(open.job);
    }

    fn follow_batch(&mut self, id: &JobId) {
        if !self.open_batch.contains_key(id)
            && let Some(job) = self.state().job(id).filter(|job| !job.state().is_terminal())
        {
            self.open_batch.insert(id.clone(), self.new_batch(job));
        }
    }

    fn new_batch(&self, job: &pb::Job) -> OpenBatch {
        let parent = JobId::parse(&job.progress().parent).and_then(|id| self.state().job(&id));
        let is_run = parent.is_some_and(|parent| parent.options().schedule.is_some());
        // The masters record no parent for the repetition of a job that has ended.
        let repeated = job.id.rsplit_once(MANUAL_RUN).map(|(original, _)| original);

        let job = BatchJob {
            id: job.id.clone(),
            parent: parent.map(|parent| parent.id.as_str()).or(repeated).map(str::to_owned),
            created_at: self.elapsed(),
            is_step: parent.is_some() && !is_run,
            ..BatchJob::default()
        };
        OpenBatch { job, is_scheduled: is_run && repeated.is_none(), done: BTreeMap::new() }
    }

    fn end_batch(&self, batch: &mut BatchJob, id: &JobId, job: &pb::Job) {
        batch.ended_at = Some(self.elapsed());
        batch.result = match job.state() {
            JobState::Finished => BatchResult::Finished,
            JobState::Canceled => BatchResult::Canceled,
            _ if self.state().job_facts(id).is_some_and(|facts| facts.has_timed_out) => BatchResult::TimedOut,
            _ => BatchResult::Failed,
        };
        batch.reason = self.with_machine_names(&job.message);
    }

    /// A job that has failed during the warm-up must not go unmentioned. The old failures of a real cluster are not news.
    pub(super) fn note_early_failures(&mut self) {
        let state = self.master.node().state();
        let is_news = |job: &pb::Job| {
            job.specification().r#type() == pb::JobType::Batch
                && job.state() == JobState::Failed
                && job.events.last().is_some_and(|event| event.index > self.founded.0)
        };

        for (id, job) in state.jobs().filter(|(_, job)| is_news(job)) {
            let mut batch = self.new_batch(job).job;
            self.end_batch(&mut batch, id, job);
            batch.reason += " (during the warm-up)";
            self.outcome.batch_jobs.push(batch);
        }
    }

    /// A process of a batch task starts.
    pub(super) fn note_batch_start(&mut self, task: &TaskKey) {
        if self.begun.is_some() {
            self.follow_batch(&task.job);
        }
        if let Some(open) = self.open_batch.get_mut(&task.job)
            && let Some(work) = open.done.remove(&task.number)
        {
            open.lose(work);
        }
    }

    /// A process of a batch task has ended after so much work.
    pub(super) fn note_batch_end(&mut self, task: &TaskKey, work: Duration, has_succeeded: bool) {
        match self.open_batch.get_mut(&task.job) {
            // With `disconnect`, an attempt and its replacement may both succeed.
            Some(open) if has_succeeded => {
                if let Some(repeated) = open.done.insert(task.number, work) {
                    open.lose(repeated);
                }
            }
            Some(open) => open.lose(work),
            None => {}
        }
    }

    /// Adds the jobs that have not ended to the outcome, with the reasons.
    pub(super) fn close_batch(&mut self) {
        let outlooks = self.outlooks();

        for (id, OpenBatch { mut job, is_scheduled, .. }) in mem::take(&mut self.open_batch) {
            let outlook = outlooks.get(&id).copied();
            job.reason = self.why_unfinished(&id, outlook);
            job.is_cut_short = is_scheduled && outlook.is_some_and(|it| it.overdue.is_none());
            self.outcome.batch_jobs.push(job);
        }
        self.outcome.batch_jobs.sort_by(|one, other| one.id.cmp(&other.id));
    }

    fn why_unfinished(&self, id: &JobId, outlook: Option<Outlook>) -> String {
        let Some(job) = self.state().job(id) else { return "it was deleted".to_owned() };
        let waiting =
            self.state().tasks(id).filter(|(_, task)| task.state() == pb::TaskState::Pending).count();

        if job.progress().paused {
            "it is paused".to_owned()
        } else if let Some(overdue) = outlook.and_then(|it| it.overdue) {
            format!("it will exceed a time limit at {}", seconds(self.story_time(overdue)))
        } else if !job.progress().awaits.is_empty() {
            format!("it waits for {}", job.progress().awaits.join(", "))
        } else if waiting > 0 {
            format!("{waiting} of {} tasks cannot start yet", job.specification().tasks)
        } else {
            match outlook {
                Some(Outlook { end: Some(_), .. }) => "it is still running",
                Some(_) => "it is still running, and has no stated time to run",
                None => "none of its tasks is running",
            }
            .to_owned()
        }
    }
}

/// A skipped run never becomes a job. Only an event of its schedule tells of it.
fn skipped_run(schedule: &JobId, event: &str, at: Duration) -> Option<BatchJob> {
    let (name, why) = event.strip_prefix("run ")?.split_once(" is left out: ")?;

    Some(BatchJob {
        id: format!("{schedule}.{name}"),
        parent: Some(schedule.to_string()),
        created_at: at,
        ended_at: Some(at),
        result: BatchResult::Skipped,
        reason: why.to_owned(),
        ..BatchJob::default()
    })
}
