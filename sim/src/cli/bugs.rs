//! `cargo planted sim bugs`: measures how soon each planted bug is noticed, or runs the gate.

use super::{ExitStatus, LimitArgs, level::LevelArg, threads};
use crate::{
    bugs::{
        STACK_LAYER, Stop, Trial, gate,
        journal::Journal,
        planted::{Bug, layer},
        table::{self, Row},
        trial::measure_invariants,
    },
    common::{
        arguments::{Shard, length_of_time, shard},
        panics::keep_panics,
    },
    runner::{
        bug_search::{Search, run_with},
        run::Level,
    },
};
use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use siphasher::sip::SipHasher13;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Text,
    Markdown,
    Json,
}

#[derive(Args)]
pub(super) struct BugArgs {
    /// Names or name prefixes of the bugs to plant [default: at the core level, the bugs that `--gate`
    /// checks; at the stack level, all bugs outside the core].
    #[arg(value_name = "BUG")]
    keys: Vec<String>,
    /// Plant every bug that belongs to the selected simulation level.
    #[arg(long, conflicts_with_all = ["keys", "gate"])]
    all: bool,
    /// List the bugs without running any seeds.
    #[arg(long)]
    list: bool,
    /// Run the regression check: fail unless each required bug is detected within 1,000 seeds.
    #[arg(long)]
    gate: bool,
    /// Plant only bugs in this source file or directory, such as core/src/state/jobs.
    #[arg(long, value_name = "PATH")]
    folder: Vec<PathBuf>,
    /// Plant only one shard of the bugs, such as 2/8 for the second of eight.
    #[arg(long, value_name = "PART/OF", value_parser = shard)]
    shard: Option<Shard>,
    /// Record detected bugs in this file. A rerun of the same build skips them, and a different build tries
    /// their recorded seeds first.
    #[arg(long, value_name = "FILE", requires = "gate")]
    journal: Option<PathBuf>,
    /// Maximum number of seeds per bug. With `--gate`, bugs that are listed with more seeds are skipped.
    #[arg(long, default_value_t = 20_000)]
    seeds: u64,
    /// Minimum number of seeds per bug, used to measure which faults expose it.
    #[arg(long, default_value_t = 100)]
    least: u64,
    /// Stop testing a bug after this many seeds have detected it.
    #[arg(long, default_value_t = 30)]
    detections: u64,
    /// The seed to start from.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Time budget per bug on one CPU core, such as 30s or 2m.
    #[arg(long, default_value = "60s", value_parser = length_of_time)]
    budget: Duration,
    /// Number of bugs to test in parallel, at the core level or with `--gate` [default: one per CPU].
    #[arg(long, short)]
    jobs: Option<usize>,
    #[command(flatten)]
    level: LevelArg,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    output: Format,
    #[command(flatten)]
    limits: LimitArgs,
}

/// Runs the command.
///
/// # Errors
/// Wrong use: an unknown bug or folder, or a journal that cannot be used.
pub(super) fn bugs(args: &BugArgs) -> anyhow::Result<ExitStatus> {
    if Bug::ALL.is_empty() {
        bail!("this build has no planted bugs: use `cargo planted sim bugs`");
    }
    if args.list {
        return Ok(list(args));
    }

    let level = match args.level.here()? {
        Ok(level) => level,
        Err(ended) => return Ok(ended),
    };
    let gate = gate_of(level)?;
    let chosen = chosen(args, level, &gate)?;

    // Planted bugs may cause panics. They are counted instead of printed.
    keep_panics();
    let search = Search::new(level, args.limits.limits(), args.first, gate::BUDGET);
    let rows = if args.gate {
        run_gate(args, level, &chosen, &gate, &search)
    } else {
        measure(args, level, &chosen)
    };
    let _ = std::panic::take_hook();
    let rows = rows?;

    match args.output {
        Format::Text => print!("{}", table::text(&rows)),
        Format::Markdown => print!("{}", table::markdown(&rows)),
        Format::Json => print!("{}", table::json(&rows)),
    }

    let missed = Vec::from_iter(rows.iter().filter(|row| row.trial.first().is_none()).map(|row| row.key));
    if !missed.is_empty() {
        eprintln!("NOT NOTICED  {}", missed.join(" "));
    }

    let failing = search.failing_seeds();
    if !failing.is_empty() {
        eprintln!("FAILED  these seeds break a rule without any bug: {failing:?}");
    }
    Ok(if missed.is_empty() && failing.is_empty() { ExitStatus::Clean } else { ExitStatus::Violation })
}

