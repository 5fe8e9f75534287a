//! Releases the replicas that a segment does not need, and notes how well the others are spread.

use super::{
    super::{
        super::{Tables, states::replica::Event},
        copies::handle,
        table::{count, serves, staying},
    },
    fleet::{collisions, domains_of, occupies},
};
use crate::types::{CollectionId, ParticipantId};
use quorate_proto::v2::{
    self,
    CopyState::{self, Away, Leaving, Loaded, Loading, Overdue, Queued, Releasing},
};

/// Completes a place that is about to be written.
pub(crate) fn settle(tables: &Tables, place: &mut v2::Place) {
    let spread = tables.places.loads.get(&CollectionId(place.collection)).map_or("", |load| &load.spread);
    let has_departed = |copy: &v2::Copy| {
        copy.state() != Away && tables.places.node(ParticipantId(copy.node)).is_some_and(|node| node.gone)
    };

    if place.replicas == 0 {
        while let Some(at) = place.copies.iter().position(|copy| copy.state() != Releasing) {
            handle(place, at, Event::Surplus);
        }
        place.failures = 0;
    } else if !place.copies.iter().any(has_departed) {
        // Otherwise a replica that serves nobody would count. The place is written again when that replica is cleared.
        while let Some(state) = surplus_state(place) {
            let at = most_crowded(tables, place, spread, state);
            handle(place, at, Event::Surplus);
        }
    }
    note_spread(tables, place, spread);
}

/// The state of a replica that a place has too many.
fn surplus_state(place: &v2::Place) -> Option<CopyState> {
    let wanted = place.replicas;
    let (loaded, away) = (count(place, Loaded), count(place, Away));
    let serving = place.copies.iter().filter(|copy| serves(copy)).count() as u32;
    // A segment does not wait for a node that is away while it has no other replica.
    let has_enough = staying(place) + away > wanted && staying(place) > 1;

    let rules = [
        (Away, loaded + away > wanted),
        (Queued, has_enough),
        (Loading, has_enough),
        (Overdue, loaded >= wanted),
        (Leaving, serving > wanted),
        (Loaded, loaded > wanted),
    ];
    rules
        .into_iter()
        .find(|(state, is_surplus)| *is_surplus && count(place, *state) > 0)
        .map(|(state, _)| state)
}

/// The position of the newest among the replicas in a state that share their failure domains with most others.
fn most_crowded(tables: &Tables, place: &v2::Place, spread: &str, state: CopyState) -> usize {
    let occupied = place.copies.iter().filter(|copy| occupies(copy));
    let occupied = Vec::from_iter(occupied.map(|copy| domains_of(tables, copy.node, spread)));

    let candidates = place.copies.iter().enumerate().filter(|(_, copy)| copy.state() == state);
    let worst =
        candidates.max_by_key(|(_, copy)| collisions(&domains_of(tables, copy.node, spread), &occupied));
    worst.expect("the place has a replica in this state").0
}

fn note_spread(tables: &Tables, place: &mut v2::Place, spread: &str) {
    let occupied = || place.copies.iter().filter(|copy| occupies(copy));
    let all = match occupied().nth(1) {
        Some(_) => Vec::from_iter(occupied().map(|copy| domains_of(tables, copy.node, spread))),
        None => Vec::new(),
    };

    let (mut domains, mut hosts) = (0, 0);
    for (at, own) in all.iter().enumerate() {
        let (same_domain, same_host) = collisions(own, &all[..at]);
        domains += u32::from(same_domain == 0);
        hosts += u32::from(same_host == 0);
    }
    (place.domains, place.hosts) =
        if domains.min(hosts) < all.len() as u32 { (domains, hosts) } else { (0, 0) };
}
