//! How many tasks of a service serve, what tasks have asked for, and whether the executors offer that.

use super::{placement::explain, states::may_run, tables::Tables};
use crate::{
    offer::{self, CPU, MEMORY, SLOTS},
    types::{JobId, TaskKey},
};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::BTreeMap;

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

    pub(crate) fn is_serving(&self, key: &TaskKey) -> bool {
        self.jobs.task(key).is_some_and(|task| self.is_up(task))
    }

    /// An attempt with a readiness check is unready from its placement on, so a later change means that it was ready.
    pub(crate) fn has_lost_readiness(&self, task: &pb::Task) -> bool {
        let is_later = |it: &v2::TaskReadiness| !it.failure.is_empty() && it.since_ms > task.online_since_ms;
        task.state() == pb::TaskState::Online && self.readiness.of(task).is_some_and(is_later)
    }

    pub(crate) fn why_unplaceable(&self, key: &TaskKey) -> Option<String> {
        self.jobs.job(&key.job).filter(|job| may_run(job))?;
        let Some(demand) = self.jobs.next_demand(key) else {
            // A submitted job needs only slots.
            let slots = self.jobs.need(&key.job).slots;
            return self
                .fleet
                .iter()
                .all(|it| it.slots < slots)
                .then(|| format!("no executor has {slots} slots"));
        };

        (!explain::fits_when_idle(self, demand)).then(|| explain::why_not(self, demand, key))
    }

    pub(crate) fn capacity(&self) -> Vec<v2::Capacity> {
        let mut resources = BTreeMap::<&str, (u64, u64)>::new();
        for host in self.scheduler.hosts.iter() {
            for (name, _) in offer::amounts(&host.record) {
                let (reserved, offered) = resources.entry(name).or_default();
                *reserved = reserved.saturating_add(host.total(name) - host.free(name));
                *offered = offered.saturating_add(host.total(name));
            }
        }

        let slots = (SLOTS, (self.jobs.slots.slots_used, self.jobs.slots.slots));
        let describe = |(name, (reserved, offered)): (&str, _)| {
            message!(v2::Capacity { resource: name.to_owned(), reserved: reserved, offered: offered })
        };
        [slots].into_iter().chain(resources).map(describe).collect()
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
