//! Checks that a worker runs its latest assignment, using only the worker's requests and their responses.

use super::Unit;
use crate::{
    common::time::MILLISECOND,
    oracle::{Invariant, Ledger},
};
use pb::{Stage, client_reply::Body};
use quorate_core::{
    agent::worker::{UnitEnd, UnitId, Work},
    limits::UNIT_BACKOFF_MS,
    types::Time,
};
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;

/// The source with its version, the task with its serial, and the epoch.
type Identity = (String, u64, String, u64, u64);

fn identity(source: &pb::Source, subtask: Option<&pb::Subtask>, epoch: u64) -> Identity {
    let (task, serial, epoch) =
        subtask.map_or_else(Default::default, |it| (it.task.clone(), it.serial, epoch));
    (source.name().to_owned(), source.version, task, serial, epoch)
}

fn identity_of(work: &Work) -> Identity {
    identity(&work.source, work.subtask.as_ref(), work.epoch)
}

#[derive(Clone, Debug, Default)]
struct Told {
    runs: bool,
    resumed: u64,
    /// The id of the last order that it was told.
    order: Option<u64>,
    failures: u32,
    /// It has failed or finished, and does not run before this.
    rests_until: Time,
    finished: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct WorkerOracle {
    /// The newest request, and when it was made.
    pub(super) asked: (u64, Time),
    pub(super) leased_until: Time,
    pub(super) is_leaving: bool,
    is_refused: bool,
    pub(super) is_registered: bool,
    told: BTreeMap<Identity, Told>,
}

impl WorkerOracle {
    pub(super) fn answered(&mut self, number: u64, answer: &Body, orders: &[v2::Order]) {
        match answer {
            _ if number != self.asked.0 => {}
            Body::Refusal(refusal) if refusal.code() == pb::RefusalCode::NotFound => {
                (self.is_refused, self.is_registered) = (true, false);
            }
            Body::Worker(_) => self.is_registered = true,
            Body::WorkerAssignment(assignment) => {
                (self.leased_until, self.is_refused) =
                    (Time(self.asked.1.0 + assignment.ttl_ms * MILLISECOND), false);
                let (mut before, epoch) =
                    (core::mem::take(&mut self.told), assignment.bound.as_ref().map_or(0, |it| it.epoch));
                let Some(source) = &assignment.source else { return };
                let subtasks = assignment.subtasks.iter().flat_map(|it| &it.subtask);
                let subtasks =
                    subtasks.map(|it| (identity(source, Some(it), epoch), it.expected(), it.resumed));
                let relay = (identity(source, None, 0), assignment.relay(), source.relay_resumed);
                for (identity, expected, resumed) in
                    subtasks.chain([relay]).filter(|it| it.1 != Stage::Unspecified)
                {
                    let old = before.remove(&identity).unwrap_or_default();
                    let is_resumed = old.resumed != resumed;

                    // An order may come later than its resume, if that came through `quorate.v1`.
                    let told = orders.iter().find(|it| it.task == identity.2).map(|it| it.id);
                    let begins_again = is_resumed || told.is_some_and(|id| Some(id) != old.order);
                    let order = told.or(old.order.filter(|_| !is_resumed));

                    let rests_until = if begins_again && !old.finished { Time(0) } else { old.rests_until };
                    self.told.insert(
                        identity,
                        Told { runs: expected == Stage::Running, resumed, order, rests_until, ..old },
                    );
                }
            }
            _ => {}
        }
    }

    pub(super) fn ended(&mut self, now: Time, unit: &Unit, end: &UnitEnd) {
        let Some(told) = self.told.get_mut(&identity_of(&unit.work)) else { return };
        match end {
            UnitEnd::Finished => (told.rests_until, told.finished) = (Time::FAR, true),
            _ if unit.ends.is_some() => {}
            UnitEnd::Failed(_) => told.rests_until = Time::FAR,
            UnitEnd::Interrupted(_) | UnitEnd::Stopped => {
                told.rests_until =
                    Time(now.0 + (UNIT_BACKOFF_MS.0 << told.failures).min(UNIT_BACKOFF_MS.1) * MILLISECOND);
                told.failures += 1;
            }
        }
    }

    fn wants(&self, now: Time, identity: &Identity) -> bool {
        let is_serving = now < self.leased_until && !self.is_refused && !self.is_leaving;
        is_serving && self.told.get(identity).is_some_and(|told| told.runs && told.rests_until <= now)
    }

    pub(super) fn starts(&self, ledger: &mut Ledger, now: Time, work: &Work) {
        ledger.check(Invariant::WorkerObeys, self.wants(now, &identity_of(work)), || {
            format!("{work:?} begins at {now:?}: {self:?}")
        });
    }

    /// `task stop` believes a worker that says that it has paused.
    pub(super) fn reports(
        &self,
        ledger: &mut Ledger,
        progress: &v2::Progress,
        units: &BTreeMap<UnitId, Unit>,
    ) {
        let is_it = |identity: &Identity| identity.0 == progress.source && identity.2 == progress.task;
        let runs = units.values().any(|unit| is_it(&identity_of(&unit.work)));
        let is_to_run = self.told.iter().any(|(identity, told)| is_it(identity) && told.runs);

        ledger.check(Invariant::WorkerObeys, progress.paused.is_none() || !(runs || is_to_run), || {
            format!("{progress:?} is reported of a unit that runs, or is to: {self:?}")
        });
    }

    pub(super) fn check(&self, ledger: &mut Ledger, now: Time, units: &BTreeMap<UnitId, Unit>) {
        let unwanted =
            units.values().find(|it| it.ends.is_none() && !self.wants(now, &identity_of(&it.work)));
        // A start may wait until something else has stopped.
        let is_calm = units.values().all(|it| it.ends.is_none());
        let is_missing = |it: &&Identity| {
            is_calm && self.wants(now, it) && units.values().all(|unit| identity_of(&unit.work) != **it)
        };
        let missing = self.told.keys().find(is_missing);
        ledger.check(Invariant::WorkerObeys, unwanted.is_none() && missing.is_none(), || {
            format!("at {now:?}, {unwanted:?} goes on, and {missing:?} does not run: {self:?}")
        });
    }
}
