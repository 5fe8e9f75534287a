//! Judges the executors.

use super::{evidence::Evidence, findings::Findings};
use crate::{
    state::State,
    types::{ExecutorId, LeaseId},
};
use quorate_proto::{v1 as pb, v2};

pub(super) fn subject(id: u64) -> String {
    format!("executors/{id}")
}

pub(super) fn examine(findings: &mut Findings, evidence: &Evidence, state: &State) {
    const START: &str = "on an executor's machine, run `systemctl start quorate-agent`; if the executor does not register, check its log for connection errors";

    if state.stats().tasks[pb::TaskState::Pending as usize] > 0 && state.executors().all(|it| it.drain != 0) {
        match state.executors().next() {
            None => findings.critical(
                "no-executor",
                "executors/",
                "tasks are pending, but no executor is registered".to_owned(),
                START,
            ),
            Some(pb::Executor { id, .. }) => findings.critical(
                "no-executor",
                "executors/",
                "tasks are pending, but all executors are drained".to_owned(),
                &format!("start another executor, or run `quorate executor undrain {id}`"),
            ),
        }
    }

    for v2::LostExecutor { executor, name, address, .. } in state.lost_executors() {
        findings.warning(
            "executor-lost",
            "executors/",
            format!("executor {executor} ({name}) at {address} is lost"),
            &format!("start it; if its machine is gone for good, run `quorate executor remove {executor}`"),
        );
    }

    for copy @ pb::Executor { id, name, .. } in state.executors() {
        let Some(original) = state.original_of(copy) else { continue };
        let has_new_id = copy.directory != original.directory;
        if !has_new_id && !has_outlasted(state, original, copy, evidence.wall_ms) {
            continue;
        }

        let fix = if has_new_id {
            format!("executor {id} has given its copy a new ID, and this warning ends when it restarts")
        } else {
            format!("stop executor {id}, empty its data directory, and restart it")
        };
        findings.warning(
            "executor-copy",
            &subject(*id),
            format!(
                "executor {id} ({name}) has a copy of the data directory of executor {} ({})",
                original.id, original.name
            ),
            &format!("{fix}; exclude the data directory from machine images"),
        );
    }

    for pb::Executor { id, name, unable, unable_message, .. } in
        state.executors().filter(|it| it.aside_until_ms != 0)
    {
        if state.is_cut_off(ExecutorId(*id)) {
            findings.warning(
                "executor-cut-off",
                &subject(*id),
                format!("executor {id} ({name}) is disconnected, and its tasks may still be running"),
                &format!("if its machine is down, run `quorate executor drain {id}` to replace the tasks"),
            );
        } else if *unable > 0 {
            findings.warning(
                "executor-unable",
                &subject(*id),
                format!("executor {id} ({name}) cannot start tasks: {unable_message}"),
                &format!(
                    "fix the problem on the executor's machine, and then run `quorate executor undrain {id}`"
                ),
            );
        }
    }

    calls(findings, evidence, state);
}

/// An executor that only sends heartbeats still runs tasks, but they start later, and nobody can read their output.
fn calls(findings: &mut Findings, evidence: &Evidence, state: &State) {
    let mut uncalled = 0;

    for pb::Executor { id, name, address, .. } in
        state.executors().filter(|it| !state.is_cut_off(ExecutorId(it.id)))
    {
        match evidence.executors.get(id).map(|it| &it.failure) {
            Some(Some(failure)) => findings.warning(
                "executor-unreachable",
                &subject(*id),
                format!("the leader cannot call executor {id} ({name}) at {address}: {failure}"),
                "if the executor is running, check its certificate, its `advertise` setting, and the firewall on its port",
            ),
            Some(None) => {}
            None => uncalled += 1,
        }
    }

    if uncalled > 0 {
        let what = format!("the ports and certificates of {uncalled} executors");
        findings.skip(&what, "the leader has not called them yet");
    }
}

/// Whether an executor has renewed its lease since a later one came, which therefore is not the same under a new name.
fn has_outlasted(state: &State, earlier: &pb::Executor, later: &pb::Executor, wall_ms: u64) -> bool {
    let age_ms = wall_ms.saturating_sub(later.registered_wall_ms);
    !state.is_cut_off(ExecutorId(earlier.id))
        && state.lease(LeaseId(earlier.lease)).is_some_and(|lease| age_ms / 2 > lease.ttl_ms + lease.grace_ms)
}
