//! `quorate job retry`: resumes a batch job, and the jobs that have failed because they come after it.

use super::list_jobs;
use crate::{
    cluster::{Client, ClientError},
    failure::Failure,
    output::{self, harmless},
};
use quorate_proto::{message, v1 as pb, v2};

/// Retries a job and its dependents. Returns the changes, each after those of the jobs that it waits for.
pub(super) async fn with_dependents(cluster: &Client, id: String) -> Result<Vec<v2::JobChange>, Failure> {
    let retry = |id: String| cluster.call_v2(message!(v2::RetryJobRequest { id: id }));
    let mut retried = vec![retry(id).await?];

    let request = pb::ListJobsRequest { state: pb::JobState::Failed.into(), ..Default::default() };
    let failed = match list_jobs(cluster, request, None).await {
        Ok((failed, _)) => Vec::from_iter(failed.into_iter().filter_map(|status| status.job)),
        Err(failure) => {
            output::note(&format!(
                "warning: the jobs that come after it are not retried: {}",
                failure.message
            ));
            return Ok(retried);
        }
    };

    // A job that waits for several others can be retried only after the last of them.
    loop {
        let before = retried.len();
        let mut refusals = Vec::new();

        for id in dependents(&failed, &retried) {
            match retry(id).await {
                Ok(change) => retried.push(change),
                Err(ClientError::Refused { message, .. }) => refusals.push(message),
                Err(error) => return Err(error.into()),
            }
        }
        if retried.len() == before {
            refusals.iter().for_each(|why| output::note(&format!("warning: {}", harmless(why))));
            return Ok(retried);
        }
    }
}

/// The failed jobs that were still waiting for one of the retried jobs or for a step of it, and are not retried yet.
fn dependents(failed: &[pb::Job], retried: &[v2::JobChange]) -> Vec<String> {
    let is_retried = |id: &str| retried.iter().any(|change| change.id == id);
    let is_awaited =
        |id: &String| is_retried(id) || id.rsplit_once('.').is_some_and(|(job, _)| is_retried(job));

    // A job of steps waits through its steps.
    let whole = |job: &pb::Job| {
        let parent =
            failed.iter().find(|it| it.id == job.progress().parent && it.options().schedule.is_none());
        parent.unwrap_or(job).id.clone()
    };
    let waiting = failed.iter().filter(|job| job.progress().awaits.iter().any(is_awaited));
    let mut ids = Vec::from_iter(waiting.map(whole).filter(|id| !is_retried(id)));

    ids.sort_unstable();
    ids.dedup();
    ids
}
