//! Draws the features of a seed from the table.
//!
//! Each feature has its own random draws, which depend only on the seed and its name. A new feature therefore changes
//! only the plans of the seeds that draw it.

use super::{
    Limits,
    draft::{SHARED_CLIENTS, draws_for},
    feature::{EXECUTORS, Feature, Group, RECOVERY},
    table::{FEATURES, WITHOUT_FAULTS},
};
use crate::common::endpoint::PLACES;
use std::collections::BTreeSet;

/// The sizes of clusters, each as often as its weight.
const SIZES: [u8; 20] = [3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 1, 7];
/// The percentage of a feature's seeds that also have one of its companions.
const COMPANION_PERCENT: u64 = 55;

/// The features of one seed.
pub(super) struct Swarm {
    /// In the order of the table.
    pub(super) features: Vec<&'static Feature>,
    /// A number of masters that suits all of them.
    pub(super) masters: u8,
}

impl Swarm {
    pub(super) fn draw(seed: u64, limits: &Limits, on_stack: bool) -> Self {
        let features = if limits.faults {
            drawn_features(seed, limits, on_stack, Vec::new(), |_| true)
        } else {
            WITHOUT_FAULTS.map(named).into()
        };
        Self::of(seed, features)
    }

    /// The features for a user's application. It has no other workload, and no recovery, which loses acknowledged commands.
    pub(super) fn draw_for_application(seed: u64, limits: &Limits, on_stack: bool, upgrades: bool) -> Self {
        let given =
            ["application", "application-upgrade"].map(named).into_iter().take(1 + usize::from(upgrades));
        let is_wanted = |feature: &Feature| {
            feature.group != Group::Workload
                && !feature.has_any(EXECUTORS | RECOVERY)
                && feature.name != "application-upgrade"
        };
        Self::of(seed, drawn_features(seed, limits, on_stack, given.collect(), is_wanted))
    }

    fn of(seed: u64, mut features: Vec<&'static Feature>) -> Self {
        features.sort_by_key(|feature| FEATURES.iter().position(|other| other.name == feature.name));

        let sizes = sizes_for(&features);
        let masters = sizes[draws_for(seed, "masters").range(0, sizes.len() as u64 - 1) as usize];
        Self { features, masters }
    }

    pub(super) fn own_clients(&self) -> u8 {
        self.features.iter().map(|feature| feature.own_clients).sum()
    }
}

fn named(name: &str) -> &'static Feature {
    FEATURES.iter().find(|feature| feature.name == name).expect("the table has the features that it names")
}

/// By how many percent a seed multiplies the weights of a group. So some seeds are calm or narrow, and some are crowded.
fn breadth(seed: u64, group: Group) -> u64 {
    let (name, percents): (_, &[u64]) = match group {
        Group::Option => ("options", &[30, 70, 100, 200]),
        Group::Workload => ("workloads", &[40, 70, 100, 190]),
        Group::Fault => ("faults", &[0, 40, 40, 70, 100, 100, 150, 300]),
    };
    percents[draws_for(seed, name).range(0, percents.len() as u64 - 1) as usize]
}

/// Adds wanted features to those that are `chosen` already.
fn drawn_features(
    seed: u64,
    limits: &Limits,
    on_stack: bool,
    mut chosen: Vec<&'static Feature>,
    is_wanted: fn(&Feature) -> bool,
) -> Vec<&'static Feature> {
    let is_possible = |feature: &&Feature| {
        feature.weight(on_stack) > 0 && feature.least_ms <= limits.duration_min_ms && is_wanted(feature)
    };

    // A seed has a feature if its breadth exceeds the feature's threshold. Lower thresholds win conflicts.
    let threshold = |feature: &Feature| {
        draws_for(seed ^ 1 << 63, feature.name).range(0, 99_999) / u64::from(feature.weight(on_stack))
    };
    let mut candidates = Vec::from_iter(FEATURES.iter().filter(is_possible));
    candidates.sort_by_cached_key(|feature| (!feature.is_alone(), threshold(feature)));

    for feature in candidates {
        let is_first_workload = feature.group == Group::Workload
            && !feature.is_alone()
            && chosen.iter().all(|other| other.group != Group::Workload);
        if (is_first_workload || threshold(feature) < breadth(seed, feature.group)) && fits(feature, &chosen)
        {
            chosen.push(feature);
        }
    }

    for feature in chosen.clone() {
        let draws = &mut draws_for(seed ^ 1 << 62, feature.name);
        for companion in feature.companions.iter().map(|name| named(name)) {
            if draws.range(0, 99) < COMPANION_PERCENT && is_possible(&companion) && fits(companion, &chosen) {
                chosen.push(companion);
            }
        }
    }
    chosen
}

