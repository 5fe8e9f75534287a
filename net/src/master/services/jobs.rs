//! The services for jobs.

use super::{Api, BoxStream, logs, refuse, unary, watch};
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
        mut request: Request<pb::ApplyExtendedRequest>,
    ) -> Result<Response<pb::JobChange>, Status> {
        let pb::ApplyExtendedRequest { specification, extension, .. } = request.get_mut();
        if let Some((specification, extension)) = specification.as_mut().zip(extension.as_ref()) {
            let options = specification.options.get_or_insert_default();
            require_nothing_dropped(&options.extension(), extension)?;
            options.set_extension(extension);
        }

        let plain = request.map(|pb::ApplyExtendedRequest { request_id, id, specification, .. }| {
            pb::ApplyJobRequest { request_id, id, specification, only_new: false }
        });
        self.answer(plain).await
    }
}

/// Refuses an extension that was probably written without a look at the one that its specification carries, which a program that
/// has read the job sees only as a file of bytes. A program that has decoded that file may remove options, as it always could;
/// but not the container, without which the job would run on the host.
fn require_nothing_dropped(carried: &pb::JobExtension, given: &pb::JobExtension) -> Result<(), Status> {
    let options = |it: &pb::JobExtension| {
        [
            ("container", it.container.is_some()),
            ("system", it.system),
            ("ports", !it.ports.is_empty()),
            ("health_port", !it.health_port.is_empty()),
            ("publish", !it.publish.is_empty()),
            ("restart_on", !it.restart_on.is_empty()),
            ("stop_delay_ms", it.stop_delay_ms != 0),
            ("time_limit_ms", it.time_limit_ms != 0),
            ("task_time_limit_ms", it.task_time_limit_ms != 0),
        ]
    };

    let pairs = Vec::from_iter(options(carried).into_iter().zip(options(given)));
    let names =
        |had, has| pairs.iter().filter(move |(old, new)| (old.1, new.1) == (had, has)).map(|(old, _)| old.0);
    let dropped = Vec::from_iter(names(true, false));

    let only_adds = names(true, true).next().is_none() && names(false, true).next().is_some();
    let loses_container = carried.container.is_some() && given.container.is_none();
    if dropped.is_empty() || !(only_adds || loses_container) {
        return Ok(());
    }

    let why = format!(
        "extension lacks {}, which the last of the specification's files has: read and apply the job with quorate.v2.Jobs, or \
         leave that file out to remove them",
        dropped.join(", ")
    );
    Err(refuse(pb::RefusalCode::Invalid, why))
}
