//! A report for scripts. Times are milliseconds since the story's beginning.

use super::{batch, report::Report, story};
use crate::config::values::milliseconds;
use quorate_scenario::Gauge;
use serde_json::{Value, json};
use std::path::Path;

pub(super) fn of(report: &Report<'_>) -> Value {
    let outcome = &report.outcome;
    let search = report.findings.as_ref().map(|findings| {
        let shortest = report.shortest().map(|story| story::as_json(story, &report.search.expectations, Path::new("")));
        json!({ "seeds": report.search.seeds, "misses": findings.misses, "fewest": findings.fewest, "shortest": shortest })
    });

    json!({
        "length_ms": milliseconds(outcome.length),
        "at_rest": outcome.is_at_rest,
        "drain_deadline_ms": outcome.drain_deadline.map(milliseconds),
        "events": each(&outcome.notes, |note| json!({ "at_ms": milliseconds(note.at), "job": note.job, "text": note.text })),
        "services": each(&outcome.gauges, service),
        "batch_jobs": each(&outcome.batch_jobs, batch::as_json),
        "preempted": each(&outcome.preempted, |victim| {
            json!({ "at_ms": milliseconds(victim.at), "job": victim.job, "task": victim.task, "by": victim.by })
        }),
        "not_rolled_out": outcome.not_rolled_out,
        "waiting": each(&outcome.waiting, |it| json!({ "job": it.job, "tasks": it.tasks, "reason": it.reason })),
        "placed": each(&outcome.placed, |it| json!({ "job": it.job, "task": it.task, "machine": it.machine })),
        "assumed": report.assumptions(),
        "expectations": each(&report.verdicts, |it| json!({ "expected": it.expected, "met": it.miss.is_none(), "miss": it.miss })),
        "search": search,
    })
}

fn service(gauge: &Gauge) -> Value {
    json!({
        "name": gauge.name,
        "wanted": gauge.last().wanted,
        "before": (!gauge.is_new).then(|| gauge.points[0].healthy),
        "fewest": gauge.fewest(),
        "after": gauge.last().healthy,
        "whole_after_ms": gauge.whole_after().map(milliseconds),
        "dead_listed_ms": milliseconds(gauge.dead_listed()),
        "dead_entries": each(&gauge.dead_entries, |it| {
            json!({ "from_ms": milliseconds(it.from), "until_ms": milliseconds(it.until), "tasks": it.tasks })
        }),
        "points": each(&gauge.points, |it| json!({ "at_ms": milliseconds(it.at), "healthy": it.healthy, "wanted": it.wanted })),
    })
}

fn each<T>(items: &[T], shown: impl Fn(&T) -> Value) -> Value {
    items.iter().map(shown).collect()
}
