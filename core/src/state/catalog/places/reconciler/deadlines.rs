//! Loads that fail or take too long, and query nodes that become suspect through them.
//!
//! A node *stalls* if it finishes no load within the load timeout. All its loads are then overdue. A single load is
//! overdue when the loads before it in the queue, and then the load itself, have each had that time.

use super::{
    super::{
        super::{Tables, Txn, states::replica::Event},
        copies::{handle_on, wake_reconciler},
        table::{NO_SEGMENT, count},
        usage::serves,
    },
    Phase, Step,
};
use crate::{
    level::RECONCILER_LEVEL,
    limits::{LOAD_BACKOFF_MS, LOAD_QUEUE, LOAD_TIMEOUT_MS, SUSPECT_FAILURES, SUSPECT_MS, TROUBLED_REPLICAS},
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId, SegmentId},
};
use quorate_proto::v2::{
    self,
    CopyState::{Failed, Loading, Overdue, Queued},
};

/// How often the timeout of a segment's loads doubles, so that a very slow load ends in time on some node.
const TIMEOUT_DOUBLINGS: u32 = 4;

fn doubled((first_ms, longest_ms): (u64, u64), times: u32) -> u64 {
    (first_ms << times.min(16)).min(longest_ms)
}

fn timeout_ms(tables: &Tables, place: &v2::Place) -> u64 {
    let chosen = tables.places.loads.get(&CollectionId(place.collection)).map(|load| load.load_timeout_ms);
    chosen.filter(|ms| *ms != 0).unwrap_or(LOAD_TIMEOUT_MS.2) << place.failures.min(TIMEOUT_DOUBLINGS)
}

fn set_due(txn: &Txn<'_>, place: &mut v2::Place, node: ParticipantId, in_ms: u64) {
    let copy = place.copies.iter_mut().find(|copy| copy.node == node.0).expect("the node has a replica");
    copy.due_ms = txn.time.plus_ms(in_ms).0;
}

/// Sets the deadline of a load that enters a node's queue.
pub(super) fn start_load(txn: &Txn<'_>, node: ParticipantId, place: &mut v2::Place) {
    let position = txn.tables().places.usage(node).loading + 1;
    set_due(txn, place, node, timeout_ms(txn.tables(), place).saturating_mul(position));
}

/// Starts the stall timer of a node that has something to load, and stops that of one that has not.
pub(super) fn watch(txn: &mut Txn<'_>, node: ParticipantId) {
    let table = &txn.tables().places;
    let pending = table.on(node, Loading).chain(table.on(node, Queued)).take(LOAD_QUEUE as usize);
    let longest_ms = pending.filter_map(|id| table.place(id)).map(|it| timeout_ms(txn.tables(), it)).max();

    let stalls_at_ms = longest_ms.map_or(0, |ms| txn.time.plus_ms(ms).0);
    txn.edit(&node, |node: &mut v2::QueryNode| node.stalls_at_ms = stalls_at_ms);
}

/// A node has loaded a replica, so neither the node nor the file is suspect any more.
pub(crate) fn load_succeeded(txn: &mut Txn<'_>, node: ParticipantId, place: &mut v2::Place) {
    place.failures = 0;
    if txn.level() < RECONCILER_LEVEL {
        return;
    }

    if txn.tables().places.node(node).is_some_and(|node| node.suspect_until_ms != 0) {
        wake_reconciler(txn, true);
    }
    txn.edit(&node, |it: &mut v2::QueryNode| (it.stalls_at_ms, it.strikes, it.suspect_until_ms) = (0, 0, 0));
    if txn.tables().profiles.get(node).is_some_and(|profile| !profile.failure.is_empty()) {
        note_failure(txn, node, String::new());
    }
}

