//! `quorate source`, `worker`, `relay` and `task`: a data migration. The verbs of `dmctl` are aliases.

mod databases;
mod dm;
pub(crate) mod files;
mod skip;
mod source;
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
    cluster::Client,
    failure::Failure,
    output::{self, Format},
};
use pb::change_sources_request::Change;
use quorate_proto::v1 as pb;
use serde_json::json;
use std::time::{Duration, Instant};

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

/// Lists the sources. A `name` or a migration `task` that is not empty narrows the list.
async fn sources(cluster: &Client, name: &str, task: &str) -> Result<Vec<pb::SourceStatus>, Failure> {
    let request = |last: Option<&pb::SourceStatus>| pb::ListSourcesRequest {
        name: name.to_owned(),
        task: task.to_owned(),
        after: last.and_then(|it| it.source.as_ref()).map_or("", pb::Source::name).to_owned(),
        limit: PAGE,
    };
    pages::all(cluster, request, |reply: pb::ListSourcesReply| (reply.sources, reply.more)).await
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
            return Err(Failure::refused(output::harmless(&what))
                .with_next("the change is made; `quorate task status` shows when it is obeyed"));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
