//! The services of a data migration: for its operators, and for its workers.

use super::{Api, unary};
use quorate_proto::v1::{self as pb, sources_server::Sources, workers_server::Workers};

#[tonic::async_trait]
impl Sources for Api {
    unary!(change, pb::ChangeSourcesRequest);
    unary!(list, pb::ListSourcesRequest);
    unary!(list_workers, pb::ListWorkersRequest);
}

#[tonic::async_trait]
impl Workers for Api {
    unary!(register, pb::RegisterWorkerRequest);
    unary!(heartbeat, pb::WorkerHeartbeatRequest);
    unary!(leave, pb::LeaveWorkerRequest);
}
