//! Gathers the reports of all masters over their peer ports, because a browser reaches only one master.

use super::Api;
use crate::{
    master::{driver::Channels, security::Security},
    shared::{
        limits::CALL_TIMEOUT,
        rt::{lock, timeout},
    },
};
use futures::future::join_all;
use quorate_proto::v1::{self as pb, overview_client::OverviewClient, overview_server::Overview};
use std::sync::Arc;
use tonic::{Code, Request, Response, Status};

#[derive(Clone, Debug)]
pub(crate) struct OverviewService {
    pub(crate) api: Api,
    pub(crate) peers: Arc<Channels>,
    pub(crate) security: Arc<Security>,
}

impl OverviewService {
    async fn own(&self) -> Result<pb::MasterReport, Status> {
        let (_, mut status) = self.api.as_master().ask(pb::StatusRequest {}).await?;
        self.api.node.complete(&mut status);

        let view = self.api.node.view();
        let disk = lock(&view.gauges).disk_bytes.unwrap_or_default();
        let (streams, watches) = lock(&view.watching).watches.sizes();
        let ends = self.security.acceptors().map(|(_, it)| it.tls.ends()).min();

        Ok(pb::MasterReport {
            status: Some(status),
            disk_used_bytes: disk.used,
            disk_free_bytes: disk.free,
            disk_quota_bytes: disk.quota,
            watches: watches as u64,
            watch_streams: streams as u64,
            certificate_ends_ms: ends.map_or(0, |seconds| seconds.unsigned_abs() * 1_000),
            ..Default::default()
        })
    }

    async fn of_peer(&self, address: &str) -> Result<pb::MasterReport, Status> {
        let mut peer = OverviewClient::new(self.peers.get(address).map_err(Status::invalid_argument)?);
        let reply = timeout(CALL_TIMEOUT, peer.get(pb::OverviewRequest { alone: true })).await;
        let reply = reply.ok_or_else(|| Status::unavailable("no answer in time"))??;
        reply
            .into_inner()
            .masters
            .pop()
            .ok_or_else(|| Status::unavailable("it does not know yet that it is a member"))
    }

    pub(super) async fn report(&self, member: pb::Member) -> pb::MasterReport {
        let is_own = member.id == self.api.node.identity().node.0;
        let report = if is_own { self.own().await } else { self.of_peer(&member.peer_address).await };

        let failed = |status: Status| {
            let error = if status.code() == Code::Unimplemented {
                "it runs an older version".to_owned()
            } else {
                crate::errors::describe(&status)
            };
            pb::MasterReport { error, ..Default::default() }
        };
        pb::MasterReport { member: Some(member), ..report.unwrap_or_else(failed) }
    }
}

#[tonic::async_trait]
impl Overview for OverviewService {
    async fn get(
        &self,
        request: Request<pb::OverviewRequest>,
    ) -> Result<Response<pb::OverviewReply>, Status> {
        let api = self.api.of(&request);
        let node = self.api.node.identity().node.0;
        let (_, known) = api.ask(pb::ListMembersRequest { stale: true }).await?;

        let members =
            known.members.into_iter().filter(|member| member.id == node || !request.get_ref().alone);
        let masters = join_all(members.map(|member| self.report(member))).await;
        Ok(Response::new(pb::OverviewReply { node, masters, user: api.caller().user.clone() }))
    }
}
