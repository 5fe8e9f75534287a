//! Selects the events of a run that concern the job, key, segment or machine that a violation names.

use super::condense::condense;
use crate::common::endpoint::Actor;
use std::{
    collections::{BTreeSet, VecDeque},
    fmt,
};

/// The most events that are kept. The oldest are dropped first.
const EVENTS_MAX: usize = 200_000;
/// The kinds of events that only show how a request, a task or an entry travels.
#[rustfmt::skip]
const TRANSPORT: [&str; 15] = [
    "send", "receive", "write", "read", "disk", "deadline", "reply", "batch", "connected", "asked", "answer",
    "call", "called", "links", "fault",
];
/// The words that mark an event as important to any subject.
const CONTEXT: [&str; 3] = ["LeaderElected", "ExecutorGone", "Leader term"];
/// How many of the most recent distinct events a new one can repeat. A loop has several steps.
const LOOP_LENGTH: usize = 6;
/// The most context events, and the most responses. Elections and polling would crowd out all other events.
const SHARES: [usize; 2] = [3, 6];

#[derive(Default)]
pub(super) struct History {
    events: VecDeque<Event>,
    end: u64,
}

struct Event {
    time: u64,
    actor: String,
    text: String,
}

/// What a violation is about.
pub(super) struct Subject {
    kind: Kind,
    pub(super) name: String,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Task,
    Segment,
    /// A job, a key, or anything else that clients name.
    Name,
    Node,
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.kind {
            Kind::Task => write!(formatter, "task {name}"),
            Kind::Segment => write!(formatter, "segment {name}"),
            Kind::Name => write!(formatter, "\"{name}\""),
            Kind::Node => write!(formatter, "node {name}"),
        }
    }
}

impl Subject {
    fn concerns(&self, event: &Event) -> bool {
        let mut words = words(&event.text);
        match self.kind {
            // The requests about its job too, but not the other tasks.
            Kind::Task => words.any(|word| word == self.name || job_of(&self.name) == Some(word)),
            Kind::Name => words.any(|word| word == self.name || job_of(word) == Some(&self.name)),
            Kind::Segment => words.any(|word| word == self.name),
            Kind::Node => event.actor.strip_prefix("node ") == Some(&self.name),
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"-_/".contains(letter))
        .filter(|it| !it.is_empty())
}

/// The plan's name for an actor of the stack level, whose log counts clients from 1.
fn stack_actor(name: &str) -> Option<String> {
    let (kind, number) = name.split_at_checked(1)?;
    let number: u8 = number.parse().ok()?;

    let actor = match kind {
        "m" => Actor::Master(number.checked_sub(1)?),
        "e" => Actor::Executor(number),
        "c" | "p" => Actor::Client(number.checked_sub(1)?),
        _ => return None,
    };
    Some(actor.to_string())
}

/// The job, if the word is a task such as `web/0`.
fn job_of(word: &str) -> Option<&str> {
    word.rsplit_once('/').filter(|(_, number)| number.parse::<u32>().is_ok()).map(|(job, _)| job)
}

impl History {
    /// Adds a line of the event log, which begins with the actor and the kind of event.
    pub(super) fn add(&mut self, time: u64, line: &str) {
        self.end = time;
        let mut parts = line.split_whitespace().peekable();

        // Events of the whole cluster have dashes or blanks instead of an actor.
        let name = parts.next_if(|_| !line.starts_with(' ')).filter(|name| *name != "---");
        let number = parts.next_if(|part| part.parse::<u8>().is_ok());
        if parts.peek().is_some_and(|kind| TRANSPORT.contains(kind)) || line.contains(" heartbeat ") {
            return;
        }

        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        let actor = name
            .and_then(stack_actor)
            .unwrap_or_else(|| Vec::from_iter(name.into_iter().chain(number)).join(" "));
        parts.next_if_eq(&"trace");
        self.events.push_back(Event { time, actor, text: condense(&Vec::from_iter(parts).join(" ")) });
    }

