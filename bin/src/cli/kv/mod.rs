//! `quorate kv`: the key-value store.

mod examples;
mod limits;
pub(super) mod range;
mod txn;

use super::Shared;
use crate::{
    cluster::{Client, Expected},
    config::values::parse_lease_id,
    failure::Failure,
    output::{self, Format, Table, records},
};
use bytes::Bytes;
use clap::{ArgGroup, Args, Subcommand};
use quorate_core::limits::{KEY_BYTES, PAGE_ITEMS, REQUEST_BYTES, VALUE_BYTES};
use quorate_proto::{
    etcd::{CompactionRequest, DeleteRangeRequest, PutRequest, TxnRequest},
    v1 as pb,
};
use serde_json::{Value, json};
use std::{
    ffi::OsString,
    io::{IsTerminal as _, Read as _},
    os::unix::ffi::OsStringExt as _,
};

/// How many characters of a value a table on a terminal shows.
const SHOWN_LETTERS: usize = 200;

/// What can be done with keys. Every read sees every write that was acknowledged before it.
#[derive(Debug, Subcommand)]
#[command(after_help = examples::KV)]
pub(super) enum KvCommand {
    /// Set a key
    #[command(after_help = examples::PUT)]
    Put {
        /// The key
        key: OsString,
        /// The value, or `-` to read it from stdin. Put `--` before a value that looks like a flag
        #[arg(allow_hyphen_values = true)]
        value: OsString,
        /// Attach the key to this lease, so that the key is deleted when the lease ends
        #[arg(long, value_name = "ID", value_parser = parse_lease_id)]
        lease: Option<i64>,
    },
    /// Read a key or a range of keys
    #[command(after_help = examples::GET)]
    Get(range::GetArgs),
    /// Delete a key or a range of keys
    #[command(after_help = examples::DELETE)]
    Delete(range::Keys),
    /// Set a key only if a condition is true (compare-and-swap)
    #[command(after_help = examples::CAS)]
    Cas(CasArgs),
    /// List keys and their values, sorted by key
    #[command(after_help = examples::LIST)]
    List(ListArgs),
    /// Run a transaction that compares and changes several keys atomically
    #[command(after_help = examples::TXN)]
    Txn(txn::TxnArgs),
    /// Watch a key or a range of keys, and print each change
    #[command(after_help = examples::WATCH)]
    Watch(range::WatchArgs),
    /// Discard the key history before a revision
    #[command(after_help = examples::COMPACT)]
    Compact {
        /// The oldest revision to keep
        #[arg(value_parser = clap::value_parser!(i64).range(1..))]
        revision: i64,
    },
    /// Show or set the storage quota, history retention and transaction size limit
    #[command(after_help = examples::LIMITS)]
    Limits(limits::LimitsArgs),
}

/// A change on a condition.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("expected").required(true)))]
pub(super) struct CasArgs {
    /// The key
    key: OsString,
    /// The new value, or `-` to read it from stdin. Put `--` before a value that looks like a flag
    #[arg(allow_hyphen_values = true)]
    value: OsString,
    /// Set the key only if it does not exist
    #[arg(long, group = "expected")]
    if_absent: bool,
    /// Set the key only if it has this value
    #[arg(long, group = "expected", value_name = "VALUE", allow_hyphen_values = true)]
    if_value: Option<OsString>,
    /// Set the key only if it was last modified at this revision
    #[arg(long, group = "expected", value_name = "REVISION")]
    if_revision: Option<u64>,
}

/// Which keys to list.
#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// List only keys that start with this prefix
    #[arg(default_value = "")]
    prefix: OsString,
    /// List only keys that sort after this key
    #[arg(long, default_value = "", value_name = "KEY")]
    after: OsString,
    /// Maximum number of keys to list [default: all]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Print only the keys, one per line
    #[arg(long)]
    keys_only: bool,
    /// Print only the keys, each followed by a NUL byte, for `xargs -0`
    #[arg(short = '0', long)]
    null: bool,
    /// Read from any reachable master, even if its data is out of date
    #[arg(long)]
    stale: bool,
}

