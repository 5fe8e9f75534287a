//! A submitted job becomes an applied one when a user first changes it. Its tasks keep running.
//!
//! Until then it has no versions, and the cheaper placer of `legacy` places its tasks.

use crate::{
    command::default_update,
    level::JOB_ACTIONS_LEVEL,
    mark::{self, CodePath},
    state::jobs::{
        facts::{Job, Task},
        states::is_batch,
        tables::Txn,
    },
    types::JobId,
};
use quorate_proto::v1 as pb;
use std::borrow::Cow;

const FIRST_VERSION: u32 = 1;

/// A job as it would be after [`adopt`]. Its specification is the one that applying its export would give.
pub(crate) fn as_applied(job: &Job, level: u32) -> Cow<'_, Job> {
    if job.progress.is_some() || level < JOB_ACTIONS_LEVEL {
        return Cow::Borrowed(job);
    }

    let mut specification = job.specification().owned();
    specification.options = Some(Box::new(pb::JobOptions {
        placement: Some(pb::PlacementRules::default()),
        inherit_environment: true,
        update: (!is_batch(job)).then(default_update),
        ..Default::default()
    }));

    let mut job = job.clone();
    job.replace_specification(specification);
    job.progress = Some(Box::new(pb::JobProgress { version: FIRST_VERSION, ..Default::default() }));
    Cow::Owned(job)
}

/// Turns a submitted job into an applied one. The caller has accepted the request that changes the job.
pub(crate) fn adopt(txn: &mut Txn<'_>, id: &JobId) {
    let job = txn.tables().jobs.job(id).map(|job| as_applied(job, txn.level()));
    let Some(Cow::Owned(job)) = job else { return };
    mark::reach(CodePath::JobAdopted);
    txn.put(id, job);

    let placed = txn.tables().jobs.tasks(id, 0).filter(|(_, task)| task.epoch != 0);
    for key in Vec::from_iter(placed.map(|(key, _)| key.clone())) {
        txn.edit(&key, |task: &mut Task| {
            task.version = FIRST_VERSION;
            task.attempts.iter_mut().for_each(|attempt| attempt.version = FIRST_VERSION);
        });
    }
}
