//! A task is assigned only after its backoff.

use super::{Jobs, Retry};
use crate::judge::{Judge, Promise};
use quorate_core::types::{AttemptId, ExecutorId, Time};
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
