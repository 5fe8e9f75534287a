//! `quorate source`, `worker`, `relay` and `task`: a data migration. The verbs of `dmctl` are aliases.

mod compat;
mod cutover;
mod databases;
mod dm;
pub(crate) mod files;
mod skip;
mod source;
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
    cluster::{self, Client},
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
    let request = pb::ChangeSourcesRequest { request_id: None, change: Some(change) };
    let reply = shared.cluster()?.call(request).await?;
    say(shared, Some(reply.changed), &reply.notes)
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
        let mut all = Self::default();

        loop {
            let (page, tail) =
                cluster::call_with_tail(cluster, page_request("", task, all.statuses.last())).await?;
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
    (name, task): (&str, &str),
    behind: impl Fn(&pb::SourceStatus) -> Option<String>,
) -> Result<(), Failure> {
    let cluster = shared.cluster()?;
    let deadline = Instant::now() + shared.timeout;

    while let Some(what) = sources(&cluster, name, task).await?.iter().find_map(&behind) {
        if Instant::now() > deadline {
            return Err(not_obeyed(&what));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

fn not_obeyed(what: &str) -> Failure {
    Failure::refused(output::harmless(what))
        .with_next("the change is made; `quorate task status` shows when it is obeyed")
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
