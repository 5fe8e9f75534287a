//! Follows a job until it has ended.

use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, records},
};
use futures::StreamExt as _;
use quorate_proto::v1 as pb;
use std::{
    io::{IsTerminal as _, Write as _},
    time::Duration,
};

/// After so long in which all tasks wait, the watch says why.
const EXPLAIN_AFTER: Duration = Duration::from_secs(2);

/// Prints each change of a job until it has ended.
///
/// # Errors
/// The job did not finish successfully, or an error of the cluster.
pub(super) async fn run(cluster: &Client, id: String, format: Format) -> Result<(), Failure> {
    let last = until_ended(cluster, id, format).await?;
    let job = last.job.unwrap_or_default();
    if job.state == i32::from(pb::JobState::Finished) {
        return Ok(());
    }

    let why =
        if job.message.is_empty() { String::new() } else { format!(": {}", output::harmless(&job.message)) };
    let outcome = if job.state() == pb::JobState::Canceled { "was canceled" } else { "failed" };
    Err(Failure::refused(format!("job {} {outcome}{why}", job.id)).with_next(format!(
        "`quorate job show {0}` shows its tasks, and `quorate job logs {0}` prints their output",
        job.id
    )))
}

/// Prints each change of a job until it has ended, and returns its final status, whatever that is.
///
/// # Errors
/// An error of the cluster.
pub(super) async fn until_ended(
    cluster: &Client,
    id: String,
    format: Format,
) -> Result<pb::JobStatus, Failure> {
    let mut changes = cluster.watch_job(&id);
    let mut line = Line::new(format);
    let mut is_unexplained = false;

    loop {
        let status = tokio::select! {
            next = changes.next() => next,
            () = tokio::time::sleep(EXPLAIN_AFTER), if is_unexplained => {
                is_unexplained = false;
                line.explain(cluster, &id).await;
                continue;
            }
        };
        let Some(status) = status else { break };
        let status = status.inspect_err(|_| line.end())?;

        is_unexplained = format == Format::Table
            && status.counts.is_some_and(|it| it.pending > 0 && it.online + it.assigned == 0);
        line.show(&status)?;
        if status.job.as_ref().is_some_and(|job| records::is_terminal(job.state)) {
            line.end();
            return Ok(status);
        }
    }

    line.end();
    Err(Failure::refused(format!("the watch of job {id} ended before the job did"))
        .with_next(format!("`quorate job watch {id}` resumes the watch")))
}

/// A job in one sentence.
pub(super) fn sentence(status: &pb::JobStatus) -> String {
    let job = status.job.clone().unwrap_or_default();
    let counts = status.counts.unwrap_or_default();
    let parts = [
        ("pending", counts.pending),
        ("assigned", counts.assigned),
        ("online", counts.online),
        ("finished", counts.finished),
        ("failed", counts.failed),
        ("canceled", counts.canceled),
    ];

    let mut parts: Vec<String> =
        parts.iter().filter(|(_, count)| *count > 0).map(|(name, count)| format!("{count} {name}")).collect();
    if records::is_scaled_to_zero(&job) && !records::is_terminal(job.state) {
        parts.push("scaled to 0 tasks".to_owned());
    }

    let why = if job.message.is_empty() { String::new() } else { format!(" ({})", job.message) };
    let colon = if parts.is_empty() { "" } else { ": " };
    output::harmless(&format!("job {} is {}{colon}{}{why}", job.id, records::phase(&job), parts.join(", ")))
}

/// Prints changes: on a terminal one line that is overwritten, otherwise a line for each change, or a JSON object for each.
struct Line {
    format: Format,
    /// Whether the line is overwritten in place.
    live: bool,
    shown: String,
}

impl Line {
    fn new(format: Format) -> Self {
        Self {
            format,
            live: format == Format::Table && std::io::stdout().is_terminal(),
            shown: String::new(),
        }
    }

    fn show(&mut self, status: &pb::JobStatus) -> Result<(), Failure> {
        let text = match self.format {
            Format::Table => sentence(status),
            Format::Json => records::job(status).to_string(),
        };
        if text == self.shown {
            return Ok(());
        }

        if self.live {
            output::raw(format!("\r\x1b[2K{text}").as_bytes())?;
        } else {
            output::line(&text)?;
        }
        self.shown = text;
        Ok(())
    }

    /// Says why the job's tasks wait, if the cluster can tell.
    async fn explain(&mut self, cluster: &Client, id: &str) {
        let request = pb::GetJobRequest { id: id.to_owned(), tasks: true, ..Default::default() };
        let Ok(status) = cluster.call(request).await else { return };
        let Some(waiting) = status.waiting.first() else { return };

        self.end();
        self.shown.clear();
        output::note(&output::harmless(&format!("it waits: {}", waiting.reason)));
    }

    fn end(&self) {
        if self.live && !self.shown.is_empty() {
            // An error is ignored: the newline only affects how the terminal looks.
            let _gone = writeln!(std::io::stdout());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_a_job_names_only_counts_above_zero() {
        let status = pb::JobStatus {
            job: Some(pb::Job { id: "j".into(), state: pb::JobState::Running.into(), ..Default::default() }),
            counts: Some(pb::TaskCounts { online: 2, finished: 1, ..Default::default() }),
            ..Default::default()
        };
        assert_eq!(sentence(&status), "job j is running: 2 online, 1 finished");
    }
}
