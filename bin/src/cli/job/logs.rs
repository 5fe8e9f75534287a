//! `quorate job logs`. `--follow` polls from the last offset, so a change of the leader loses and repeats nothing.

use super::{checked_id, show};
use crate::{
    cluster::{self, Client},
    failure::Failure,
    output::{self, Format, records},
};
use clap::Args;
use futures::{StreamExt as _, stream};
use quorate_core::limits::OUTPUT_CHUNK_BYTES;
use quorate_net::ClientError;
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, time::Duration};

const POLL: Duration = Duration::from_millis(250);
/// Attempts that are read at the same time.
const READS: usize = 16;

/// Whose output, and how much of it.
#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    /// ID of the job
    pub(super) id: String,
    /// Print the output of this task number. The default is task 0. For a job that runs on every executor, or that has scheduled runs, steps or child jobs, the default is all tasks
    #[arg(long, value_name = "NUMBER")]
    task: Option<u32>,
    /// Print the output of all tasks, and prefix each line with its task number
    #[arg(long, conflicts_with_all = ["task", "epoch"])]
    all: bool,
    /// Select one attempt (one start of the task) by its epoch, the number that `quorate job events` shows for it; 0 selects the latest attempt
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    epoch: u64,
    /// Include the output of earlier attempts (starts of the task), and prefix each line with the number that identifies its attempt (the epoch)
    #[arg(long, conflicts_with = "epoch")]
    attempts: bool,
    /// Print only this many final lines of each attempt (each run of a task)
    #[arg(long, short = 'n', value_name = "NUMBER")]
    tail: Option<u32>,
    /// Keep printing new output, across task restarts, until the job ends
    #[arg(long, short)]
    follow: bool,
}

/// How far the output of one attempt is printed.
#[derive(Default)]
struct Source {
    request: pb::ReadOutputRequest,
    prefix: String,
    /// The beginning of a line whose end has not come yet.
    partial: Vec<u8>,
    /// Whether an executor still holds the attempt, so that a refused read is worth repeating.
    is_held: bool,
    is_done: bool,
    has_failed: bool,
    /// The output's length at the first read. Without `--follow` reading ends there, or a fast task would keep it going.
    first_length: Option<u64>,
}

/// The attempts whose output is printed, by job, task and epoch.
type Sources = BTreeMap<(String, u32, u64), Source>;

impl LogsArgs {
    pub(super) async fn run(mut self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let one = pb::GetJobRequest {
            id: checked_id(self.id.clone())?,
            tasks: true,
            from_task: self.task.unwrap_or(0),
            limit: 1,
            stale: false,
        };
        let (status, tail) = cluster::call_with_tail(cluster, one.clone()).await?;
        let size = status.size();
        let is_system = status.job.as_ref().is_some_and(|job| job.specification().is_system());
        if is_system && size == 0 {
            output::note(&format!("note: job {0} has no tasks; `quorate job why {0}` says why", self.id));
        }
        self.all |= self.task.is_none()
            && self.epoch == 0
            && status.job.is_some_and(|job| job.options().is_parent() || is_system);

        // Scripts read task 0 from stdout, and with `-o json` they parse stderr after a failure.
        if !self.all && self.task.is_none() && size > 1 && format == Format::Table {
            output::note(&format!("note: this is task 0 of {size}; --all prints all, --task NUMBER another"));
        }

        let is_plain = !(self.attempts || self.follow || self.tail.is_some());
        let has_no_output =
            |task: &pb::Task| task.number != one.from_task || (task.epoch == 0 && !self.follow);
        if !self.all && (is_plain || status.tasks.first().is_none_or(has_no_output)) {
            return self.whole(cluster).await;
        }

        let mut sources = Sources::new();
        let mut is_first = true;
        loop {
            let jobs = if self.all {
                let mut jobs = show::family(cluster, &self.id).await?;
                jobs[0].tasks.extend(tail.failed_stand_in.clone().filter(|_| self.attempts));
                jobs
            } else {
                let mut status = cluster.call(one.clone()).await?;
                status.tasks.retain(|task| task.number == one.from_task);
                vec![status]
            };
            sources = self.sources(&jobs, sources, std::mem::take(&mut is_first));

            let is_last =
                !self.follow || jobs[0].job.as_ref().is_some_and(|job| records::is_terminal(job.state));
            let mut has_more = read(cluster, &mut sources, self.follow, is_last).await?;
            while has_more && is_last {
                has_more = read(cluster, &mut sources, self.follow, is_last).await?;
            }

            if is_last || (self.epoch != 0 && sources.values().all(|source| source.is_done)) {
                let missing = sources.values().filter(|source| source.has_failed).count();
                return if missing == 0 {
                    Ok(())
                } else {
                    Err(Failure::refused(format!("the output of {missing} attempts is missing")))
                };
            }
            if !has_more {
                tokio::time::sleep(POLL).await;
            }
        }
    }

