//! Adds to an answer about jobs or executors what it has no field for.

use super::{controller::images, lifecycle::versions, tables::Tables};
use crate::types::{JobId, TaskKey};
use quorate_proto::{
    v1::{self as pb, client_reply::Body},
    v2,
};

impl Tables {
    /// See [`Feature::add_tail`](crate::state::feature::Feature::add_tail).
    pub(super) fn add_tails(&self, reply: &Body, tail: &mut v2::ReplyTail) {
        match reply {
            Body::Job(status) => {
                tail.jobs.extend(self.tail_in(status));
                tail.health.extend(self.health_in(status));
                tail.failed_stand_in = self.failed_stand_in(status);
            }
            Body::ListJobs(list) => {
                tail.jobs.extend(list.jobs.iter().filter_map(|it| self.tail_in(it)));
                tail.health.extend(list.jobs.iter().filter_map(|it| self.health_in(it)));
            }
            Body::ListExecutors(page) if !page.more => {
                tail.lost.extend(self.fleet.lost.values().map(|lost| lost.as_ref().clone()));
            }
            Body::PlanJob(plan) => {
                tail.jobs.extend(plan.change.as_ref().and_then(|it| self.job_tail(&it.id)));
            }
            Body::Heartbeat(answer) => {
                if !self.relations.images.is_empty() {
                    let attempts = Vec::from_iter(answer.desired.iter().filter_map(|it| it.attempt.as_ref()));
                    let jobs = attempts.chunk_by(|one, next| one.job == next.job);
                    tail.images.extend(
                        jobs.filter_map(|attempts| images::order(self, attempts[attempts.len() - 1])),
                    );
                }

                let told = answer.desired.iter().filter(|it| it.specification.is_some());
                for attempt in told.filter_map(|it| it.attempt.as_ref()) {
                    let Some(own) = self.attempt_tail(attempt) else { continue };

                    let mut entry = v2::AttemptTail::default();
                    entry.attempt = Some(attempt.clone());
                    entry.tail = Some(own.clone());
                    tail.attempts.push(entry);
                }
            }
            // No other answer has a specification.
            _ => {}
        }
    }

    /// The tail of the version that a task's current attempt runs.
    pub(crate) fn attempt_tail(&self, attempt: &pb::AttemptKey) -> Option<&v2::JobDefinition> {
        let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
        let task = self.jobs.task(&key)?;
        debug_assert_eq!(task.epoch, attempt.epoch, "the attempt of task {key} is read from this state");

        self.version_tail(&key.job, task.version)
    }

    pub(crate) fn version_tail(&self, id: &JobId, version: u32) -> Option<&v2::JobDefinition> {
        versions::get(self, id, version)?.tail()
    }

    fn tail_in(&self, status: &pb::JobStatus) -> Option<v2::JobTail> {
        self.job_tail(&status.job.as_ref()?.id)
    }

    fn failed_stand_in(&self, status: &pb::JobStatus) -> Option<pb::Task> {
        self.jobs.job(&JobId::parse(&status.job.as_ref()?.id)?)?.facts.failed_stand_in.as_deref().cloned()
    }

    fn health_in(&self, status: &pb::JobStatus) -> Option<v2::ServiceHealth> {
        self.health(&JobId::parse(&status.job.as_ref()?.id)?)
    }

    fn job_tail(&self, id: &str) -> Option<v2::JobTail> {
        let own = self.jobs.job(&JobId::parse(id)?)?.specification().tail()?;

        let mut entry = v2::JobTail::default();
        id.clone_into(&mut entry.job);
        entry.tail = Some(own.clone());
        Some(entry)
    }
}
