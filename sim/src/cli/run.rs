//! `cargo sim run`: runs many seeds.

use super::{
    BugArgs, ExitStatus, LimitArgs,
    level::LevelArg,
    report::{self, Format},
    shrink::{clear, show},
    threads,
};
use crate::{
    arguments::{Shard, length_of_time, seeds, shard},
    oracle::FullRule,
    panics::keep_panics,
    repro,
    results::{Commit, FinishedSearch, ResultFile, Timestamp, parse_commit, records_by_rule},
    run::{Job, Level, search},
    shrink::Options,
    summary::{FullSummary, Summary},
};
use clap::Args;
use std::{
    collections::BTreeMap,
    io::{IsTerminal, Write},
    ops::Range,
    path::PathBuf,
    time::Duration,
};

#[derive(Args)]
pub(crate) struct RunArgs {
    /// Which seeds: FIRST..END, the end not included, or one number [default: 0..1000; with --budget: without an end].
    #[arg(long, value_parser = seeds)]
    pub(super) seeds: Option<Range<u64>>,
    /// Only this part of the seeds, such as 2/8: several machines search together.
    #[arg(long, value_name = "PART/OF", value_parser = shard)]
    pub(super) shard: Option<Shard>,
    /// Begin no seed after this time, such as 60s or 5m.
    #[arg(long, value_parser = length_of_time)]
    pub(super) budget: Option<Duration>,
    /// On how many threads [default: one a core].
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
    #[command(flatten)]
    pub(super) level: LevelArg,
    /// Let no oracle look (to measure what they cost).
    #[arg(long)]
    pub(super) no_oracles: bool,
    /// Run each seed twice: both runs must be the same, event by event.
    #[arg(long)]
    pub(super) check_determinism: bool,
    /// Record a tape of each run of each master, and replay it on the core: the outputs must be the same.
    #[arg(long)]
    pub(super) check_tapes: bool,
    /// Fail also if there is a mark that no seed reached (core level: the other cannot reach them all).
    #[arg(long)]
    pub(super) all_marks: bool,
    /// Fail also if a rule of this level had something to judge in fewer than one seed of fifty.
    #[arg(long, conflicts_with = "no_oracles")]
    pub(super) all_rules: bool,
    /// Begin no more seeds after so many have failed.
    #[arg(long, default_value_t = 20)]
    pub(super) max_failures: usize,
    /// Print text, or one line of JSON for each failure and one for the whole.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    pub(super) output: Format,
    /// Also write a JUnit report: one test case a rule.
    #[arg(long, value_name = "FILE")]
    pub(super) junit: Option<PathBuf>,
    /// Also append what came of it to this file: lines of JSON for `results`.
    #[arg(long, value_name = "FILE")]
    pub(super) keep: Option<PathBuf>,
    /// The commit that is kept [default: that of the work tree].
    #[arg(long, value_name = "ID", requires = "keep", value_parser = parse_commit)]
    pub(super) commit: Option<String>,
    /// Do not shrink what fails.
    #[arg(long)]
    pub(super) no_shrink: bool,
    /// Shrink one failing seed of each broken rule for so long.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = length_of_time)]
    pub(super) shrink_budget: Duration,
    /// Where the shrunk plans, their logs and their timelines are written.
    #[arg(long, value_name = "DIR", default_value = repro::ROOT)]
    pub(super) repro: PathBuf,
    /// Also print how often and in how many seeds each oracle looked, and what happened how often.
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
    match args.output {
        Format::Text => report::text(&summary, args.verbose),
        Format::Json => report::json(&summary)?,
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
        let summary = &summary.released;
        let commit = &commit;
        let at = Timestamp::now();
        let replay = &replay;
        let check_again = &check_again;
        let search =
            FinishedSearch { job, summary, commit, at, plans: &BTreeMap::new(), replay, check_again };
        file.append(&records_by_rule(&search, &groups, &plans))
    });

    let misses_marks = args.all_marks && !report::all_reached(&summary.released, args.output);
    let has_idle_rules = args.all_rules && !report::all_judged(&summary, level);
    let ended = match ExitStatus::of_all(&summary.released) {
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

/// Runs a job, and shows its progress on a terminal.
pub(super) fn with_progress(job: &Job) -> FullSummary {
    keep_panics();
    let live = std::io::stderr().is_terminal();
    let summary = search(job, |summary| {
        if live {
            eprint!("\r{}\x1b[K", progress(summary, job));
            let _ = std::io::stderr().flush();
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
fn shrink_failures(summary: &FullSummary, level: Level, args: &RunArgs) -> BTreeMap<FullRule, PathBuf> {
    let mut plans = BTreeMap::new();
    let threads = threads(args.jobs);
    let options = Options { level, budget: args.shrink_budget, threads, progress: &show };
    for (rule, group) in summary.groups() {
        let plan = level.full_plan(group.fastest, &args.limits.limits());
        keep_panics();
        let made = repro::make_full(&plan, options, &args.repro);
        let _ = std::panic::take_hook();
        clear();
        match made {
            Ok(Some((made, _))) => {
                eprintln!("\nSHRUNK  {}, from seed {}\n{made}", rule.name(), group.fastest);
                plans.insert(rule, made.directory.join(repro::PLAN));
            }
            // The failure needs the oracles to be off, or did not occur again.
            Ok(None) => eprintln!("\nseed {} does not fail again: nothing was shrunk", group.fastest),
            Err(error) => eprintln!("\nerror: {error:#}"),
        }
    }
    plans
}
