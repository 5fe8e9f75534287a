//! The service `quorate.v2.Doctor`. It gathers evidence, which the rules in `quorate_core::doctor` judge.
//!
//! Only the leader knows what the others have synced, so every master passes the request on to it if any path leads there.

mod executors;
mod masters;
mod work;

use super::{OverviewService, refuse};
use crate::{
    errors::status_of,
    shared::{
        limits::DOCTOR_FORWARD,
        rt::{timeout, wall_ms},
    },
};
use futures::future::{join, join4};
use quorate_core::{
    doctor::{self, Evidence},
    types::NodeId,
};
use quorate_proto::{
    message,
    v1::{self as pb, RefusalCode},
    v2::{self, doctor_server::Doctor, evidence_client::EvidenceClient, evidence_server},
};
use tonic::{Request, Response, Status};

impl OverviewService {
    fn leads(&self) -> bool {
        self.api.node.leader() == Some(self.api.node.identity().node)
    }

    async fn gather(&self) -> Result<Evidence, Status> {
        let (_, known) = self.api.as_master().ask(pb::ListMembersRequest { stale: true }).await?;
        let mut evidence = Evidence::default();
        evidence.node = self.api.node.identity().node.0;
        evidence.has_tls = self.security.clients.is_some();

        let visits = self.visit_all(known.members);
        if self.leads() {
            let queries = join(work::ask(&self.api), work::application_cannot_start(&self.api));
            let (replication, answers);
            (evidence.masters, replication, evidence.executors, answers) =
                join4(visits, self.await_sync(), self.call_executors(), queries).await;
            ((evidence.ticks, evidence.sources), evidence.application_cannot_start) = answers;
            replication.add_to(&mut evidence);
        } else {
            evidence.masters = visits.await;
        }

        evidence.wall_ms = wall_ms();
        Ok(evidence)
    }

    /// Fails if this master serves nothing although the cluster works, so that the client asks another.
    async fn judge(
        &self,
        mut evidence: Evidence,
        request: &v2::ForwardedExamination,
    ) -> Result<v2::Examination, Status> {
        let state = match self.api.node.snapshot().await {
            Ok(snapshot) => Some(snapshot.state),
            Err(refused) if evidence.has_leader() => return Err(status_of(&refused)),
            Err(_) => None,
        };

        for alarm in state.iter().flat_map(|it| it.alarms()).filter(|it| it.kind() == pb::AlarmKind::Space) {
            evidence
                .masters
                .iter_mut()
                .filter(|it| it.member.id == alarm.node)
                .for_each(|it| it.is_full = true);
        }

        let caller = request.caller.clone().unwrap_or_default();
        let options = request.request.unwrap_or_default();
        Ok(doctor::examine(&evidence, &self.api.access(), state.as_ref(), &caller, &options))
    }

    async fn forward(&self, to: NodeId, request: v2::ForwardedExamination) -> Option<v2::Examination> {
        let address = self.api.node.members().remove(&to)?.peer;
        let mut peer = EvidenceClient::new(self.peers.get(&address).ok()?);
        Some(timeout(DOCTOR_FORWARD, peer.examine(request)).await?.ok()?.into_inner())
    }

    /// Asks the leader that this master knows, if that is another one.
    async fn ask_leader(&self, request: &v2::ForwardedExamination) -> Option<v2::Examination> {
        let leader = self.api.node.leader().filter(|_| !self.leads())?;
        let mut request = request.clone();
        request.may_forward = false;
        self.forward(leader, request).await
    }

    async fn examine_for_client(&self, request: v2::ForwardedExamination) -> Result<v2::Examination, Status> {
        if let Some(examination) = self.ask_leader(&request).await {
            return Ok(examination);
        }

        // A master that is cut off from the leader may still reach one of its followers.
        let evidence = self.gather().await?;
        let statuses = evidence.masters.iter().filter_map(|it| it.report.status.as_ref());
        let follower =
            statuses.filter(|it| it.leader != 0 && it.node != evidence.node).max_by_key(|it| it.term);

        if let Some(follower) = follower.filter(|_| !self.leads() && self.api.node.leader().is_none())
            && let Some(examination) = self.forward(NodeId(follower.node), request.clone()).await
        {
            return Ok(examination);
        }
        self.judge(evidence, &request).await
    }
}

#[tonic::async_trait]
impl Doctor for OverviewService {
    async fn examine(
        &self,
        request: Request<v2::ExamineRequest>,
    ) -> Result<Response<v2::Examination>, Status> {
        let mut answer = v2::Examination::default();

        if !request.get_ref().clock_only {
            let caller = Some(self.api.of(&request).caller().clone());
            let request = Some(request.into_inner());
            let forwarded =
                message!(v2::ForwardedExamination { request: request, caller: caller, may_forward: true });
            answer = Box::pin(self.examine_for_client(forwarded)).await?;
        }

        answer.node = self.api.node.identity().node.0;
        answer.wall_ms = wall_ms();
        Ok(Response::new(answer))
    }
}

#[tonic::async_trait]
impl evidence_server::Evidence for OverviewService {
    async fn observe(&self, _: Request<v2::ObserveRequest>) -> Result<Response<v2::Observation>, Status> {
        Ok(Response::new(self.observe_self().await))
    }

    async fn examine(
        &self,
        request: Request<v2::ForwardedExamination>,
    ) -> Result<Response<v2::Examination>, Status> {
        let request = request.into_inner();
        if self.leads() {
            return Ok(Response::new(self.judge(self.gather().await?, &request).await?));
        }

        let forwarded = if request.may_forward { self.ask_leader(&request).await } else { None };
        forwarded
            .map(Response::new)
            .ok_or_else(|| refuse(RefusalCode::Unavailable, "this master does not lead"))
    }
}
