//! Judges what the cluster runs for its users, as far as the caller may read that.

use super::{super::Api, findings::Findings};
use crate::{
    errors::{describe, status_of},
    shared::{
        limits::CALL_TIMEOUT,
        rt::{Duration, sleep, timeout, wall_ms},
    },
};
use quorate_core::{
    level::V2_LEVEL,
    limits::PAGE_ITEMS,
    state::{Area, Mode, State},
    types::{ExecutorId, JobId},
};
use quorate_proto::{v1 as pb, v2};
use tonic::{Code, Status};

/// How old the last backup may be by default: a weekly one is enough.
const BACKUP_WITHIN_MS: u64 = 8 * 86_400_000;
/// The first writer after a pause begins far behind, and has caught up by then.
const SECOND_LOOK: Duration = Duration::from_millis(500);

pub(super) async fn examine(
    findings: &mut Findings,
    api: &Api,
    request: &v2::ExamineRequest,
    uptime_ms: u64,
) {
    let outcomes = [
        ("backups", timeout(CALL_TIMEOUT, backups(findings, api, request.backup_within_ms, uptime_ms)).await),
        ("executors", timeout(CALL_TIMEOUT, executors(findings, api)).await),
        ("services", timeout(CALL_TIMEOUT, services(findings, api)).await),
        ("ticks", timeout(CALL_TIMEOUT, ticks(findings, api)).await),
        ("migrations", timeout(CALL_TIMEOUT, migrations(findings, api)).await),
    ];

    for (what, outcome) in outcomes {
        match outcome {
            Some(Ok(())) => {}
            Some(Err(status)) if status.code() == Code::PermissionDenied => {
                findings.skip(what, "that needs the right to read all of them");
            }
            Some(Err(status)) => findings.skip(what, &describe(&status)),
            None => findings.skip(what, "no answer in time"),
        }
    }
}

/// This master's state, if the caller may read all of an area.
async fn state_for(api: &Api, area: Area) -> Result<State, Status> {
    let state = api.node.snapshot().await.map_err(|refused| status_of(&refused))?.state;
    state
        .access()
        .rights(api.caller())
        .and_then(|rights| rights.area(Mode::Read, area))
        .map_err(|refused| status_of(&refused))?;
    Ok(state)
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

async fn backups(findings: &mut Findings, api: &Api, within_ms: u64, uptime_ms: u64) -> Result<(), Status> {
    let state = api.node.snapshot().await.map_err(|refused| status_of(&refused))?.state;
    if state.feature_level() < V2_LEVEL {
        findings.skip("backups", &format!("they are recorded from feature level {V2_LEVEL} on"));
        return Ok(());
    }

    // A new cluster is not yet late. Its own time stands still while its log is idle.
    let (age_ms, what) = match state.last_backup_ms() {
        Some(taken_ms) => (wall_ms().saturating_sub(taken_ms), "the last backup is"),
        None => (state.time().0.max(uptime_ms), "no backup is known, and the cluster is"),
    };
    if age_ms > if within_ms == 0 { BACKUP_WITHIN_MS } else { within_ms } {
        findings.warning(
            "backup",
            format!("{what} {} old", roughly(age_ms)),
            "run `quorate snapshot save backup.snapshot`, and keep that file on another machine",
        );
    }
    Ok(())
}

async fn executors(findings: &mut Findings, api: &Api) -> Result<(), Status> {
    const START: &str = "on an executor's machine, run `systemctl start quorate-agent`; its log says if it cannot reach the masters";
    let state = state_for(api, Area::Executors).await?;

    let stats = state.stats();
    if stats.executors == 0 && stats.tasks[pb::TaskState::Pending as usize] > 0 {
        findings.critical("no-executor", "tasks wait, and no executor is registered".to_owned(), START);
    }

    for v2::LostExecutor { executor, name, address, .. } in state.lost_executors() {
        findings.warning(
            "executor-lost",
            format!("executor {executor} ({name}) at {address} is lost"),
            &format!("start it; if its machine is gone for good, run `quorate executor remove {executor}`"),
        );
    }

    for copy @ pb::Executor { id, name, .. } in state.executors() {
        if let Some(original) = state.original_of(copy) {
            findings.warning("executor-copy", format!("executor {id} ({name}) has a copy of the data directory of executor {} ({})", original.id, original.name), "stop it, empty its data directory, and start it again; leave that directory out of machine images");
        }
    }

    for pb::Executor { id, name, unable, unable_message, .. } in
        state.executors().filter(|it| it.aside_until_ms != 0)
    {
        if state.is_cut_off(ExecutorId(*id)) {
            findings.warning(
                "executor-cut-off",
                format!("executor {id} ({name}) is not heard, and tasks may run on there"),
                &format!("if its machine is dead, run `quorate executor drain {id}` to have them replaced"),
            );
        } else if *unable > 0 {
            findings.warning(
                "executor-unable",
                format!("executor {id} ({name}) cannot start tasks: {unable_message}"),
                &format!("mend that on its machine, and run `quorate executor undrain {id}`"),
            );
        }
    }
    Ok(())
}

async fn services(findings: &mut Findings, api: &Api) -> Result<(), Status> {
    let state = state_for(api, Area::Jobs).await?;

    for v2::ServiceHealth { job, healthy, wanted, .. } in state.services().filter(|it| it.healthy < it.wanted)
    {
        let cause = format!("service {job} has {healthy} of its {wanted} tasks");
        let next = format!("run `quorate job show {job}`, which says why they wait or fail");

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
    Ok(())
}

async fn ticks(findings: &mut Findings, api: &Api) -> Result<(), Status> {
    if state_for(api, Area::Collections).await?.participants().next().is_none() {
        return Ok(());
    }
    let (_, mut status) = api.ask_added(v2::GetTicksRequest::default()).await?;
    if status.writers.as_ref().is_some_and(|it| it.stuck) {
        sleep(SECOND_LOOK).await;
        (_, status) = api.ask_added(v2::GetTicksRequest::default()).await?;
    }

    for (of, barrier) in [("proxies", status.proxies), ("writers", status.writers)] {
        let Some(v2::Barrier { lag_ms, slowest, slowest_name, unread, .. }) = barrier.filter(|it| it.stuck)
        else {
            continue;
        };
        let cause = format!("reads wait for the tick of the {of}, which is {} s behind", lag_ms / 1_000);
        let next = match unread {
            Some(_) => "start a writer: `quorate channel list` shows the channel that none reads".to_owned(),
            None => format!("restart {slowest_name}, or run `quorate participant remove {slowest}`"),
        };
        findings.critical("tick-stuck", cause, &next);
    }
    Ok(())
}

async fn migrations(findings: &mut Findings, api: &Api) -> Result<(), Status> {
    // Checked here, because the leader logs each request that it denies.
    state_for(api, Area::Sources).await?;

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
                format!("task {task} has paused at source {name}: {}", observed.error),
                &format!("mend that, and run `quorate task resume {task}`"),
            );
        } else if !status.waiting.is_empty()
            && subtask.expected() == pb::Stage::Running
            && observed.stage() != pb::Stage::Finished
        {
            findings.warning(
                "migration-waits",
                format!("task {task} has no worker for source {name}: {}", status.waiting),
                "start one: `quorate worker run --help`",
            );
        }
    }
}
