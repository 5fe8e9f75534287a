//! Judges what the cluster runs for its users, as far as the caller may read that.

use super::{super::Api, findings::Findings};
use crate::{
    errors::{describe, status_of},
    shared::{limits::CALL_TIMEOUT, rt::timeout},
};
use quorate_core::{
    limits::PAGE_ITEMS,
    state::{Area, Mode, State},
    types::{ExecutorId, JobId},
};
use quorate_proto::{v1 as pb, v2};
use tonic::{Code, Status};

pub(super) async fn examine(findings: &mut Findings, api: &Api) {
    let outcomes = [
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

async fn executors(findings: &mut Findings, api: &Api) -> Result<(), Status> {
    const START: &str = "on an executor's machine, run `systemctl start quorate-agent`; its log says if it cannot reach the masters";
    let state = state_for(api, Area::Executors).await?;

    let stats = state.stats();
    if stats.executors == 0 && stats.tasks[pb::TaskState::Pending as usize] > 0 {
        findings.critical("no-executor", "tasks wait, and no executor is registered".to_owned(), START);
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
    let (_, status) = api.ask_added(v2::GetTicksRequest::default()).await?;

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
