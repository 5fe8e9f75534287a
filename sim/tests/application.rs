//! A user's simulation finds each kind of mistake in an application, names it, and saves a plan that shows it again.

use quorate_application::{Application, Event, Record, Transaction, View};
use quorate_sim::application::{Outcome, Request, Simulation, Turn, Workload, fuzz};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashSet,
    fs,
    ops::Range,
    panic::catch_unwind,
    path::PathBuf,
    time::{Duration, SystemTime},
};

const CORRECT: u8 = 0;
const OVERDRAWS: u8 = 1;
const HASH_ORDER: u8 = 2;
const READS_CLOCK: u8 = 3;
const PANICS: u8 = 4;
const FORGETS_TIMER: u8 = 5;
const IGNORES_VERSION: u8 = 6;
const REJECTS_ALL: u8 = 7;
/// It is correct, but its workload takes a client's timeout for a failure.
const HASTY_CLIENT: u8 = 8;
const TRUSTS_TIMER: u8 = 9;

#[cfg(not(madsim))]
const SEEDS: Range<u64> = 0..8;
/// The same tests run on the stack level, whose seeds take longer.
#[cfg(madsim)]
const SEEDS: Range<u64> = 0..4;

const TOKENS: u64 = 10;

/// Lends tokens, which return after a second. From version 2 on, they return sooner.
struct Lender<const BUG: u8, const VERSION: u32 = 2>;

#[derive(Default, Serialize, Deserialize)]
struct Loan {
    tokens: u64,
    since: Duration,
    note: String,
}

impl Record for Loan {
    const TABLE: &str = "loans";
    type Key = u64;
}

fn lent(state: &View<'_>) -> u64 {
    state.iter::<Loan>().map(|(_, loan)| loan.tokens).sum()
}

impl<const BUG: u8, const VERSION: u32> Application for Lender<BUG, VERSION> {
    const NAME: &str = "lender";
    const VERSION: u32 = VERSION;
    /// The id of the loan, and its tokens.
    type Command = (u64, u64);
    type Reply = ();
    type Query = u64;
    type Answer = bool;
    type Rejection = ();
    type Timer = u64;

    fn apply(state: &mut Transaction<'_, Self>, (id, tokens): (u64, u64)) -> Result<(), ()> {
        if lent(state) + if BUG == OVERDRAWS { 1 } else { tokens } > TOKENS || BUG == REJECTS_ALL {
            return Err(());
        }

        let is_overdue = |(_, loan): (u64, Loan)| loan.since + Duration::from_millis(1_100) < state.now();
        assert!(BUG != TRUSTS_TIMER || !state.iter::<Loan>().any(is_overdue), "the timer is on time");

        let note = match BUG {
            HASH_ORDER => format!("{:?}", HashSet::from([1, 2])),
            READS_CLOCK => SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string(),
            PANICS => (TOKENS / (tokens - 1).min(1)).to_string(),
            _ => String::new(),
        };
        state.put(&id, &Loan { tokens, since: state.now(), note });

        let version = if BUG == IGNORES_VERSION { VERSION } else { state.version() };
        if BUG != FORGETS_TIMER || tokens != 3 {
            state.set_timer(&id, Duration::from_secs(1) / version);
        }
        Ok(())
    }

    fn query(state: &View<'_>, id: u64) -> Result<bool, ()> {
        Ok(state.get::<Loan>(&id).is_some())
    }

    fn on_event(state: &mut Transaction<'_, Self>, event: Event<u64>) {
        if let Event::Timer(id) = event {
            state.delete::<Loan>(&id);
        }
    }
}

#[derive(Default)]
struct Borrowers<const BUG: u8> {
    loans: u64,
    failed: Vec<u64>,
}

impl<const BUG: u8> Workload for Borrowers<BUG> {
    type Application = Lender<BUG>;

    fn next(&mut self, turn: &mut Turn<'_>) -> Option<Request<Lender<BUG>>> {
        self.loans += 1;
        Some(match turn.random(0..5) {
            0 => Request::Query(self.loans / 2),
            tokens => Request::Command((self.loans, tokens)),
        })
    }

    fn replied(&mut self, turn: &Turn<'_>, (id, _): (u64, u64), outcome: Outcome<(), ()>) {
        let is_slow = turn.now() > turn.sent() + Duration::from_millis(500);
        assert!(BUG != HASTY_CLIENT || !is_slow, "a request takes long");
        self.failed.extend((outcome == Outcome::Rejected(())).then_some(id));
    }

