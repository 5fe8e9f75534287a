//! An application's timers and leases. The leader chooses those that are due, and the entry checks them again, so the
//! order of the log decides every race with a renewal or a cancellation.

use super::{Execution, Txn, changes, run};
use crate::{
    command::LogCommand,
    limits::{APPLICATION_EVENTS, APPLICATION_RETRY_MS, APPLICATION_WRITES, KEY_LEASE_CLOCK_MS, piece},
    mark::{self, CodePath},
    state::shared::View,
    trace::ClusterEvent,
    types::ClusterTime,
};
use quorate_base::host::{Input, RESTORED};
use quorate_proto::{message, v2};

impl Execution<'_> {
    /// The command that delivers the events which are due, after a trial of each. No lease expires before `spared_until`.
    pub(crate) fn due_timers(&self, view: &View<'_>, spared_until: ClusterTime) -> Option<LogCommand> {
        let tables = self.stored.tables;
        if tables.timers.is_empty() {
            return None;
        }

        let (mut due, mut failed, mut writes) = (Vec::new(), Vec::new(), 0);
        for key in self.due_keys(self.time >= spared_until && view.out_of_space().is_none()) {
            match self.run(Input::Due(key)) {
                Ok(output) => {
                    writes += output.records.len() + output.timers.len();
                    due.push(key.to_owned());
                }
                Err(failure) => failed.push((key.to_owned(), failure.to_string())),
            }
            if writes >= APPLICATION_WRITES {
                break;
            }
        }

        // The next leader continues from the time of the last entry, so an idle log must record that time passes.
        let is_idle = view.time.plus_ms(KEY_LEASE_CLOCK_MS) <= self.time
            || (view.time < spared_until && spared_until <= self.time);
        (is_idle || !due.is_empty() || !failed.is_empty())
            .then_some(LogCommand::FireApplicationTimers { due, failed })
    }

    /// The keys of the first events that are due, in the order of their due times.
    fn due_keys(&self, with_leases: bool) -> Vec<&str> {
        let tables = self.stored.tables;
        if let Some(event) = tables.restore_event() {
            return Vec::from_iter((event.due_ms <= self.time.0).then_some(RESTORED));
        }

        let limit = piece(APPLICATION_EVENTS);
        let is_due = |(due, _): &&(ClusterTime, String)| *due <= self.time;
        let mut leases = tables.leases_by_due.iter().take_while(is_due).take(limit).peekable();
        mark::reach_if(!with_leases && leases.peek().is_some(), CodePath::ApplicationLeaseSpared);

        let mut all = Vec::from_iter(tables.timers_by_due.iter().take_while(is_due).take(limit));
        if with_leases {
            all.extend(leases);
        }
        all.sort();
        all.into_iter().take(limit).map(|(_, key)| key.as_str()).collect()
    }
}

fn due_timer(txn: &Txn<'_>, key: &str) -> Option<v2::ApplicationTimer> {
    let timer = txn.tables().timers.get(key).filter(|timer| timer.due_ms <= txn.time.0);
    mark::reach_if(timer.is_none(), CodePath::ApplicationTimerOvertaken);
    timer.cloned()
}

/// Delivers the events in `due`, and postpones those that have failed the leader's trial.
pub(super) fn fire(txn: &mut Txn<'_>, due: &[String], failed: Vec<(String, String)>) {
    let Some(version) = txn.tables().running.as_ref().map(|it| it.version) else { return };

    for (key, failure) in failed {
        let Some(mut timer) = due_timer(txn, &key) else { continue };
        mark::reach(CodePath::ApplicationEventPostponed);
        timer.due_ms = txn.time.plus_ms(APPLICATION_RETRY_MS).0;
        timer.failure.clone_from(&failure);
        txn.put(&key, timer);
        txn.trace(ClusterEvent::ApplicationEventFailed(Box::new(message!(v2::FailingTimer {
            key: key,
            failure: failure
        }))));
    }

    for key in due {
        if due_timer(txn, key).is_none() {
            continue;
        }
        // Over a limit, the event stays due, and the leader's next trial postpones it.
        let Some(Ok(mut output)) = run(txn, version, "", Input::Due(key)) else { return };

        output.timers.entry(key.clone()).or_insert(None);
        changes::store(txn, &mut output);
    }
}

/// Starts all leases again, because the old cluster may have renewed them. The event about the restore is only queued,
/// so that a program without the application can restore a backup.
pub(super) fn restore(txn: &mut Txn<'_>) {
    for (_, key) in &txn.tables().leases_by_due.clone() {
        let ttl_ms = txn.tables().timers.get(key).expect("only leases are indexed").delay_ms;
        changes::set_timer(txn, key, ttl_ms);
    }
    txn.put(&RESTORED.to_owned(), message!(v2::ApplicationTimer { due_ms: txn.time.0 }));
}