impl KvCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let format = shared.output;
        match self {
            Self::Put { key, value, lease } => {
                revised(format, put(&cluster, bytes(key), read_value(value)?, lease).await?)
            }
            Self::Get(args) => args.run(&cluster, format).await,
            Self::Delete(keys) if keys.are_many() => keys.delete(&cluster, format).await,
            Self::Delete(keys) => {
                let key = bytes(keys.key);
                let reply = delete(&cluster, key.clone()).await?;
                if !reply.deleted {
                    return Err(absent(&key));
                }
                let value = json!({ "revision": reply.revision, "deleted": true });
                done(format, &value, &format!("revision {}", reply.revision))
            }
            Self::Cas(args) => args.run(&cluster, format).await,
            Self::List(args) => args.run(&cluster, format).await,
            Self::Txn(args) => args.run(&cluster, format).await,
            Self::Watch(args) => args.run(&cluster, format).await,
            Self::Compact { revision } => {
                change(&cluster, CompactionRequest { revision, physical: false }).await?;
                done(
                    format,
                    &json!({ "compacted": revision }),
                    &format!("the history begins with revision {revision}"),
                )
            }
            Self::Limits(args) => args.run(&cluster, format).await,
        }
    }
}

/// Sets a key, and returns the revision. A plain put works at every feature level, but has lower limits than a transaction.
async fn put(cluster: &Client, key: Bytes, value: Bytes, lease: Option<i64>) -> Result<i64, Failure> {
    if lease.is_none() && key.len() <= KEY_BYTES && value.len() <= VALUE_BYTES {
        return Ok(cluster.put(key, value).await?.revision.cast_signed());
    }

    let put = PutRequest { lease: lease.unwrap_or(0), ..PutRequest::of(key, value) };
    Ok(change(cluster, TxnRequest::of(put)).await?.revision)
}

/// Deletes one key, also one that is too long for a plain request.
async fn delete(cluster: &Client, key: Bytes) -> Result<pb::DeleteReply, Failure> {
    if key.len() <= KEY_BYTES {
        return Ok(cluster.delete(key).await?);
    }

    let (count, revision) = range::delete_range(cluster, DeleteRangeRequest::of(key)).await?;
    Ok(pb::DeleteReply { revision: revision.unsigned_abs(), deleted: count > 0 })
}

impl CasArgs {
    async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let expected = match (self.if_value, self.if_revision) {
            (Some(value), _) => Expected::Value(bytes(value)),
            (None, Some(revision)) => Expected::Revision(revision),
            (None, None) => Expected::Absent,
        };

        let key = bytes(self.key);
        let reply = cluster.compare_and_set(key.clone(), expected, read_value(self.value)?).await?;
        if reply.succeeded {
            let value = json!({ "revision": reply.revision, "succeeded": true });
            return done(format, &value, &format!("revision {}", reply.revision));
        }

        let current = match &reply.current {
            None => "there is no such key".to_owned(),
            Some(item) => {
                let value = output::short(&String::from_utf8_lossy(&item.value), 60);
                format!("its value is `{value}` (revision {})", item.mod_revision)
            }
        };
        Err(Failure::refused(format!("{} was not changed: {current}", output::word(&key)))
            .with_next("read the key again, and decide from what it is"))
    }
}

impl ListArgs {
    async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        if self.null && format == Format::Json {
            return Err(Failure::usage("--null is given, and JSON as well: choose one of them"));
        }

        let items = self.all(cluster).await?;
        if format == Format::Json {
            return print_json(&items, self.keys_only);
        }

        let terminal = std::io::stdout().is_terminal();
        if self.keys_only || self.null {
            let end: &[u8] = if self.null { b"\0" } else { b"\n" };
            let shown = |key: &Bytes| match terminal && !self.null {
                true => output::word(key).into_bytes(),
                false => key.to_vec(),
            };
            let keys: Vec<u8> = items.iter().flat_map(|item| [&shown(&item.key)[..], end].concat()).collect();
            return output::raw(&keys);
        }
        print_items(&items, format)
    }

    /// Fetches the keys page by page, up to the limit.
    async fn all(&self, cluster: &Client) -> Result<Vec<pb::KeyValue>, Failure> {
        let max = self.limit.map_or(usize::MAX, |limit| limit as usize);
        let mut items: Vec<pb::KeyValue> = Vec::new();
        loop {
            let after = items.last().map_or_else(|| bytes(self.after.clone()), |item| item.key.clone());
            let page = max.saturating_sub(items.len()).min(PAGE_ITEMS);
            let request = pb::ListRequest {
                prefix: bytes(self.prefix.clone()),
                after,
                limit: u32::try_from(page).unwrap_or(0),
                keys_only: self.keys_only || self.null,
                stale: self.stale,
            };

            let reply = cluster.list(request).await?;
            let empty = reply.items.is_empty();
            items.extend(reply.items);
            if empty || !reply.more || items.len() >= max {
                return Ok(items);
            }
        }
    }
}

