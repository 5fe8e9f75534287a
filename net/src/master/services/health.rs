//! gRPC's health service: whether a master is ready, for load balancers and probes.

use super::BoxStream;
use crate::{
    master::driver::NodeHandle,
    shared::{
        limits::{HEALTH_PERIOD, STREAM_QUEUE},
        rt::{self, mpsc, select},
    },
};
use futures::StreamExt;
use quorate_proto::{
    health::{
        HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus, health_server::Health,
    },
    v1::{
        self as pb, client_reply::Body as Reply, client_request::Body as Ask, cluster_server,
        collections_server, configuration_server, feeds_server, fleet_server, jobs_server,
        key_value_store_server, participants_server, requests_server, segments_server, sessions_server,
        sources_server, tenants_server, timestamps_server, workers_server,
    },
};
use tonic::{Request, Response, Status};

/// The names that can be asked for: the whole server, and each service of the client port.
const SERVICES: [&str; 18] = [
    "",
    cluster_server::SERVICE_NAME,
    collections_server::SERVICE_NAME,
    fleet_server::SERVICE_NAME,
    jobs_server::SERVICE_NAME,
    key_value_store_server::SERVICE_NAME,
    requests_server::SERVICE_NAME,
    segments_server::SERVICE_NAME,
    sessions_server::SERVICE_NAME,
    timestamps_server::SERVICE_NAME,
    participants_server::SERVICE_NAME,
    sources_server::SERVICE_NAME,
    workers_server::SERVICE_NAME,
    feeds_server::SERVICE_NAME,
    tenants_server::SERVICE_NAME,
    pb::users_server::SERVICE_NAME,
    pb::overview_server::SERVICE_NAME,
    configuration_server::SERVICE_NAME,
];

/// Whether a master knows a leader and takes part in the cluster, and so can answer any request.
#[must_use]
pub fn is_ready(status: &pb::StatusReply) -> bool {
    status.leader != 0 && !matches!(status.role(), pb::Role::NoVote | pb::Role::Unspecified)
}

/// The service on the client port.
#[derive(Clone, Debug)]
pub(crate) struct HealthService {
    node: NodeHandle,
}

impl HealthService {
    pub(crate) const fn new(node: NodeHandle) -> Self {
        Self { node }
    }

    async fn serving_status(&self) -> ServingStatus {
        let ask = pb::ClientRequest { body: Some(Ask::Status(pb::StatusRequest {})) };
        match self.node.request(ask).await.map(|reply| reply.body) {
            Ok(Some(Reply::Status(status))) if is_ready(&status) => ServingStatus::Serving,
            _ => ServingStatus::NotServing,
        }
    }

    /// Sends each change of the serving status, until the client is gone or the node has stopped.
    async fn watch(self, known: bool, answers: mpsc::Sender<Result<HealthCheckResponse, Status>>) {
        let mut last = None;
        loop {
            let now = if known { self.serving_status().await } else { ServingStatus::ServiceUnknown };
            if last.replace(now) != Some(now) && answers.send(Ok(response(now))).await.is_err() {
                return;
            }

            select! {
                biased;
                () = answers.closed() => return,
                () = self.node.stopped() => return,
                () = rt::sleep(HEALTH_PERIOD) => {}
            }
        }
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for HealthService {
    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let service = request.into_inner().service;
        if !SERVICES.contains(&service.as_str()) {
            return Err(Status::not_found(format!(
                "service is {service:?}: leave it empty, or name one of {}",
                SERVICES[1..].join(", ")
            )));
        }
        Ok(Response::new(response(self.serving_status().await)))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let known = SERVICES.contains(&request.into_inner().service.as_str());
        let (answers, stream) = mpsc::channel(STREAM_QUEUE);
        rt::spawn(self.clone().watch(known, answers));
        Ok(Response::new(rt::stream_of(stream).boxed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_is_ready_when_it_knows_a_leader_and_takes_part() {
        let status =
            |leader, role: pb::Role| pb::StatusReply { leader, role: role.into(), ..Default::default() };
        for (leader, role, ready) in [
            (1, pb::Role::Leader, true),
            (1, pb::Role::Follower, true),
            (0, pb::Role::Follower, false),
            (0, pb::Role::PreCandidate, false),
            (1, pb::Role::NoVote, false),
        ] {
            assert_eq!(is_ready(&status(leader, role)), ready, "{leader} {role:?}");
        }
    }
}