fn list(args: &BugArgs) -> ExitStatus {
    for bug in Bug::ALL {
        if args.output == Format::Json {
            let line = serde_json::json!({
                "bug": bug.key(), "text": bug.text(), "reference": bug.reference(), "level": level_of(*bug),
            });
            println!("{line}");
        } else {
            println!("{:<32} {:<6} {:<24} {}", bug.key(), level_of(*bug), bug.reference(), bug.text());
        }
    }
    ExitStatus::Clean
}

fn level_of(bug: Bug) -> &'static str {
    if layer(bug) == STACK_LAYER { "stack" } else { "core" }
}

/// The bugs of a level's gate, each with its number of seeds.
fn gate_of(level: Level) -> anyhow::Result<BTreeMap<Bug, u64>> {
    let list = if level == Level::Core { gate::LIST } else { gate::STACK_LIST };

    let mut seeds = BTreeMap::new();
    for entry in gate::parse(list).map_err(anyhow::Error::msg)? {
        let bug = Bug::named(&entry.key)
            .with_context(|| format!("the gate names {}, and there is no such bug", entry.key))?;
        seeds.insert(bug, entry.seeds);
    }
    Ok(seeds)
}

/// The bugs to run.
fn chosen(args: &BugArgs, level: Level, gate: &BTreeMap<Bug, u64>) -> anyhow::Result<Vec<Bug>> {
    let mut bugs = if !args.keys.is_empty() {
        Vec::from_iter(named(&args.keys, level)?)
    } else if args.all || level != Level::Core {
        let is_own = |bug: &Bug| (layer(*bug) == STACK_LAYER) == (level != Level::Core);
        Bug::ALL.iter().copied().filter(is_own).collect()
    } else {
        gate.keys().copied().collect()
    };

    if args.gate {
        bugs.retain(|bug| gate.get(bug).is_some_and(|seeds| *seeds <= args.seeds));
        if bugs.is_empty() {
            bail!("the gate of the {} level has none of these bugs", level.name());
        }
    }

    let is_in = |bug: &Bug, folder: &Path| bug.files().iter().any(|file| Path::new(file).starts_with(folder));
    if let Some(empty) = args.folder.iter().find(|folder| !bugs.iter().any(|bug| is_in(bug, folder))) {
        bail!("--folder is {}: none of the bugs is there; name a path such as core/raft", empty.display());
    }
    if !args.folder.is_empty() {
        bugs.retain(|bug| args.folder.iter().any(|folder| is_in(bug, folder)));
    }

    let Some(shard) = args.shard else { return Ok(bugs) };
    let part = shard.of_seeds(&(0..bugs.len() as u64));
    if part.is_empty() {
        bail!("--shard: {} bugs are fewer than the parts", bugs.len());
    }
    Ok(bugs[part.start as usize..part.end as usize].to_vec())
}

