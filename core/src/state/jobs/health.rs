//! How many tasks of a service serve, and what tasks have asked for.

use super::{states::may_run, tables::Tables};
use crate::{
    offer::{CPU, MEMORY},
    types::{JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};

impl Tables {
    /// `None`: the job is no service, or is not meant to run now.
    pub(crate) fn health(&self, id: &JobId) -> Option<v2::ServiceHealth> {
        self.jobs
            .job(id)
            .filter(|job| job.specification().r#type() == pb::JobType::Service && may_run(job))?;
        let wanted = Some(self.jobs.full_size(id)).filter(|wanted| *wanted > 0)?;
        let healthy = self.jobs.tasks(id, 0).filter(|(_, task)| self.is_up(task)).count() as u32;

        let mut health = v2::ServiceHealth::default();
        health.job = id.to_string();
        health.healthy = healthy;
        health.wanted = wanted;
        health.set_health(match healthy {
            0 => v2::Health::Down,
            _ if healthy < wanted => v2::Health::Degraded,
            _ => v2::Health::Healthy,
        });
        Some(health)
    }

    /// The processors and the memory that the attempt of a task has asked for.
    pub(crate) fn asked(&self, attempt: &pb::AttemptKey) -> Option<v2::Usage> {
        let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
        let demand = self.jobs.demand_of(&key, self.jobs.task(&key)?)?;

        let mut asked = v2::Usage::default();
        asked.cpu = demand.amount(CPU);
        asked.memory_bytes = demand.amount(MEMORY);
        Some(asked)
    }
}
