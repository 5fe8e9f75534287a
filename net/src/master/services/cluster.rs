//! The service for the masters themselves.

use super::{Api, BoxStream, backup, unary};
use quorate_core::level::V2_LEVEL;
use quorate_proto::v1::{self as pb, cluster_server::Cluster};
use tonic::{Request, Response, Status, metadata::MetadataMap};

/// The header in which a caller says up to which feature level it can check a backup.
const READS_LEVEL: &str = "quorate-reads-level";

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
        let format = backup_format(request.metadata())?;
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

/// A backup counts as made only if its caller can check it, and so will keep it.
fn backup_format(headers: &MetadataMap) -> Result<backup::Format, Status> {
    let Some(value) = headers.get(READS_LEVEL) else { return Ok(backup::Format::Own { reads_level: 0 }) };

    match value.to_str().ok().and_then(|text| text.parse::<u32>().ok()) {
        Some(reads_level) => Ok(backup::Format::Own { reads_level }),
        None => Err(Status::invalid_argument(format!(
            "the header {READS_LEVEL} is {value:?}: it must be a feature level, such as {V2_LEVEL}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_counts_by_the_level_that_its_caller_names() {
        let with_level = |text: &str| {
            let mut headers = MetadataMap::new();
            headers.insert(READS_LEVEL, text.parse().unwrap());
            backup_format(&headers)
        };

        assert!(!backup_format(&MetadataMap::new()).unwrap().counts_at(10));
        for (named, level, counts) in
            [("9", 10, false), ("10", 10, true), ("10", 11, false), ("11", 10, true)]
        {
            assert_eq!(with_level(named).unwrap().counts_at(level), counts, "{named} at {level}");
        }
        assert!(with_level("ten").is_err_and(|refusal| refusal.message().contains(r#"is "ten""#)));
    }
}
