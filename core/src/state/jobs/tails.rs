//! Adds to an answer about jobs or executors what it has no field for.

use super::{
    controller::images,
    lifecycle::versions,
    tables::{Tables, volumes::volume_owner},
};
use crate::types::{ExecutorId, JobId, TaskKey};
use quorate_proto::{
    message,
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
                tail.holds.extend(self.hold_in(status));
                tail.failed_stand_in = self.failed_stand_in(status);
            }
            Body::ListJobs(list) => {
                tail.jobs.extend(list.jobs.iter().filter_map(|it| self.tail_in(it)));
                tail.health.extend(list.jobs.iter().filter_map(|it| self.health_in(it)));
                tail.holds.extend(list.jobs.iter().filter_map(|it| self.hold_in(it)));
            }
            Body::ListExecutors(page) if !page.more => {
                tail.lost.extend(self.fleet.lost.values().map(|lost| lost.as_ref().clone()));
            }
            Body::GetExecutor(status) => {
                let id = ExecutorId(status.executor.as_ref().map_or(0, |executor| executor.id));
                tail.identity = self.fleet.identities.get(&id).map(|identity| identity.as_ref().clone());
            }
            Body::PlanJob(plan) => {
                tail.jobs.extend(plan.change.as_ref().and_then(|it| self.job_tail(&it.id)));
            }
            Body::Heartbeat(answer) => {
                if !self.relations.images.is_empty() {
                    let attempts = answer.desired.iter().filter_map(|it| it.attempt.as_ref());
                    let attempts = Vec::from_iter(attempts.filter(|it| !self.is_holdover(it)));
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
                    entry.tail = Some(own);
                    tail.attempts.push(entry);
                }
            }
            // No other answer has a specification.
            _ => {}
        }
    }

    fn is_holdover(&self, attempt: &pb::AttemptKey) -> bool {
        let Some(job) = JobId::parse(&attempt.job).filter(|_| !self.holdovers.all.is_empty()) else {
            return false;
        };
        let mut own = self.holdovers.of_job(&job).filter(|(task, _)| task.number == attempt.number);
        own.any(|id| self.holdovers.all.get(id).is_some_and(|it| it.epoch == attempt.epoch))
    }

    /// The tail with which a task's current attempt starts: that of its version, with the port of its readiness check,
    /// and with the volumes marked that must exist.
    pub(crate) fn attempt_tail(&self, attempt: &pb::AttemptKey) -> Option<v2::JobDefinition> {
        let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
        let task = self.jobs.task(&key)?;
        debug_assert_eq!(task.epoch, attempt.epoch, "the attempt of task {key} is read from this state");

        let version = versions::get(self, &key.job, task.version)?;
        let mut tail = version.executor_tail()?;

        let argv = tail.readiness.iter_mut().flat_map(|check| &mut check.argv);
        argv.for_each(|text| self.expand_ports(&key, version, text));

        if let Some(check) = tail.readiness.as_mut().filter(|it| it.argv.is_empty() && it.port == 0) {
            let name = Some(check.port_name.as_str())
                .filter(|it| !it.is_empty())
                .or(version.extension().main_port());
            let ports = self.ports.all.get(&key).map_or(&[][..], |it| &it.ports);
            check.port =
                ports.iter().find(|port| Some(port.name.as_str()) == name).map_or(0, |port| port.number);
        }

        let directory = self.fleet.get(ExecutorId(task.executor)).map_or(0, |it| it.directory);
        let owner = volume_owner(&key, self.jobs.demand_of(&key, task)?);
        for mount in &mut tail.volumes {
            let volume = self.volumes.all.get(&(owner.clone(), directory, mount.name.clone()));
            mount.has_data = volume.is_some_and(|volume| volume.has_data);
        }
        Some(tail)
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

    fn hold_in(&self, status: &pb::JobStatus) -> Option<v2::JobHold> {
        let job = self.jobs.job(&JobId::parse(&status.job.as_ref()?.id)?)?;
        Some(message!(v2::JobHold { hold: Some(job.hold()?.clone()), job: job.id.clone() }))
    }

    fn job_tail(&self, id: &str) -> Option<v2::JobTail> {
        let own = self.jobs.job(&JobId::parse(id)?)?.specification().tail()?;

        let mut entry = v2::JobTail::default();
        id.clone_into(&mut entry.job);
        entry.tail = Some(own.clone());
        Some(entry)
    }
}
