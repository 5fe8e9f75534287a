//! Checks the expectations that batch jobs finish, and reports what became of those jobs.

use super::phrases::listed;
use crate::config::values::milliseconds;
use quorate_proto::{v1 as pb, v2};
use quorate_scenario::{Action, BatchJob, BatchResult, Cluster, Event, Expectation, Outcome, seconds};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const BATCH: [&str; 4] = ["BATCH JOB", "LOST ATTEMPTS", "LOST WORK", "RESULT"];
/// So many jobs that finish without a loss are shown. JSON has them all.
const UNHARMED_ROWS: usize = 20;

/// The batch jobs that may run in a story, each with the ids under which the times of its tasks are looked up.
pub(super) struct Subjects<'a> {
    cluster: &'a Cluster,
    timed_by: BTreeMap<String, Vec<String>>,
}

impl<'a> Subjects<'a> {
    /// `beginning` is the outcome of a story that takes no time.
    pub(super) fn new(cluster: &'a Cluster, beginning: &Outcome, events: &[Event]) -> Self {
        let mut subjects = Self { cluster, timed_by: BTreeMap::new() };

        for (_, job) in cluster.state().jobs() {
            let options = job.options();
            let may_run = beginning.batch_jobs.binary_search_by(|it| it.id.cmp(&job.id)).is_ok()
                || (options.schedule.is_some() && !job.state().is_terminal())
                || events.iter().any(|event| event.action == Action::Run && event.subject == job.id);
            if may_run && job.specification().r#type() == pb::JobType::Batch {
                let steps = options.steps.iter().map(|step| step.name.as_str());
                subjects
                    .add(&job.id, steps.filter(|_| options.schedule.is_none() && !job.state().is_terminal()));
            }
        }

        let applied = events.iter().flat_map(|event| event.jobs.iter()).chain(&cluster.setup().jobs);
        for job in applied.filter(|job| job.definition.r#type() == v2::JobType::Batch) {
            if cluster.state().jobs().all(|(id, _)| id.as_str() != job.id) {
                let steps = job.definition.steps.iter().map(|step| step.name.as_str());
                subjects.add(&job.id, steps.filter(|_| job.definition.schedule.is_none()));
            }
        }
        subjects
    }

    /// Adds a job with those steps whose ids are known in advance. The ids of a run's steps contain the name of the run.
    fn add<'b>(&mut self, id: &str, steps: impl Iterator<Item = &'b str>) {
        let steps = Vec::from_iter(steps.map(|name| format!("{id}.{name}")));

        self.timed_by.extend(steps.iter().map(|step| (step.clone(), vec![step.clone()])));
        self.timed_by.insert(id.to_owned(), if steps.is_empty() { vec![id.to_owned()] } else { steps });
    }

    /// Refuses an expectation that would have the same verdict in every story.
    pub(super) fn check(&self, expectation: &Expectation) -> Result<(), String> {
        let text = &expectation.text;
        let subject = expectation.subject.as_deref();
        let meant = Vec::from_iter(self.timed_by.iter().filter(|(id, _)| subject.is_none_or(|it| it == *id)));

        if meant.is_empty() {
            let mut jobs = self.cluster.state().jobs();
            return Err(
                match jobs.find(|(id, job)| subject == Some(id.as_str()) && job.state().is_terminal()) {
                    Some((id, _)) => {
                        format!(
                            "`{text}` cannot be judged: {id} ends before the scenario starts; add `--run {id}`"
                        )
                    }
                    None => format!(
                        "`{text}` is about no batch job; the batch jobs are {}",
                        listed(self.timed_by.keys().map(String::as_str))
                    ),
                },
            );
        }

        let mut timed = meant.into_iter().flat_map(|(_, ids)| ids);
        match timed.find(|id| self.cluster.setup().times_of(id).run.is_none()) {
            Some(id) => Err(format!(
                "`{text}` needs to know how long a task of {id} runs: add `times.jobs.{id:?}.run = \"10m\"` to the fleet file"
            )),
            None => Ok(()),
        }
    }
}

/// The rows of [`BATCH`]. Every job that has come to harm has one.
pub(super) fn rows(jobs: &[BatchJob]) -> Vec<[String; 4]> {
    let mut rows = Vec::new();
    let mut unharmed = 0;

    for job in jobs {
        let is_unharmed = job.result == BatchResult::Finished && job.lost_attempts == 0;
        unharmed += usize::from(is_unharmed);
        if !is_unharmed || unharmed <= UNHARMED_ROWS {
            rows.push([job.id.clone(), job.lost_attempts.to_string(), seconds(job.lost_work), job.summary()]);
        }
    }

    if unharmed > UNHARMED_ROWS {
        let rest = format!("{} more finish; -o json lists them", unharmed - UNHARMED_ROWS);
        rows.push(["...".to_owned(), "0".to_owned(), "0.0s".to_owned(), rest]);
    }
    rows
}

pub(super) fn as_json(job: &BatchJob) -> Value {
    let result = match job.result {
        BatchResult::Unfinished => "unfinished",
        BatchResult::Finished => "finished",
        BatchResult::TimedOut => "timed_out",
        BatchResult::Failed => "failed",
        BatchResult::Canceled => "canceled",
        BatchResult::Skipped => "skipped",
        other => unreachable!("{other:?} has no word"),
    };

    json!({
        "job": job.id,
        "parent": job.parent,
        "result": result,
        "reason": Some(&job.reason).filter(|reason| !reason.is_empty()),
        "created_at_ms": milliseconds(job.created_at),
        "ended_at_ms": job.ended_at.map(milliseconds),
        "lost_attempts": job.lost_attempts,
        "lost_work_ms": milliseconds(job.lost_work),
    })
}
