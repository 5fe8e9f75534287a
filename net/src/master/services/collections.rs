//! The services for collections, and for the segments that hold their rows.

use super::{Api, unary};
use quorate_proto::v1::{self as pb, collections_server::Collections, segments_server::Segments};

#[tonic::async_trait]
impl Collections for Api {
    unary!(create, pb::CreateCollectionRequest);
    unary!(get, pb::GetCollectionRequest);
    unary!(list, pb::ListCollectionsRequest);
    unary!(drop, pb::DropCollectionRequest);
    unary!(create_partition, pb::CreatePartitionRequest);
    unary!(get_partition, pb::GetPartitionRequest);
    unary!(list_partitions, pb::ListPartitionsRequest);
    unary!(drop_partition, pb::DropPartitionRequest);
    unary!(allocate_ids, pb::AllocateIdsRequest);
}

#[tonic::async_trait]
impl Segments for Api {
    unary!(assign, pb::AssignSegmentsRequest);
    unary!(report, pb::ReportRowsRequest);
    unary!(seal, pb::SealSegmentsRequest);
    unary!(list, pb::ListSegmentsRequest);
}
