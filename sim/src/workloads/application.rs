//! The simulator's own application, whose workload is a black-box model of what Quorate promises to every application.
//!
//! The application keeps a receipt of each command, and notes the timers and leases that it has asked for. The workload
//! compares these with what clients were told, and with true time.

use crate::{
    common::application::{Outcome, Request, Session, Subject, Turn, Workload},
    plan::{Action, ActionKind, RunPlan},
};
use core::time::Duration;
use quorate_application::{Application, Event, Hosted, Record, Transaction, View};
use quorate_core::limits::APPLICATION_KEY_BYTES;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The timer whose event exceeds a limit, until a command cancels it.
const OVERSIZE_TIMER: u32 = 0;
/// How much true time passes at least in a second of cluster time, in percent. It allows for every plan's clock drift.
const SLOWEST_PERCENT: u32 = 80;

/// The application of a plan: the user's, or else the simulator's own if a client uses one.
pub(crate) fn start(plan: &RunPlan) -> Option<Session> {
    let is_used = plan.actions.iter().any(|it| matches!(it.kind, ActionKind::UseApplication { .. }));
    let own = || Subject {
        previous: Some(quorate_application::hosted::<Receipts<1>>()),
        is_built_in: true,
        ..Subject::of::<Model>()
    };

    plan.application.clone().or_else(|| is_used.then(own)).as_ref().map(Session::start)
}

/// The application with which a master starts at this time.
pub(crate) fn program_of(session: &Session, actions: &[Action], master: u8, now_ms: u64) -> Hosted {
    let is_old =
        actions.iter().any(|it| it.kind == ActionKind::UpgradeApplication { master } && now_ms < it.at_ms);
    session.previous.as_ref().filter(|_| is_old).unwrap_or(&session.application).clone()
}

struct Receipts<const VERSION: u32>;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Command {
    id: u64,
    step: Step,
    ending: Ending,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Step {
    Set(Alarm, u64),
    Clear(Alarm),
    /// Needs version 2.
    New,
}

/// How a command ends after it has made its changes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Ending {
    Accept,
    Reject,
    ExceedLimit,
}

/// A timer or a lease.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Alarm {
    is_lease: bool,
    number: u32,
}

/// How often a command was applied.
#[derive(Default, Serialize, Deserialize)]
struct Receipt(u32);

/// An alarm that is set.
#[derive(Serialize, Deserialize)]
struct Pending {
    command: u64,
    due: Duration,
    delay: Duration,
}

#[derive(Default, Serialize, Deserialize)]
struct Totals {
    commands: u64,
    version: u32,
    restores: u32,
    /// The command and the delay of the alarm that was delivered last.
    last_delivered: Option<(u64, Duration)>,
    /// What Quorate has done wrong, as far as the application can tell.
    wrongs: Vec<String>,
}

impl Record for Receipt {
    const TABLE: &str = "receipts";
    type Key = u64;
}

impl Record for Pending {
    const TABLE: &str = "pending";
    type Key = (u32, u32);
}

impl Record for Totals {
    const TABLE: &str = "totals";
    type Key = ();
}

impl Alarm {
    fn key(self) -> (u32, u32) {
        (self.is_lease.into(), self.number)
    }
}

impl<const VERSION: u32> Receipts<VERSION> {
    fn take_step(state: &mut Transaction<'_, Self>, id: u64, step: Step) {
        match step {
            Step::Set(alarm, delay_ms) => {
                let delay = Duration::from_millis(delay_ms);
                state.put(&alarm.key(), &Pending { command: id, due: state.now() + delay, delay });
                match alarm.is_lease {
                    true => state.renew_lease(&alarm.number.to_string(), delay),
                    false => state.set_timer(&alarm.number, delay),
                }
            }
            Step::Clear(alarm) => {
                state.delete::<Pending>(&alarm.key());
                match alarm.is_lease {
                    true => state.revoke_lease(&alarm.number.to_string()),
                    false => state.cancel_timer(&alarm.number),
                }
            }
            Step::New => {
                assert!(VERSION >= 2 && state.version() >= 2, "a command of version 2 comes too early");
            }
        }
    }

