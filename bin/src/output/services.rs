//! The health of services, and what tasks use beside what they have asked for.

use super::Table;
use crate::failure::Failure;
use quorate_core::offer::{CPU, MEMORY, shown};
use quorate_proto::v2;
use serde_json::{Value, json};

const MIB: u64 = 1024 * 1024;

/// Adds the health to the JSON of a job, if it has one.
pub(crate) fn add_health(job: &mut Value, health: Option<&v2::ServiceHealth>) {
    if let Some(health) = health {
        job["health"] = health.health().word().into();
        job["healthy_tasks"] = health.healthy.into();
    }
}

pub(crate) fn usage_json(usage: Option<v2::Usage>) -> Value {
    let usage = usage.unwrap_or_default();
    json!({ "cpu": usage.cpu as f64 / 1e3, "memory_bytes": usage.memory_bytes })
}

pub(crate) fn tasks_json(tasks: &[v2::TaskUsage]) -> Value {
    let tasks = tasks.iter().filter_map(|task| {
let attempt = task.attempt.as_ref()?;
Some(json!({ "job": attempt.job, "task": attempt.number, "used": usage_json(task.used), "asked": usage_json(task.asked) }))
});
    tasks.collect()
}

/// Processors and memory, each as "used" or "used of asked".
pub(crate) fn cells(used: Option<v2::Usage>, asked: Option<v2::Usage>) -> [String; 2] {
    let Some(used) = used else { return ["-", "-"].map(str::to_owned) };
    let asked = asked.unwrap_or_default();

    [
        (CPU, used.cpu, asked.cpu),
        (MEMORY, used.memory_bytes.div_ceil(MIB).saturating_mul(MIB), asked.memory_bytes),
    ]
    .map(|(name, used, asked)| {
        if asked == 0 {
            shown(name, used)
        } else {
            format!("{} of {}", shown(name, used), shown(name, asked))
        }
    })
}

/// Prints what the tasks of one job use, if any has been measured.
pub(crate) fn print_tasks(tasks: &[v2::TaskUsage]) -> Result<(), Failure> {
    let mut table = Table::new(["TASK", "CPU", "MEMORY"]);
    for task in tasks {
        let [cpu, memory] = cells(task.used, task.asked);
        table.row([task.attempt.as_ref().map_or(0, |it| it.number).to_string(), cpu, memory]);
    }

    if tasks.is_empty() { Ok(()) } else { table.print() }
}
