//! How an executor reaches the masters.

use crate::errors::refusal;
use quorate_proto::{v1 as pb, v2};
use std::time::Duration;

/// The connection to the masters.
pub trait MasterLink: Send + Sync + 'static {
    /// Sends a request to any master. `None`: no answer within the time, or no master could be reached.
    fn request(
        &self,
        request: pb::ClientRequest,
        timeout: Duration,
    ) -> impl Future<Output = Option<pb::ClientReply>> + Send;

    /// Like [`request`](Self::request), for a request of `quorate.v2`. The reply must have its tail.
    ///
    /// The default sends the request of `quorate.v1` that does the same. The masters then do not learn the executor's feature
    /// level, and give it no task of a job with the options of level 10.
    fn request_added(
        &self,
        request: v2::Request,
        timeout: Duration,
    ) -> impl Future<Output = Option<v2::Reply>> + Send {
        async move {
            let refused = match request.to_released() {
                Ok(Some(released)) => return self.request(released, timeout).await.map(Into::into),
                Ok(None) => {
                    refusal(pb::RefusalCode::Invalid, "this link to the masters knows only quorate.v1")
                }
                Err(refused) => refused,
            };

            Some(pb::ClientReply { index: 0, body: Some(pb::client_reply::Body::Refusal(refused)) }.into())
        }
    }

    /// The masters' names, for the log.
    fn names(&self) -> String {
        "the masters".to_owned()
    }
}

impl MasterLink for crate::Client {
    async fn request(&self, request: pb::ClientRequest, timeout: Duration) -> Option<pb::ClientReply> {
        Self::request(self, request, timeout).await
    }

    async fn request_added(&self, request: v2::Request, timeout: Duration) -> Option<v2::Reply> {
        self.request_with_tail(request.into(), timeout).await
    }
}
