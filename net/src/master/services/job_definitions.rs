//! The services `quorate.v2.Jobs`, in which a job has only ordinary fields, `JobActions`, `Fleet` and `Volumes`.
//! Each reply is one of `quorate.v1` joined with its tail.

use super::{Api, unary};
use crate::master::messages::Asked;
use quorate_proto::{
    v1 as pb,
    v2::{
        self, fleet_server::Fleet, job_actions_server::JobActions, jobs_server::Jobs, volumes_server::Volumes,
    },
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Fleet for Api {
    async fn list(
        &self,
        request: Request<pb::ListExecutorsRequest>,
    ) -> Result<Response<v2::ListExecutorsReply>, Status> {
        let answer = self.answer_with_tail::<pb::ListExecutorsRequest>(request.map(Asked::v1)).await?;
        Ok(answer.map(|(page, tail)| {
            let mut reply = v2::ListExecutorsReply::default();
            reply.page = Some(page);
            reply.lost = tail.lost;
            reply
        }))
    }

    async fn get(
        &self,
        request: Request<pb::GetExecutorRequest>,
    ) -> Result<Response<v2::ExecutorStatus>, Status> {
        let answer = self.answer_with_tail::<pb::GetExecutorRequest>(request.map(Asked::v1)).await?;

        Ok(answer.map(|(status, tail)| {
            let mut reply = v2::ExecutorStatus::default();
            reply.status = Some(status);
            reply.measured = tail.measured;
            reply.version = tail.identity.map(|identity| identity.version).unwrap_or_default();
            reply
        }))
    }
}

#[tonic::async_trait]
impl Jobs for Api {
    unary!(v2 get_version, v2::GetVersionRequest);

    async fn get(&self, request: Request<v2::GetJobRequest>) -> Result<Response<v2::Job>, Status> {
        let request = request.map(|v2::GetJobRequest { id, tasks, from_task, limit, stale, .. }| {
            Asked::v1(pb::GetJobRequest { id, tasks, from_task, limit, stale })
        });

        let answer = self.answer_with_tail::<pb::GetJobRequest>(request).await?;
        Ok(answer.map(|(status, tail)| v2::Job::new(status, &tail)))
    }

    async fn list(
        &self,
        request: Request<v2::ListJobsRequest>,
    ) -> Result<Response<v2::ListJobsReply>, Status> {
        let request = request.map(|v2::ListJobsRequest { after, limit, state, .. }| {
            Asked::v1(pb::ListJobsRequest { after, limit, state, ..Default::default() })
        });

        let answer = self.answer_with_tail::<pb::ListJobsRequest>(request).await?;
        Ok(answer.map(|(page, tail)| {
            let mut reply = v2::ListJobsReply::default();
            reply.jobs = page.jobs.into_iter().map(|status| v2::Job::new(status, &tail)).collect();
            reply.more = page.more;
            reply.next = page.next;
            reply
        }))
    }

    async fn plan(&self, request: Request<v2::PlanJobRequest>) -> Result<Response<v2::PlanJobReply>, Status> {
        let answer = self.answer_with_tail::<pb::PlanJobRequest>(request.map(Asked::v2)).await?;
        Ok(answer.map(|(plan, tail)| v2::PlanJobReply::new(plan, &tail)))
    }

    async fn apply(&self, request: Request<v2::ApplyJobRequest>) -> Result<Response<v2::JobChange>, Status> {
        let answer = self.answer_with_tail::<pb::ApplyJobRequest>(request.map(Asked::v2)).await?;
        Ok(answer.map(|(change, _)| change.into()))
    }
}

#[tonic::async_trait]
impl JobActions for Api {
    unary!(v2 retry, v2::RetryJobRequest);
    unary!(v2 promote, v2::PromoteJobRequest);
    unary!(v2 run, v2::RunJobRequest);
}

#[tonic::async_trait]
impl Volumes for Api {
    unary!(v2 list, v2::ListVolumesRequest);
    unary!(v2 delete, v2::DeleteVolumeRequest);
}
