//! Keep-alives, in [batches](super::batches).

use super::{
    Answer, Etcd, Repeat,
    batches::{self, Batch},
};
use futures::future::join_all;
use quorate_core::{level::SHARED_RENEWALS_LEVEL, limits::RENEWED_LEASES};
use quorate_proto::{
    etcd::{LeaseKeepAliveRequest, LeaseKeepAliveResponse},
    v1::{self as pb, keys_reply},
};
use std::sync::Arc;

impl Etcd {
    /// Renews a lease, together with others if it can.
    pub(super) async fn renew_lease(self: &Arc<Self>, id: i64) -> Answer<LeaseKeepAliveResponse> {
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
