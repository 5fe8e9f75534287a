//! `quorate import etcd`: copies the keys and leases of a running etcd, with their revisions. It only reads there.

use super::{
    Shared,
    kv::{change, done},
    lease,
};
use crate::{
    cluster::{self, Client},
    config::values::parse_endpoints,
    failure::Failure,
    output, process,
};
use clap::{Args, Subcommand};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use quorate_proto::{
    etcd::{
        KeyValue, LeaseGrantRequest, LeaseTimeToLiveRequest, RangeRequest, RangeResponse, UNBOUNDED,
        WatchCreateRequest, kv_client::KvClient,
    },
    v1 as pb,
};
use serde_json::json;
use std::{collections::BTreeSet, pin::pin};

const EXAMPLES: &str = "\
The cluster must have no keys and no leases, and nobody else may write to it meanwhile.

Examples:
  Copy an etcd that nobody writes to:
    quorate import etcd --from 10.0.0.1:2379
  Copy one that is in use, and follow it; stop its writers, then press Ctrl-C:
    quorate import etcd --from 10.0.0.1:2379,10.0.0.2:2379 --follow";

/// Keys that are read or written at once...
const BATCH_KEYS: usize = 2_000;
/// ... and the bytes of one write; a larger key goes alone.
const BATCH_BYTES: usize = 512 * 1024;
/// Leases that are copied at the same time.
const LEASES_AT_ONCE: usize = 64;

/// Where keys come from.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ImportCommand {
    /// Copy the keys and leases of a running etcd, with their revisions
    #[command(after_help = EXAMPLES)]
    Etcd(EtcdArgs),
}

/// Which etcd.
#[derive(Debug, Args)]
pub(super) struct EtcdArgs {
    /// Its client addresses, by commas
    #[arg(long, value_name = "LIST")]
    from: String,
    /// Go on copying its changes until Ctrl-C, then finish
    #[arg(long)]
    follow: bool,
}

struct Import {
    source: Client,
    target: Client,
    /// The revision of the source that is being copied.
    copied: i64,
    /// The revision of the target; 0 before the first write.
    written: i64,
    /// Of the keys that were copied.
    leases: BTreeSet<i64>,
}

async fn read(cluster: &Client, request: RangeRequest) -> Result<RangeResponse, Failure> {
    let range = |channel| async {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request.clone()).await
    };
    Ok(cluster.etcd(range).await?)
}

/// The number of keys at a revision (0 = the newest), and the newest revision.
async fn count(cluster: &Client, revision: i64) -> Result<(i64, i64), Failure> {
    let counted =
        read(cluster, RangeRequest { count_only: true, revision, ..RangeRequest::prefix("") }).await?;
    Ok((counted.count, counted.header.unwrap_or_default().revision))
}

impl ImportCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let Self::Etcd(EtcdArgs { from, follow }) = self;
        let from = parse_endpoints(&from).map_err(|why| Failure::usage(format!("--from: {why}")))?;
        let (source, target) = (cluster::client(&from, shared.timeout)?, shared.cluster()?);
        let unread = |failure: Failure| {
            failure.with_next("check that --from names the client addresses of an etcd without TLS or users")
        };
        let (keys, copied) = count(&source, 0).await.map_err(unread)?;
        if let leases @ 1.. = lease::all(&target).await?.len() {
            return Err(Failure::refused(format!(
                "the cluster has {leases} leases: an import needs one without any"
            )));
        }
        let mut import = Import { source, target, copied, written: 0, leases: BTreeSet::new() };
        import.write(Vec::new()).await?;
        output::note(&format!("copying {keys} keys, as of revision {copied}"));
        let unfinished = |failure: Failure| {
            failure.with_next("the cluster has only a part of the keys: begin again with a new one")
        };
        let (keys, leases) = import.all(follow).await.map_err(unfinished)?;
        let (revision, newest) = (import.copied, count(&import.source, 0).await?.1);
        if newest > revision {
            output::note(&format!(
                "the etcd is at revision {newest} by now: what came after {revision} is not copied"
            ));
        }
        let value =
            json!({ "keys": keys, "leases": leases, "revision": revision, "source_revision": newest });
        done(
            shared.output,
            &value,
            &format!("{keys} keys and {leases} leases imported, up to revision {revision}"),
        )
    }
}

