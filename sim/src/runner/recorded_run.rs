//! Runs a plan with a recorder.

use crate::{
    common::endpoint::Actor,
    oracle::FullViolation,
    plan::{FullPlan, Plan},
    record::{
        Recorded, Recorder, Recording,
        outcome::{FullOutcome, Outcome, crashed},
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
    let (outcome, recording) = run_recorded_full(&plan.clone().into());
    (outcome.released, recording)
}

/// Like [`run_recorded`], for a full plan.
pub(crate) fn run_recorded_full(plan: &FullPlan) -> (FullOutcome, Recording) {
    let recorder = Rc::new(RefCell::new(Recorder::default()));
    let (plan, shared) = (plan.clone(), recorder.clone());
    let run = AssertUnwindSafe(|| World::of(plan, true, None).recorded(shared).run_full());
    let outcome = catch_unwind(run).unwrap_or_else(crashed);
    let mut recording = core::mem::take(&mut *recorder.borrow_mut()).into_recording();
    if let Some(violation) = &outcome.violation {
        pin(&mut recording, violation);
    }
    (outcome, recording)
}

/// Adds the violation as the last event. Its cause is the last event before it.
fn pin(recording: &mut Recording, violation: &FullViolation) {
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
