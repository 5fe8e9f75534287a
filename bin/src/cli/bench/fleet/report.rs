//! What one step of the fleet benchmark has cost, and what it has disturbed.

use super::machine::Counts;
use crate::{
    cli::bench::masters::{self, Statuses},
    failure::Failure,
    output::{self, Format, Table},
};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// The counters at the beginning or the end of a step.
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) counts: Counts,
    pub(super) masters: Statuses,
    pub(super) own_cpu: Duration,
}

pub(super) struct Step {
    name: &'static str,
    seconds: f64,
    registrations: u64,
    task_starts: u64,
    lease_margin: Option<Duration>,
    /// `None` if the last leader of the step was restarted during it.
    leader_cores: Option<f64>,
    executor_cores: f64,
}

impl Step {
    pub(super) fn between(name: &'static str, before: &Sample, after: &Sample) -> Self {
        let seconds = (after.at - before.at).as_secs_f64();
        let work = masters::difference(&before.masters, &after.masters);
        // A master that has run for less time than the step has counted only a part of it.
        let leader = work
            .iter()
            .filter(|it| it.seconds > 0.9 * seconds)
            .find(|it| after.masters.get(&it.node).is_some_and(|status| status.role() == pb::Role::Leader));

        Self {
            name,
            seconds,
            registrations: after.counts.registrations - before.counts.registrations,
            task_starts: after.counts.starts - before.counts.starts,
            lease_margin: after.counts.lease_margin,
            leader_cores: leader.map(|it| it.work.cpu_us as f64 / 1e6 / it.seconds),
            executor_cores: after.own_cpu.saturating_sub(before.own_cpu).as_secs_f64() / seconds,
        }
    }

    fn json(&self) -> Value {
        json!({
            "step": self.name,
            "seconds": self.seconds,
            "registrations": self.registrations,
            "task_starts": self.task_starts,
            "lease_margin_ms": self.lease_margin.map(|margin| margin.as_millis() as u64),
            "leader_cores": self.leader_cores,
            "executor_cores": self.executor_cores,
        })
    }

    fn cells(&self) -> [String; 7] {
        let unknown = || "-".to_owned();
        [
            self.name.to_owned(),
            format!("{:.1}", self.seconds),
            self.registrations.to_string(),
            self.task_starts.to_string(),
            self.lease_margin.map_or_else(unknown, |margin| format!("{} ms", margin.as_millis())),
            self.leader_cores.map_or_else(unknown, |cores| format!("{cores:.2}")),
            format!("{:.2}", self.executor_cores),
        ]
    }
}

pub(super) fn print(format: Format, executors: u32, tasks: u32, steps: &[Step]) -> Result<(), Failure> {
    if format == Format::Json {
        let steps = Vec::from_iter(steps.iter().map(Step::json));
        return output::json(&json!({ "executors": executors, "tasks": tasks, "steps": steps }));
    }

    let mut table = Table::new([
        "STEP",
        "SECONDS",
        "REGISTRATIONS",
        "TASK STARTS",
        "LEASE MARGIN",
        "LEADER CORES",
        "EXECUTOR CORES",
    ]);
    steps.iter().for_each(|step| table.row(step.cells()));
    table.print()
}
