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
use quorate_core::{
    state::{Area, Mode},
    types::NodeId,
};
use quorate_proto::{
    message,
    v1::{self as pb, overview_client::OverviewClient, overview_server::Overview},
    v2,
};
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

impl OverviewService {
    async fn activity(&self, node: NodeId, address: &str) -> Option<v2::MasterActivity> {
        if node == self.api.node.identity().node {
            return Some(message!(v2::MasterActivity {
                node: node.0,
                samples: self.api.node.work().samples()
            }));
        }

        let mut peer = v2::overview_client::OverviewClient::new(self.peers.get(address).ok()?);
        let reply =
            timeout(CALL_TIMEOUT, peer.get_load(message!(v2::GetLoadRequest { alone: true }))).await?;
        reply.ok()?.into_inner().masters.pop()
    }
}

#[tonic::async_trait]
impl v2::overview_server::Overview for OverviewService {
    async fn get_load(
        &self,
        request: Request<v2::GetLoadRequest>,
    ) -> Result<Response<v2::ClusterLoad>, Status> {
        let api = self.api.of(&request);
        let alone = request.get_ref().alone;
        let mut members = api.node.members();
        members.retain(|node, _| !alone || *node == api.node.identity().node);

        let masters =
            join_all(Vec::from_iter(members.iter().map(|(node, it)| self.activity(*node, &it.peer)))).await;
        let mut load = message!(v2::ClusterLoad { masters: masters.into_iter().flatten().collect() });

        if !alone && let Ok(snapshot) = api.node.snapshot().await {
            let state = snapshot.state;
            load.last_backup_wall_ms = state.last_backup_ms().unwrap_or(0);
            if state.access().rights(api.caller()).and_then(|it| it.area(Mode::Read, Area::Executors)).is_ok()
            {
                load.capacity = state.capacity();
            }
        }
        Ok(Response::new(load))
    }
}
