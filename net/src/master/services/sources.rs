//! The services of a data migration: for its operators, and for its workers.

use super::{Api, unary};
use crate::{master::messages::Asked, shared::progress};
use quorate_proto::{
    v1::{self as pb, sources_server::Sources, workers_server::Workers},
    v2,
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Sources for Api {
    unary!(change, pb::ChangeSourcesRequest);
    unary!(list, pb::ListSourcesRequest);
    unary!(list_workers, pb::ListWorkersRequest);
}

#[tonic::async_trait]
impl v2::sources_server::Sources for Api {
    async fn list(
        &self,
        request: Request<pb::ListSourcesRequest>,
    ) -> Result<Response<v2::ListSourcesReply>, Status> {
        let answer = self.answer_with_tail::<pb::ListSourcesRequest>(request.map(Asked::v1)).await?;

        Ok(answer.map(|(pb::ListSourcesReply { sources, more }, tail)| {
            let subtasks = sources.iter().flat_map(|status| &status.subtasks);

            let mut reply = v2::ListSourcesReply::default();
            reply.progress = subtasks.filter_map(|subtask| progress::of_subtask(subtask, &tail)).collect();
            reply.sources = sources;
            reply.more = more;
            reply
        }))
    }

    async fn skip(
        &self,
        request: Request<v2::SkipRequest>,
    ) -> Result<Response<pb::ChangeSourcesReply>, Status> {
        let answer = self.answer_with_tail::<pb::ChangeSourcesRequest>(request.map(Asked::v2)).await?;
        Ok(answer.map(|(reply, _)| reply))
    }
}

#[tonic::async_trait]
impl Workers for Api {
    unary!(register, pb::RegisterWorkerRequest);
    unary!(heartbeat, pb::WorkerHeartbeatRequest);
    unary!(leave, pb::LeaveWorkerRequest);
}
