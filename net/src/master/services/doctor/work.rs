//! Judges what the cluster runs for its users, as far as the caller may read that.

use super::{
    super::Api,
    collections::{segments, ticks},
    findings::Findings,
};
use crate::{
    errors::{describe, status_of},
    shared::{
        limits::CALL_TIMEOUT,
        rt::{timeout, wall_ms},
    },
};
use quorate_core::{
    level::V2_LEVEL,
    limits::PAGE_ITEMS,
    state::{Area, Mode, State},
    types::{ExecutorId, JobId, LeaseId},
};
use quorate_proto::{v1 as pb, v2};
use tonic::{Code, Status};

/// How old the last backup may be by default: a weekly one is enough.
const BACKUP_WITHIN_MS: u64 = 8 * 86_400_000;

/// Fails if this master serves nothing, so that the client asks another.
pub(super) async fn examine(
    findings: &mut Findings,
    api: &Api,
    request: &v2::ExamineRequest,
    uptime_ms: u64,
) -> Result<(), Status> {
    let state = api.node.snapshot().await.map_err(|refused| status_of(&refused))?.state;
    backups(findings, &state, request.backup_within_ms, uptime_ms);

    // Rights are checked here, because the leader logs each request that it denies.
    let may_read = |findings: &mut Findings, what, area| {
        let verdict = state.access().rights(api.caller()).and_then(|rights| rights.area(Mode::Read, area));
        if verdict.is_err() {
            findings.skip(what, "this check requires permission to read all of them");
        }
        verdict.is_ok()
    };

    if may_read(findings, "executors", Area::Executors) {
        executors(findings, &state);
    }
    if may_read(findings, "services", Area::Jobs) {
        services(findings, &state);
        stuck_changes(findings, &state);
        failures(findings, &state);
    }
    if may_read(findings, "collections", Area::Collections) {
        segments(findings, &state);
        if state.participants().next().is_some() {
            let outcome = timeout(CALL_TIMEOUT, ticks(findings, api)).await;
            judge_silence(findings, "ticks", outcome);
        }
    }
    if may_read(findings, "migrations", Area::Sources) {
        let outcome = timeout(CALL_TIMEOUT, migrations(findings, api)).await;
        judge_silence(findings, "migrations", outcome);
    }
    Ok(())
}

/// A refusal, as at a lower feature level, leaves something unchecked. No answer at all is a finding.
fn judge_silence(findings: &mut Findings, what: &str, outcome: Option<Result<(), Status>>) {
    match outcome {
        Some(Ok(())) => {}
        Some(Err(status)) if status.code() != Code::Unavailable => findings.skip(what, &describe(&status)),
        Some(Err(_)) | None => findings.critical(
            "no-leader",
            format!("the leader did not respond to a query about {what}"),
            "run `quorate status`, and read the leader's log",
        ),
    }
}

/// A length of time in the largest unit of which it has two.
fn roughly(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn backups(findings: &mut Findings, state: &State, within_ms: u64, uptime_ms: u64) {
    if state.feature_level() < V2_LEVEL {
        findings.skip("backups", &format!("this check requires feature level {V2_LEVEL} or higher"));
        return;
    }

    // A new cluster is not yet late. Its own time stands still while its log is idle.
    let (age_ms, what) = match state.last_backup_ms() {
        Some(taken_ms) => (wall_ms().saturating_sub(taken_ms), "the last backup is"),
        None => (state.time().0.max(uptime_ms), "no backup has been recorded, and the cluster is"),
    };
    if age_ms > if within_ms == 0 { BACKUP_WITHIN_MS } else { within_ms } {
        findings.warning(
            "backup",
            format!("{what} {} old", roughly(age_ms)),
            "run `quorate snapshot save backup.snapshot`, and keep that file on another machine",
        );
    }
}

fn executors(findings: &mut Findings, state: &State) {
    const START: &str = "on an executor's machine, run `systemctl start quorate-agent`; if the executor does not register, check its log for connection errors";

    if state.stats().tasks[pb::TaskState::Pending as usize] > 0 && state.executors().all(|it| it.drain != 0) {
        match state.executors().next() {
            None => findings.critical(
                "no-executor",
                "tasks are pending, but no executor is registered".to_owned(),
                START,
            ),
            Some(pb::Executor { id, .. }) => findings.critical(
                "no-executor",
                "tasks are pending, but all executors are drained".to_owned(),
                &format!("start another executor, or run `quorate executor undrain {id}`"),
            ),
        }
    }

    for v2::LostExecutor { executor, name, address, .. } in state.lost_executors() {
        findings.warning(
            "executor-lost",
            format!("executor {executor} ({name}) at {address} is lost"),
            &format!("start it; if its machine is gone for good, run `quorate executor remove {executor}`"),
        );
    }

    for copy @ pb::Executor { id, name, .. } in state.executors() {
        let Some(original) = state.original_of(copy) else { continue };
        let has_new_id = copy.directory != original.directory;
        if !has_new_id && !has_outlasted(state, original, copy) {
            continue;
        }

        let fix = if has_new_id {
            format!("executor {id} has given its copy a new ID, and this warning ends when it restarts")
        } else {
            format!("stop executor {id}, empty its data directory, and restart it")
        };
        findings.warning(
            "executor-copy",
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
                format!("executor {id} ({name}) is disconnected, and its tasks may still be running"),
                &format!("if its machine is down, run `quorate executor drain {id}` to replace the tasks"),
            );
        } else if *unable > 0 {
            findings.warning(
                "executor-unable",
                format!("executor {id} ({name}) cannot start tasks: {unable_message}"),
                &format!(
                    "fix the problem on the executor's machine, and then run `quorate executor undrain {id}`"
                ),
            );
        }
    }
}

