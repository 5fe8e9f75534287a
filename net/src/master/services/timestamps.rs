//! The service for timestamps.

use super::{Api, BoxStream, fleet::up_to_first_error, unary};
use crate::shared::limits::STREAM_BATCH;
use futures::StreamExt;
use quorate_core::throttle::Traffic;
use quorate_proto::v1::{self as pb, timestamps_server::Timestamps};
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Timestamps for Api {
    type AllocateManyStream = BoxStream<pb::AllocateTimestampsReply>;

    unary!(allocate, pb::AllocateTimestampsRequest);

    async fn allocate_many(
        &self,
        requests: Request<Streaming<pb::AllocateTimestampsRequest>>,
    ) -> Result<Response<Self::AllocateManyStream>, Status> {
        let api = self.of(&requests);
        let replies =
            requests.into_inner().map(move |request| api.clone().ask_in_turn(request, Traffic::Request));
        Ok(Response::new(up_to_first_error(replies.buffered(STREAM_BATCH)).boxed()))
    }
}
