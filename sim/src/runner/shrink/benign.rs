//! Replaces values by harmless ones: a network without losses, correct clocks, default settings, jobs of one task. It
//! compares the JSON of a plan with that of its harmless form, and removes the differences that the violation does not
//! need.

use super::{reduce::reduce, search::Search};
use crate::plan::{FlowPlan, LogPlan, Operation, RunPlan, Settings, places::names};
use core::ops::Range;
use quorate_core::level::FIRST_LEVEL;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::time::Duration;

/// The plan with harmless values everywhere, except for faults, times and counts.
fn benign(plan: &RunPlan) -> RunPlan {
    let mut calm = plan.base.clone();
    calm.masters.timing_ms = [50, 250, 450, 400, 5_000];
    calm.masters.snapshot_entries = 100_000;
    calm.masters.trailing_entries = 1_000;
    calm.masters.log = LogPlan::default();
    calm.masters.flow.fill(FlowPlan::default());
    calm.masters.programs.fill(FIRST_LEVEL);
    calm.masters.batch_us.fill(0);
    for clock in calm.masters.clocks.iter_mut().chain(&mut calm.executors.clocks) {
        (clock.offset_ms, clock.drift_ppb, clock.wall_error_ms) = (1_000, 0, 0);
    }
    let network = &mut calm.network;
    (network.latency_min_us, network.latency_max_us) = (500, 500);
    (network.tail_ppm, network.tail_us, network.loss_ppm) = (0, 0, 0);
    (network.duplicate_ppm, network.reorder_ppm) = (0, 0);
    (calm.disk.sync_min_us, calm.disk.sync_max_us) = (500, 500);
    calm.executors.heartbeat_ms = 500;
    calm.executors.lease_ms = [3_000, 0, 100, 200];
    // The grace depends on itself, and converges after a few iterations.
    for _ in 0..6 {
        let least = calm.executors.lease().grace_min() + Duration::from_micros(999);
        calm.executors.lease_ms[1] = u64::try_from(least.as_millis()).unwrap_or(u64::MAX) + 1;
    }
    if let Some(core) = &mut calm.core {
        core.masters = (0..calm.masters.clocks.len() as u8).collect();
        core.executors = (0..calm.executors.clocks.len() as u8).collect();
    }
    for client in &mut calm.clients {
        (client.session_ttl_ms, client.timeout_ms, client.give_up_ms) = (0, 1_000, 8_000);
        for planned in &mut client.operations {
            if let Operation::Submit { job } = &mut planned.operation {
                (job.tasks, job.slots, job.fail_ppm, job.stubborn_ppm) = (1, 1, 0, 0);
                (job.max_failures, job.stop_timeout_ms, job.run_ms[1]) = (0, 1_000, job.run_ms[0]);
            }
        }
    }

    // Settings that the plan does not name stay so: the caller may only be able to keep its base.
    let settings = plan.settings.and(Some(Settings::HARMLESS));
    RunPlan { base: calm, settings, actions: plan.actions.clone(), application: plan.application.clone() }
}

/// Collects the paths of all values. A list of numbers counts as one value.
fn leaves<'a>(value: &'a Value, path: String, into: &mut Vec<(String, &'a Value)>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                leaves(value, format!("{path}/{name}"), into);
            }
        }
        Value::Array(all) if !all.iter().all(Value::is_number) => {
            for (place, value) in all.iter().enumerate() {
                leaves(value, format!("{path}/{place}"), into);
            }
        }
        value => into.push((path, value)),
    }
}

/// The values of a plan that are not harmless.
fn differences(plan: &RunPlan) -> Vec<(String, Value)> {
    let (Ok(here), Ok(calm)) = (serde_json::to_value(plan), serde_json::to_value(benign(plan))) else {
        return Vec::new();
    };
    let mut all = Vec::new();
    leaves(&calm, String::new(), &mut all);
    let differs = |(path, value): &(String, &Value)| here.pointer(path) != Some(*value);
    all.into_iter().filter(differs).map(|(path, value)| (path, value.clone())).collect()
}

fn calmer(plan: &RunPlan, range: Range<usize>) -> Option<RunPlan> {
    let mut written = serde_json::to_value(plan).ok()?;
    for (path, value) in differences(plan).get(range)? {
        *written.pointer_mut(path)? = value.clone();
    }
    let mut plan = RunPlan { application: plan.application.clone(), ..RunPlan::from_json(written).ok()? };
    // Masters that are not listed have the default, so a list of defaults can be dropped.
    if plan.base.masters.flow.iter().all(|flow| *flow == FlowPlan::default()) {
        plan.base.masters.flow.clear();
    }
    if plan.base.masters.programs.iter().all(|level| *level == FIRST_LEVEL) {
        plan.base.masters.programs.clear();
    }
    if plan.base.masters.batch_us.iter().all(|most| *most == 0) {
        plan.base.masters.batch_us.clear();
    }
    Some(plan)
}

/// Makes network, disks, clocks, settings and jobs harmless where possible.
pub(super) fn knobs(search: &mut Search<'_>) -> bool {
    reduce(search, |plan| differences(plan).len(), calmer)
}

