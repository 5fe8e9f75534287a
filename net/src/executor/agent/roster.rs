//! Brings the supervisors to rest for a restart: none starts a guard or reads a report, and each lends the guard that it has.

use super::machine::Loan;
use quorate_core::types::AttemptId;
use std::collections::BTreeMap;
use tokio::sync::watch;

#[derive(Default)]
pub(super) struct Roster(watch::Sender<Guards>);

#[derive(Default)]
struct Guards {
    is_resting: bool,
    /// The attempts that have a guard, or whose end the agent has yet to hear.
    all: BTreeMap<AttemptId, Option<Loan>>,
}

impl Roster {
    /// Changes the guards without waking all supervisors.
    fn edit<T>(&self, change: impl FnOnce(&mut Guards) -> T) -> T {
        let mut result = None;
        self.0.send_if_modified(|guards| {
            result = Some(change(guards));
            false
        });
        result.expect("the change has run")
    }

    pub(super) fn set_resting(&self, is_resting: bool) {
        self.0.send_modify(|guards| {
            guards.is_resting = is_resting;
            guards.all.values_mut().for_each(|loan| *loan = None);
        });
    }

    /// Waits until an attempt may get a guard.
    pub(super) async fn enter(&self, attempt: &AttemptId) {
        while self
            .edit(|guards| (!guards.is_resting).then(|| guards.all.insert(attempt.clone(), None)))
            .is_none()
        {
            _ = self.0.subscribe().wait_for(|guards| !guards.is_resting).await;
        }
    }

    /// Adds an attempt that has a guard already.
    pub(super) fn add(&self, attempt: &AttemptId) {
        self.edit(|guards| guards.all.insert(attempt.clone(), None));
    }

    pub(super) fn leave(&self, attempt: &AttemptId) {
        self.edit(|guards| guards.all.remove(attempt));
    }

    /// Changes whenever a rest begins or ends.
    pub(super) fn turns(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.0.subscribe()
    }

    /// During a rest, takes the guard of an attempt if it can be lent. Returns whether it is lent.
    pub(super) fn offer(&self, attempt: &AttemptId, lend: impl FnOnce() -> Option<Loan>) -> bool {
        self.edit(|Guards { is_resting, all }| {
            let Some(loan) = all.get_mut(attempt).filter(|_| *is_resting) else { return false };
            *loan = loan.take().or_else(lend);
            loan.is_some()
        })
    }

    pub(super) fn has_guard(&self, attempt: &AttemptId) -> bool {
        self.0.borrow().all.contains_key(attempt)
    }

    /// An attempt whose guard is not lent.
    pub(super) fn busy(&self) -> Option<AttemptId> {
        self.0.borrow().all.iter().find(|(_, loan)| loan.is_none()).map(|(attempt, _)| attempt.clone())
    }

    pub(super) fn loans(&self) -> Vec<Loan> {
        self.edit(|guards| guards.all.values_mut().filter_map(Option::take).collect())
    }
}
