//! The lines of JSON about one plan. A field has the same meaning in every command.

use crate::{
    oracle::InvariantViolation,
    plan::Plan,
    record::outcome::RunOutcome,
    reports::repro::{PLAN, Repro},
    runner::{
        run::Level,
        shrink::{Row, Shrunk, ShrunkRun},
        summary::faults,
    },
};
use serde_json::{Value, json};
use std::ops::Range;

/// Adds the fields of one line to another.
fn with(mut line: Value, more: Value) -> Value {
    if let (Value::Object(line), Value::Object(more)) = (&mut line, more) {
        line.extend(more);
    }
    line
}

/// A line about a violation: what was violated, and when.
pub(super) fn failing(line: Value, violation: &InvariantViolation) -> Value {
    let what = json!({
        "signature": violation.rule.signature(),
        "rule": violation.rule.name(),
        "message": violation.message,
        "at_seconds": violation.time as f64 / 1e9,
        "step": violation.step,
    });
    with(line, what)
}

/// A line about a run. `tapes`: how many were written, if that was requested.
pub(super) fn replayed(level: Level, plan: &Plan, outcome: &RunOutcome, tapes: Option<usize>) -> Value {
    let line = json!({
        "event": "replay",
        "level": level.name(),
        "seed": plan.seed,
        "hash": format!("{:016x}", outcome.hash),
        "events": outcome.events,
        "simulated_seconds": outcome.time as f64 / 1e9,
        "faults": faults(&outcome.counts),
        "machines": outcome.machines,
        "excused": outcome.excused,
        "oracles": outcome.looked,
        "counts": outcome.counts,
        "tapes": tapes,
    });
    match &outcome.violation {
        Some(violation) => failing(line, violation),
        None => line,
    }
}

/// The size of a plan before and after shrinking.
fn sizes(shrunk: &Shrunk) -> Value {
    json!({
        "faults_before": shrunk.faults_before,
        "faults_after": shrunk.faults,
        "operations_before": shrunk.operations_before,
        "operations_after": shrunk.operations,
        "masters": shrunk.plan.masters.clocks.len(),
        "executors": shrunk.plan.executors.clocks.len(),
        "runs": shrunk.runs,
        "wall_seconds": shrunk.wall.as_secs_f64(),
        "finished": shrunk.finished,
    })
}

/// A line about the reproduction of a failing seed. Hash and violation are those of the plan in the directory; the sizes are
/// those of this search, whose result may have been worse than an existing plan.
pub(super) fn made(seed: u64, made: &Repro, violation: &InvariantViolation) -> Value {
    let line = json!({
        "event": "shrunk",
        "level": made.level.name(),
        "seed": seed,
        "hash": format!("{:016x}", made.hash),
        "directory": made.directory.display().to_string(),
        "plan": made.directory.join(PLAN).display().to_string(),
        "older_kept": made.kept,
        "replay": made.command,
    });
    failing(with(line, sizes(&made.shrunk)), violation)
}

/// A line for a plan that violates no rule.
pub(super) fn nothing_to_shrink(level: Level, seed: u64) -> Value {
    json!({ "event": "clean", "level": level.name(), "seed": seed })
}

/// A line for a planted bug: the smallest plan that notices it.
pub(super) fn row(bug: &str, found: Option<&(u64, ShrunkRun)>) -> Value {
    let Some((seed, ShrunkRun { figures: shrunk, violation, .. })) = found else {
        return json!({ "event": "not found", "bug": bug });
    };
    let line = json!({
        "event": "shrunk",
        "level": Level::Core.name(),
        "bug": bug,
        "seed": seed,
        "hash": format!("{:016x}", shrunk.hash),
    });
    failing(with(line, sizes(shrunk)), violation)
}

/// A line for the whole table of planted bugs, with the medians over those that were noticed.
pub(super) fn rows(seeds: &Range<u64>, rows: &[Row], medians: [u64; 3]) -> Value {
    let [faults, operations, milliseconds] = medians;
    json!({
        "event": "summary",
        "bugs": rows.len(),
        "found": rows.iter().filter(|row| row.found.is_some()).count(),
        "first": seeds.start,
        "end": seeds.end,
        "median_faults_after": faults,
        "median_operations_after": operations,
        "median_wall_seconds": milliseconds as f64 / 1e3,
    })
}