/// Replaces each fault and each action by a milder form where possible.
pub(super) fn faults(search: &mut Search<'_>) -> bool {
    let changed = soften(search, |plan, place| Some(&mut plan.base.faults.get_mut(place)?.kind));
    changed | soften(search, |plan, place| Some(&mut plan.actions.get_mut(place)?.kind))
}

/// Tries the milder forms of each kind in a list, the mildest first. `kind_at` finds the kind at a place in that list.
fn soften<Kind: Clone + Serialize + DeserializeOwned + Sync>(
    search: &mut Search<'_>,
    kind_at: fn(&mut RunPlan, usize) -> Option<&mut Kind>,
) -> bool {
    let mut changed = false;
    let mut place = 0;
    while let Some(kind) = kind_at(&mut search.best, place) {
        let milder = milder(&*kind);
        let with = |plan: &RunPlan, number: usize| {
            let mut plan = plan.clone();
            *kind_at(&mut plan, place)? = milder.get(number)?.clone();
            Some(plan)
        };
        if search.first(milder.len(), with).is_some() {
            changed = true;
        } else {
            place += 1;
        }
    }
    changed
}

/// Fields for which a larger number is milder, because the fault then occurs less often.
const SELDOM: [&str; 2] = ["one_in", "period_ms"];
/// The largest such number that is tried.
const SELDOM_MOST: i64 = 1_000_000;

/// Forms with smaller numbers and shorter lists. The numbers of machines are left alone.
fn milder<Kind: Serialize + DeserializeOwned>(kind: &Kind) -> Vec<Kind> {
    let Ok(Value::Object(fields)) = serde_json::to_value(kind) else { return Vec::new() };
    let mut all = Vec::new();
    let strength = |name: &str, value: &Value| value.is_array() || !names(name);
    for (name, value) in fields.iter().filter(|(name, value)| strength(name, value)) {
        let values = if SELDOM.contains(&name.as_str()) { larger(value) } else { smaller(value) };
        for milder in values {
            let mut fields = fields.clone();
            fields.insert(name.clone(), milder);
            all.extend(serde_json::from_value::<Kind>(Value::Object(fields)).ok());
        }
    }
    all
}

fn smaller(value: &Value) -> Vec<Value> {
    match value {
        Value::Array(all) => (0..all.len())
            .filter(|_| all.len() > 1)
            .map(|gone| {
                let kept = all.iter().enumerate().filter(|(place, _)| *place != gone);
                Value::Array(kept.map(|(_, value)| value.clone()).collect())
            })
            .collect(),
        Value::Number(number) => {
            let Some(number) = number.as_i64() else { return Vec::new() };
            let steps = [round_down(number / 10), round_down(number / 2), round_down(number)];
            let steps = steps.into_iter().filter(|&step| step != number && step != 0);
            steps.map(Value::from).collect()
        }
        _ => Vec::new(),
    }
}

/// Larger round numbers, the largest first.
fn larger(value: &Value) -> Vec<Value> {
    let Some(number) = value.as_i64().filter(|number| *number > 0) else { return Vec::new() };
    let steps = [number.saturating_mul(100), number.saturating_mul(10), number.saturating_mul(2)];
    let mut steps = steps.map(|step| round_down(step.min(SELDOM_MOST))).to_vec();
    steps.dedup();
    steps.into_iter().filter(|step| *step > number).map(Value::from).collect()
}

/// Rounds down to one digit followed by zeros.
pub(super) fn round_down(number: i64) -> i64 {
    let mut unit = 1;
    while number.abs() / unit >= 10 {
        unit *= 10;
    }
    number / unit * unit
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{FaultKind, Limits, generate};

    fn forms(kind: FaultKind) -> Vec<FaultKind> {
        milder(&kind)
    }

    #[test]
    fn a_named_setting_is_made_harmless_by_itself() {
        let mut plan = RunPlan::from(generate(1, &Limits::default()));
        assert!(differences(&plan).iter().all(|(path, _)| !path.starts_with("/settings")));

        plan.settings = Some(Settings { piece_items: 2, clients_killed: true, ..Settings::HARMLESS });
        let place = differences(&plan).iter().position(|(path, _)| path == "/settings/piece_items").unwrap();
        let calmer = calmer(&plan, place..place + 1).unwrap();
        assert_eq!(calmer.settings, Some(Settings { clients_killed: true, ..Settings::HARMLESS }));
    }

    #[test]
    fn a_less_frequent_fault_is_milder() {
        let point = |one_in| FaultKind::Point { master: 1, point: "apply-one".to_owned(), one_in };
        assert_eq!(forms(point(3)), [300, 30, 6].map(point));
        assert_eq!(forms(point(40_000)), [1_000_000, 400_000, 80_000].map(point));
        assert_eq!(forms(point(1_000_000)), []);
        let flap = |period_ms| FaultKind::FlapExecutor { executor: 0, period_ms };
        assert!(forms(flap(15)).starts_with(&[flap(1_000), flap(100), flap(30)]), "{:?}", forms(flap(15)));
    }

    #[test]
    fn a_smaller_fault_is_milder() {
        let loss = |ppm| FaultKind::Loss { ppm };
        assert_eq!(forms(loss(250_000)), [20_000, 100_000, 200_000].map(loss));
    }
}
