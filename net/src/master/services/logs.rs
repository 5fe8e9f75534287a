//! Fetches the output of an attempt from the executor that stores it.

use super::{Api, BoxStream, is_not_found, refuse};
use crate::{
    dial::Connection,
    errors::{describe, refusal_of, status_of},
    master::driver::executor,
    shared::{limits::CALL_TIMEOUT, rt::timeout},
};
use futures::StreamExt;
use quorate_proto::v1::{self as pb, RefusalCode, executor_output_client::ExecutorOutputClient};
use tonic::{Code, Response, Status};

/// Finds the executor that has an attempt's output, and forwards its stream.
pub(super) async fn fetch(api: &Api, request: pb::JobLogsRequest) -> Result<BoxStream<pb::LogChunk>, Status> {
    let attempt =
        Some(pb::AttemptKey { job: request.id.clone(), number: request.task, epoch: request.epoch });
    let place = match api.ask(pb::LocateAttemptRequest { attempt }).await {
        Err(unknown) if unknown.code() == Code::InvalidArgument => {
            locate_at_older_leader(api, request).await?
        }
        located => located?.1,
    };

    let request = pb::AttemptLogsRequest { executor: place.executor, attempt: place.attempt.clone() };
    let chunks = call(api, &place, RefusalCode::Unavailable, |channel| async {
        executor(channel).logs(request).await
    })
    .await?;
    Ok(chunks.boxed())
}

/// Like [`fetch`], for one part of the output.
pub(super) async fn read(api: &Api, request: pb::ReadOutputRequest) -> Result<pb::OutputPart, Status> {
    let (_, place) = api.ask(pb::LocateAttemptRequest { attempt: request.attempt }).await?;
    let request =
        pb::ReadOutputRequest { attempt: place.attempt.clone(), executor: place.executor, ..request };

    // Not `Unavailable`: a client that reads many tasks must not try one master after the other for each.
    match call(api, &place, RefusalCode::Precondition, |channel| async {
        ExecutorOutputClient::new(channel).read(request).await
    })
    .await
    {
        // The attempt is about to start, so its output is empty.
        Err(status) if place.held && is_not_found(&status) => {
            Ok(pb::OutputPart { epoch: place.attempt.unwrap_or_default().epoch, ..Default::default() })
        }
        part => part,
    }
}

/// Makes a call to the executor of an attempt. `code` is the refusal's code if the executor cannot be reached.
async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
    api: &Api,
    pb::AttemptPlace { executor, address, .. }: &pb::AttemptPlace,
    code: RefusalCode,
    ask: impl FnOnce(Connection) -> F,
) -> Result<T, Status> {
    let channel = api.channels.get(address).map_err(|why| refuse(RefusalCode::Precondition, why))?;
    let cannot_reach = |why: String| {
        refuse(
            code,
            format!("executor {executor} at {address}, which keeps the output, cannot be reached: {why}"),
        )
    };

    match timeout(CALL_TIMEOUT, ask(channel)).await {
        Some(Ok(response)) => Ok(response.into_inner()),
        Some(Err(status)) if status.code() == Code::Unimplemented => {
            Err(cannot_reach("its program is too old for this".into()))
        }
        // Converts the refusal into this release's format, whatever the executor's release is.
        Some(Err(status)) => Err(refusal_of(&status)
            .map_or_else(|| cannot_reach(describe(&status)), |refused| status_of(&refused))),
        None => {
            api.channels.forget(address);
            Err(cannot_reach("no answer in time".into()))
        }
    }
}

/// Finds an attempt through its job's status, because a leader below feature level 7 does not know `LocateAttempt`.
async fn locate_at_older_leader(api: &Api, request: pb::JobLogsRequest) -> Result<pb::AttemptPlace, Status> {
    let id = request.id;
    let number = request.task;
    let get = pb::GetJobRequest { id: id.clone(), tasks: true, from_task: number, limit: 1, stale: false };
    let (_, status) = api.ask(get).await?;
    let Some(task) = status.tasks.first().filter(|task| task.number == number) else {
        let tasks = status
            .job
            .and_then(|job| job.specification)
            .map_or(0, |specification| specification.tasks.max(1));
        let message = format!("job {id} has no task {number}: its {tasks} tasks are numbered from 0");
        return Err(refuse(RefusalCode::NotFound, message));
    };

    let (holder, epoch) = attempt(task, request.epoch)?;
    let address = address_of(&api.as_master(), holder).await?;
    Ok(pb::AttemptPlace {
        attempt: Some(pb::AttemptKey { job: id, number, epoch }),
        executor: holder,
        address,
        held: false,
    })
}

/// The executor that stores the output of an attempt, and the attempt's epoch.
fn attempt(task: &pb::Task, wanted: u64) -> Result<(u64, u64), Status> {
    let name = format!("task {}/{}", task.job, task.number);
    let epoch = if wanted == 0 { task.epoch } else { wanted };
    if epoch == 0 {
        let message = format!("{name} has not been given to an executor yet: there is no output");
        return Err(refuse(RefusalCode::Precondition, message));
    }
    if epoch > task.epoch {
        let message = format!("{name} has no attempt {epoch}: its newest is {}", task.epoch);
        return Err(refuse(RefusalCode::NotFound, message));
    }

    let holder = if epoch == task.epoch && task.executor != 0 { task.executor } else { task.last_executor };
    if holder == 0 {
        let message = format!("it is not known any more which executor ran attempt {epoch} of {name}");
        return Err(refuse(RefusalCode::NotFound, message));
    }
    Ok((holder, epoch))
}

async fn address_of(api: &Api, holder: u64) -> Result<String, Status> {
    let found = api.ask(pb::GetExecutorRequest { executor: holder }).await;
    let (_, status) = found.map_err(|status| {
        if is_not_found(&status) {
            let message = format!("executor {holder}, which kept the output, is gone");
            refuse(RefusalCode::NotFound, message)
        } else {
            status
        }
    })?;
    Ok(status.executor.map(|executor| executor.address).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(epoch: u64, executor: u64, last_executor: u64) -> pb::Task {
        pb::Task { job: "j".into(), epoch, executor, last_executor, ..Default::default() }
    }

    #[test]
    fn an_attempt_is_found_on_the_executor_that_runs_or_ran_it() {
        assert_eq!(attempt(&task(3, 7, 6), 0).unwrap(), (7, 3));
        assert_eq!(attempt(&task(3, 0, 6), 0).unwrap(), (6, 3));
        assert_eq!(attempt(&task(3, 7, 6), 2).unwrap(), (6, 2));
    }

    #[test]
    fn logs_of_attempts_that_never_ran_or_are_forgotten_are_refused() {
        for (task, wanted, words) in [
            (task(0, 0, 0), 0, "not been given"),
            (task(2, 7, 0), 3, "its newest is 2"),
            (task(2, 7, 0), 1, "not known any more"),
        ] {
            let status = attempt(&task, wanted).unwrap_err();
            assert!(status.message().contains(words), "{status}");
        }
    }
}