/// A node has reported that it cannot load a replica.
pub(crate) fn load_failed(txn: &mut Txn<'_>, node: ParticipantId, place: &mut v2::Place, reason: &str) {
    mark::reach(CodePath::LoadFailed);
    set_due(txn, place, node, doubled(LOAD_BACKOFF_MS, place.failures));
    note_failure(txn, node, format!("segment {}: {reason}", place.segment));
    txn.edit(&node, |node: &mut v2::QueryNode| node.stalls_at_ms = 0);

    // A file that no node can read says nothing about this one.
    if place.failures == 0 || place.copies.iter().any(serves) {
        strike(txn, node, 1);
    }
    place.failures = place.failures.saturating_add(1);
}

fn note_failure(txn: &mut Txn<'_>, node: ParticipantId, failure: String) {
    txn.edit(&node, |profile: &mut v2::ParticipantProfile| profile.failure = failure);
}

/// Counts a problem against a node, up to at least so many. Each time that it becomes suspect, it stays so for longer.
fn strike(txn: &mut Txn<'_>, id: ParticipantId, least: u32) {
    let Some(mut node) = txn.tables().places.node(id).copied() else { return };
    if node.suspect_until_ms == 0 {
        node.strikes = node.strikes.saturating_add(1).max(least);
    }

    if let Some(times) = node.strikes.checked_sub(SUSPECT_FAILURES) {
        node.suspect_until_ms = txn.time.plus_ms(doubled(SUSPECT_MS, times)).0;
        wake_reconciler(txn, true);
    }
    txn.put(&id, node);
}

/// Asks another node too. Only the last of the allowed loads is canceled, so the first ones keep their progress.
fn miss_deadline(place: &mut v2::Place, node: ParticipantId) {
    mark::reach(CodePath::LoadOverdue);
    let is_last = count(place, Overdue) as usize + 1 >= TROUBLED_REPLICAS;
    handle_on(place, node, if is_last { Event::Evicted } else { Event::DeadlineMissed });
    place.failures = place.failures.saturating_add(1);
}

/// Whether a segment has to wait until one of its failed loads may be tried again. A corrupt file would otherwise be
/// given to every node.
pub(super) fn is_troubled(place: &v2::Place) -> bool {
    (count(place, Failed) + count(place, Overdue)) as usize >= TROUBLED_REPLICAS
}

impl Step {
    /// Handles the timer of a replica, or that of its node.
    pub(super) fn expire(&mut self, txn: &mut Txn<'_>, node: ParticipantId, segment: SegmentId) {
        if segment == NO_SEGMENT {
            self.expire_node(txn, node);
            self.fleet.effort += 1;
            self.fleet.refresh(txn.tables(), &[node]);
            return self.start_passes(Phase::Tenants);
        }

        let table = &txn.tables().places;
        if table.next_on((node, Loading, segment)) != Some(segment) {
            return self.change(txn, segment, |place| handle_on(place, node, Event::Surplus));
        }

        note_failure(txn, node, format!("segment {segment}: the load has missed its deadline"));
        self.change(txn, segment, |place| miss_deadline(place, node));
    }

    fn expire_node(&mut self, txn: &mut Txn<'_>, id: ParticipantId) {
        let node = *txn.tables().places.node(id).expect("only a query node has timers");
        if node.gone {
            mark::reach(CodePath::RestartGraceEnded);
            return txn.edit(&id, |node: &mut v2::QueryNode| node.away_until_ms = 0);
        }
        if node.stalls_at_ms == 0 || node.stalls_at_ms > txn.time.0 {
            return txn.edit(&id, |node: &mut v2::QueryNode| node.suspect_until_ms = 0);
        }

        txn.edit(&id, |node: &mut v2::QueryNode| node.stalls_at_ms = 0);
        if txn.tables().places.usage(id).pending() > 0 {
            mark::reach(CodePath::QueryNodeStalled);
            note_failure(txn, id, "it has finished no load within the load timeout".to_owned());
            strike(txn, id, SUSPECT_FAILURES);
            // A node that has joined at feature level 10 can have any number of loads. The rest stall the next time.
            for segment in Vec::from_iter(txn.tables().places.on(id, Loading).take(LOAD_QUEUE as usize)) {
                self.change(txn, segment, |place| miss_deadline(place, id));
            }
        }
    }
}
