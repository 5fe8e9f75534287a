//! Leases of keys, and the side of their holder.

use super::{Client, ClientError, outages::RETRY};
use crate::{
    clock,
    rt::{Duration, Instant, sleep_until, timeout},
};
use bytes::Bytes;
use quorate_base::{lease::LeaseDeadline, types::Time};
use quorate_proto::{
    calls::Call,
    etcd::{
        LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
        LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, lease_client::LeaseClient,
    },
    v1 as pb,
};

/// Why a lease or a lock is not held, or not any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The lease with this id has ended.
    #[error("there is no lease {0:016x}: it has expired, or was revoked")]
    LeaseGone(i64),
    /// No master has renewed the lease with this id, so it may end at any moment.
    #[error("lease {0:016x} could not be renewed in time")]
    NotRenewed(i64),
    /// Somebody has deleted this key, which held the lock.
    #[error("{} was deleted: the lock is lost", String::from_utf8_lossy(.0))]
    KeyDeleted(Bytes),
}

/// The time for which a holder relies on a lease. The last tenth is a margin for clock drift, and for the holder to stop its work.
fn safe_time(seconds: i64) -> Duration {
    Duration::from_secs(seconds.unsigned_abs()) / 10 * 9
}

/// A lease, as its last grant or renewal has left it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) id: i64,
    /// 0 if it has ended.
    pub(super) seconds: i64,
    /// When that request was sent.
    pub(super) sent: Instant,
    /// It does not end before this time of [`clock::time`], if the clocks drift apart by 1 % at most.
    pub(super) until: Time,
}

impl Client {
    /// The ids of all leases. It works with a real etcd as well.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn leases(&self) -> Result<Vec<i64>, ClientError> {
        let list = |channel| async {
            LeaseClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .lease_leases(LeaseLeasesRequest {})
                .await
        };
        Ok(self.call_etcd(list).await?.leases.into_iter().map(|lease| lease.id).collect())
    }

    /// The time to live of a lease, which is -1 if it has ended, and its keys if the request asks for them. It works with a real
    /// etcd as well.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn lease(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, ClientError> {
        let show = |channel| async {
            LeaseClient::new(channel).max_decoding_message_size(usize::MAX).lease_time_to_live(request).await
        };
        self.call_etcd(show).await
    }

    /// Keeps renewing a lease that is known to last `seconds` from `since`. Returns only when the lease is gone, or may end at any
    /// moment.
    pub async fn keep_lease(&self, id: i64, since: Instant, seconds: i64) -> LockError {
        self.keep_renewing(id, since, seconds, drop).await
    }

    /// The same; `renewed` hears each new [`Lease::until`].
    pub(super) async fn keep_renewing(
        &self,
        id: i64,
        since: Instant,
        seconds: i64,
        renewed: impl Fn(Time),
    ) -> LockError {
        let mut deadline = LeaseDeadline::new(since, safe_time(seconds));

        loop {
            let sent = Instant::now();
            // After a stall of this process, nothing else may run first.
            if !deadline.holds(sent) {
                return LockError::NotRenewed(id);
            }

            let renewal = self.renew_lease(id);

            let next = match timeout(deadline.end().saturating_duration_since(sent), renewal).await {
                Some(Ok(Lease { seconds: 0, .. })) => return LockError::LeaseGone(id),
                Some(Ok(Lease { seconds: ttl, until, .. })) => {
                    deadline = LeaseDeadline::new(sent, safe_time(ttl));
                    renewed(until);
                    sent + safe_time(ttl) / 3
                }
                Some(Err(error)) if !error.retryable() => return error.into(),
                Some(Err(_)) => deadline.end().min(sent + RETRY),
                None => return LockError::NotRenewed(id),
            };
            sleep_until(next).await;
        }
    }

    pub(super) async fn grant_lease(&self, ttl: i64) -> Result<Lease, ClientError> {
        self.ask_for_lease(pb::KeysRequest::from(LeaseGrantRequest { ttl, id: 0 }).once()).await
    }

    pub(super) async fn renew_lease(&self, id: i64) -> Result<Lease, ClientError> {
        let renewed = self.ask_for_lease(pb::KeysRequest::from(LeaseKeepAliveRequest { id })).await?;
        Ok(Lease { id, ..renewed })
    }

    /// If this fails, the lease expires by itself.
    pub(super) async fn revoke_lease(&self, id: i64) {
        drop(self.call(pb::KeysRequest::from(LeaseRevokeRequest { id }).once()).await);
    }

    async fn ask_for_lease(&self, request: impl Call<Reply = pb::KeysReply>) -> Result<Lease, ClientError> {
        let sent = Instant::now();
        let begun = clock::time();
        let lease = self.call(request).await?.into_lease();

        let until = begun + Duration::from_secs(lease.ttl.unsigned_abs()) / 100 * 99;
        Ok(Lease { id: lease.id, seconds: lease.ttl, sent, until })
    }
}