/// Whether an executor has renewed its lease since a later one came, which therefore is not the same under a new name.
fn has_outlasted(state: &State, earlier: &pb::Executor, later: &pb::Executor) -> bool {
    let age_ms = wall_ms().saturating_sub(later.registered_wall_ms);
    !state.is_cut_off(ExecutorId(earlier.id))
        && state.lease(LeaseId(earlier.lease)).is_some_and(|lease| age_ms / 2 > lease.ttl_ms + lease.grace_ms)
}

fn services(findings: &mut Findings, state: &State) {
    for v2::ServiceHealth { job, healthy, wanted, .. } in state.services().filter(|it| it.healthy < it.wanted)
    {
        let cause = format!("service {job} has {healthy} of {wanted} healthy tasks");
        let next = format!("run `quorate job show {job}` to see why its tasks are pending or failing");

        // A change takes tasks on purpose, and has a deadline of its own.
        let progress = JobId::parse(&job).and_then(|id| state.job(&id)).map(pb::Job::progress);
        let is_changing = progress.is_some_and(|it| {
            it.rollout_kind() == v2::RolloutKind::Change
                && it.rollout.as_ref().is_some_and(|it| it.failure.is_empty())
        });

        if healthy == 0 {
            findings.critical("service-down", cause, &next);
        } else if !is_changing {
            findings.warning("service-degraded", cause, &next);
        }
    }
}

/// Services that look healthy only because their old tasks still run.
fn stuck_changes(findings: &mut Findings, state: &State) {
    for v2::ServiceHealth { job, wanted, .. } in state.services().filter(|it| it.healthy >= it.wanted) {
        let Some(id) = JobId::parse(&job) else { continue };
        let is_halted =
            state.job(&id).and_then(|it| it.progress().change()).is_some_and(|it| !it.failure.is_empty());
        let is_failing = state
            .tasks(&id)
            .skip(wanted as usize)
            .any(|(_, task)| task.failures > 0 && task.state() != pb::TaskState::Online);

        if is_halted || is_failing {
            findings.warning(
                "change-stuck",
                format!("service {job} is healthy, but the new tasks of its rolling update have failed"),
                &format!("run `quorate job show {job}`, and then fix the job or roll it back"),
            );
        }
    }
}

/// Services that have given up, and schedules whose last run has failed.
fn failures(findings: &mut Findings, state: &State) {
    for (id, job) in state.jobs().filter(|(_, job)| job.progress().parent.is_empty()) {
        if job.state() == pb::JobState::Failed && job.specification().r#type() == pb::JobType::Service {
            findings.critical(
                "service-failed",
                format!("service {id} has failed: {}", job.message),
                &format!("fix the cause, run `quorate job delete {id}`, and apply the job again"),
            );
        }

        if let Some(why) = job.missed_run().filter(|_| job.ended_wall_ms == 0 && !job.progress().paused) {
            findings.warning(
                "schedule-failing",
                format!("scheduled job {id} is failing: {why}"),
                &format!("fix the cause, and then run `quorate job run {id}`"),
            );
        }
    }
}

async fn migrations(findings: &mut Findings, api: &Api) -> Result<(), Status> {
    let mut request = pb::ListSourcesRequest { limit: PAGE_ITEMS as u32, ..Default::default() };

    loop {
        let (_, page) = api.ask(request.clone()).await?;
        for status in &page.sources {
            request.after = status
                .source
                .as_ref()
                .and_then(|it| Some(it.config.as_ref()?.name.clone()))
                .unwrap_or_default();
            source(findings, &request.after, status);
        }
        if !page.more {
            return Ok(());
        }
    }
}

fn source(findings: &mut Findings, name: &str, status: &pb::SourceStatus) {
    let is_enabled = status.source.as_ref().is_some_and(|it| !it.disabled);

    for subtask @ pb::Subtask { task, observed, .. } in status.subtasks.iter().filter(|_| is_enabled) {
        let observed = observed.clone().unwrap_or_default();
        if !observed.error.is_empty() {
            findings.warning(
                "migration-paused",
                format!("migration task {task} is paused on source {name}: {}", observed.error),
                &format!("fix the cause, and then run `quorate task resume {task}`"),
            );
        } else if !status.waiting.is_empty()
            && subtask.expected() == pb::Stage::Running
            && observed.stage() != pb::Stage::Finished
        {
            findings.warning(
                "migration-waits",
                format!("migration task {task} has no worker for source {name}: {}", status.waiting),
                "start a migration worker; see `quorate worker run --help`",
            );
        }
    }
}
