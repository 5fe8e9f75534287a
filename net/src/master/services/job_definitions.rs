//! The service `quorate.v2.Jobs`, in which a job has only ordinary fields. Each call becomes its counterpart of `quorate.v1`.

use super::{Api, refuse};
use crate::errors::status_of;
use quorate_proto::{
    v1 as pb,
    v2::{self, jobs_server::Jobs},
};
use tonic::{Request, Response, Status};

/// The specification that says the same as the definition of a request.
fn specification_of(definition: Option<v2::JobDefinition>) -> Result<Option<pb::JobSpecification>, Status> {
    let definition = definition
        .ok_or_else(|| refuse(pb::RefusalCode::Invalid, "definition is missing: there is nothing to run"))?;
    let specification = definition.into_released().map_err(|refusal| status_of(&refusal))?;
    specification
        .map(Some)
        .ok_or_else(|| refuse(pb::RefusalCode::Invalid, "definition needs feature level 10"))
}

#[tonic::async_trait]
impl Jobs for Api {
    async fn get(&self, request: Request<v2::GetJobRequest>) -> Result<Response<v2::Job>, Status> {
        let request = request.map(|v2::GetJobRequest { id, tasks, from_task, limit, stale, .. }| {
            pb::GetJobRequest { id, tasks, from_task, limit, stale }
        });
        Ok(self.answer(request).await?.map(|status| v2::Job::new(status, &v2::ReplyTail::default())))
    }

    async fn list(
        &self,
        request: Request<v2::ListJobsRequest>,
    ) -> Result<Response<v2::ListJobsReply>, Status> {
        let request = request.map(|v2::ListJobsRequest { after, limit, state, .. }| pb::ListJobsRequest {
            after,
            limit,
            state,
            ..Default::default()
        });

        Ok(self.answer(request).await?.map(|page| {
            let mut reply = v2::ListJobsReply::default();
            reply.jobs =
                page.jobs.into_iter().map(|status| v2::Job::new(status, &v2::ReplyTail::default())).collect();
            reply.more = page.more;
            reply.next = page.next;
            reply
        }))
    }

    async fn plan(
        &self,
        mut request: Request<v2::PlanJobRequest>,
    ) -> Result<Response<v2::PlanJobReply>, Status> {
        let specification = specification_of(request.get_mut().definition.take())?;
        let only_new = request.get_ref().only_new;
        let id = request.get_ref().id.clone();

        let request = request.map(|it| pb::PlanJobRequest { id: it.id, specification, with: it.with });
        let planned = self.answer(request).await?;
        if only_new && planned.get_ref().current.is_some() {
            let why = format!("job {id}: there is one of this id; choose another, or delete it");
            return Err(refuse(pb::RefusalCode::AlreadyExists, why));
        }

        Ok(planned.map(|plan| v2::PlanJobReply::new(plan, &v2::ReplyTail::default())))
    }

    async fn apply(
        &self,
        mut request: Request<v2::ApplyJobRequest>,
    ) -> Result<Response<v2::JobChange>, Status> {
        let specification = specification_of(request.get_mut().definition.take())?;

        let request = request.map(|v2::ApplyJobRequest { request_id, id, only_new, .. }| {
            pb::ApplyJobRequest { request_id, id, specification, only_new }
        });
        Ok(self.answer(request).await?.map(Into::into))
    }
}