/// The bugs with these names, or whose names begin so.
fn named(keys: &[String], level: Level) -> anyhow::Result<BTreeSet<Bug>> {
    let mut bugs = BTreeSet::new();
    for key in keys {
        let named: Vec<Bug> = match Bug::named(key) {
            Some(bug) => vec![bug],
            None => Bug::ALL.iter().copied().filter(|bug| bug.key().starts_with(key.as_str())).collect(),
        };
        if named.is_empty() {
            bail!("there is no bug {key:?}: `cargo planted sim bugs --list` prints all");
        }

        let below = named.iter().find(|bug| layer(**bug) == STACK_LAYER && level == Level::Core);
        if let Some(bug) = below.map(|bug| bug.key()) {
            bail!("{bug} is below the core: `cargo planted sim bugs --level stack {bug}` runs it");
        }
        bugs.extend(named);
    }
    Ok(bugs)
}

fn measure(args: &BugArgs, level: Level, bugs: &[Bug]) -> anyhow::Result<Vec<Row>> {
    let limits = args.limits.limits();
    let stop = Stop {
        seeds_max: args.seeds.max(1),
        seeds_min: args.least,
        detections: args.detections.max(1),
        budget: args.budget,
    };

    try_each(args, level, bugs, |bug| {
        Ok(measure_invariants(args.first, &stop, |seed| run_with(bug, level, seed, &limits)))
    })
}

fn run_gate(
    args: &BugArgs,
    level: Level,
    bugs: &[Bug],
    gate: &BTreeMap<Bug, u64>,
    search: &Search,
) -> anyhow::Result<Vec<Row>> {
    let journal = match &args.journal {
        Some(path) => Some(Journal::open(path, this_build(args)?)?),
        None => None,
    };

    try_each(args, level, bugs, |bug| {
        let listed = Some(gate[&bug] - 1);
        let Some(journal) = &journal else { return Ok(search.find(bug, gate::BUDGET, listed)) };
        if let Some(trial) = journal.found(bug.key()) {
            return Ok(trial);
        }

        let trial = search.find(bug, gate::BUDGET, journal.hint(bug.key()).or(listed));
        journal.note(bug.key(), &trial)?;
        Ok(trial)
    })
}

/// Names all that decides what a seed does: this program, and some arguments.
fn this_build(args: &BugArgs) -> anyhow::Result<String> {
    let program = std::env::current_exe().and_then(std::fs::read).context("cannot read this program")?;
    Ok(format!("{:016x} --first {}{}", SipHasher13::new().hash(&program), args.first, args.limits.text()))
}

/// Makes a trial of each bug, and prints a line as soon as one is over.
fn try_each(
    args: &BugArgs,
    level: Level,
    bugs: &[Bug],
    try_one: impl Fn(Bug) -> anyhow::Result<Trial> + Sync,
) -> anyhow::Result<Vec<Row>> {
    // On the stack level a run uses other threads as well, so its processor time can be measured only if nothing runs beside it.
    let jobs = if level == Level::Core || args.gate { threads(args.jobs) } else { 1 };
    let next = AtomicUsize::new(0);
    let done = Mutex::new(BTreeMap::new());

    std::thread::scope(|scope| {
        for _ in 0..jobs.clamp(1, bugs.len().max(1)) {
            scope.spawn(|| {
                while let Some(&bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let trial = try_one(bug);

                    let mut done = done.lock().unwrap_or_else(PoisonError::into_inner);
                    if let Ok(trial) = &trial {
                        eprintln!(
                            "{:>4} of {}  {:<36} {}",
                            done.len() + 1,
                            bugs.len(),
                            bug.key(),
                            told(trial)
                        );
                    }
                    done.insert(bug, trial);
                }
            });
        }
    });

    let mut rows = Vec::new();
    for (bug, trial) in done.into_inner().unwrap_or_else(PoisonError::into_inner) {
        rows.push(Row { key: bug.key(), text: bug.text(), reference: bug.reference(), trial: trial? });
    }
    Ok(rows)
}

fn told(trial: &Trial) -> String {
    let tries = trial.share().tries;
    match trial.first_detection() {
        Some((found, rule)) => format!("seed {}, of {tries} tried: {}", found.seed, rule.name()),
        None => format!("NOT NOTICED by {tries} seeds"),
    }
}
