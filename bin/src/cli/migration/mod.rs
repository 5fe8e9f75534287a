//! `quorate source`, `worker`, `relay` and `task`: a data migration. The verbs of `dmctl` are aliases.

mod compat;
mod cutover;
mod databases;
mod dm;
pub(crate) mod files;
mod skip;
mod source;
mod start;
mod stop;
mod task;
mod worker;

pub(super) use source::{RelayCommand, SourceCommand};
pub(super) use task::TaskCommand;
pub(super) use worker::WorkerCommand;

use super::{
    Shared,
    pages::{self, PAGE},
};
use crate::{
    cluster::{self, Client, ClientError},
    failure::Failure,
    output::{self, Format},
};
use pb::change_sources_request::Change;
use quorate_net::progress;
use quorate_proto::{v1 as pb, v2};
use serde_json::json;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(50);

/// Makes a change, and prints what was done.
async fn change(shared: &Shared, change: Change) -> Result<(), Failure> {
    let reply = submit(shared, change).await?;
    say(shared, Some(reply.changed), &reply.notes)
}

/// Makes a change without printing the response, whose notes are true only when the workers have carried the change out.
async fn submit(shared: &Shared, change: Change) -> Result<pb::ChangeSourcesReply, Failure> {
    Ok(shared.cluster()?.call(pb::ChangeSourcesRequest { request_id: None, change: Some(change) }).await?)
}

fn say(shared: &Shared, changed: Option<bool>, notes: &[String]) -> Result<(), Failure> {
    if shared.output == Format::Json {
        return output::json(&json!({ "changed": changed.unwrap_or(false), "notes": notes }));
    }
    notes.iter().try_for_each(|note| output::line(&output::harmless(note)))
}

/// The request for the sources after `last`. A `name` or a migration `task` that is not empty narrows the list.
fn page_request(name: &str, task: &str, last: Option<&pb::SourceStatus>) -> pb::ListSourcesRequest {
    pb::ListSourcesRequest {
        name: name.to_owned(),
        task: task.to_owned(),
        after: last.and_then(|it| it.source.as_ref()).map_or("", pb::Source::name).to_owned(),
        limit: PAGE,
    }
}

/// Lists the sources, narrowed as in [`page_request`].
async fn sources(cluster: &Client, name: &str, task: &str) -> Result<Vec<pb::SourceStatus>, Failure> {
    let request = |last: Option<&pb::SourceStatus>| page_request(name, task, last);
    pages::all(cluster, request, |reply: pb::ListSourcesReply| (reply.sources, reply.more)).await
}

/// Sources with their subtasks, and how far each of these is.
#[derive(Default)]
struct Subtasks {
    statuses: Vec<pb::SourceStatus>,
    /// By the names of source and task.
    progress: BTreeMap<(String, String), v2::Progress>,
}

impl Subtasks {
    /// Those of one migration task; of all if its name is empty.
    async fn of_task(cluster: &Client, task: &str) -> Result<Self, Failure> {
        Self::list(cluster, "", task).await
    }

    /// Lists the sources, narrowed as in [`page_request`].
    async fn list(cluster: &Client, name: &str, task: &str) -> Result<Self, Failure> {
        let mut all = Self::default();

        loop {
            let (page, tail) =
                cluster::call_with_tail(cluster, page_request(name, task, all.statuses.last())).await?;
            for subtask in page.sources.iter().flat_map(|status| &status.subtasks) {
                if let Some(progress) = progress::of_subtask(subtask, &tail) {
                    all.progress.insert((subtask.source.clone(), subtask.task.clone()), progress);
                }
            }

            let is_last = !page.more || page.sources.is_empty();
            all.statuses.extend(page.sources);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// `None`: no worker has said how far the subtask is.
    fn progress(&self, subtask: &pb::Subtask) -> Option<&v2::Progress> {
        self.progress.get(&(subtask.source.clone(), subtask.task.clone()))
    }
}

/// Waits until the migration workers have carried out a change: until `behind` finds no source to complain about.
async fn obeyed(
    shared: &Shared,
    name: &str,
    status_command: &str,
    behind: impl Fn(&pb::SourceStatus) -> Option<String>,
) -> Result<(), Failure> {
    let cluster = shared.cluster()?;
    let deadline = Instant::now() + shared.timeout;

    while let Some(what) = sources(&cluster, name, "").await?.iter().find_map(&behind) {
        if Instant::now() > deadline {
            return Err(not_obeyed(&what, status_command));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

fn not_obeyed(what: &str, status_command: &str) -> Failure {
    Failure::refused(output::harmless(what)).with_next(format!(
        "the request was accepted; `quorate {status_command}` shows when it has taken effect"
    ))
}

/// Whether the user may read sources. A user with only write permission can make a change, but cannot wait for it.
async fn may_read(shared: &Shared) -> Result<bool, Failure> {
    let reply = shared.cluster()?.call(pb::ListSourcesRequest { limit: 1, ..Default::default() }).await;
    Ok(!matches!(reply, Err(ClientError::Refused { code: pb::RefusalCode::Denied, .. })))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