    /// Prints one attempt's output from a stream, which masters and executors of every release can send.
    async fn whole(&self, cluster: &Client) -> Result<(), Failure> {
        let mut chunks = cluster.job_logs(&self.id, self.task.unwrap_or(0), self.epoch).await?;
        while let Some(chunk) = chunks.next().await.transpose()? {
            if chunk.dropped_bytes > 0 {
                output::note(&format!("note: the limit dropped the first {} bytes", chunk.dropped_bytes));
            }
            output::raw(&chunk.data)?;
        }
        Ok(())
    }

    /// Updates the sources to the attempts that these jobs remember. Attempts that began after the first poll are printed whole.
    fn sources(&self, jobs: &[pb::JobStatus], mut known: Sources, is_first: bool) -> Sources {
        let mut all = Sources::new();
        for task in jobs.iter().flat_map(|status| &status.tasks) {
            let earlier = task
                .attempts
                .iter()
                .map(|it| it.epoch)
                .filter(|epoch| self.epoch == 0 && *epoch != task.epoch);
            let wanted = if self.epoch == 0 { task.epoch } else { self.epoch };

            for epoch in earlier.chain([wanted]).filter(|epoch| *epoch != 0) {
                let key = (task.job.clone(), task.number, epoch);
                let attempt = Some(pb::AttemptKey { job: task.job.clone(), number: task.number, epoch });
                let source = known.remove(&key).unwrap_or_else(|| Source {
                    request: pb::ReadOutputRequest {
                        attempt,
                        tail: self.tail.filter(|_| is_first),
                        ..Default::default()
                    },
                    prefix: self.prefix(task, epoch),
                    is_done: is_first && !self.attempts && epoch != wanted,
                    ..Source::default()
                });
                all.insert(key, Source { is_held: task.executor != 0 && epoch == task.epoch, ..source });
            }
        }
        all
    }

    fn prefix(&self, task: &pb::Task, epoch: u64) -> String {
        let child = task
            .job
            .strip_prefix(&format!("{}.", self.id))
            .map(|name| format!("{name}/"))
            .unwrap_or_default();
        match (self.attempts, self.all) {
            (true, _) => format!("[{child}{}@{epoch}] ", task.number),
            (false, true) => format!("[{child}{}] ", task.number),
            (false, false) => String::new(),
        }
    }
}

/// Reads and prints the next part of each source. Returns whether any source has more output already.
async fn read(
    cluster: &Client,
    sources: &mut Sources,
    follows: bool,
    is_last: bool,
) -> Result<bool, Failure> {
    let open = sources.values_mut().filter(|source| !source.is_done);
    let mut parts = stream::iter(open)
        .map(|source| async { (cluster.read_output(source.request.clone()).await, source) })
        .buffered(READS);

    let mut has_more = false;
    while let Some((part, source)) = parts.next().await {
        match part {
            Ok(part) => {
                let dropped = part.offset.saturating_sub(source.request.offset);
                if source.request.tail.take().is_none() && dropped > 0 {
                    output::note(&format!("note: {}the limit dropped {dropped} bytes", source.prefix));
                }

                source.request.offset = part.offset + part.data.len() as u64;
                let end = if follows { part.length } else { *source.first_length.get_or_insert(part.length) };
                let is_behind = source.request.offset < end;
                source.is_done = !is_behind && (part.ended || is_last);
                source.has_failed = false;
                has_more |= is_behind;
                source.print(&part.data)?;
            }
            Err(ClientError::Refused {
                code: pb::RefusalCode::NotFound | pb::RefusalCode::Precondition,
                message,
            }) => {
                if !std::mem::replace(&mut source.has_failed, true) {
                    output::note(&format!("note: {}{}", source.prefix, output::harmless(&message)));
                }
                source.is_done = is_last || !source.is_held;
                source.print(b"")?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(has_more)
}

impl Source {
    /// Prints output. With a prefix, only whole lines are printed, so that the lines of two tasks do not mix.
    fn print(&mut self, data: &[u8]) -> Result<(), Failure> {
        if self.prefix.is_empty() {
            return output::raw(data);
        }

        let mut lines = Vec::new();
        for line in [&std::mem::take(&mut self.partial), data].concat().split_inclusive(|byte| *byte == b'\n')
        {
            match line.strip_suffix(b"\n") {
                None if !self.is_done && line.len() < OUTPUT_CHUNK_BYTES => self.partial = line.to_vec(),
                whole => lines.extend([self.prefix.as_bytes(), whole.unwrap_or(line), b"\n"].concat()),
            }
        }
        output::raw(&lines)
    }
}
