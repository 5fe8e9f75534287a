//! `cargo sim run`: runs many seeds.

use super::{
    BugArgs, ExitStatus, LimitArgs,
    level::LevelArg,
    report::{self, Format},
    shrink::{show, shrink_and_explain},
    threads,
};
use crate::{
    common::{
        arguments::{Shard, length_of_time, seeds, shard},
        panics::keep_panics,
    },
    oracle::Invariant,
    reports::{
        repro,
        results::{Commit, FinishedSearch, ResultFile, Timestamp, parse_commit, records_by_rule},
    },
    runner::{
        run::{Job, Level, search},
        shrink::Options,
        summary::{SearchResult, Summary},
    },
};
use clap::Args;
use std::{
    collections::BTreeMap,
    io::{IsTerminal, Write},
    ops::Range,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

#[derive(Args)]
pub(crate) struct RunArgs {
    /// Seeds to run: one number, or FIRST..END with END excluded [default: 0..1000, or unlimited with
    /// --budget].
    #[arg(long, value_parser = seeds)]
    pub(super) seeds: Option<Range<u64>>,
    /// Run only one shard of the seeds, such as 2/8, to split a search across machines.
    #[arg(long, value_name = "PART/OF", value_parser = shard)]
    pub(super) shard: Option<Shard>,
    /// Stop starting new seeds after this time, such as 60s or 5m.
    #[arg(long, value_parser = length_of_time)]
    pub(super) budget: Option<Duration>,
    /// Number of threads [default: one per CPU].
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
    #[command(flatten)]
    pub(super) level: LevelArg,
    /// Disable the invariant checks, to measure their overhead.
    #[arg(long)]
    pub(super) no_oracles: bool,
    /// Run each seed twice, and fail unless both runs produce identical events.
    #[arg(long)]
    pub(super) check_determinism: bool,
    /// Record and replay every master's inputs, and fail unless the outputs match.
    #[arg(long)]
    pub(super) check_tapes: bool,
    /// Also fail if any coverage mark is never reached. Only the core level can reach every mark.
    #[arg(long)]
    pub(super) all_marks: bool,
    /// Also fail if any invariant of this level is exercised by fewer than 2% of the seeds.
    #[arg(long, conflicts_with = "no_oracles")]
    pub(super) all_rules: bool,
    /// Stop starting new seeds after this many failures.
    #[arg(long, default_value_t = 20)]
    pub(super) max_failures: usize,
    /// Output format. JSON output has one line per failure and a summary line.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    pub(super) output: Format,
    /// Also write a JUnit report with one test case per invariant.
    #[arg(long, value_name = "FILE")]
    pub(super) junit: Option<PathBuf>,
    /// Also append the results to this file as JSON lines, for the `results` command.
    #[arg(long, conflicts_with = "include", value_name = "FILE")]
    pub(super) keep: Option<PathBuf>,
    /// The commit id to record with the results [default: the checked-out commit].
    #[arg(long, value_name = "ID", requires = "keep", value_parser = parse_commit)]
    pub(super) commit: Option<String>,
    /// Do not minimize failing plans.
    #[arg(long)]
    pub(super) no_shrink: bool,
    /// Time to spend minimizing one failing seed for each violated invariant.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = length_of_time)]
    pub(super) shrink_budget: Duration,
    /// Directory for minimized plans, their logs and their timelines.
    #[arg(long, value_name = "DIR", default_value = repro::ROOT)]
    pub(super) repro: PathBuf,
    /// Also print event counts, how often each invariant was checked, and the pairs of features that never met.
    #[arg(long, short)]
    pub(super) verbose: bool,
    #[command(flatten)]
    pub(super) bug: BugArgs,
    #[command(flatten)]
    pub(super) limits: LimitArgs,
}

impl RunArgs {
    fn job(&self, level: Level) -> anyhow::Result<Job> {
        let all = match (&self.seeds, self.budget) {
            (Some(seeds), _) => seeds.clone(),
            (None, Some(_)) => 0..u64::MAX,
            (None, None) => 0..1_000,
        };
        let seeds = self.shard.map_or_else(|| all.clone(), |shard| shard.of_seeds(&all));
        if seeds.is_empty() {
            anyhow::bail!("--shard: seeds {}..{} are fewer than the parts", all.start, all.end);
        }
        Ok(Job {
            level,
            oracles: !self.no_oracles,
            limits: self.limits.limits(),
            twice: self.check_determinism,
            check_tapes: self.check_tapes,
            budget: self.budget,
            failures_max: self.max_failures.max(1),
            ..Job::new(seeds, threads(self.jobs))
        })
    }

    /// The commit of the code that is tested.
    fn commit(&self) -> Commit {
        let named = self.commit.clone().map(|id| Commit { id, dirty: false });
        named.unwrap_or_else(Commit::here)
    }
}

pub(super) fn run_seeds(args: &RunArgs) -> anyhow::Result<ExitStatus> {
    anyhow::ensure!(
        !(args.all_marks && args.level.is_stack()),
        "--all-marks: the stack level cannot reach every mark, because its client library sends nothing that is not \
         valid, and its network and disks have fewer faults: ask the core level with `cargo sim run --all-marks`, or \
         list what the stack level reaches with `cargo sim-stack marks`"
    );
    let level = match args.level.here()? {
        Ok(level) => level,
        Err(ended) => return Ok(ended),
    };
    args.bug.plant();
    let job = args.job(level)?;
    if let Some(path) = &args.junit {
        report::open_junit(path)?;
    }
    // Before the search: an unwritable file is noticed early, and the commit of the work tree may change during the search.
    let file = args.keep.as_deref().map(ResultFile::open).transpose()?.map(|file| (file, args.commit()));
    let summary = with_progress(&job);
    let unmet = report::UnmetPairs::of(&job, &summary.totals);
    match args.output {
        Format::Text => {
            report::text(&summary, args.verbose);
            unmet.print(args.verbose);
        }
        Format::Json => report::json(&summary, &unmet)?,
    }
    report::failures(&summary, level, &args.limits);
    // If one of these cannot be written, the others still are.
    let report = args.junit.as_ref().map_or(Ok(()), |path| report::junit(&summary, level, path));
    let plans = if args.no_shrink { BTreeMap::new() } else { shrink_failures(&summary, level, args) };
    let kept = file.map_or(Ok(()), |(mut file, commit)| {
        let replay = |seed| report::replay(level, seed, &args.limits);
        let check_again = |seed, check: &str| report::check_again(level, seed, check, &args.limits);
        let groups = summary.groups();
        let job = &job;
        let summary = &summary.totals;
        let commit = &commit;
        let at = Timestamp::now();
        let replay = &replay;
        let check_again = &check_again;
        let search =
            FinishedSearch { job, summary, commit, at, plans: &BTreeMap::new(), replay, check_again };
        file.append(&records_by_rule(&search, &groups, &plans))
    });

    let misses_marks = args.all_marks && !report::all_reached(&summary.totals, args.output);
    let has_idle_rules = args.all_rules && !report::all_judged(&summary, level);
    let ended = match ExitStatus::of_all(&summary.totals) {
        ExitStatus::Clean if misses_marks || has_idle_rules => ExitStatus::Violation,
        ended => ended,
    };
    ended_with(ended, [report, kept])
}

/// The result of a search after writing its files. A failure that it found has precedence over an error of writing.
fn ended_with(ended: ExitStatus, written: [anyhow::Result<()>; 2]) -> anyhow::Result<ExitStatus> {
    let mut errors = written.into_iter().filter_map(Result::err);
    if ended == ExitStatus::Clean {
        return errors.next().map_or(Ok(ended), Err);
    }
    for error in errors {
        eprintln!("error: {error:#}");
    }
    Ok(ended)
}

/// Runs a job, and shows its progress: continuously on a terminal, and once a minute in a log.
pub(super) fn with_progress(job: &Job) -> SearchResult {
    keep_panics();
    let live = std::io::stderr().is_terminal();
    let logged_minutes = AtomicU64::new(0);
    let summary = search(job, |summary| {
        let minutes = summary.wall.as_secs() / 60;
        if live {
            eprint!("\r{}\x1b[K", progress(summary, job));
            let _ = std::io::stderr().flush();
        } else if logged_minutes.fetch_max(minutes, Relaxed) < minutes {
            eprintln!("{}", progress(summary, job));
        }
    });
    let _ = std::panic::take_hook();
    if live {
        eprint!("\r\x1b[K");
    }
    summary
}

fn progress(summary: &Summary, job: &Job) -> String {
    let wall = summary.wall.as_secs_f64().max(1e-9);
    let rate = summary.seeds as f64 / wall;
    let total = job.seeds.end - job.seeds.start;
    let by_seeds = (total - summary.seeds) as f64 / rate.max(1e-9);
    let left = job.budget.map_or(by_seeds, |budget| by_seeds.min(budget.as_secs_f64() - wall)).max(0.0);
    let (reached, marks) = summary.marks.reached();
    let of = if total > u64::MAX / 2 { String::new() } else { format!(" of {total}") };
    format!(
        "{}{of} seeds, {rate:.0} seeds/s, {:.0} simulated s/s, {} faults, {reached} of {marks} marks, {} failed, {left:.0} s left",
        summary.seeds,
        summary.simulated_seconds() / wall,
        summary.faults(),
        summary.failing(),
    )
}

/// Shrinks the fastest failing seed of each violated rule. Returns the files of the plans by rule, and prints errors of writing.
fn shrink_failures(summary: &SearchResult, level: Level, args: &RunArgs) -> BTreeMap<Invariant, PathBuf> {
    let mut plans = BTreeMap::new();
    let threads = threads(args.jobs);
    let options = Options { level, budget: args.shrink_budget, threads, progress: &show };
    for (rule, group) in summary.groups() {
        let plan = level.plan_of(group.fastest, &args.limits.limits());
        match shrink_and_explain(&plan, options, &args.repro) {
            Ok(Some((made, _, explanation))) => {
                eprintln!("\nSHRUNK  {}, from seed {}\n{explanation}\n{made}", rule.name(), group.fastest);
                plans.insert(rule, made.directory.join(repro::PLAN));
            }
            // The failure needs the oracles to be off, or did not occur again.
            Ok(None) => eprintln!("\nseed {} does not fail again: nothing was shrunk", group.fastest),
            Err(error) => eprintln!("\nerror: {error:#}"),
        }
    }
    plans
}
