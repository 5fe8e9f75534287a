//! How an executor reaches the masters.

use quorate_proto::v1 as pb;
use std::time::Duration;

/// The connection to the masters.
pub trait MasterLink: Send + Sync + 'static {
    /// Sends a request to any master. `None`: no answer within the time, or no master could be reached.
    fn request(
        &self,
        request: pb::ClientRequest,
        timeout: Duration,
    ) -> impl Future<Output = Option<pb::ClientReply>> + Send;

    /// The masters' names, for the log.
    fn names(&self) -> String {
        "the masters".to_owned()
    }
}

impl MasterLink for crate::Client {
    async fn request(&self, request: pb::ClientRequest, timeout: Duration) -> Option<pb::ClientReply> {
        Self::request(self, request, timeout).await
    }
}
