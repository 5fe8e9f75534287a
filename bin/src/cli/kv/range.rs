//! The commands of `quorate kv` that take a range of keys, or a revision.

use super::{bytes, done, print_items, print_value};
use crate::{
    cli::outage::patient,
    cluster::Client,
    failure::Failure,
    output::{self, Format, records},
};
use clap::Args;
use futures::TryStreamExt as _;
use quorate_core::limits::KEY_BYTES;
use quorate_proto::{
    etcd::{
        DeleteRangeRequest, Event, KeyValue, RangeRequest, TxnRequest, UNBOUNDED, WatchCreateRequest,
        event::EventType, response_op::Response,
    },
    v1 as pb,
};
use serde_json::{Value, json};
use std::ffi::OsString;

/// One key, or many.
#[derive(Debug, Args)]
pub(crate) struct Keys {
    /// The key, the prefix, or the first key of the range
    pub(super) key: OsString,
    /// Select all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// Select all keys from KEY up to but excluding END; an empty END means no upper bound
    #[arg(long, value_name = "END", conflicts_with = "prefix")]
    to: Option<OsString>,
}

/// Returns how many keys were deleted, and the revision.
pub(super) async fn delete_range(
    cluster: &Client,
    request: DeleteRangeRequest,
) -> Result<(i64, i64), Failure> {
    let reply = super::change(cluster, TxnRequest::of(request)).await?;

    let revision = reply.revision;
    let count = match reply.into_txn().responses.pop().and_then(|it| it.response) {
        Some(Response::ResponseDeleteRange(it)) => it.deleted,
        _ => 0,
    };
    Ok((count, revision))
}

impl Keys {
    pub(super) const fn are_many(&self) -> bool {
        self.prefix || self.to.is_some()
    }

    fn range(self) -> RangeRequest {
        let bound = |key: OsString| if key.is_empty() { UNBOUNDED } else { bytes(key) };
        match self.to {
            Some(end) => RangeRequest { range_end: bound(end), ..RangeRequest::of(bound(self.key)) },
            None if self.prefix => RangeRequest::prefix(bytes(self.key)),
            None => RangeRequest::of(bytes(self.key)),
        }
    }

    pub(super) async fn delete(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let RangeRequest { key, range_end, .. } = self.range();
        let (count, revision) =
            delete_range(cluster, DeleteRangeRequest { key, range_end, prev_kv: false }).await?;

        let value = json!({ "revision": revision, "deleted": count > 0, "count": count });
        done(format, &value, &format!("{count} deleted, revision {revision}"))
    }
}

/// Converts a key of etcd's API into one of `quorate.v1`.
pub(crate) fn plain(item: KeyValue) -> pb::KeyValue {
    let [create_revision, mod_revision, version] =
        [item.create_revision, item.mod_revision, item.version].map(i64::unsigned_abs);
    pb::KeyValue { key: item.key, value: item.value, create_revision, mod_revision, version }
}

/// What to read.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    keys: Keys,
    /// Read the data as it was at this revision
    #[arg(long, visible_alias = "rev", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// Maximum number of keys to read
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i64).range(1..))]
    limit: Option<i64>,
    /// Print only the number of matching keys
    #[arg(long, conflicts_with = "limit")]
    count: bool,
    /// Read from any reachable master, even if its data is out of date
    #[arg(long)]
    stale: bool,
}

impl GetArgs {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let many = self.keys.are_many();
        let key = bytes(self.keys.key.clone());
        if !many && !self.count && self.revision.is_none() && key.len() <= KEY_BYTES {
            // Unlike a range, a plain get works at every feature level.
            let reply = cluster.call(pb::GetRequest { key: key.clone(), stale: self.stale }).await?;
            return print_value(&key, reply.item, format);
        }

        let revision = self.revision.unwrap_or(0);
        let limit = self.limit.unwrap_or(0);
        let request = RangeRequest {
            revision,
            limit,
            count_only: self.count,
            serializable: self.stale,
            ..self.keys.range()
        };
        let pages: Vec<_> = cluster.range(request).await?.try_collect().await?;

        if let Some(last) = pages.last().filter(|_| self.count) {
            let value = json!({ "count": last.count, "revision": last.header.unwrap_or_default().revision });
            return done(format, &value, &last.count.to_string());
        }
        let mut items: Vec<_> = pages.into_iter().flat_map(|page| page.kvs).map(plain).collect();
        if many { print_items(&items, format) } else { print_value(&key, items.pop(), format) }
    }
}

/// What to watch.
#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    keys: Keys,
    /// Start at this revision [default: only new changes]
    #[arg(long, visible_alias = "rev", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// Exit after this many changes [default: run until Ctrl-C]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

impl WatchArgs {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let RangeRequest { key, range_end, .. } = self.keys.range();
        let start_revision = self.revision.unwrap_or(0);
        let prev_kv = format == Format::Json;
        let mut responses = patient(cluster).watch(WatchCreateRequest {
            key,
            range_end,
            start_revision,
            prev_kv,
            ..Default::default()
        });

        let mut printed = 0;
        while let Some(response) = responses.try_next().await? {
            for event in response.events {
                output::line(&line_of(event, format))?;
                printed += 1;
                if self.count == Some(printed) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

fn line_of(event: Event, format: Format) -> String {
    let deletes = event.r#type() == EventType::Delete;
    let kind = if deletes { "delete" } else { "put" };
    let item = plain(event.kv.unwrap_or_default());
    if format == Format::Json {
        let previous = event.prev_kv.map_or(Value::Null, |it| records::key_value(&plain(it), false));
        return json!({ "type": kind, "item": records::key_value(&item, deletes), "previous": previous })
            .to_string();
    }

    let value = if deletes { String::new() } else { format!(" {}", output::word(&item.value)) };
    format!("{} {kind} {}{value}", item.mod_revision, output::word(&item.key))
}