    /// The time of the last event, in nanoseconds.
    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// The first task, segment or name in a message that also occurs in the run. Failing that, the first node.
    pub(super) fn subject(&self, message: &str) -> Option<Subject> {
        let quoted = self.events.iter().flat_map(|event| event.text.split('"').skip(1).step_by(2));
        let names = BTreeSet::from_iter(quoted);
        let mut node = None;
        let mut previous = "";

        for word in words(message) {
            let subject = |kind| Some(Subject { kind, name: word.to_owned() });
            let is_number = word.parse::<u64>().is_ok();

            if is_number && previous.starts_with("segment") {
                return subject(Kind::Segment);
            } else if is_number && matches!(previous, "node" | "leader") {
                node = node.or_else(|| subject(Kind::Node));
            } else if names.contains(word) && !is_number && is_used_as_name(message, previous, word) {
                return subject(Kind::Name);
            } else if job_of(word).is_some_and(|job| names.contains(job) || job.starts_with("job-")) {
                return subject(Kind::Task);
            }
            previous = word;
        }
        node
    }

    /// The last `most` events about a subject, with their times. Repetitions are counted instead of listed.
    pub(super) fn about(&self, subject: Option<&Subject>, most: usize) -> Vec<(u64, String)> {
        // A response need not name its subject, so it is shown if its request is.
        let mut waiting = BTreeSet::new();
        let is_wanted = |event: &&Event| {
            let is_about = subject.is_none_or(|it| it.concerns(event));
            let is_response = event.text.starts_with("answered") && waiting.remove(&event.actor);
            if is_about && (event.text.starts_with("ask") || event.text.starts_with("calls")) {
                waiting.insert(event.actor.clone());
            }
            is_about || is_response || CONTEXT.iter().any(|it| event.text.contains(it))
        };
        let mut rows: Vec<(&Event, usize)> = Vec::new();

        for event in self.events.iter().filter(is_wanted) {
            let recent = rows.len().saturating_sub(LOOP_LENGTH);
            match (recent..rows.len()).find(|&at| is_repetition(rows[at].0, event)) {
                // Every master reports the events of the replicated state.
                Some(at) if rows[at].0.actor != event.actor => {}
                // The latest occurrence may be the wrong one, as with a stale read, so it keeps its place.
                Some(at) => {
                    let (_, count) = rows.remove(at);
                    rows.push((event, count + 1));
                }
                None => rows.push((event, 1)),
            }
        }

        let describe = |(event, count): &(&Event, usize)| {
            let count = if *count > 1 { format!("({count} times so far) ") } else { String::new() };
            (event.time, format!("{:<9} {count}{}", event.actor, event.text))
        };
        let mut shares = SHARES;
        let has_share = |(event, _): &&(&Event, usize)| {
            let is_response = event.text.starts_with("answered");
            let share = &mut shares[usize::from(is_response)];
            (!is_response && subject.is_none_or(|it| it.concerns(event)))
                || share.checked_sub(1).inspect(|rest| *share = *rest).is_some()
        };
        let latest = Vec::from_iter(rows.iter().rev().filter(has_share).take(most));
        latest.into_iter().rev().map(describe).collect()
    }
}

/// A name can also be an ordinary word of the message, as "store" or "a" is.
fn is_used_as_name(message: &str, previous: &str, word: &str) -> bool {
    matches!(previous, "job" | "service" | "key" | "collection" | "source" | "user")
        || message.contains(&format!("\"{word}\""))
        || !word.chars().all(char::is_alphabetic)
}

fn is_repetition(known: &Event, event: &Event) -> bool {
    let is_of_masters = known.actor.starts_with("node") && event.actor.starts_with("node");
    let is_replicated = ["Task", "Job", "Executor", "Members"].iter().any(|it| event.text.starts_with(it));

    (known.actor == event.actor || (is_of_masters && is_replicated))
        && without_routing(&known.text).eq(without_routing(&event.text))
}

/// The words of an event without the log index of a response, and without the master that a client asks.
fn without_routing(text: &str) -> impl Iterator<Item = &str> {
    let skipped = if text.starts_with("ask ->") { 3 } else { 0 };
    text.split(' ').skip(skipped).filter(|word| !word.starts_with('@'))
}
