//! The same load over etcd's API, for Quorate and for an etcd alike.

use crate::{cluster::Client, failure::Failure};
use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    channel::mpsc,
    stream::{self, BoxStream},
};
use quorate_proto::etcd::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest,
    PutRequest, RangeRequest, TxnRequest, WatchCreateRequest, kv_client::KvClient, lease_client::LeaseClient,
    prefix_end,
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The time to live of the benchmark's leases, in seconds. A run that is killed leaves them behind for so long.
const LEASE_SECONDS: i64 = 3_600;

pub(super) async fn put(cluster: &Client, request: PutRequest) -> Result<(), Failure> {
    cluster.call_etcd(|channel| async { KvClient::new(channel).put(request.clone()).await }).await?;
    Ok(())
}

pub(super) async fn get(cluster: &Client, request: RangeRequest) -> Result<(), Failure> {
    cluster
        .call_etcd(|channel| async {
            KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request.clone()).await
        })
        .await?;
    Ok(())
}

/// Sets a key if it is still at `revision`. Returns the key's revision afterwards.
pub(super) async fn update(cluster: &Client, put: PutRequest, revision: i64) -> Result<i64, Failure> {
    let txn = |channel| async { KvClient::new(channel).txn(TxnRequest::update(put.clone(), revision)).await };
    let done = cluster.call_etcd(txn).await?;

    Ok(if done.succeeded {
        done.header.unwrap_or_default().revision
    } else {
        done.found().map_or(0, |it| it.mod_revision)
    })
}

pub(super) async fn delete_all(cluster: &Client, prefix: Bytes) -> Result<(), Failure> {
    let request = DeleteRangeRequest { range_end: prefix_end(&prefix), ..DeleteRangeRequest::of(prefix) };
    cluster.call_etcd(|channel| async { KvClient::new(channel).delete_range(request.clone()).await }).await?;
    Ok(())
}

pub(super) async fn grant(cluster: &Client) -> Result<i64, Failure> {
    let request = LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
    Ok(cluster.call_etcd(|channel| async { LeaseClient::new(channel).lease_grant(request).await }).await?.id)
}

pub(super) async fn revoke(cluster: &Client, id: i64) -> Result<(), Failure> {
    cluster
        .call_etcd(|channel| async {
            LeaseClient::new(channel).lease_revoke(LeaseRevokeRequest { id }).await
        })
        .await?;
    Ok(())
}

/// A stream that renews one lease.
pub(super) struct Renewals {
    request: LeaseKeepAliveRequest,
    requests: mpsc::UnboundedSender<LeaseKeepAliveRequest>,
    responses: BoxStream<'static, Result<LeaseKeepAliveResponse, String>>,
}

impl Renewals {
    pub(super) async fn open(cluster: &Client, id: i64) -> Result<Self, Failure> {
        let request = LeaseKeepAliveRequest { id };
        let open = |channel| async move {
            let (requests, later) = mpsc::unbounded();
            // etcd sends its headers only with the first answer.
            let opened =
                LeaseClient::new(channel).lease_keep_alive(stream::iter([request]).chain(later)).await?;
            Ok(opened.map(|responses| {
                let responses = responses.map_err(|status| status.message().to_owned()).boxed();
                Self { request, requests, responses }
            }))
        };

        let mut renewals = cluster.call_etcd(open).await?;
        renewals.answer().await?;
        Ok(renewals)
    }

    pub(super) async fn renew(&mut self) -> Result<(), Failure> {
        // If the stream has ended, its responses say why.
        let _ = self.requests.unbounded_send(self.request);
        self.answer().await
    }

    async fn answer(&mut self) -> Result<(), Failure> {
        match self.responses.try_next().await {
            Ok(Some(response)) if response.ttl > 0 => Ok(()),
            Ok(Some(_)) => Err(Failure::refused("a lease has expired")),
            Ok(None) => Err(Failure::unreachable("a stream of keep-alives has ended")),
            Err(why) => Err(Failure::unreachable(format!("a stream of keep-alives has failed: {why}"))),
        }
    }
}

/// Begins a watch of a prefix, and returns the task that counts its events.
pub(super) async fn watch(
    cluster: &Client,
    prefix: Bytes,
    events: Arc<AtomicU64>,
) -> Result<impl Future<Output = ()> + use<>, Failure> {
    let mut responses = cluster.watch(WatchCreateRequest {
        range_end: prefix_end(&prefix),
        key: prefix,
        ..Default::default()
    });
    // The first response confirms that the watch exists.
    responses.try_next().await?;

    Ok(async move {
        let ended = |error: &_| crate::output::note(&format!("a watch has ended: {error}"));
        while let Ok(Some(response)) = responses.try_next().await.inspect_err(ended) {
            events.fetch_add(response.events.len() as u64, Relaxed);
        }
    })
}
