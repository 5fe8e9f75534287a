//! Asks the leader for what it keeps outside the replicated state: time ticks, the reports of migration workers, and
//! the trial of an application's version.

use super::super::Api;
use crate::{
    errors::describe,
    shared::{
        limits::CALL_TIMEOUT,
        rt::{Duration, sleep, timeout},
    },
};
use futures::future::join;
use quorate_core::{doctor::Answer, limits::PAGE_ITEMS};
use quorate_proto::{v1 as pb, v2};
use tonic::{Code, Status};

/// The first writer after a pause begins far behind, and has caught up by then.
const SECOND_LOOK: Duration = Duration::from_millis(500);

/// Asks with the master's own permissions. The rules leave out what the caller may not read.
pub(super) async fn ask(api: &Api) -> (Answer<v2::TickStatus>, Answer<Vec<pb::SourceStatus>>) {
    let api = api.as_master();
    let has_participants = api.node.snapshot().await.is_ok_and(|it| it.state.participants().next().is_some());

    let ticks = async { if has_participants { answer(ticks(&api)).await } else { Answer::NotAsked } };
    join(ticks, answer(sources(&api))).await
}

/// Whether the next version of the application has failed its trial.
pub(super) async fn application_cannot_start(api: &Api) -> bool {
    let api = api.as_master();
    let status = answer(api.ask_v2(v2::ApplicationStatusRequest::default())).await;
    matches!(status, Answer::Given((_, status)) if !status.upgrade_failure.is_empty())
}

async fn answer<T>(query: impl Future<Output = Result<T, Status>>) -> Answer<T> {
    match timeout(CALL_TIMEOUT + SECOND_LOOK, query).await {
        Some(Ok(response)) => Answer::Given(response),
        Some(Err(status)) if status.code() != Code::Unavailable => Answer::Refused(describe(&status)),
        Some(Err(_)) | None => Answer::Missing,
    }
}

async fn ticks(api: &Api) -> Result<v2::TickStatus, Status> {
    let (_, status) = api.ask_v2(v2::GetTicksRequest::default()).await?;
    if !status.writers.as_ref().is_some_and(|it| it.stuck) {
        return Ok(status);
    }

    sleep(SECOND_LOOK).await;
    Ok(api.ask_v2(v2::GetTicksRequest::default()).await?.1)
}

async fn sources(api: &Api) -> Result<Vec<pb::SourceStatus>, Status> {
    let mut all = Vec::<pb::SourceStatus>::new();

    loop {
        let after = all.last().and_then(|it| Some(it.source.as_ref()?.config.as_ref()?.name.clone()));
        let request = pb::ListSourcesRequest {
            after: after.unwrap_or_default(),
            limit: PAGE_ITEMS as u32,
            ..Default::default()
        };

        let (_, page) = api.ask(request).await?;
        all.extend(page.sources);
        if !page.more {
            return Ok(all);
        }
    }
}
