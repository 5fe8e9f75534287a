//! A task is assigned only after its backoff and its dependencies.

use super::{Jobs, Retry};
use crate::{
    judge::{Judge, Promise},
    known::KnownFault,
};
use quorate_core::types::{AttemptId, ExecutorId, JobId, Time};
use quorate_proto::v2::RolloutKind;
use std::collections::BTreeMap;

pub(super) fn check_assignment(judge: &mut Judge<'_>, id: &AttemptId, retry: Option<Retry>) {
    let Some(Retry { failed_at, backoff, .. }) = retry else { return };

    let waited = judge.now.since(failed_at);
    let has_waited = failed_at == Time(0) || judge.may_have_elapsed(failed_at, backoff);
    judge.check(Promise::Backoff, has_waited, || {
        format!("{id} is assigned {waited:?} after its task has failed, but the backoff is {backoff:?}")
    });
}

impl Jobs {
    /// A new version of a service waits for the batch jobs that it has added to its `after` list.
    pub(super) fn check_new_dependencies(&self, judge: &mut Judge<'_>, id: &AttemptId) {
        let attempt = &self.attempts[id];
        let job = &self.jobs[&id.task.job];
        let is_unfinished = |other: &&JobId| {
            self.jobs.get(other).is_some_and(|other| {
                !other.status.file.is_service
                    && other.is_active()
                    && other.created.latest <= job.reconfigured_at
            })
        };

        let has_older_version = job.versions.range(..attempt.version).next().is_some();
        if has_older_version && job.status.rollout == RolloutKind::Change {
            let awaited = attempt.file.after.iter().find(is_unfinished);
            judge.check_known(KnownFault::ChangeIgnoresAfter, awaited.is_none(), || {
                format!("{id} of version {} is assigned before {awaited:?} has finished", attempt.version)
            });
        }
    }

    /// An executor starts a limited number of tasks at once.
    pub(super) fn note_queued_attempts(&mut self, judge: &Judge<'_>) {
        let mut starting = BTreeMap::<ExecutorId, usize>::new();
        for attempt in self.open.iter().map(|id| &self.attempts[id]) {
            if attempt.is_listed && attempt.live_process().is_some_and(|process| process.started_at.is_none())
            {
                *starting.entry(attempt.executor).or_default() += 1;
            }
        }

        starting.retain(|_, count| *count >= judge.settings.concurrent_starts);
        for id in &self.open {
            let attempt = self.attempts.get_mut(id).expect("every open attempt is known");
            if starting.contains_key(&attempt.executor) {
                attempt.queued_at = judge.now;
            }
        }
    }
}
