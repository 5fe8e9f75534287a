//! The services for jobs.

use super::{Api, BoxStream, logs, unary, watch};
use quorate_proto::v1::{
    self as pb, job_control_server::JobControl, job_operations_server::JobOperations, jobs_server::Jobs,
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Jobs for Api {
    type WatchStream = BoxStream<pb::JobStatus>;
    type LogsStream = BoxStream<pb::LogChunk>;

    unary!(submit, pb::SubmitJobRequest);
    unary!(get, pb::GetJobRequest);
    unary!(list, pb::ListJobsRequest);
    unary!(cancel, pb::CancelJobRequest);
    unary!(delete, pb::DeleteJobRequest);

    async fn watch(
        &self,
        request: Request<pb::WatchJobRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        watch::start(self.of(&request), request.into_inner().id).await.map(Response::new)
    }

    async fn logs(&self, request: Request<pb::JobLogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        logs::fetch(&self.of(&request), request.into_inner()).await.map(Response::new)
    }
}

#[tonic::async_trait]
impl JobControl for Api {
    unary!(apply, pb::ApplyJobRequest);
    unary!(plan, pb::PlanJobRequest);
    unary!(control, pb::ControlJobRequest);
    unary!(describe, pb::DescribeJobRequest);
    unary!(change_registry, pb::ChangeRegistryRequest);
    unary!(get_registry, pb::GetRegistryRequest);

    async fn read_output(
        &self,
        request: Request<pb::ReadOutputRequest>,
    ) -> Result<Response<pb::OutputPart>, Status> {
        logs::read(&self.of(&request), request.into_inner()).await.map(Response::new)
    }
}

#[tonic::async_trait]
impl JobOperations for Api {
    unary!(run, pb::RunJobRequest);
    unary!(list_endpoints, pb::ListEndpointsRequest);
    unary!(list_policies, pb::ListPoliciesRequest);

    async fn apply(
        &self,
        request: Request<pb::ApplyExtendedRequest>,
    ) -> Result<Response<pb::JobChange>, Status> {
        let plain =
            request.map(|pb::ApplyExtendedRequest { request_id, id, mut specification, extension }| {
                if let Some((specification, extension)) = specification.as_mut().zip(extension) {
                    specification.options.get_or_insert_default().set_extension(&extension);
                }
                pb::ApplyJobRequest { request_id, id, specification, only_new: false }
            });
        self.answer(plain).await
    }
}
