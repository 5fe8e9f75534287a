//! The services `Lock` and `Election`. They use the same keys as etcd's `concurrency` package, so that its clients and theirs
//! exclude each other: each contender puts `NAME/LEASE`, and the key that was created first wins.

use super::{Answer, Etcd, Repeat, error};
use crate::{
    master::services::BoxStream,
    shared::{
        limits::{ETCD_RETRY, ETCD_TIMEOUT, LOCK_LEASE_SECONDS},
        rt::{self, Instant, select},
    },
};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_core::key_error::KeyError;
use quorate_proto::etcd::{
    CampaignRequest, CampaignResponse, Compare, DeleteRangeRequest, KeyValue, LeaderKey, LeaderRequest,
    LeaderResponse, LeaseGrantRequest, LockRequest, LockResponse, ProclaimRequest, ProclaimResponse,
    PutRequest, RangeRequest, RequestOp, ResignRequest, ResignResponse, TxnRequest, TxnResponse,
    UnlockRequest, UnlockResponse, WatchCreateRequest,
    compare::{CompareResult, TargetUnion},
    range_request::SortOrder,
};
use std::sync::Arc;
use tonic::{Code, Status};

/// A contender that waits.
/// If its call ends without the lock, dropping this deletes its key, unless another call has taken it over.
struct Waiting {
    etcd: Arc<Etcd>,
    /// The key to delete. `None`: the contender has won, or the key was there before this call.
    own_key: Option<KeyValue>,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let Some(own) = self.own_key.take() else { return };

        let untouched =
            Compare::of(own.key.clone(), CompareResult::Equal, TargetUnion::ModRevision(own.mod_revision));
        let leave =
            TxnRequest { compare: vec![untouched], ..TxnRequest::of(DeleteRangeRequest::of(own.key)) };
        let etcd = Arc::clone(&self.etcd);
        rt::spawn_detached(|| async move { etcd.leave(leave).await });
    }
}

impl Etcd {
    /// Deletes the key of a contender that has gone. No client repeats this, so it waits out a master that is too busy.
    /// If the delete fails, the key still ends with its lease.
    async fn leave(&self, delete: TxnRequest) {
        let until = Instant::now() + ETCD_TIMEOUT;
        while let Err(refused) = self.call(delete.clone(), Repeat::Harmless).await
            && refused.code() == Code::ResourceExhausted
            && Instant::now() < until
        {
            rt::sleep(ETCD_RETRY.1).await;
        }
    }

    pub(super) async fn lock(self: Arc<Self>, request: LockRequest) -> Answer<LockResponse> {
        let won = self
            .campaign(CampaignRequest { name: request.name, lease: request.lease, value: Bytes::new() })
            .await?;
        Ok(LockResponse { header: won.header, key: won.leader.unwrap_or_default().key })
    }

    pub(super) async fn unlock(&self, request: UnlockRequest) -> Answer<UnlockResponse> {
        Ok(UnlockResponse { header: self.delete_range(DeleteRangeRequest::of(request.key)).await?.header })
    }

    pub(super) async fn campaign(self: Arc<Self>, request: CampaignRequest) -> Answer<CampaignResponse> {
        let CampaignRequest { name, mut lease, value } = request;
        if lease == 0 {
            lease = self.grant(LeaseGrantRequest { ttl: LOCK_LEASE_SECONDS, id: 0 }).await?.id;
        }

        let key = Bytes::from([&name[..], format!("/{lease:x}").as_bytes()].concat());
        let put = PutRequest { lease, ..PutRequest::of(key.clone(), value) };
        let join = TxnRequest {
            success: vec![put.into(), RangeRequest::of(key.clone()).into()],
            ..Default::default()
        };

        // Joins in a separate task, so that the key is deleted even if the client cancels during the put.
        let etcd = Arc::clone(&self);
        let joined = rt::spawn(async move {
            let own =
                etcd.call(join, Repeat::Harmless).await?.into_txn().found().cloned().unwrap_or_default();
            // A key that was there before may hold the lock for another call.
            let own_key = (own.version == 1).then(|| own.clone());
            Answer::Ok((Waiting { etcd, own_key }, own))
        });
        let (mut waiting, own) = joined.await.map_err(|_| error(KeyError::Stopped))??;

        let max_create_revision = own.create_revision - 1;
        let sort_order = SortOrder::Descend.into();
        let in_front = RangeRequest { max_create_revision, sort_order, ..RangeRequest::holder(&name) };
        let leader = LeaderKey { name, key, rev: own.create_revision, lease };

        loop {
            let read = self.while_there(&leader, in_front.clone()).await?;
            if !read.succeeded {
                return Err(Status::unknown("mutex: session is expired"));
            }

            // With no contender in front, this one has won, and keeps its key.
            waiting.own_key.take_if(|_| read.found().is_none());
            let Some(other) = read.found() else {
                return Ok(CampaignResponse { header: read.header, leader: Some(leader) });
            };

            let keys = [&other.key, &leader.key].map(|key| RangeRequest::of(key.clone()));
            self.next_change(keys.into(), read.header.unwrap_or_default().revision).await?;
        }
    }

