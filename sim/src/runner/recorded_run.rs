//! Runs a plan with a recorder.

use crate::{
    common::endpoint::Actor,
    oracle::InvariantViolation,
    plan::{Plan, RunPlan},
    record::{
        Recorded, Recorder, Recording,
        outcome::{Outcome, RunOutcome, crashed},
    },
    world::World,
};
use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
};

/// Runs a plan and records it. A panic is a violation like any other.
#[must_use]
pub fn run_recorded(plan: &Plan) -> (Outcome, Recording) {
    let (outcome, recording) = execute_recorded(&plan.clone().into());
    (outcome.into(), recording)
}

/// Like [`run_recorded`], for a [`RunPlan`].
pub(crate) fn execute_recorded(plan: &RunPlan) -> (RunOutcome, Recording) {
    let recorder = Rc::new(RefCell::new(Recorder::default()));
    let (plan, shared) = (plan.clone(), recorder.clone());
    let run = AssertUnwindSafe(|| World::of(plan, true, None).recorded(shared).execute());
    let outcome = catch_unwind(run).unwrap_or_else(crashed);
    let mut recording = core::mem::take(&mut *recorder.borrow_mut()).into_recording();
    if let Some(violation) = &outcome.violation {
        pin(&mut recording, violation);
    }
    (outcome, recording)
}

/// Adds the violation as the last event. Its cause is the last event before it.
fn pin(recording: &mut Recording, violation: &InvariantViolation) {
    let last = recording.events.iter().rposition(|event| event.actor != Actor::Cluster);
    recording.events.push(Recorded {
        time: recording.end,
        actor: Actor::Cluster,
        kind: "violation",
        text: format!("{}: {}", violation.rule.name(), violation.message),
        cause: last.and_then(|last| u32::try_from(last).ok()),
        raft: None,
    });
}
