//! The progress of an applied job: its version, its rollout, and what it waits for.

use crate::{
    level::EXTENDED_LEVEL,
    limits::EVENT_BYTES,
    state::jobs::{
        compat,
        facts::Job,
        states::{missing, shortened},
        tables::{Tables, Txn, history},
    },
    types::JobId,
};
use quorate_proto::v1 as pb;

/// Finds a job by an id that has not been parsed yet.
pub(crate) fn find<'a>(tables: &'a Tables, id: &str) -> Result<(JobId, &'a Job), pb::Refusal> {
    let found = JobId::parse(id).and_then(|id| tables.jobs.job(&id).map(|job| (id, job)));
    found.ok_or_else(|| missing(format_args!("{id:.80}")))
}

/// Changes an applied job's progress, and adds `event` to its history. Writes the record only if something is new.
pub(crate) fn edit(
    txn: &mut Txn<'_>,
    id: &JobId,
    event: Option<String>,
    change: impl FnOnce(&mut pb::JobProgress),
) {
    let Some(job) = txn.tables().jobs.job(id) else { return };
    let Some(mut progress) = job.progress.clone() else { return };

    change(&mut progress);
    if event.is_some() || *progress != *job.progress() {
        let mut job = job.clone();
        job.progress = Some(progress);
        if let Some(text) = event {
            history::note(&txn.stamp(), &mut job, text);
        }
        txn.put(id, job);
    }
}

/// The cursor of a schedule that is new, changed or resumed: it neither makes up for missed runs nor repeats any.
pub(crate) fn from_now(txn: &Txn<'_>, old: Option<pb::ScheduleCursor>) -> pb::ScheduleCursor {
    pb::ScheduleCursor {
        done_wall_ms: old.map_or(0, |old| old.done_wall_ms).max(txn.wall_ms),
        next_wall_ms: 0,
        index: txn.index.0,
    }
}

/// Notes why a schedule's run has failed or was left out; `None` says that one has finished.
pub(crate) fn note_missed_run(txn: &mut Txn<'_>, schedule: &JobId, why: Option<String>) {
    if txn.level() >= EXTENDED_LEVEL {
        let why = why.map(|why| shortened(why, EVENT_BYTES));
        edit(txn, schedule, None, |progress| compat::set_missed_run(progress, why));
    }
}
