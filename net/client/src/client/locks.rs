//! Locks, which are held with a lease. They contend with etcd's clients that use the same name.

use super::{Client, ClientError, LockError, leases::Lease, outages::RETRY};
use crate::rt::{Duration, select, sleep, timeout, watch};
use bytes::Bytes;
use futures::{
    FutureExt as _, TryStreamExt as _,
    future::{BoxFuture, Fuse},
};
use quorate_base::types::Time;
use quorate_proto::{
    etcd::{CampaignRequest, LeaderKey, WatchCreateRequest, watch_create_request::FilterType},
    v1::RefusalCode,
};
use std::{fmt, pin::pin};

/// How long a contender that gives up tries to revoke its lease. It may give up because the cluster is away.
const FAREWELL: Duration = Duration::from_secs(2);

/// A lock that was won. Its lease is renewed only while [`renewed`](Self::renewed) is awaited. Dropping it leaves the lock taken
/// until the lease ends.
pub struct HeldLock {
    client: Client,
    key: LeaderKey,
    until: watch::Receiver<Time>,
    /// Renews the lease and watches the key, until the lock is lost.
    keeping: Fuse<BoxFuture<'static, LockError>>,
    lost: Option<LockError>,
}

impl fmt::Debug for HeldLock {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("HeldLock").field("key", &self.key).finish_non_exhaustive()
    }
}

impl HeldLock {
    /// The key that holds the lock. Its [`rev`](LeaderKey::rev) is higher for each later holder.
    #[must_use]
    pub fn key(&self) -> &LeaderKey {
        &self.key
    }

    /// Nobody else gets the lock before this time of `CLOCK_BOOTTIME`, unless somebody deletes the key or
    /// revokes its lease. Once that is noticed, the time is past.
    #[must_use]
    pub fn until(&self) -> Time {
        match self.lost {
            Some(LockError::KeyDeleted(_) | LockError::LeaseGone(_)) => Time::default(),
            Some(LockError::NotRenewed(_) | LockError::Client(_)) | None => *self.until.borrow(),
        }
    }

    /// Resolves when [`until`](Self::until) has moved on. The call may be canceled, and made again.
    ///
    /// # Errors
    /// The lock is lost, or only a tenth of its lease is left: the work must stop. Later calls never resolve.
    pub async fn renewed(&mut self) -> Result<(), LockError> {
        select! {
            biased;
            lost = &mut self.keeping => Err(self.lost.insert(lost).clone()),
            Ok(()) = self.until.changed() => Ok(()),
        }
    }

    /// Gives the lock up, so that the next holder begins at once.
    ///
    /// # Errors
    /// It was lost before.
    pub async fn release(self) -> Result<(), LockError> {
        drop(self.keeping);

        // A lease that could not be renewed can hardly be revoked, and is about to end.
        if matches!(self.lost, None | Some(LockError::KeyDeleted(_))) {
            self.client.revoke_lease(self.key.lease).await;
        }
        self.lost.map_or(Ok(()), Err)
    }
}

/// Whether a contender that holds nothing yet tries again after this error.
fn is_passing(error: &LockError) -> bool {
    match error {
        LockError::Client(ClientError::Refused { code: RefusalCode::NotFound, .. })
        | LockError::LeaseGone(_)
        | LockError::NotRenewed(_)
        | LockError::KeyDeleted(_) => true,
        LockError::Client(error) => error.retryable(),
    }
}

impl Client {
    /// Waits for the lock `name`. `value` is what others read as the holder's. If this process dies, the lock stays taken for
    /// `ttl_seconds`. Returns `None` if `stop` has resolved first.
    ///
    /// The wait outlasts any outage. It keeps its place in the queue for as long as its lease lives, and otherwise queues again.
    ///
    /// # Errors
    /// The first request has no answer, or one is refused.
    pub async fn take_lock(
        &self,
        name: Bytes,
        value: Bytes,
        ttl_seconds: i64,
        stop: impl Future<Output = ()>,
    ) -> Result<Option<HeldLock>, LockError> {
        let mut stop = pin!(stop);
        let mut lease = select! {
            biased;
            // A lease that is granted all the same has no key, and expires by itself.
            () = &mut stop => return Ok(None),
            granted = self.grant_lease(ttl_seconds) => granted?,
        };

        let wait = async {
            loop {
                match self.contend(name.clone(), value.clone(), lease).await {
                    Err(error) if is_passing(&error) => sleep(RETRY).await,
                    ended => return ended,
                }

                let id = lease.id;
                lease = self.until_answered(|| self.renew_lease(id)).await?;
                if lease.seconds == 0 {
                    lease = self.until_answered(|| self.grant_lease(ttl_seconds)).await?;
                }
            }
        };
        let ended = select! {
            biased;
            () = stop => Ok(None),
            won = wait => won.map(Some),
        };

        if !matches!(ended, Ok(Some(_))) {
            timeout(FAREWELL, self.revoke_lease(lease.id)).await;
        }
        ended
    }

    /// Waits for a lock for as long as this lease can be relied on.
    async fn contend(&self, name: Bytes, value: Bytes, lease: Lease) -> Result<HeldLock, LockError> {
        let (tell, until) = watch::channel(lease.until);
        let client = self.clone();
        let renewed = move |until| _ = tell.send(until);
        let mut renewing =
            async move { client.keep_renewing(lease.id, lease.sent, lease.seconds, renewed).await }.boxed();

        let key = select! {
            biased;
            lost = &mut renewing => return Err(lost),
            won = self.campaign(CampaignRequest { name, lease: lease.id, value }) => won?,
        };

        let client = self.clone();
        let held = key.clone();
        let keeping = async move {
            select! {
                biased;
                lost = renewing => lost,
                () = client.deleted(&held) => LockError::KeyDeleted(held.key.clone()),
            }
        };
        Ok(HeldLock { client: self.clone(), key, until, keeping: keeping.boxed().fuse(), lost: None })
    }

    /// Waits for a lock as [`take_lock`](Self::take_lock) does, runs `work` while it is held, and releases it.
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
        let mut stop = pin!(stop);
        let Some(mut held) = self.take_lock(name, value, ttl_seconds, &mut stop).await? else {
            return Ok(None);
        };

        let key = held.key.clone();
        let done = select! {
            biased;
            () = async { while held.renewed().await.is_ok() {} } => None,
            () = stop => None,
            done = work(key) => Some(done),
        };

        held.release().await?;
        Ok(done)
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