    fn check(&mut self, state: &View<'_>, _: Duration) {
        assert!(lent(state) <= TOKENS, "too many tokens are lent");
        assert!(
            self.failed.last().is_none_or(|id| state.get::<Loan>(id).is_none()),
            "a rejected loan exists"
        );
    }

    fn finish(&mut self, state: &View<'_>) {
        assert_eq!(lent(state), 0, "a loan never ends");
    }
}

fn directory(bug: u8) -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("application-{bug}"))
}

fn simulation<const BUG: u8>() -> Simulation {
    Simulation::of::<Borrowers<BUG>>()
        .seeds(SEEDS)
        .upgrade_from::<Lender<BUG, 1>>()
        .save_failures_in(directory(BUG))
}

/// Returns the report, after checking that it has these texts, and that its plan fails again.
fn found<const BUG: u8>(texts: &[&str]) -> String {
    fs::remove_dir_all(directory(BUG)).ok();
    let report = simulation::<BUG>().try_run().expect_err("the bug is found");
    assert!(texts.iter().all(|text| report.contains(text)), "{report}");

    let plan = report.split("QUORATE_SIM_PLAN=").nth(1).and_then(|rest| rest.split(' ').next());
    let plan = plan.unwrap_or_else(|| panic!("no command replays it: {report}"));
    let again = simulation::<BUG>().plan(plan).try_run().expect_err("the plan fails again");
    assert!(again.contains(texts[0]), "{again}");
    assert_eq!(simulation::<CORRECT>().plan(plan).try_run(), Ok(()));
    report
}

#[test]
fn a_correct_application_passes() {
    simulation::<CORRECT>().run();
}

#[test]
fn a_broken_invariant_is_shrunk_to_a_few_commands() {
    let report = found::<OVERDRAWS>(&["H1", "too many tokens are lent", "tests/application.rs:", "1 master"]);
    assert!(report.matches(" applies ").count() <= 6 && report.contains(" to 0 faults"), "{report}");
}

#[test]
fn a_command_comes_between_a_timers_due_time_and_its_delivery() {
    found::<TRUSTS_TIMER>(&["H3", "the timer is on time"]);
}

#[test]
fn a_failure_that_needs_a_fault_keeps_one() {
    let report = found::<HASTY_CLIENT>(&["H1", "a request takes long"]);
    assert!(report.matches(" sends ").count() <= 3, "{report}");
}

#[test]
fn the_order_of_a_hash_set_is_reported_with_its_entry() {
    found::<HASH_ORDER>(&["H2", ", the command [", "for the record loans/", "HashMap"]);
}

#[test]
fn a_clock_that_counts_seconds_is_reported_with_its_entry() {
    let report = simulation::<READS_CLOCK>().seeds(0..1).try_run().expect_err("the bug is found");
    assert!(report.contains("H2") && report.contains(", the command ["), "{report}");
}

#[test]
fn a_version_that_changes_old_behaviour_is_reported() {
    found::<IGNORES_VERSION>(&["H2", "must agree while the cluster is at version 1"]);
}

#[test]
fn a_panic_is_reported_with_its_command_and_place() {
    found::<PANICS>(&["H3", "for the command [", "divide by zero", "tests/application.rs:"]);
}

#[test]
fn a_forgotten_timer_is_found_at_the_end() {
    found::<FORGETS_TIMER>(&["H1", "a loan never ends"]);
}

#[test]
fn a_workload_that_achieves_nothing_does_not_pass() {
    let report = simulation::<REJECTS_ALL>().seeds(0..1).try_run().unwrap_err();
    assert!(report.contains("has tested nothing"), "{report}");
}

#[test]
fn the_fuzzer_finds_the_same_bugs() {
    fn fails<const BUG: u8>() -> bool {
        (0..50).any(|seed| {
            let mut random = quorate_core::random::Rng::new(seed, 0);
            let data = Vec::from_iter((0..300).map(|_| random.any() as u8));
            catch_unwind(|| fuzz::<Borrowers<BUG>>(&data)).is_err()
        })
    }

    assert!(fails::<OVERDRAWS>() && fails::<HASH_ORDER>() && fails::<PANICS>() && fails::<FORGETS_TIMER>());
    assert!(!fails::<CORRECT>());
}
