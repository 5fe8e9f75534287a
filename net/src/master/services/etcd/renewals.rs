//! Keep-alives that reach a master together share one request, and so one entry of the log. None waits for others to come.

use super::{Answer, Etcd, Repeat};
use crate::shared::rt::{self, lock, oneshot};
use futures::future::join_all;
use quorate_core::{level::SHARED_RENEWALS_LEVEL, limits::RENEWED_LEASES};
use quorate_proto::{
    etcd::{LeaseKeepAliveRequest, LeaseKeepAliveResponse},
    v1::{self as pb, keys_reply},
};
use std::{
    collections::BTreeMap,
    iter,
    sync::{Arc, Mutex},
};
use tonic::Code;

/// The part of a caller that decides its rights.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Login {
    user: String,
    password_since: u64,
    is_master: bool,
}

impl Login {
    fn of(caller: &pb::Caller) -> Self {
        Self { user: caller.user.clone(), password_since: caller.password_since, is_master: caller.master }
    }
}

/// One keep-alive in a batch. If it is dropped without an answer, it is sent by itself.
#[derive(Debug)]
struct Renewal {
    id: i64,
    answer: oneshot::Sender<Answer<LeaseKeepAliveResponse>>,
}

/// The keep-alives that are about to be sent, by their callers. Each stream bounds its own.
#[derive(Debug, Default)]
pub(super) struct Batches(Mutex<BTreeMap<Login, Vec<Renewal>>>);

impl Etcd {
    /// Renews a lease, together with others if it can.
    pub(super) async fn renew_lease(self: &Arc<Self>, id: i64) -> Answer<LeaseKeepAliveResponse> {
        if self.standing().level >= SHARED_RENEWALS_LEVEL
            && let Ok(answer) = self.join_batch(id).await
        {
            return answer;
        }

        // Boxed, so that the future of each keep-alive stays small.
        let reply = Box::pin(self.call(LeaseKeepAliveRequest { id }, Repeat::Harmless)).await?;
        Ok(LeaseKeepAliveResponse { header: self.header(reply.revision), id, ttl: reply.into_lease().ttl })
    }

    /// Adds a keep-alive to its caller's batch. The first one starts the task that sends the batch.
    fn join_batch(self: &Arc<Self>, id: i64) -> oneshot::Receiver<Answer<LeaseKeepAliveResponse>> {
        let (answer, answered) = oneshot::channel();
        let mut batches = lock(&self.shared.renewals.0);
        let batch = batches.entry(Login::of(self.api.caller())).or_default();

        if batch.is_empty() {
            rt::spawn(Arc::clone(self).send_batch());
        }
        batch.push(Renewal { id, answer });
        answered
    }

    async fn send_batch(self: Arc<Self>) {
        // The streams that have something to read add their keep-alives first.
        rt::yield_now().await;
        let batch = lock(&self.shared.renewals.0).remove(&Login::of(self.api.caller())).unwrap_or_default();

        let mut renewals = batch.into_iter();
        let parts = iter::from_fn(|| {
            Some(Vec::from_iter(renewals.by_ref().take(RENEWED_LEASES))).filter(|part| part.len() > 1)
        });
        join_all(parts.map(|part| self.renew_together(part))).await;
    }

    async fn renew_together(&self, renewals: Vec<Renewal>) {
        let request = pb::RenewLeases { ids: renewals.iter().map(|renewal| renewal.id).collect() };

        match self.call(request, Repeat::Harmless).await {
            Ok(pb::KeysReply { revision, answer: Some(keys_reply::Answer::Renewed(renewed)), .. }) => {
                let header = self.header(revision);
                for (Renewal { id, answer }, ttl) in renewals.into_iter().zip(renewed.ttls) {
                    _ = answer.send(Ok(LeaseKeepAliveResponse { header, id, ttl }));
                }
            }
            Err(status) if status.code() == Code::Unavailable => {
                renewals.into_iter().for_each(|renewal| _ = renewal.answer.send(Err(status.clone())));
            }
            // The refusal may concern only one of them, such as a lease that the caller has no right to.
            Ok(_) | Err(_) => drop(renewals),
        }
    }
}
