//! The service for the masters themselves.

use super::{Api, BoxStream, backup, unary};
use quorate_core::level::V2_LEVEL;
use quorate_proto::v1::{self as pb, cluster_server::Cluster};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Cluster for Api {
    unary!(change_members, pb::ChangeMembersRequest);
    unary!(disarm_alarm, pb::DisarmAlarmRequest);
    unary!(hold_level, pb::HoldLevelRequest);
    unary!(members, pb::ListMembersRequest);
    unary!(transfer_leader, pb::TransferLeaderRequest);
    unary!(leader, pb::GetLeaderRequest);

    type SaveSnapshotStream = BoxStream<pb::SnapshotPart>;

    async fn save_snapshot(
        &self,
        request: Request<pb::SaveSnapshotRequest>,
    ) -> Result<Response<Self::SaveSnapshotStream>, Status> {
        let level =
            request.metadata().get("quorate-reads-level").and_then(|it| it.to_str().ok()?.parse().ok());
        let format = if level >= Some(V2_LEVEL) { backup::Format::Own } else { backup::Format::Unconfirmed };
        Ok(Response::new(backup::start(&self.of(&request), format).await?))
    }

    async fn status(&self, request: Request<pb::StatusRequest>) -> Result<Response<pb::StatusReply>, Status> {
        let mut response = self.answer(request).await?;
        self.node.complete(response.get_mut());
        Ok(response)
    }
}

impl pb::discovery_server::Discovery for Api {
    unary!(members, pb::ListMembersRequest);
}