/// Whether a plan with these features can have one more.
fn fits(feature: &Feature, chosen: &[&Feature]) -> bool {
    let all = [chosen, &[feature]].concat();
    let own_clients: u8 = all.iter().map(|feature| feature.own_clients).sum();

    chosen.iter().all(|other| feature.can_meet(other))
        && usize::from(own_clients + SHARED_CLIENTS) <= PLACES
        && !sizes_for(&all).is_empty()
}

fn sizes_for(features: &[&Feature]) -> Vec<u8> {
    let suits_all = |size: &u8| features.iter().all(|it| (it.masters.0..=it.masters.1).contains(size));
    SIZES.into_iter().filter(suits_all).collect()
}

/// The names of the features of a seed.
pub(crate) fn feature_names(seed: u64, limits: &Limits, on_stack: bool) -> Vec<&'static str> {
    Swarm::draw(seed, limits, on_stack).features.iter().map(|feature| feature.name).collect()
}

/// How many pairs of features can meet, and the pairs that none of these seeds has.
pub(crate) fn unmet_pairs(
    seeds: impl Iterator<Item = u64>,
    limits: &Limits,
    on_stack: bool,
) -> (usize, BTreeSet<[&'static str; 2]>) {
    fn pairs(features: &[&'static Feature]) -> impl Iterator<Item = [&'static Feature; 2]> {
        (1..).zip(features).flat_map(|(next, one)| features[next..].iter().map(|other| [*one, *other]))
    }

    let is_possible = |it: &&Feature| it.weight(on_stack) > 0 && it.least_ms <= limits.duration_min_ms;
    let all = Vec::from_iter(FEATURES.iter().filter(is_possible).filter(|_| limits.faults));
    let possible = pairs(&all).filter(|[one, other]| fits(one, &[other]));
    let mut unmet = BTreeSet::from_iter(possible.map(|pair| pair.map(|feature| feature.name)));
    let count = unmet.len();

    for seed in seeds {
        for pair in pairs(&Swarm::draw(seed, limits, on_stack).features) {
            unmet.remove(&pair.map(|feature| feature.name));
        }
        if unmet.is_empty() {
            break;
        }
    }
    (count, unmet)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_table_has_each_name_once_and_knows_all_companions() {
        let names = BTreeSet::from_iter(FEATURES.iter().map(|feature| feature.name));
        assert_eq!(names.len(), FEATURES.len());

        for feature in FEATURES {
            for companion in feature.companions {
                assert!(names.contains(companion), "{} names {companion}", feature.name);
                assert!(fits(named(companion), &[feature]), "{} cannot meet {companion}", feature.name);
            }
        }
    }

    #[test]
    fn each_feature_is_in_some_seeds_and_missing_from_others() {
        for on_stack in [false, true] {
            let mut counts = BTreeMap::<&str, u64>::new();
            for name in (0..1_000).flat_map(|seed| feature_names(seed, &Limits::default(), on_stack)) {
                *counts.entry(name).or_default() += 1;
            }

            for feature in FEATURES.iter().filter(|feature| feature.weight(on_stack) > 0) {
                let count = counts.get(feature.name).copied().unwrap_or(0);
                assert!((4..700).contains(&count), "{} is in {count} of 1,000 seeds", feature.name);
            }
        }
    }

    #[test]
    fn more_seeds_leave_fewer_pairs_unmet() {
        let unmet = |seeds| unmet_pairs(0..seeds, &Limits::default(), false);
        let (possible, without_seeds) = unmet(0);
        assert_eq!(without_seeds.len(), possible);

        let features = feature_names(0, &Limits::default(), false).len();
        assert_eq!(unmet(1).1.len(), possible - features * (features - 1) / 2);
        assert!(unmet(4_000).1.len() < possible / 20);
    }
}
