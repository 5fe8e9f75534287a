//! Searches seeds for a failure of a user's application, from an ordinary test.

use crate::{
    common::{
        application::{Session, Subject, Workload},
        arguments,
    },
    oracle::InvariantViolation,
    plan::{Limits, RunPlan},
    reports::{explanation::explain, repro},
    runner::{
        run::Level,
        shrink::{Options, shrink_run},
    },
};
use anyhow::{Context as _, anyhow, bail};
use quorate_application::Application;
use std::{
    collections::BTreeMap,
    env,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

#[cfg(not(madsim))]
const LEVEL: Level = Level::Core;
#[cfg(madsim)]
const LEVEL: Level = Level::Stack;

const DEFAULT_SEEDS: Range<u64> = 0..100;
const LIMITS: Limits = Limits { duration_min_ms: 6_000, duration_max_ms: 15_000, faults: true };
const SHRINK_BUDGET: Duration = Duration::from_secs(20);
/// The first seeds are run again after this much real time, in which a clock that counts seconds has moved.
const CLOCK_DELAY: Duration = Duration::from_millis(1_100);
const REPEATED_SEEDS: usize = 3;
/// Nondeterminism does not show in every run of a plan.
const REPLAYS: usize = 8;

/// Runs an application on simulated masters, under crashes, partitions, disk faults, clock drift and membership changes.
///
/// Each *seed* determines one run. A failing run is shrunk, explained, and saved with its log and timeline. In a build
/// with `--cfg madsim`, the masters also have their real storage, network and client code.
///
/// Two environment variables override the test: `QUORATE_SIM_SEEDS=1000..5000` chooses other seeds, and
/// `QUORATE_SIM_PLAN=FILE` replays a saved plan.
#[derive(Debug)]
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation {
    subject: Subject,
    seeds: Range<u64>,
    plan: Option<PathBuf>,
    directory: PathBuf,
}

/// What the seeds of a search have done so far.
#[derive(Default)]
struct Totals {
    seeds: u64,
    counts: BTreeMap<&'static str, u64>,
    /// The lowest seed that has failed.
    failure: Option<(RunPlan, InvariantViolation)>,
}

impl Simulation {
    /// A simulation of this workload, with the seeds `0..100`.
    pub fn of<W: Workload>() -> Self {
        let test = thread::current().name().filter(|name| *name != "main").unwrap_or_default().to_owned();
        let directory = Path::new(repro::ROOT).join(test.replace("::", "-"));
        Self { subject: Subject { test, ..Subject::of::<W>() }, seeds: DEFAULT_SEEDS, plan: None, directory }
    }

    /// Chooses the seeds.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Replays a plan that a failure has saved, instead of running seeds. This makes a regression test.
    pub fn plan(self, file: impl Into<PathBuf>) -> Self {
        Self { plan: Some(file.into()), ..self }
    }

    /// Starts the masters with an earlier version of the application, and upgrades them one by one during each run.
    ///
    /// # Panics
    /// If `Old` has another name, or no lower version.
    pub fn upgrade_from<Old: Application>(mut self) -> Self {
        let (old, new) = (quorate_application::hosted::<Old>(), &self.subject.application);
        assert!(
            old.name() == new.name() && old.version() < new.version(),
            "{old:?} does not precede {new:?}"
        );
        self.subject.previous = Some(old);
        self
    }

    /// Chooses where a failure is saved. The default is `repro/` and the name of the test.
    pub fn save_failures_in(self, directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into(), ..self }
    }

    /// Runs the simulation on all CPU cores, and prints what it has exercised.
    ///
    /// # Panics
    /// With an explanation, if a run fails.
    #[track_caller]
    pub fn run(self) {
        if let Err(report) = self.try_run() {
            panic!("{report}");
        }
    }

    /// Like [`run`](Self::run), but returns the explanation. Use it to check that the workload finds a deliberate bug.
    ///
    /// # Errors
    /// A run has failed, or no run has applied a command.
    pub fn try_run(mut self) -> Result<(), String> {
        let outcome = self.read_environment().and_then(|()| match &self.plan {
            Some(file) => self.replay(file),
            None => self.search(),
        });
        outcome.map_err(|error| format!("{error:#}"))
    }

    fn read_environment(&mut self) -> anyhow::Result<()> {
        if let Some(text) = env::var_os("QUORATE_SIM_SEEDS") {
            let seeds = arguments::seeds(&text.to_string_lossy());
            self.seeds = seeds.map_err(|why| anyhow!("QUORATE_SIM_SEEDS: {why}"))?;
        }
        self.plan = env::var_os("QUORATE_SIM_PLAN").map(PathBuf::from).or(self.plan.take());
        Ok(())
    }

    fn replay(&self, file: &Path) -> anyhow::Result<()> {
        let text =
            std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let mut plan = RunPlan::read(&text).map_err(|error| anyhow!("{}: {error}", file.display()))?;
        plan.application = Some(self.subject.clone());

        match (0..REPLAYS).find_map(|_| explain(LEVEL, &plan)) {
            Some(explanation) => bail!("the plan {} fails\n{explanation}", file.display()),
            None => Ok(()),
        }
    }

    fn search(&self) -> anyhow::Result<()> {
        let start = Instant::now();
        let plan_of =
            |seed| RunPlan::for_application(seed, &LIMITS, LEVEL != Level::Core, self.subject.clone());

        // The other seeds need not keep their results.
        let repeated =
            Vec::from_iter(self.seeds.clone().take(REPEATED_SEEDS).map(plan_of).map(|mut plan| {
                plan.application.iter_mut().for_each(|subject| subject.memory = Some(Arc::default()));
                plan
            }));
        let mut totals = run_all(repeated.iter().cloned(), Totals::default());
        let repeat_at = Instant::now() + CLOCK_DELAY;
        totals = run_all(self.seeds.clone().skip(REPEATED_SEEDS).map(plan_of), totals);

        if totals.failure.is_none() {
            thread::sleep(repeat_at.saturating_duration_since(Instant::now()));
            totals.failure = run_all(repeated.into_iter(), Totals::default()).failure;
        }
        match &totals.failure {
            Some((plan, violation)) => bail!("seed {} fails\n{}", plan.seed(), self.report(plan, violation)?),
            None => self.summarize(&totals, start.elapsed()),
        }
    }

    /// Shrinks a failing plan, saves it, and explains it.
    fn report(&self, plan: &RunPlan, violation: &InvariantViolation) -> anyhow::Result<String> {
        let unrepeatable = || {
            format!(
                "  Broken promise: {}\n    {}\n  The run does not fail again, so the application or the workload is not deterministic.",
                violation.rule.name(),
                violation.message
            )
        };

        let options = Options { level: LEVEL, budget: SHRINK_BUDGET, threads: threads(), progress: &|_| {} };
        let Some(shrunk) = shrink_run(plan, options) else { return Ok(unrepeatable()) };
        let explanation =
            (0..REPLAYS).find_map(|_| explain(LEVEL, &shrunk.plan)).unwrap_or_else(unrepeatable);
        let (files, _) = repro::write_shrunk(shrunk, LEVEL, &self.directory)?;
        Ok(format!("{explanation}\n{files}"))
    }

    fn summarize(&self, totals: &Totals, elapsed: Duration) -> anyhow::Result<()> {
        let count = |what| totals.counts.get(what).copied().unwrap_or(0);
        let summary = format!(
            "{} seeds in {elapsed:.1?}: {} commands applied, {} rejected, {} queries answered, {} requests refused, {} \
             timers and leases delivered, {} upgrades",
            totals.seeds,
            count(Session::COMMANDS),
            count(Session::REJECTIONS),
            count(Session::QUERIES),
            count(Session::REFUSALS),
            count(Session::EVENTS),
            count(Session::UPGRADES),
        );

        if count(Session::COMMANDS) == 0 {
            bail!(
                "the simulation has tested nothing, because the application accepted no command: {summary}"
            );
        }
        println!("{}: {summary}", self.subject.application.name());
        Ok(())
    }
}

fn threads() -> usize {
    thread::available_parallelism().map_or(1, Into::into)
}

/// Runs plans in parallel, until one fails. All earlier ones still finish, so the first failure is always the same.
fn run_all(plans: impl Iterator<Item = RunPlan> + Send, totals: Totals) -> Totals {
    let shared = Mutex::new((plans, totals));
    let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
    let next = || {
        let (plans, totals) = &mut *lock();
        totals.failure.is_none().then(|| plans.next()).flatten()
    };

    let work = || {
        while let Some(plan) = next() {
            let outcome = LEVEL.execute(&plan, true, None);
            let totals = &mut lock().1;
            totals.seeds += 1;
            outcome.counts.iter().for_each(|(what, count)| *totals.counts.entry(what).or_default() += count);

            if let Some(violation) = outcome.violation
                && totals.failure.as_ref().is_none_or(|(first, _)| plan.seed() < first.seed())
            {
                totals.failure = Some((plan, violation));
            }
        }
    };
    thread::scope(|scope| (0..threads()).for_each(|_| drop(scope.spawn(work))));

    shared.into_inner().unwrap_or_else(PoisonError::into_inner).1
}