    /// Carries out an operation only if the contender's key still exists.
    async fn while_there(&self, leader: &LeaderKey, operation: impl Into<RequestOp>) -> Answer<TxnResponse> {
        self.txn(TxnRequest {
            compare: vec![Compare::created(leader.key.clone(), leader.rev)],
            ..TxnRequest::of(operation)
        })
        .await
    }

    /// Waits for a change in these ranges after a revision. Returns the revision of the change, or 0 if that is not known.
    async fn next_change(self: &Arc<Self>, ranges: Vec<RangeRequest>, after: i64) -> Answer<i64> {
        let watch = move |RangeRequest { key, range_end, .. }| {
            Ok(WatchCreateRequest { key, range_end, start_revision: after + 1, ..Default::default() }.into())
        };
        let mut responses = Arc::clone(self).watch(stream::iter(ranges).map(watch).boxed()).await?;

        loop {
            let response = select! {
                response = responses.try_next() => response?.unwrap_or_default(),
                status = self.interrupted(true) => return Err(status),
            };
            match (response.created, response.canceled) {
                (true, true) => return Err(Status::resource_exhausted(response.cancel_reason)),
                (true, false) => {}
                (false, _) => {
                    return Ok(response
                        .events
                        .first()
                        .and_then(|it| it.kv.as_ref())
                        .map_or(0, |it| it.mod_revision));
                }
            }
        }
    }

    pub(super) async fn proclaim(&self, request: ProclaimRequest) -> Answer<ProclaimResponse> {
        let leader = request.leader.filter(|it| it.rev > 0).ok_or_else(leader_missing)?;
        let put = PutRequest { ignore_lease: true, ..PutRequest::of(leader.key.clone(), request.value) };

        let done = self.while_there(&leader, put).await?;
        if done.succeeded {
            Ok(ProclaimResponse { header: done.header })
        } else {
            Err(Status::unknown("election: not leader"))
        }
    }

    pub(super) async fn resign(&self, request: ResignRequest) -> Answer<ResignResponse> {
        let leader = request.leader.ok_or_else(leader_missing)?;
        Ok(ResignResponse {
            header: self.while_there(&leader, DeleteRangeRequest::of(leader.key.clone())).await?.header,
        })
    }

    pub(super) async fn leader(&self, request: LeaderRequest) -> Answer<LeaderResponse> {
        let read = self.txn(TxnRequest::of(RangeRequest::holder(&request.name))).await?;
        let kv = read.found().cloned().ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(LeaderResponse { header: read.header, kv: Some(kv) })
    }

    pub(super) async fn observe(
        self: Arc<Self>,
        request: LeaderRequest,
    ) -> Answer<BoxStream<LeaderResponse>> {
        self.has_level().await?;
        let observer =
            Observer { etcd: self, holder: RangeRequest::holder(&request.name), seen: 0, told: None };
        Ok(stream::try_unfold(observer, |mut it| async move { Ok(Some((it.next().await?, it))) }).boxed())
    }
}

fn leader_missing() -> Status {
    Status::unknown("\"leader\" field must be provided")
}

/// Reads the leader at each revision in which a contender has changed, so that no value is skipped.
struct Observer {
    etcd: Arc<Etcd>,
    holder: RangeRequest,
    /// The revision that was read last; 0 = the newest one is next.
    seen: i64,
    /// The leader's key as the client was last told.
    told: Option<KeyValue>,
}

impl Observer {
    async fn next(&mut self) -> Answer<LeaderResponse> {
        loop {
            let revision = match std::mem::take(&mut self.seen) {
                0 => 0,
                seen => self.etcd.next_change(vec![self.holder.clone()], seen).await?,
            };
            let read =
                match self.etcd.txn(TxnRequest::of(RangeRequest { revision, ..self.holder.clone() })).await {
                    Err(status) if status.message() == KeyError::Compacted.text() => continue,
                    read => read?,
                };

            self.seen = if revision == 0 { read.header.unwrap_or_default().revision } else { revision };
            if read.found().is_some() && read.found() != self.told.as_ref() {
                self.told = read.found().cloned();
                return Ok(LeaderResponse { header: self.etcd.header(self.seen), kv: self.told.clone() });
            }
        }
    }
}
