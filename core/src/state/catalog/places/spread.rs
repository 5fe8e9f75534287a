//! The failure domains of query nodes, and how well the replicas of a segment are spread across them.

use super::{super::Tables, usage::stays};
use crate::{selector::label, types::ParticipantId};
use quorate_proto::v2::{self, CopyState};

/// A failure domain. A node that has no address shares its host with no other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Domain<'a> {
    Named(&'a str),
    Own(u64),
}

/// The value of a node's spread label, and its host. Without a spread label, the first is the host too.
pub(super) fn domains_of<'a>(tables: &'a Tables, node: u64, spread: &str) -> (Domain<'a>, Domain<'a>) {
    let profile = tables.profiles.get(ParticipantId(node));
    let host =
        profile.filter(|it| !it.host.is_empty()).map_or(Domain::Own(node), |it| Domain::Named(&it.host));
    if spread.is_empty() {
        return (host, host);
    }
    (Domain::Named(profile.and_then(|it| label(&it.labels, spread)).unwrap_or_default()), host)
}

/// How many other replicas share a node's value of the spread label, and how many share its host.
pub(super) type Collisions = (usize, usize);

pub(super) fn collisions<T: PartialEq>(own: &(T, T), others: &[(T, T)]) -> Collisions {
    (others.iter().filter(|it| it.0 == own.0).count(), others.iter().filter(|it| it.1 == own.1).count())
}

/// Whether a replica counts for the spread of its segment.
pub(super) fn occupies(copy: &v2::Copy) -> bool {
    stays(copy) || copy.state() == CopyState::Away
}

/// The position of the newest among the replicas in a state that share their failure domains with most others.
pub(super) fn most_crowded(tables: &Tables, place: &v2::Place, spread: &str, state: CopyState) -> usize {
    let occupied = place.copies.iter().filter(|copy| occupies(copy));
    let occupied = Vec::from_iter(occupied.map(|copy| domains_of(tables, copy.node, spread)));

    let candidates = place.copies.iter().enumerate().filter(|(_, copy)| copy.state() == state);
    let worst =
        candidates.max_by_key(|(_, copy)| collisions(&domains_of(tables, copy.node, spread), &occupied));
    worst.expect("the place has a replica in this state").0
}

/// Records how many failure domains the replicas of a place cover, if two share one.
pub(super) fn note_spread(tables: &Tables, place: &mut v2::Place, spread: &str) {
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