    fn deliver(state: &mut Transaction<'_, Self>, totals: &mut Totals, alarm: Alarm) {
        match state.get::<Pending>(&alarm.key()) {
            Some(pending) if pending.due < state.now() => {
                totals.last_delivered = Some((pending.command, pending.delay));
            }
            Some(pending) => totals.wrongs.push(format!("{alarm:?} comes before {:?}", pending.due)),
            None => totals.wrongs.push(format!("{alarm:?} comes although it is not set")),
        }
        state.delete::<Pending>(&alarm.key());

        if !alarm.is_lease && alarm.number == OVERSIZE_TIMER {
            Self::exceed_limit(state);
        }
    }

    fn exceed_limit(state: &mut Transaction<'_, Self>) {
        state.revoke_lease(&"x".repeat(APPLICATION_KEY_BYTES));
    }
}

impl<const VERSION: u32> Application for Receipts<VERSION> {
    const NAME: &str = "receipts";
    const VERSION: u32 = VERSION;
    type Command = Command;
    /// The number of commands so far.
    type Reply = u64;
    type Query = ();
    /// The same, and the number of restores.
    type Answer = (u64, u32);
    type Rejection = ();
    type Timer = u32;

    fn apply(state: &mut Transaction<'_, Self>, Command { id, step, ending }: Command) -> Result<u64, ()> {
        let mut totals = state.get::<Totals>(&()).expect("the start comes before every command");
        totals.commands += 1;
        state.put(&(), &totals);
        state.put(&id, &Receipt(state.get::<Receipt>(&id).unwrap_or_default().0 + 1));
        Self::take_step(state, id, step);

        if ending == Ending::ExceedLimit {
            Self::exceed_limit(state);
        }
        if ending == Ending::Reject { Err(()) } else { Ok(totals.commands) }
    }

    fn query(state: &View<'_>, (): ()) -> Result<(u64, u32), ()> {
        state.get::<Totals>(&()).map(|it| (it.commands, it.restores)).ok_or(())
    }

    fn on_event(state: &mut Transaction<'_, Self>, event: Event<u32>) {
        let mut totals = state.get::<Totals>(&()).unwrap_or_default();
        match event {
            Event::Timer(number) => Self::deliver(state, &mut totals, Alarm { is_lease: false, number }),
            Event::LeaseExpired(name) => {
                let number = name.parse().expect("only the application names leases");
                Self::deliver(state, &mut totals, Alarm { is_lease: true, number });
            }
            Event::Upgraded { from } if from == totals.version => totals.version = state.version(),
            Event::Restored => totals.restores += 1,
            other => totals.wrongs.push(format!("{other:?} comes at version {}", totals.version)),
        }
        state.put(&(), &totals);
    }

    fn first_version(command: &Command) -> u32 {
        if matches!(command.step, Step::New) { 2 } else { 1 }
    }
}

#[derive(Default)]
struct Model {
    /// By their ids: when each command was sent, and whether its client knows that it was applied.
    commands: Vec<(Duration, Option<bool>)>,
    /// The highest number of commands that any client has been told.
    told: u64,
    /// For each client, what that was when it sent its request.
    told_before: BTreeMap<usize, u64>,
    /// A restored cluster may have lost commands.
    is_restored: bool,
}

impl Model {
    fn learn(&mut self, turn: &Turn<'_>, commands: u64, own: u64) {
        let least = self.told_before[&turn.client()] + own;
        assert!(
            commands >= least || self.is_restored,
            "a client is told of {commands} commands, after {least}"
        );
        self.told = self.told.max(commands);
    }
}

impl Workload for Model {
    type Application = Receipts<2>;

