//! The service for executors: registration, and leases kept by a stream of heartbeats.

use super::{Api, BoxStream, unary};
use crate::shared::limits::HEARTBEATS_PER_STREAM;
use futures::{StreamExt, future};
use quorate_core::throttle::Traffic;
use quorate_proto::v1::{self as pb, fleet_server::Fleet};
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Fleet for Api {
    type HeartbeatStream = BoxStream<pb::HeartbeatReply>;

    unary!(register, pb::RegisterExecutorRequest);
    unary!(deregister, pb::DeregisterExecutorRequest);
    unary!(list, pb::ListExecutorsRequest);
    unary!(get, pb::GetExecutorRequest);
    unary!(drain, pb::DrainExecutorRequest);
    unary!(remove, pb::RemoveExecutorRequest);

    async fn heartbeat(
        &self,
        request: Request<Streaming<pb::HeartbeatRequest>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        let api = self.of(&request);
        let replies = request
            .into_inner()
            .map(move |heartbeat| api.clone().ask_in_turn(heartbeat, Traffic::KeepAlive))
            .buffer_unordered(HEARTBEATS_PER_STREAM);
        Ok(Response::new(up_to_first_error(replies).boxed()))
    }
}

/// Ends a stream after its first error.
pub(super) fn up_to_first_error<T: Send + 'static>(
    replies: impl futures::Stream<Item = Result<T, Status>> + Send + 'static,
) -> impl futures::Stream<Item = Result<T, Status>> + Send + 'static {
    replies.scan(false, |ended, reply| {
        let was_ended = std::mem::replace(ended, reply.is_err());
        future::ready((!was_ended).then_some(reply))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, stream};

    #[test]
    fn a_stream_of_replies_ends_after_the_first_error() {
        let replies = stream::iter([Ok(1), Ok(2), Err(Status::aborted("stale")), Ok(3)]);
        let seen: Vec<_> = up_to_first_error(replies).collect().now_or_never().expect("nothing to wait for");
        assert_eq!(seen.len(), 3);
        assert!(seen[2].is_err());
    }
}
