//! Leases of keys, and locks that are held with one. Locks contend with etcd's clients that use the same name.

use super::{Client, ClientError};
use crate::rt::{Duration, Instant, select, sleep, sleep_until, timeout};
use bytes::Bytes;
use futures::TryStreamExt as _;
use quorate_base::lease::LeaseDeadline;
use quorate_proto::{
    etcd::{
        CampaignRequest, LeaderKey, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest,
        LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, WatchCreateRequest,
        lease_client::LeaseClient, watch_create_request::FilterType,
    },
    v1 as pb,
};
use std::pin::pin;

/// The pause before a failed renewal, or a failed look at a lock's key, is tried again.
const RETRY: Duration = Duration::from_secs(1);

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
        let mut deadline = LeaseDeadline::new(since, safe_time(seconds));

        loop {
            let sent = Instant::now();
            // After a stall of this process, nothing else may run first.
            if !deadline.holds(sent) {
                return LockError::NotRenewed(id);
            }

            let renewal = self.call(pb::KeysRequest::from(LeaseKeepAliveRequest { id }));

            let next = match timeout(deadline.end().saturating_duration_since(sent), renewal).await {
                Some(Ok(reply)) => match reply.into_lease().ttl {
                    0 => return LockError::LeaseGone(id),
                    ttl => {
                        deadline = LeaseDeadline::new(sent, safe_time(ttl));
                        sent + safe_time(ttl) / 3
                    }
                },
                Some(Err(error)) if !error.retryable() => return error.into(),
                Some(Err(_)) => deadline.end().min(sent + RETRY),
                None => return LockError::NotRenewed(id),
            };
            sleep_until(next).await;
        }
    }

    /// Waits for the lock `name`, runs `work` while it is held, and releases it. `value` is what others read as the holder's.
    /// If this process dies, the lock stays taken for `ttl_seconds`.
    ///
    /// `work` is dropped before the lease can end, unless this process stands still, its machine is suspended, or `work` blocks its
    /// thread. So let what it writes compare [`LeaderKey::rev`], which is higher for each later holder.
    ///
    /// Returns `None` if `stop` has resolved first. Dropping the future instead leaves the lock taken until its lease ends.
    ///
    /// # Errors
    /// The lock was not taken, or it was lost and `work` was dropped.
    pub async fn with_lock<F: Future>(
        &self,
        name: Bytes,
        value: Bytes,
        ttl_seconds: i64,
        stop: impl Future<Output = ()>,
        work: impl FnOnce(LeaderKey) -> F,
    ) -> Result<Option<F::Output>, LockError> {
        let asked = Instant::now();
        let grant = pb::KeysRequest::from(LeaseGrantRequest { ttl: ttl_seconds, id: 0 });
        let mut stop = pin!(stop);
        let lease = select! {
            biased;
            // A lease that is granted all the same has no key, and expires by itself.
            () = &mut stop => return Ok(None),
            granted = self.call(grant.once()) => granted?.into_lease(),
        };

        let hold = async {
            let held = self.campaign(CampaignRequest { name, lease: lease.id, value }).await?;
            select! {
                done = work(held.clone()) => Ok(Some(done)),
                () = self.deleted(&held) => Err(LockError::KeyDeleted(held.key.clone())),
            }
        };
        let ended = select! {
            biased;
            lost = self.keep_lease(lease.id, asked, lease.ttl) => return Err(lost),
            () = stop => Ok(None),
            ended = hold => ended,
        };

        // If the revocation fails, the lease expires by itself.
        drop(self.call(pb::KeysRequest::from(LeaseRevokeRequest { id: lease.id }).once()).await);
        ended
    }

    /// Resolves when somebody has deleted the lock's key. While the cluster is unreachable, only the lease ends the lock.
    async fn deleted(&self, held: &LeaderKey) {
        while self.watch_until_deleted(held).await.is_none() {
            sleep(RETRY).await;
        }
    }

    /// `None`: the read or the watch has failed.
    async fn watch_until_deleted(&self, held: &LeaderKey) -> Option<()> {
        let read = self.get(held.key.clone()).await.ok()?;
        if read.item.is_none_or(|item| item.create_revision != held.rev.unsigned_abs()) {
            return Some(());
        }

        let mut deletions = self.watch(WatchCreateRequest {
            key: held.key.clone(),
            start_revision: read.revision.cast_signed() + 1,
            filters: vec![FilterType::Noput.into()],
            ..Default::default()
        });
        while deletions.try_next().await.ok()??.events.is_empty() {}
        Some(())
    }
}