    fn next(&mut self, turn: &mut Turn<'_>) -> Option<Request<Receipts<2>>> {
        self.told_before.insert(turn.client(), self.told);

        let alarm = Alarm { is_lease: turn.random(0..2) == 0, number: turn.random(0..5) as u32 };
        let step = match turn.random(0..10) {
            0..2 => return Some(Request::Query(())),
            2 => Step::New,
            3 => Step::Clear(alarm),
            _ => Step::Set(alarm, *turn.pick(&[0, 30, 100, 300, 1_000, 2_500, 3_600_000])?),
        };
        let ending = match turn.random(0..12) {
            0 => Ending::ExceedLimit,
            1 | 2 => Ending::Reject,
            _ => Ending::Accept,
        };

        self.commands.push((turn.now(), None));
        Some(Request::Command(Command { id: self.commands.len() as u64 - 1, step, ending }))
    }

    fn replied(&mut self, turn: &Turn<'_>, command: Command, outcome: Outcome<u64, ()>) {
        let is_expected = match &outcome {
            Outcome::Done(_) => command.ending == Ending::Accept,
            Outcome::Rejected(()) => command.ending == Ending::Reject,
            Outcome::Refused(why) => {
                (command.ending == Ending::ExceedLimit && why.contains("limit"))
                    || (matches!(command.step, Step::New) && why.contains("too new"))
                    || why.contains("feature level")
            }
            Outcome::Unknown => return,
        };
        assert!(is_expected, "{command:?} ends as {outcome:?}");

        self.commands[command.id as usize].1 = Some(matches!(outcome, Outcome::Done(_)));
        if let Outcome::Done(commands) = outcome {
            self.learn(turn, commands, 1);
        }
    }

    fn answered(&mut self, turn: &Turn<'_>, (): (), outcome: Outcome<(u64, u32), ()>) {
        match outcome {
            Outcome::Done((commands, restores)) => {
                self.is_restored |= restores > 0;
                self.learn(turn, commands, 0);
            }
            Outcome::Refused(why) => assert!(why.contains("feature level"), "a query is refused: {why}"),
            Outcome::Rejected(()) => panic!("a query comes before the start of the application"),
            Outcome::Unknown => {}
        }
    }

    fn check(&mut self, state: &View<'_>, now: Duration) {
        let totals = state.get::<Totals>(&()).expect("the start is the application's first entry");
        self.is_restored |= totals.restores > 0;
        assert!(totals.wrongs.is_empty(), "{}", totals.wrongs.join("; "));
        assert_eq!(totals.version, state.version(), "the application is told of each version");

        if let Some((command, delay)) = totals.last_delivered {
            let passed = now.saturating_sub(self.commands[command as usize].0);
            assert!(
                passed >= delay / 100 * SLOWEST_PERCENT,
                "the {delay:?} of command {command} end after {passed:?}"
            );
        }
        for number in 0..5 {
            let is_set = state.get::<Pending>(&(1, number)).is_some();
            assert_eq!(
                state.has_lease(&number.to_string()),
                is_set,
                "lease {number} exists exactly while it is set"
            );
        }
    }

    fn finish(&mut self, state: &View<'_>) {
        let left = Vec::from_iter(state.iter::<Pending>().map(|(key, _)| key));
        assert!(
            left.iter().all(|key| *key == (0, OVERSIZE_TIMER)),
            "the alarms {left:?} are never delivered"
        );

        let receipts = BTreeMap::from_iter(state.iter::<Receipt>().map(|(id, Receipt(times))| (id, times)));
        for (id, (_, is_applied)) in (0..).zip(&self.commands) {
            let times = receipts.get(&id).copied().unwrap_or(0);
            let least = u32::from(*is_applied == Some(true) && !self.is_restored);
            let most = u32::from(*is_applied != Some(false));
            assert!((least..=most).contains(&times), "command {id} is applied {times} times: {is_applied:?}");
        }
    }
}
