//! Follows a change of a job until it has taken effect, for `--watch`.

use super::{show, watch};
use crate::{
    cluster::{self, Client},
    failure::Failure,
    output::{self, Format, harmless, records},
};
use quorate_proto::v1 as pb;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);

/// The log index of a job's newest event; 0 if the job cannot be read.
pub(super) async fn last_event(cluster: &Client, id: &str) -> u64 {
    show::describe(cluster, id)
        .await
        .ok()
        .and_then(|it| it.events.last().map(|event| event.index))
        .unwrap_or(0)
}

/// Waits until a service runs in the version of a change, or a batch job has ended. Prints the events after the index `seen`.
pub(super) async fn follow(
    cluster: &Client,
    pb::JobChange { id, version, .. }: pb::JobChange,
    mut seen: u64,
    format: Format,
) -> Result<(), Failure> {
    let mut shown = Vec::new();
    loop {
        let request = pb::GetJobRequest { id: id.clone(), tasks: true, ..Default::default() };
        let (status, tail) = cluster::call_with_tail(cluster, request).await?;
        let job = status.job.clone().unwrap_or_default();
        if job.specification().r#type() == pb::JobType::Batch {
            return if job.options().schedule.is_some() {
                Ok(())
            } else {
                watch::run(cluster, id, format).await
            };
        }

        if format == Format::Table {
            let events = show::describe(cluster, &id).await?.events;
            let reasons: Vec<_> =
                status.waiting.iter().map(|it| format!("a task waits: {}", it.reason)).collect();
            let news = events
                .iter()
                .filter(|it| it.index > seen)
                .map(|it| &it.text)
                .chain(reasons.iter().filter(|it| !shown.contains(*it)));
            news.into_iter().try_for_each(|text| output::line(&format!("  {}", harmless(text))))?;
            seen = events.last().map_or(seen, |it| it.index);
            shown = reasons;
        }

        let counts = status.counts.unwrap_or_default();
        let trial = job.progress().trial();
        let is_online = !records::is_scaled_to_zero(&job) && counts.online == status.size();
        let is_emptied = records::is_scaled_to_zero(&job) && counts.total() == 0;
        let why = match (records::phase(&job), job.progress().version) {
            // A service that has never had a task stays `created`.
            ("created" | "running", now) if now == version && is_emptied => {
                return super::report(&status, format);
            }
            ("created" | "running", _) if let Some(failed) = trial.filter(|it| !it.failure.is_empty()) => {
                harmless(&failed.failure)
            }
            ("running", now) if now == version && trial.is_none() && is_online => {
                return super::report(&status, format);
            }
            ("created" | "running", now) if now != version && counts.assigned == 0 => {
                format!("it is at version {now}")
            }
            ("rolling", now) if now == version && show::needs_promotion(&tail, &id) => {
                super::report(&status, format)?;
                output::note(&format!(
                    "run `quorate job promote {id}` to go on, or `quorate job rollback {id}`"
                ));
                return Ok(());
            }
            ("created" | "running" | "rolling" | "waiting", _) => {
                tokio::time::sleep(POLL).await;
                continue;
            }
            (phase, _) => format!("it is {phase}"),
        };

        let next = format!(
            "`quorate job events {id}` says why, `quorate job logs {id} --all --attempts` what its tasks wrote"
        );
        return Err(
            Failure::refused(format!("job {id} has not reached version {version}: {why}")).with_next(next)
        );
    }
}

/// Waits until an attempt that was placed after the status `before` has failed. A restart would wait for it without end.
pub(super) async fn failure_since(cluster: &Client, id: &str, before: &pb::JobStatus) -> Failure {
    let has_failed = |task: &&pb::Task| {
        let old = before.tasks.binary_search_by_key(&task.number, |it| it.number).map(|at| &before.tasks[at]);
        old.is_ok_and(|old| task.epoch > old.epoch && task.failures_total > old.failures_total)
    };

    loop {
        tokio::time::sleep(POLL).await;
        let status = match show::whole(cluster, id).await {
            Ok(status) => status,
            Err(failure) => return failure,
        };

        if let Some(task) = status.tasks.iter().find(has_failed) {
            let why = format!(
                "task {} of job {id} has failed; the restart goes on when it is healthy",
                task.number
            );
            let next = format!(
                "`quorate job events {id}` says why, `quorate job logs {id} --task {}` what it wrote",
                task.number
            );
            return Failure::refused(why).with_next(next);
        }
    }
}