/// Makes a call of etcd's API as a change that is applied once.
pub(super) async fn change(
    cluster: &Client,
    call: impl Into<pb::KeysRequest>,
) -> Result<pb::KeysReply, Failure> {
    Ok(cluster.call(call.into().once()).await?)
}

/// Prints the revision that a change has made.
pub(super) fn revised(format: Format, revision: i64) -> Result<(), Failure> {
    done(format, &json!({ "revision": revision }), &format!("revision {revision}"))
}

fn print_json(items: &[pb::KeyValue], keys_only: bool) -> Result<(), Failure> {
    let items: Vec<Value> = items.iter().map(|item| records::key_value(item, keys_only)).collect();
    output::json(&json!({ "items": items }))
}

fn print_items(items: &[pb::KeyValue], format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return print_json(items, false);
    }

    let max = if std::io::stdout().is_terminal() { SHOWN_LETTERS } else { usize::MAX };
    let mut table = Table::new(["KEY", "REVISION", "VALUE"]);
    for item in items {
        let value = output::short(&String::from_utf8_lossy(&item.value), max);
        table.row([output::word(&item.key), item.mod_revision.to_string(), value]);
    }
    table.print()
}

pub(super) fn print_value(key: &[u8], item: Option<pb::KeyValue>, format: Format) -> Result<(), Failure> {
    let Some(item) = item else { return Err(absent(key)) };
    match format {
        Format::Json => output::json(&records::key_value(&item, false)),
        Format::Table if std::io::stdout().is_terminal() => output::line(&readable(&item.value)),
        Format::Table => output::raw(&item.value),
    }
}

/// A value for a terminal: text unchanged, other bytes escaped so that they cannot control the terminal.
fn readable(value: &[u8]) -> String {
    let strange = |letter: char| letter.is_control() && !"\n\r\t".contains(letter);
    match std::str::from_utf8(value) {
        Ok(text) if !text.contains(strange) => text.strip_suffix('\n').unwrap_or(text).to_owned(),
        _ => output::word(value),
    }
}

/// The bytes of an argument, which need not be UTF-8.
pub(super) fn bytes(text: OsString) -> Bytes {
    text.into_vec().into()
}

/// Prints a command's result: `value` as JSON, or else `text`.
pub(super) fn done(format: Format, value: &Value, text: &str) -> Result<(), Failure> {
    match format {
        Format::Table => output::line(text),
        Format::Json => output::json(value),
    }
}

fn absent(key: &[u8]) -> Failure {
    let key = String::from_utf8_lossy(key);
    Failure::refused(format!("there is no key `{}`", key.escape_debug()))
        .with_next("`quorate kv list` shows the keys that exist")
}

/// The given value, or all of stdin for `-`.
pub(super) fn read_value(value: OsString) -> Result<Bytes, Failure> {
    if value != "-" {
        return Ok(bytes(value));
    }

    let mut read = Vec::new();
    let max = REQUEST_BYTES as u64;
    std::io::stdin()
        .take(max + 1)
        .read_to_end(&mut read)
        .map_err(|error| Failure::refused(format!("stdin cannot be read: {error}")))?;

    if read.len() as u64 > max {
        return Err(Failure::refused(format!("the value from stdin has more than {max} bytes"))
            .with_next("store it elsewhere, and its address here"));
    }
    Ok(read.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_shows_text_unchanged_and_binary_values_quoted() {
        assert_eq!(readable(b"one\n\ttwo\n"), "one\n\ttwo");
        assert_eq!(readable(b"\x1b[2J"), r"$'\033[2J'");
        assert_eq!(readable(&[0xFF, b'\n']), r"$'\377\n'");
    }
}
