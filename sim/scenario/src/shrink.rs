//! Makes a story short for as long as it misses the same expectation.

use crate::{
    expectation::Expectation,
    story::{Event, Story},
    world::Cluster,
};
use std::time::Duration;

/// The most stories that are tried in the place of one miss.
const TRIES: usize = 500;
/// So many machines of a zone are each tried alone.
const SINGLE_MACHINES: usize = 16;

/// Shrinks the story that consists of the `given` one and the failures that a seed has `drawn`.
pub(crate) fn shortest(
    cluster: &Cluster,
    expectation: &Expectation,
    given: &Story,
    mut drawn: Vec<Event>,
) -> Story {
    let story = |own: &[Event], drawn: &[Event]| {
        let mut events = [own, drawn].concat();
        events.sort_by_key(|event| event.at);
        Story { events, duration: given.duration, awaited: given.awaited.clone() }
    };
    let misses = |own: &[Event], drawn: &[Event]| {
        cluster.play(&story(own, drawn), |_| ()).is_ok_and(|outcome| expectation.miss(&outcome).is_some())
    };

    // An event of the user's stays if the expectation counts on it, as on machines that are added.
    let mut own = given.events.clone();
    for at in (0..own.len()).rev() {
        let fewer = without(&own, at);
        if misses(&fewer, &drawn) && !misses(&fewer, &[]) {
            own = fewer;
        }
    }

    let mut tries = 0..TRIES;
    while let Some((smaller, _)) =
        simpler(cluster, &drawn).into_iter().zip(&mut tries).find(|(smaller, _)| misses(&own, smaller))
    {
        drawn = smaller;
    }
    story(&own, &drawn)
}

fn without(events: &[Event], at: usize) -> Vec<Event> {
    [&events[..at], &events[at + 1..]].concat()
}

/// The lists that are simpler by one step, the boldest first.
fn simpler(cluster: &Cluster, events: &[Event]) -> Vec<Vec<Event>> {
    let mut all = Vec::from_iter((0..events.len()).map(|at| without(events, at)));

    let first = events.iter().map(|event| event.at).min().unwrap_or(Duration::ZERO);
    for begin in shorter(first) {
        all.push(
            events.iter().map(|event| Event { at: event.at - (first - begin), ..event.clone() }).collect(),
        );
    }

    for (at, event) in events.iter().enumerate() {
        for variant in variants(cluster, event, first) {
            let mut changed = events.to_vec();
            changed[at] = variant;
            all.push(changed);
        }
    }
    all
}

/// An event with one machine, nearer to the `first` one, or of a shorter time.
fn variants(cluster: &Cluster, event: &Event, first: Duration) -> Vec<Event> {
    let mut all = Vec::new();

    if event.machines.len() > 1 {
        for &machine in event.machines.iter().take(SINGLE_MACHINES) {
            let subject = cluster.machines()[machine].name.clone();
            all.push(Event { subject, machines: vec![machine], ..event.clone() });
        }
    }
    for delay in shorter(event.at - first) {
        all.push(Event { at: first + delay, ..event.clone() });
    }
    for lasts in event.lasts.into_iter().flat_map(shorter).filter(|lasts| !lasts.is_zero()) {
        all.push(Event { lasts: Some(lasts), ..event.clone() });
    }
    all
}

/// Some whole numbers of seconds below a time.
fn shorter(time: Duration) -> impl Iterator<Item = Duration> {
    let whole = time.as_secs();
    let mut all = vec![0, whole / 2, whole.saturating_sub(1), whole];

    all.dedup();
    all.into_iter().map(Duration::from_secs).filter(move |shorter| *shorter < time)
}
