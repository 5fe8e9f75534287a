//! Reads the definition of a job from the cluster.

use crate::{
    cluster::{self, Client},
    failure::Failure,
};
use quorate_proto::{
    v1 as pb,
    v2::{self, JobDefinition},
};

/// The definition of a job that is no run, step or job worker. `verb` says what the user wants to do with it.
pub(super) async fn own_definition(cluster: &Client, id: &str, verb: &str) -> Result<JobDefinition, Failure> {
    let request = pb::GetJobRequest { id: id.to_owned(), ..Default::default() };
    let (status, tail) = cluster::call_with_tail(cluster, request).await?;

    if let Some(parent) = status.job.as_ref().map(|job| &job.progress().parent).filter(|it| !it.is_empty()) {
        return Err(Failure::refused(format!("job {id} is a part of job {parent}: {verb} that")));
    }
    JobDefinition::required(v2::Job::new(status, &tail).definition).map_err(|it| Failure::refused(it.message))
}
