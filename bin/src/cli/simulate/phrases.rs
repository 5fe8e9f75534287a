//! Parses the short phrases that flags and story files share: times, machines, expectations and budgets.

use crate::{
    cli::job::selector,
    config::values::{parse_duration, parse_number},
};
use quorate_core::{offer, state::label_filter};
use quorate_proto::{message, v2};
use quorate_scenario::{Action, Allowance, Bound, Event, Expectation, Machine};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest time that can be stated. Each heartbeat in it is simulated.
const LONGEST: Duration = Duration::from_hours(7 * 24);
/// So many names are listed in an error.
const LISTED: usize = 12;

pub(super) fn parse_time(text: &str) -> Result<Duration, String> {
    let time = if text.trim() == "0" { Duration::ZERO } else { parse_duration(text)? };
    if time > LONGEST { Err(format!("`{text}` is too long: it must be at most 7d")) } else { Ok(time) }
}

/// Parses a time that cannot be zero.
pub(super) fn parse_span(text: &str) -> Result<Duration, String> {
    let span = Some(parse_time(text)?).filter(|span| *span >= Duration::from_millis(1));
    span.ok_or_else(|| format!("`{text}` is too short: it must be at least 1ms"))
}

/// The first few names, each once.
pub(super) fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(names));

    match names.len() {
        0 => "none".to_owned(),
        count if count > LISTED => format!("{} and {} more", names[..LISTED].join(", "), count - LISTED),
        _ => names.join(", "),
    }
}

/// The machines that a text means: by their names or those of their groups, or else by conditions on their labels.
pub(super) fn select(text: &str, machines: &[Machine]) -> Result<Vec<usize>, String> {
    let chosen = |is_chosen: &dyn Fn(&Machine) -> bool| {
        Vec::from_iter((0..machines.len()).filter(|at| is_chosen(&machines[*at])))
    };
    let is_named = |machine: &Machine, name: &str| machine.name == name || machine.group == name;

    for names in [vec![text], text.split(',').map(str::trim).collect()] {
        if names.iter().all(|name| machines.iter().any(|machine| is_named(machine, name))) {
            return Ok(chosen(&|machine| names.iter().any(|name| is_named(machine, name))));
        }
    }

    let selectors = selector::parse(text)?;
    let passes = label_filter(&selectors)?;
    let found = chosen(&|machine| passes(&machine.labels));
    if found.is_empty() {
        Err(format!("`{text}` means no machine: {}", choices(&selectors, machines)))
    } else {
        Ok(found)
    }
}

/// What could have been meant by conditions that no machine meets.
fn choices(selectors: &[v2::Selector], machines: &[Machine]) -> String {
    let names = listed(machines.iter().map(|machine| machine.name.as_str()));

    match selectors.first().map(|first| (&first.label, by_label(&first.label, machines))) {
        Some((label, groups)) if !groups.is_empty() => {
            format!("the values of {label} are {}", listed(groups.into_keys()))
        }
        _ => format!("the machines are {names}; the labels are {}", own_labels(machines)),
    }
}

fn own_labels(machines: &[Machine]) -> String {
    let names = machines.iter().flat_map(|machine| &machine.labels).map(|label| label.name.as_str());
    listed(names.filter(|name| !name.starts_with(offer::PREFIX)))
}

/// The machines that have each value of a label.
fn by_label<'a>(name: &str, machines: &'a [Machine]) -> BTreeMap<&'a str, Vec<usize>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();

    for (at, machine) in machines.iter().enumerate() {
        if let Some(label) = machine.labels.iter().find(|label| label.name == name) {
            groups.entry(label.value.as_str()).or_default().push(at);
        }
    }
    groups
}

