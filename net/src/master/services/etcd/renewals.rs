//! Keep-alives, in [batches](super::batches).

use super::{
    Answer, Etcd, Repeat,
    batches::{self, Batch},
    status,
};
use crate::{
    master::services::BoxStream,
    shared::{
        limits::{KEEP_ALIVES_PER_STREAM, MOST_KEEP_ALIVES_PER_STREAM},
        rt::{OwnedSemaphorePermit, Semaphore},
    },
};
use futures::{StreamExt as _, future::join_all};
use quorate_core::{level::SHARED_RENEWALS_LEVEL, limits::RENEWED_LEASES, throttle::Traffic};
use quorate_proto::{
    etcd::{LeaseKeepAliveRequest, LeaseKeepAliveResponse},
    v1::{self as pb, keys_reply},
};
use std::sync::Arc;

impl Etcd {
    /// Answers the keep-alives of a stream in their order. Each takes a commit, so the number that may wait at once decides how
    /// many leases a client can keep when commits are slow.
    pub(super) fn renew_all(
        self: Arc<Self>,
        requests: BoxStream<LeaseKeepAliveRequest>,
    ) -> BoxStream<LeaseKeepAliveResponse> {
        let own = Arc::new(Semaphore::new(KEEP_ALIVES_PER_STREAM));

        // Only a few wait for the caller's rate at once, because a long wait is refused.
        let paced = requests.map(move |request| {
            let etcd = Arc::clone(&self);
            async move { (etcd.api.pace(Traffic::KeepAlive).await.map_err(status).and(request), etcd) }
        });

        let admitted = paced.buffered(KEEP_ALIVES_PER_STREAM).then(move |(request, etcd)| {
            let own = Arc::clone(&own);
            async move { (etcd.admit_keep_alive(own).await, request, etcd) }
        });

        // An answer keeps its permit until it is sent, so that those of a client that does not read are bounded too.
        let renewed = admitted.map(|(permit, request, etcd)| async move {
            let answer = async { etcd.renew_lease(request?.id).await };
            (answer.await, permit)
        });
        renewed.buffered(MOST_KEEP_ALIVES_PER_STREAM).map(|(answer, _permit)| answer).boxed()
    }

    /// Lets one more keep-alive of a stream wait for its answer: with a permit of the stream's own, or else with a spare one.
    async fn admit_keep_alive(&self, own: Arc<Semaphore>) -> OwnedSemaphorePermit {
        // Below that level each keep-alive is a request by itself, and so many would crowd out those of other clients.
        if own.available_permits() == 0
            && self.standing().level >= SHARED_RENEWALS_LEVEL
            && let Ok(spare) = Arc::clone(&self.shared.spare_keep_alives).try_acquire_owned()
        {
            return spare;
        }

        own.acquire_owned().await.expect("the semaphore of a stream is never closed")
    }

    /// Renews a lease, together with others if it can.
    async fn renew_lease(self: &Arc<Self>, id: i64) -> Answer<LeaseKeepAliveResponse> {
        if self.standing().level >= SHARED_RENEWALS_LEVEL
            && let Ok(answer) = self.shared.renewals.join(self, id, || Arc::clone(self).send_renewals()).await
        {
            return answer;
        }

        // Boxed, so that the future of each keep-alive stays small.
        let reply = Box::pin(self.call(LeaseKeepAliveRequest { id }, Repeat::Harmless)).await?;
        Ok(LeaseKeepAliveResponse { header: self.header(reply.revision), id, ttl: reply.into_lease().ttl })
    }

    async fn send_renewals(self: Arc<Self>) {
        let batches = self.shared.renewals.take(&self, RENEWED_LEASES).await;
        join_all(batches.into_iter().map(|batch| self.renew_together(batch))).await;
    }

    async fn renew_together(&self, (ids, waiters): Batch<i64, LeaseKeepAliveResponse>) {
        match self.call(pb::RenewLeases { ids: ids.clone() }, Repeat::Harmless).await {
            Ok(pb::KeysReply { revision, answer: Some(keys_reply::Answer::Renewed(renewed)), .. }) => {
                let header = self.header(revision);
                for ((id, waiter), ttl) in ids.into_iter().zip(waiters).zip(renewed.ttls) {
                    _ = waiter.send(Ok(LeaseKeepAliveResponse { header, id, ttl }));
                }
            }
            Ok(_) => drop(waiters),
            Err(status) => batches::fail(waiters, &status),
        }
    }
}
