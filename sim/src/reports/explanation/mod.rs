//! Explains a failure on one screen: the broken promise, the plan in words, and the history of whatever the
//! violation names. It works from the event log, so both levels and all invariants share it.

mod condense;
mod history;
mod plan;
mod roles;

pub(crate) use plan::describe_faults;
pub(crate) use roles::client_role;

use crate::{
    oracle::{
        Invariant::{ApplicationDeterministic, ApplicationHandles, ApplicationHolds},
        InvariantViolation,
    },
    plan::{ActionKind, RunPlan},
    runner::run::Level,
};
use condense::{condense, excerpt};
use core::time::Duration;
use history::History;
use std::sync::{Arc, Mutex, PoisonError};

/// The most characters in a line.
const WIDTH: usize = 140;
/// The most lines of the violation's message, of the plan, and of the history.
const MESSAGE_LINES: usize = 4;
const PLAN_LINES: usize = 12;
const HISTORY_LINES: usize = 16;

/// Runs a plan, and explains its failure. `None`: it violates no invariant.
pub(crate) fn explain(level: Level, plan: &RunPlan) -> Option<String> {
    let history = Arc::new(Mutex::new(History::default()));
    let shared = Arc::clone(&history);
    let sink = Box::new(move |time: u64, line: &str| {
        shared.lock().unwrap_or_else(PoisonError::into_inner).add(time, line);
    });
    let outcome = level.execute_logged(plan, sink);
    let violation = outcome.violation?;
    if matches!(violation.rule, ApplicationHolds | ApplicationDeterministic | ApplicationHandles) {
        return Some(explain_application(plan, &violation, &outcome.journal));
    }
    let history = history.lock().unwrap_or_else(PoisonError::into_inner);

    let message = condense(&violation.message);
    let mut lines = vec![format!("  Broken promise: {}", violation.rule.name())];
    lines.extend(wrap(&message).into_iter().map(|line| format!("    {line}")));

    let subject = history.subject(&message);
    // A long line is cut around whatever else the message names, or else around the subject.
    let name = subject.as_ref().and_then(|it| it.name.split('/').next());
    let names = Vec::from_iter(message.split('"').skip(1).step_by(2).chain(name));
    let focus = |text: &str| names.iter().copied().find(|it| !it.is_empty() && text.contains(it));

    lines.push(format!("  Plan: {}", plan::describe_cluster(plan)));
    let mut steps = plan::steps(plan);
    let hidden = steps.len().saturating_sub(PLAN_LINES);
    steps.sort_by_key(|(_, text)| (focus(text).is_none(), text.starts_with("client")));
    steps.truncate(PLAN_LINES);
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    lines.extend(steps.iter().map(|(at_ms, text)| row(at_ms * 1_000_000, text, focus(text))));
    lines.extend((hidden > 0).then(|| format!("    and {hidden} other steps")));

    lines.push(
        subject.as_ref().map_or_else(|| "  Last events:".to_owned(), |it| format!("  History of {it}:")),
    );
    let events = history.about(subject.as_ref(), HISTORY_LINES);
    lines.extend(events.iter().map(|(time, text)| row(*time, text, focus(text))));
    lines.push(row(violation.time.max(history.end()), "the promise is broken", None));

    Some(lines.join("\n"))
}

/// The workload decides what a client's turn is, so the requests are shown as events, and the plan only with its faults.
fn explain_application(
    plan: &RunPlan,
    violation: &InvariantViolation,
    journal: &[(Duration, String)],
) -> String {
    let mut lines = vec![format!("  Broken promise: {}", violation.rule.name())];
    lines.extend(violation.message.lines().map(|line| format!("    {line}")));

    let mut faults = plan.clone();
    faults.actions.retain(|action| !matches!(action.kind, ActionKind::UseApplication { .. }));
    let steps = plan::steps(&faults);
    lines.push(format!("  Plan: {}", plan::describe_cluster(plan)));
    lines.extend(steps.iter().take(PLAN_LINES).map(|(at_ms, text)| row(at_ms * 1_000_000, text, None)));
    lines.extend(
        (steps.len() > PLAN_LINES).then(|| format!("    and {} other steps", steps.len() - PLAN_LINES)),
    );

    lines.push("  Last events:".to_owned());
    lines.extend(journal.iter().map(|(time, text)| format!("  {:>9.3} s  {text:.400}", time.as_secs_f64())));
    lines.join("\n")
}

/// A line with a time in nanoseconds. If the text is too long, the part around `focus` is kept.
fn row(time: u64, text: &str, focus: Option<&str>) -> String {
    let time = format!("  {:>9.3} s  ", time as f64 / 1e9);
    format!("{time}{}", excerpt(text, focus.unwrap_or_default(), WIDTH - time.len()))
}

fn wrap(text: &str) -> Vec<String> {
    let width = WIDTH - 4;
    let mut lines = vec![String::new()];

    for word in text.split_whitespace() {
        let is_last = lines.len() == MESSAGE_LINES;
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if is_last || line.len() + word.len() < width => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines.iter().map(|line| excerpt(line, "", width)).collect()
}

#[cfg(test)]
mod tests;
