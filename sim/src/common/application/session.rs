//! One run of an application with its workload. The simulator's two levels and the fuzzer report to it what happens.

use super::{
    Erased, Outcome, Replica, Subject, Turn,
    outcomes::outcome_of_reply,
    repeatable::{self, Finding, Findings, describe, note},
    workload::JsonRequest,
};
use crate::common::panics::{panic_text, silently};
use core::time::Duration;
use quorate_application::{Hosted, View};
use quorate_core::{
    command::LogCommand,
    host::Input,
    state::{ApplyOutcome, RecordId, State},
    types::ClusterTime,
};
use quorate_proto::{message, v2};
use std::{
    collections::{BTreeMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// How many of the last events a failure shows.
const JOURNAL_LINES: usize = 24;
/// How often timers are delivered after a run, at most. A periodic timer never ends.
const LAST_DELIVERIES: usize = 1_000;

/// Clones share the run.
#[derive(Clone)]
pub(crate) struct Session {
    /// Both versions are checked at each run.
    pub(crate) application: Hosted,
    pub(crate) previous: Option<Hosted>,
    pub(crate) is_built_in: bool,
    findings: Findings,
    clients: Arc<Mutex<Clients>>,
}

struct Clients {
    workload: Box<dyn Erased>,
    /// Each client's request in progress, and when it was sent.
    pending: BTreeMap<u8, (JsonRequest, Duration)>,
    /// The last events in words, with their true times.
    journal: VecDeque<(Duration, String)>,
    counts: BTreeMap<&'static str, u64>,
}

fn in_words(outcome: &Outcome<String, String>) -> String {
    match outcome {
        Outcome::Done(json) => json.clone(),
        Outcome::Rejected(json) => format!("the rejection {json}"),
        Outcome::Refused(why) => format!("a refusal: {why}"),
        Outcome::Unknown => "no result".to_owned(),
    }
}

impl Clients {
    fn write(&mut self, now: Duration, line: String) {
        if self.journal.len() == JOURNAL_LINES {
            self.journal.pop_front();
        }
        self.journal.push_back((now, line));
    }

    fn count(&mut self, what: &'static str, times: usize) {
        *self.counts.entry(what).or_default() += times as u64;
    }
}

impl Session {
    /// The counters of a run.
    pub(crate) const COMMANDS: &str = "application commands applied";
    pub(crate) const REJECTIONS: &str = "application commands rejected";
    pub(crate) const QUERIES: &str = "application queries answered";
    pub(crate) const EVENTS: &str = "application timers and leases delivered";
    pub(crate) const UPGRADES: &str = "application upgrades";
    pub(crate) const REFUSALS: &str = "application requests refused";

    pub(crate) fn start(subject: &Subject) -> Self {
        let (memory, findings) = (subject.memory.clone().unwrap_or_default(), Findings::default());
        let checked =
            |it: &Hosted| repeatable::checked(it.clone(), Arc::clone(&memory), Arc::clone(&findings));
        let clients = Clients {
            workload: (subject.new_workload)(),
            pending: BTreeMap::new(),
            journal: VecDeque::new(),
            counts: BTreeMap::new(),
        };

        Self {
            application: checked(&subject.application),
            previous: subject.previous.as_ref().map(checked),
            is_built_in: subject.is_built_in,
            clients: Arc::new(Mutex::new(clients)),
            findings,
        }
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first finding, if there is one.
    pub(crate) fn finding(&self) -> Option<(Finding, String)> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Calls the workload, unless something is wrong already. A failed assertion becomes a finding.
    fn guarded<T>(&self, call: impl FnOnce(&mut dyn Erased) -> T) -> Option<T> {
        if self.finding().is_some() {
            return None;
        }

        let workload = &mut *self.clients().workload;
        let result = silently(|| catch_unwind(AssertUnwindSafe(|| call(workload))));
        result
            .map_err(|panic| {
                note(&self.findings, Finding::Broken, format!("the workload {}", panic_text(panic)));
            })
            .ok()
    }

    /// Adds to the journal, which ends with the first finding.
    fn write(&self, now: Duration, line: impl FnOnce() -> String) {
        if self.finding().is_none() {
            self.clients().write(now, line());
        }
    }

    /// A client's next request. `draw` gives a random number below its argument.
    pub(crate) fn next(
        &self,
        client: u8,
        now: Duration,
        draw: &mut dyn FnMut(u64) -> u64,
    ) -> Option<v2::Request> {
        self.ended(client, now, Outcome::Unknown);

        let request =
            self.guarded(|workload| workload.next_json(&mut Turn { client, now, sent: now, draw }))??;
        let JsonRequest { is_command, json } = request.clone();
        self.write(now, || {
            format!(
                "client {client} sends {}",
                describe(if is_command { Input::Command(&json) } else { Input::Query(&json) })
            )
        });
        self.clients().pending.insert(client, (request, now));

        let application = self.application.name().to_owned();
        Some(match is_command {
            true => message!(v2::CallApplicationRequest { application: application, command: json }).into(),
            false => message!(v2::QueryApplicationRequest { application: application, query: json }).into(),
        })
    }

    /// Ends a client's request in progress, if it has one.
    pub(crate) fn ended(&self, client: u8, now: Duration, outcome: Outcome<String, String>) {
        let Some((request, sent)) = self.clients().pending.remove(&client) else { return };
        self.write(now, || format!("client {client} gets {}", in_words(&outcome)));

        match (&outcome, request.is_command) {
            (Outcome::Done(_), true) => self.clients().count(Self::COMMANDS, 1),
            (Outcome::Rejected(_), true) => self.clients().count(Self::REJECTIONS, 1),
            (Outcome::Done(_) | Outcome::Rejected(_), false) => self.clients().count(Self::QUERIES, 1),
            (Outcome::Refused(_), _) => self.clients().count(Self::REFUSALS, 1),
            (Outcome::Unknown, _) => {}
        }
        self.guarded(|workload| {
            workload.ended(&Turn { client, now, sent, draw: &mut |_| 0 }, &request, outcome);
        });
    }

    /// An entry is committed, and has given this state. Returns whether the entry is one of the application.
    pub(crate) fn committed(
        &self,
        now: Duration,
        command: &LogCommand,
        applied: &ApplyOutcome,
        state: &State,
    ) -> bool {
        let index = state.index();
        let was_delivered =
            |key: &&String| applied.touched.contains(&RecordId::ApplicationTimer((*key).clone()));

        match command {
            // A retry gets the reply of its first entry.
            LogCommand::CallApplication { request, .. } if applied.reply.index == index.0 => {
                let outcome = || in_words(&outcome_of_reply(&applied.reply));
                self.write(now, || {
                    format!("entry {index} applies {}, and gives {}", request.command, outcome())
                });
            }
            LogCommand::SetApplication { version, .. } if !applied.touched.is_empty() => {
                self.write(now, || format!("entry {index} starts version {version}"));
                let is_upgrade = self.previous.as_ref().is_some_and(|it| it.version() < *version);
                self.clients().count(Self::UPGRADES, is_upgrade.into());
            }
            LogCommand::FireApplicationTimers { due, failed } => {
                for key in due.iter().filter(was_delivered) {
                    self.write(now, || format!("entry {index} delivers {}", describe(Input::Due(key))));
                    self.clients().count(Self::EVENTS, 1);
                }
                if let Some((key, why)) = failed.first().filter(|_| !self.is_built_in) {
                    note(&self.findings, Finding::Fails, format!("for {}, {why}", describe(Input::Due(key))));
                }
            }
            _ => return false,
        }

        self.guarded(|workload| {
            state.read_application(|context| workload.check_state(&View::new(context), now));
        });
        true
    }

    /// Reports the entries that a replica has applied. `now_of` gives the true time for a cluster time.
    pub(crate) fn follow(&self, replica: &mut Replica, now_of: impl Fn(ClusterTime) -> Duration) {
        for (command, applied, state) in replica.applied.drain(..) {
            self.committed(now_of(state.time()), &command, &applied, &state);
        }
    }

    /// Ends the run at this state: lets the remaining timers run out on a copy, and has the workload check the result.
    pub(crate) fn finish(&self, now: Duration, state: &State) {
        let waiting = Vec::from_iter(self.clients().pending.keys().copied());
        for client in waiting {
            self.ended(client, now, Outcome::Unknown);
        }
        // Without space, leases never end.
        if state.application().is_none() || state.out_of_space().is_some() {
            return;
        }

        self.write(now, || "the clients stop, and the remaining timers run out".to_owned());
        let mut replica = Replica::resume(state.clone(), self.application.clone());
        let now_of = |time: ClusterTime| now.saturating_add(Duration::from_millis(time.0 - state.time().0));

        let has_work =
            |replica: &Replica| super::timers_of(&replica.state).any(|(_, it)| it.failure.is_empty());
        for _ in 0..LAST_DELIVERIES {
            if self.finding().is_some() || !has_work(&replica) || !replica.fire_next(ClusterTime(u64::MAX)) {
                break;
            }
            self.follow(&mut replica, now_of);
        }
        self.guarded(|workload| {
            replica.state.read_application(|context| workload.check_last_state(&View::new(context)));
        });
    }

    /// The last events before the first finding.
    pub(crate) fn journal(&self) -> Vec<(Duration, String)> {
        self.clients().journal.iter().cloned().collect()
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.clients().counts.clone()
    }
}
