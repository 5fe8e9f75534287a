//! Runs a master until it is told to stop. It then hands its leadership over, and answers its open calls.

use super::{Failures, RunningNode, ServerError, panicked};
use crate::shared::{
    limits::{HAND_OVER, HAND_OVER_PAUSE, SLOW_HAND_OVER},
    rt::{self, Instant, select},
};
use quorate_proto::v1::{self as pb, RefusalCode, client_reply::Body as Reply, client_request::Body as Ask};

impl RunningNode {
    /// Runs until `shutdown` resolves, or the node stops for good.
    ///
    /// # Errors
    /// Why the node stopped.
    pub async fn run(self, shutdown: impl Future<Output = ()> + Send) -> Result<(), ServerError> {
        self.run_to_end(shutdown).await.cause.map_or(Ok(()), Err)
    }

    /// Like [`run`](Self::run), but returns every failure.
    pub async fn run_to_end(mut self, shutdown: impl Future<Output = ()> + Send) -> Failures {
        let mut failures = select! {
            biased;
            () = shutdown => {
                tracing::info!("ends as asked");
                self.hand_over().await;
                self.port.drain.run().await;
                Failures { cause: None, others: self.stop_parts().await }
            }
            stopped = &mut self.driver => {
                let mut failures = Failures::from(stopped.map_or(ServerError::Panicked, ServerError::Stopped));
                failures.others.extend(self.finish_tape().await);
                // The other parts are only polled, not awaited: their disk may hang.
                for (part, finished) in &mut self.disk_users {
                    let has_panicked = finished.try_recv() == Err(rt::oneshot::error::TryRecvError::Closed);
                    failures.others.extend(has_panicked.then(|| panicked(part)));
                }
                failures
            }
        };

        if let Some(metastore) = self.metastore.take() {
            failures.others.extend(metastore.close().await.err().map(|why| format!("metastore: {why}")));
        }
        failures
    }

    /// If this master leads, passes the leadership to another one, so that stopping it causes no election. If a voter does not take
    /// over in time, asks another. Returns when another master leads, when none can, or after [`HAND_OVER`].
    pub async fn hand_over(&self) {
        let node = &self.handle();
        let ask = |body| node.request(pb::ClientRequest { body: Some(body) });
        let leads = async || match ask(Ask::GetLeader(pb::GetLeaderRequest {})).await.map(|reply| reply.body)
        {
            Ok(Some(Reply::GetLeader(it))) => it.leader == node.identity().node.0,
            _ => false,
        };

        // Two syncs for the successor to catch up, two for its election, and two for the last proposals.
        let until = Instant::now() + HAND_OVER + SLOW_HAND_OVER.min(6 * node.work().last_sync());
        let request = pb::TransferLeaderRequest { to: 0, from: node.identity().node.0 };
        while leads().await {
            let left = until.saturating_duration_since(Instant::now());
            let asked = rt::timeout(left, ask(Ask::TransferLeader(request))).await;
            match asked.map(|it| it.map(|reply| reply.body)) {
                Some(Ok(Some(Reply::TransferLeader(it)))) => {
                    tracing::info!(leader = it.leader, "another master leads");
                    return self.answer_proposals(until).await;
                }
                Some(Err(refusal)) if refusal.code() == RefusalCode::Unavailable => {
                    tracing::debug!(why = refusal.message, "nobody leads in its place yet");
                }
                Some(Err(refusal)) => {
                    return tracing::info!(why = refusal.message, "it hands over to nobody");
                }
                Some(Ok(_)) | None => return tracing::warn!("nobody leads in its place"),
            }
            rt::sleep(HAND_OVER_PAUSE).await;
        }
    }

    /// Waits until the changes that this master has proposed are answered. Other masters may have forwarded them, and could not
    /// learn their outcome once this one is gone.
    async fn answer_proposals(&self, until: Instant) {
        let node = self.handle();
        while rt::lock(&node.view().gauges).pending > 0 && Instant::now() < until {
            rt::sleep(HAND_OVER_PAUSE).await;
        }
    }
}
