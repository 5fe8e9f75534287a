//! A load ends or is given to another node in time, and a stopped node's replicas wait for exactly its restart grace.

use super::{
    Catalog,
    replicas::{count, serves, stays},
};
use crate::judge::{Judge, Promise};
use core::time::Duration;
use quorate_core::{
    limits::{LOAD_BACKOFF_MS, LOAD_QUEUE, LOAD_TIMEOUT_MS},
    types::{CollectionId, ParticipantId, SegmentId, Time},
};
use quorate_proto::v2::{
    self,
    CopyState::{self, Away, Failed, Loading, Overdue},
};
use std::collections::BTreeMap;

/// A segment's timeout doubles with each of its first failures.
const DOUBLINGS: u32 = 4;

#[derive(Clone, Default)]
pub(super) struct Loads {
    /// For each replica that waits for something: its state, and how long that may last from when.
    waits: BTreeMap<(SegmentId, u64), (CopyState, Time, Duration)>,
    /// For each node, since when it has not loaded a segment although it has one to load, and how long that may last.
    stalls: BTreeMap<u64, (Time, Duration)>,
    /// For each node that has stopped, the earliest time at which it may have, and when that was committed.
    stops: BTreeMap<u64, (Time, Time)>,
}

impl Catalog {
    fn load_timeout(&self, place: &v2::Place) -> Duration {
        let chosen = self
            .loads
            .get(&CollectionId(place.collection))
            .map(|it| it.load_timeout_ms)
            .filter(|it| *it != 0);
        Duration::from_millis(chosen.unwrap_or(LOAD_TIMEOUT_MS.2) << place.failures.min(DOUBLINGS))
    }

    fn restart_grace(&self, node: u64) -> Duration {
        Duration::from_millis(self.profiles.get(&ParticipantId(node)).map_or(0, |it| it.restart_grace_ms))
    }
}

impl Loads {
    /// Judges the new record of a node. `is_dismissed`: an operator or a successor may have ended its grace.
    pub(super) fn node_changed(
        &mut self,
        judge: &mut Judge<'_>,
        catalog: &Catalog,
        (id, after): (ParticipantId, Option<&v2::QueryNode>),
        is_dismissed: bool,
    ) {
        let grace = catalog.restart_grace(id.0);
        let is_away = after.is_some_and(|it| it.away_until_ms != 0);
        let has_stopped =
            after.is_some_and(|it| it.gone) && catalog.query_nodes.get(&id).is_some_and(|it| !it.gone);

        if has_stopped {
            judge.check(Promise::ReplicaKept, is_away != (grace.is_zero() || is_dismissed), || {
                format!("query node {id} stops with a restart grace of {grace:?}; it is awaited: {is_away}")
            });
            self.stops.extend(is_away.then_some((id.0, (judge.earliest_acceptance(), judge.now))));
        } else if !is_away && let Some((since, _)) = self.stops.remove(&id.0) {
            judge.check(Promise::ReplicaKept, is_dismissed || judge.may_have_elapsed(since, grace), || {
                format!("query node {id} is given up before its restart grace of {grace:?} has passed")
            });
        }
    }

    /// Follows the new replicas of a segment. `catalog` has the old ones.
    pub(super) fn place_changed(
        &mut self,
        judge: &mut Judge<'_>,
        catalog: &Catalog,
        (id, after): (SegmentId, Option<&v2::Place>),
    ) {
        let state_on = |node| after?.copies.iter().find(|it| it.node == node).map(v2::Copy::state);
        let before = catalog.replicas.get(&id);

        for old in before.iter().flat_map(|it| &it.copies).filter(|it| state_on(it.node) != Some(it.state()))
        {
            self.waits.remove(&(id, old.node));
            // Whatever has ended the load, the node gets a new chance.
            if matches!(old.state(), Loading | Overdue | Failed) {
                self.stalls.remove(&old.node);
            }
        }

        let Some(after) = after else { return };
        for replica in &after.copies {
            let allowed = match replica.state() {
                Loading => catalog.load_timeout(after) * LOAD_QUEUE as u32,
                Failed => Duration::from_millis(LOAD_BACKOFF_MS.1),
                _ => continue,
            };
            self.waits.entry((id, replica.node)).or_insert((replica.state(), judge.now, allowed));
        }

        // A restart costs a load elsewhere only for a segment that has no other replica.
        let Some(before) = before.filter(|it| it.replicas == after.replicas && it.copies.iter().any(serves))
        else {
            return;
        };
        let wanted =
            |place: &v2::Place| place.copies.iter().filter(|it| stays(it)).count() + count(place, Away);
        // An overdue load may finish, or the node of a leaving replica may stop. Neither begins a load.
        let has_new = after.copies.iter().any(|new| before.copies.iter().all(|old| old.node != new.node));
        let has_too_many =
            has_new && wanted(after) > after.replicas as usize && wanted(after) > wanted(before);
        judge.check(Promise::ReplicaKept, !has_too_many || wanted(after) == count(after, Away) + 1, || {
            format!("segment {id} gets another replica, although it has enough with those that are away")
        });
    }

    pub(super) fn check_deadlines(&mut self, judge: &mut Judge<'_>, catalog: &Catalog, slack: Duration) {
        for ((segment, node), (state, since, allowed)) in &self.waits {
            judge.check_masters_deadline(Promise::ReplicaPlaced, (*since, *allowed + slack), || {
                format!("the replica of segment {segment} on query node {node} is still {state:?}")
            });
        }
        for (node, (_, since)) in &self.stops {
            judge.check_masters_deadline(
                Promise::ReplicaPlaced,
                (*since, catalog.restart_grace(*node) + slack),
                || format!("query node {node} is awaited beyond its restart grace"),
            );
        }

        for node in catalog.open_nodes().map(|it| it.participant) {
            let loading = catalog.replicas_on(node).filter(|(_, it)| it.state() == Loading).count() as u64;
            let timeouts = catalog
                .replicas_on(node)
                .filter(|(_, it)| !serves(it))
                .map(|(it, _)| catalog.load_timeout(it));
            let Some(timeout) = timeouts.max().filter(|_| loading > 0) else { continue };

            // A timeout that was lowered meanwhile applies only to later loads.
            let (since, allowed) = self.stalls.entry(node).or_insert((judge.now, catalog.longest_timeout));
            *allowed = timeout.max(*allowed);
            judge.check_masters_deadline(Promise::ReplicaPlaced, (*since, *allowed + slack), || {
                format!("query node {node} finishes none of its {loading} loads, and no other node is asked")
            });
        }
    }

    /// Notes the longest timeout that a stall timer may have been started with.
    pub(super) fn note_timeout(catalog: &mut Catalog, place: &v2::Place) {
        if place.copies.iter().any(|it| stays(it) && !serves(it)) {
            catalog.longest_timeout = catalog.load_timeout(place).max(catalog.longest_timeout);
        }
    }
}