pub(super) fn expectation(text: &str) -> Result<Expectation, String> {
    let lower = text.to_lowercase();
    let named = text.split_whitespace().next().filter(|name| *name != "*");

    let (subject, bound) = match &Vec::from_iter(lower.split_whitespace())[..] {
        ["nothing", "waits"] => (None, Bound::NotWaiting),
        ["nothing", "is", "preempted"] => (None, Bound::NotPreempted),
        [_, "keeps", least] => (named, Bound::Keeps(parse_number(least, 1, u32::MAX.into())? as u32)),
        [_, "is", "whole"] => (named, Bound::Whole),
        [_, "is", "whole", "within", time @ ..] => (named, Bound::WholeWithin(parse_time(&time.concat())?)),
        [_, "is", "rolled", "out"] => (named, Bound::RolledOut),
        [_, "is", "not", "preempted"] => (named, Bound::NotPreempted),
        [_, "does", "not", "wait"] => (named, Bound::NotWaiting),
        [_, "finishes"] => (named, Bound::Finishes),
        [_, "finishes", "within"] => return Err(format!("`{text}` lacks a duration, such as 10m")),
        [_, "finishes", "within", time @ ..] => (named, Bound::FinishesWithin(parse_span(&time.concat())?)),
        _ => {
            return Err(format!(
                "`{text}` is no expectation: write `web keeps 2`, `web is whole`, `web is whole within 30s`, \
                 `web is rolled out`, `web is not preempted`, `web does not wait`, `report finishes`, \
                 `report finishes within 10m`, `nothing is preempted` or `nothing waits`"
            ));
        }
    };
    Ok(message!(Expectation {
        text: text.trim().to_owned(),
        subject: subject.map(str::to_owned),
        bound: bound
    }))
}

/// Parses one part of a budget.
pub(super) fn allowance(text: &str, machines: &[Machine]) -> Result<Allowance, String> {
    let lower = text.to_lowercase();
    let wrong = || {
        format!(
            "`{text}` is no budget: write `lose 2 machines`, `cut 1 zone for 30s`, `isolate 1 rack`, `drain 1 rack` or `masters away 10s`"
        )
    };

    let words = Vec::from_iter(lower.split_whitespace());
    let (verb, count, lasts) = match &words[..] {
        ["masters", "away", "for", time @ ..] | ["masters", "away", time @ ..] => {
            let event =
                message!(Event { action: Action::MastersAway, lasts: Some(parse_span(&time.concat())?) });
            return Ok(message!(Allowance { choices: vec![event], count: 1 }));
        }
        [verb, count, _] => (verb, count, None),
        [verb, count, _, "for", time @ ..] => (verb, count, Some(parse_span(&time.concat())?)),
        _ => return Err(wrong()),
    };
    let action = match *verb {
        "lose" => Action::Lose,
        "cut" => Action::Cut,
        "isolate" => Action::Isolate,
        "drain" => Action::Drain,
        _ => return Err(wrong()),
    };

    let units = units(text.split_whitespace().nth(2).ok_or_else(wrong)?, machines)?;
    let count = parse_number(count, 1, units.len() as u64)? as usize;
    let choices = units.into_iter().map(|(subject, machines)| {
        message!(Event { action: action, subject: subject, machines: machines, lasts: lasts })
    });
    Ok(message!(Allowance { choices: choices.collect(), count: count }))
}

/// What fails as one: each machine, or those of each value of a label. Each has the text by which [`select`] finds it.
fn units(word: &str, machines: &[Machine]) -> Result<Vec<(String, Vec<usize>)>, String> {
    let singular = word.strip_suffix(['s', 'S']).unwrap_or(word);
    if singular.eq_ignore_ascii_case("machine") {
        let running = machines.iter().enumerate().filter(|(_, machine)| !machine.is_spare);
        return Ok(running.map(|(at, machine)| (machine.name.clone(), vec![at])).collect());
    }

    let mut labels = [word, singular].into_iter().map(|label| (label, by_label(label, machines)));
    let (label, groups) = labels.find(|(_, groups)| !groups.is_empty()).ok_or_else(|| {
        format!("`{word}` must be `machines` or a label; the labels are {}", own_labels(machines))
    })?;
    Ok(groups
        .into_iter()
        .map(|(value, group)| (format!("{label}={}", selector::quoted(value)), group))
        .collect())
}
