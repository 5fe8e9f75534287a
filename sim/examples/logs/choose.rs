//! Chooses few logs that together reach much of the state machine.

use crate::log::{Log, kind_of, variant_of};
use prost::Message as _;
use quorate_core::{command::LogCommand, state::ApplyOutcome};
use quorate_proto::v1::client_reply::Body;
use std::collections::BTreeSet;

/// A log that may be chosen.
pub(crate) struct Candidate {
    pub(crate) name: String,
    pub(crate) log: Log,
    /// What has happened in it.
    pub(crate) traits: BTreeSet<String>,
}

/// What an entry has done: how it was answered, which kinds of records it has changed, its events, and the marks that it has reached.
pub(crate) fn traits(
    command: &LogCommand,
    applied: &ApplyOutcome,
    marks: impl Iterator<Item = &'static str>,
) -> Vec<String> {
    let answer = match &applied.reply.body {
        Some(Body::Refusal(refusal)) => variant_of(&refusal.code()),
        _ => "done".to_owned(),
    };
    let records = applied.touched.iter().map(variant_of);
    let events = applied.events.iter().map(variant_of);

    let kind = kind_of(command);
    let effects = records.chain(events).chain([answer]).map(|effect| format!("{kind}: {effect}"));
    effects.chain(marks.map(str::to_owned)).collect()
}

/// Takes the log with the most new traits for its size, again and again. When none has a new one, all count as new again.
pub(crate) fn most_varied(candidates: Vec<Candidate>, most_bytes: usize) -> Vec<Candidate> {
    let mut left: Vec<_> = candidates.into_iter().map(|it| (it.log.encoded_len(), it)).collect();
    let mut chosen = Vec::new();
    let mut seen = BTreeSet::new();
    let mut room = most_bytes;

    loop {
        left.retain(|(bytes, it)| *bytes <= room && !it.traits.is_empty());
        let worth =
            |(bytes, it): &(usize, Candidate)| it.traits.difference(&seen).count() * most_bytes / bytes;
        let Some((best, worth)) = left.iter().map(worth).enumerate().max_by_key(|(_, worth)| *worth) else {
            return chosen;
        };
        if worth == 0 {
            seen.clear();
            continue;
        }

        let (bytes, candidate) = left.remove(best);
        room -= bytes;
        seen.extend(candidate.traits.iter().cloned());
        chosen.push(candidate);
    }
}
