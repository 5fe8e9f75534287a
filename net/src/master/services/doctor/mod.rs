//! The service `quorate.v2.Doctor`: what is wrong with the cluster, as this master sees it.

mod collections;
mod findings;
mod grants;
mod masters;
mod work;

use super::OverviewService;
use crate::shared::{
    limits::CALL_TIMEOUT,
    rt::{timeout, wall_ms},
};
use findings::Findings;
use futures::future::{join, join_all};
use masters::Master;
use quorate_proto::{
    v1 as pb,
    v2::{self, doctor_client::DoctorClient, doctor_server::Doctor},
};
use tonic::{Request, Response, Status};

impl OverviewService {
    async fn visit(&self, member: pb::Member) -> Master {
        let (report, clock_off_ms) = join(self.report(member.clone()), self.clock_off_ms(&member)).await;
        Master { member, report, clock_off_ms }
    }

    /// How far a master's clock is outside of the time that the question takes. So a slow answer is no wrong clock.
    async fn clock_off_ms(&self, member: &pb::Member) -> Option<u64> {
        if member.id == self.api.node.identity().node.0 {
            return Some(0);
        }
        let mut peer = DoctorClient::new(self.peers.get(&member.peer_address).ok()?);
        let mut request = v2::ExamineRequest::default();
        request.clock_only = true;

        let asked_ms = wall_ms();
        let its_ms = timeout(CALL_TIMEOUT, peer.examine(request)).await?.ok()?.get_ref().wall_ms;
        Some(asked_ms.saturating_sub(its_ms).max(its_ms.saturating_sub(wall_ms())))
    }
}

#[tonic::async_trait]
impl Doctor for OverviewService {
    async fn examine(
        &self,
        request: Request<v2::ExamineRequest>,
    ) -> Result<Response<v2::Examination>, Status> {
        let api = self.api.of(&request);
        let (_, known) = api.ask(pb::ListMembersRequest { stale: true }).await?;
        let mut answer = v2::Examination::default();
        answer.node = api.node.identity().node.0;

        if !request.get_ref().clock_only {
            let all = join_all(known.members.into_iter().map(|member| self.visit(member))).await;
            let mut findings = Findings::default();
            masters::examine(&mut findings, &all, answer.node, wall_ms());
            grants::examine(&mut findings, &api.access(), api.caller());
            if masters::has_leader(&all) {
                work::examine(&mut findings, &api, request.get_ref(), masters::longest_uptime_ms(&all))
                    .await?;
            } else {
                findings.skip("backups, executors, services, ticks and migrations", "there is no leader");
            }

            findings.all.sort_by_key(|finding| -finding.severity);
            answer.findings = findings.all;
            answer.unchecked = findings.unchecked;
            answer.spare_voters = masters::spare_voters(&all).unwrap_or(0) as u32;
            answer
                .masters
                .extend(all.into_iter().filter(|it| it.report.status.is_some()).map(|it| it.member));
        }

        answer.wall_ms = wall_ms();
        Ok(Response::new(answer))
    }
}