impl Import {
    /// Returns the numbers of keys and of leases.
    async fn all(&mut self, follow: bool) -> Result<(i64, usize), Failure> {
        let mut next = Some(UNBOUNDED);
        while let Some(key) = next {
            let page = RangeRequest {
                key,
                revision: self.copied,
                limit: BATCH_KEYS as i64,
                ..RangeRequest::prefix("")
            };
            let page = read(&self.source, page).await?;
            next = page.kvs.last().filter(|_| page.more).map(|last| [&last.key[..], b"\0"].concat().into());
            self.write(page.kvs).await?;
        }
        if follow {
            self.follow().await?;
        }
        let ((there, _), (here, _)) =
            (count(&self.source, self.copied).await?, count(&self.target, 0).await?);
        if there != here {
            return Err(Failure::refused(format!(
                "the etcd has {there} keys at revision {}, and the cluster has {here}",
                self.copied
            )));
        }
        Ok((here, self.copy_leases().await?))
    }

    async fn write(&mut self, mut items: Vec<KeyValue>) -> Result<(), Failure> {
        self.leases.extend(items.iter().map(|item| item.lease).filter(|lease| *lease != 0));
        loop {
            let mut bytes = 0;
            let fitting = items.iter().take(BATCH_KEYS).take_while(|item| {
                bytes += item.encoded_len();
                bytes <= BATCH_BYTES
            });
            let batch = fitting.count().max(1).min(items.len());
            let keys = pb::ImportedKeys {
                after: self.written,
                revision: self.copied,
                items: items.drain(..batch).collect(),
            };
            self.written = change(&self.target, keys).await?.revision;
            if items.is_empty() {
                return Ok(());
            }
        }
    }

    /// Copies changes until the signal, and then those that were made before it. Every revision has an event.
    async fn follow(&mut self) -> Result<(), Failure> {
        let all = WatchCreateRequest {
            key: UNBOUNDED,
            range_end: UNBOUNDED,
            start_revision: self.copied + 1,
            ..Default::default()
        };
        let mut changes = self.source.watch(all).ready_chunks(BATCH_KEYS);
        let (mut signal, mut last) = (pin!(process::interrupt()), None);
        while last.is_none_or(|last| self.copied < last) {
            tokio::select! {
                biased;
                () = &mut signal, if last.is_none() => last = Some(count(&self.source, 0).await?.1),
                Some(responses) = changes.next() => {
                    let responses = responses.into_iter().collect::<Result<Vec<_>, _>>()?;
                    if responses.iter().any(|response| response.created) {
                        output::note("following its changes: stop its writers, then press Ctrl-C");
                    }
                    let items: Vec<_> = responses.into_iter().flat_map(|it| it.events).filter_map(|event| event.kv).collect();
                    self.copied = items.last().map_or(self.copied, |item| item.mod_revision);
                    self.write(items).await?;
                }
            }
        }
        Ok(())
    }

    /// Last of all, and with their whole time: until the switch, their owners renew them at the source. One that has ended there gets the
    /// shortest time, so that its keys go here as well.
    async fn copy_leases(&mut self) -> Result<usize, Failure> {
        let alive = lease::all(&self.source).await?;
        self.leases.extend(&alive);
        let copy = async |id| {
            let ttl = lease::one(&self.source, LeaseTimeToLiveRequest { id, keys: false }).await?.granted_ttl;
            change(&self.target, LeaseGrantRequest { id, ttl }).await.map(drop)
        };
        stream::iter(self.leases.iter().copied())
            .map(&copy)
            .buffered(LEASES_AT_ONCE)
            .try_collect::<()>()
            .await?;
        Ok(alive.len())
    }
}
