//! Who has which source, and how that may change.

use super::{Ask, Change, Picture, Step};
use crate::oracle::{Invariant, Ledger};
use quorate_core::{command::LogCommand, types::LeaseId};
use quorate_proto::v1 as pb;

impl Picture {
    /// Whether nothing but another bound speaks against this pair.
    fn fits(&self, worker: &pb::Worker, source: &str) -> bool {
        let pins = || self.subtasks.values().filter(|it| !it.load_worker.is_empty());
        worker.lease != 0
            && (worker.relay.is_empty() || worker.relay == source)
            && pins().all(|it| (it.source == source) == (it.load_worker == worker.name))
            && self.bounds.values().all(|it| it.next != worker.name || it.source == source)
    }

    fn idle_for<'a>(&'a self, source: &'a str) -> impl Iterator<Item = &'a pb::Worker> {
        self.workers
            .values()
            .filter(move |it| !self.by_worker.contains_key(&it.name) && self.fits(it, source))
    }
}

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>) {
    let Step { before, after, .. } = step;
    let has_both_sides = after.bounds.len() == after.by_worker.len();
    ledger.check_at_stake(Invariant::BoundOnce, !after.bounds.is_empty(), has_both_sides, || {
        step.says(&"the two sides")
    });
    for bound in after.bounds.values() {
        let mirror = pb::WorkerBound { source: bound.source.clone(), epoch: bound.epoch };
        step.check(ledger, Invariant::BoundOnce, after.by_worker.get(&bound.worker) == Some(&mirror), bound);
        let fits = after.workers.get(&bound.worker).is_some_and(|it| after.fits(it, &bound.source));
        let next_fits =
            bound.next.is_empty() || after.idle_for(&bound.source).any(|it| it.name == bound.next);
        let is_there = bound.releasing || after.sources.contains_key(&bound.source);
        step.check(ledger, Invariant::BoundFits, fits && next_fits && is_there && !after.is_fenced, bound);
        if before
            .bounds
            .get(&bound.source)
            .is_none_or(|old| (old.epoch, &old.worker) != (bound.epoch, &bound.worker))
        {
            step.check(ledger, Invariant::BoundOnce, bound.epoch == step.index, bound);
            step.check(ledger, Invariant::BoundPreferred, is_preferred(step, bound), bound);
        }
    }
    for old in before.bounds.values() {
        let has_stopped = after.workers.get(&old.worker).is_some_and(|it| it.lease == 0)
            || (old.releasing && step.heartbeat_of(old).is_some_and(|beat| beat.released == old.epoch));
        let kept = after.bounds.get(&old.source).filter(|it| it.epoch == old.epoch);
        step.check(
            ledger,
            Invariant::BoundKept,
            kept.map_or(has_stopped, |it| !has_stopped && it.releasing >= old.releasing),
            old,
        );
    }
    for source in after.sources.keys().filter(|it| !after.bounds.contains_key(*it) && !after.is_fenced) {
        step.check(ledger, Invariant::BoundSoon, after.idle_for(source).next().is_none(), source);
    }
    for old in before.workers.values().filter(|it| it.lease != 0) {
        let has_ended = match (step.command, step.ask) {
            (LogCommand::ExpireLeases { leases }, _) => leases.contains(&LeaseId(old.lease)),
            (_, Some(Ask::LeaveWorker(it))) => (&it.name, it.incarnation) == (&old.name, old.incarnation),
            _ => false,
        };
        let stays =
            after.workers.get(&old.name).is_some_and(|it| it.lease != 0 && it.incarnation == old.incarnation);
        step.check(ledger, Invariant::WorkerKept, stays != has_ended, old);
    }
}

/// What an operator has named, or else the best that was idle.
fn is_preferred(step: &Step<'_>, bound: &pb::Bound) -> bool {
    let (source, Step { before, after, .. }) = (&bound.source, step);
    let named = match step.change() {
        Some(Change::Transfer(it)) if it.name == *source => Some(&it.worker),
        Some(Change::Create(it)) => it
            .sources
            .iter()
            .find(|it| it.config.as_ref().is_some_and(|it| it.name == *source))
            .map(|it| &it.worker),
        _ => before.bounds.get(source).map(|it| &it.next),
    };
    if let Some(named) = named.filter(|it| after.workers.get(*it).is_some_and(|it| it.lease != 0)) {
        return *named == bound.worker;
    }
    // Among many that expire at once, it may have passed through one.
    if matches!(step.command, LogCommand::ExpireLeases { leases } if leases.len() > 1) {
        return true;
    }
    let rank = |name: &String| {
        let relays = after.workers.get(name).is_some_and(|it| it.relay == *source);
        (relays, before.workers.get(name).is_some_and(|it| it.last_source == *source))
    };
    after.idle_for(source).all(|other| rank(&other.name) <= rank(&bound.worker))
}
