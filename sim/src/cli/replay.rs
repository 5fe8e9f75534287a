//! `cargo sim replay`: runs one seed or plan and prints its events.

use super::{BugArgs, ExitStatus, LimitArgs, level::LevelArg, lines, print_failure, report::Format};
use crate::{
    bugs::planted::bug_arguments,
    common::panics::keep_panics,
    machines::tapes::Tapes,
    plan::RunPlan,
    record::outcome::{RunOutcome, Sink},
    reports::{explanation::explain, timeline},
    runner::{
        recorded_run::execute_recorded,
        run::{Level, execute},
    },
};
use anyhow::Context;
use clap::Args;
use std::{
    io::Write,
    path::{Path, PathBuf},
};

/// A seed, or a file with a plan.
#[derive(Clone, Debug)]
pub(crate) enum PlanSource {
    Seed(u64),
    File(PathBuf),
}

impl PlanSource {
    #[allow(clippy::unnecessary_wraps, reason = "clap asks for it")]
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Ok(text.parse().map_or_else(|_| Self::File(PathBuf::from(text)), Self::Seed))
    }

    /// The argument that gives the same plan.
    fn text(&self) -> String {
        match self {
            Self::Seed(seed) => seed.to_string(),
            Self::File(path) => path.display().to_string(),
        }
    }

    /// Generates or reads the plan.
    pub(crate) fn read(&self, level: Level, limits: &LimitArgs) -> anyhow::Result<RunPlan> {
        match self {
            Self::Seed(seed) => Ok(level.plan_of(*seed, &limits.limits())),
            Self::File(path) => {
                if !limits.text().is_empty() {
                    eprintln!("warning:{} applies only to seeds; edit the plan instead", limits.text());
                }
                let text = std::fs::read_to_string(path).with_context(|| {
                    format!("cannot read {}: give a seed, or the file of a plan", path.display())
                })?;
                RunPlan::read(&text).map_err(|error| {
                    anyhow::anyhow!("{} is no plan that can be run: {error}", path.display())
                })
            }
        }
    }
}

#[derive(Args)]
pub(super) struct ReplayArgs {
    /// The seed or plan file to run.
    #[arg(value_name = "SEED|PLAN.json", value_parser = PlanSource::parse)]
    plan: PlanSource,
    /// Start printing events at this simulated time, in seconds.
    #[arg(long, default_value_t = 0.0)]
    from: f64,
    /// Also write a timeline of the run as a self-contained HTML file (core level only).
    #[arg(long, value_name = "FILE")]
    timeline: Option<PathBuf>,
    /// Print only the result, without the events.
    #[arg(long, short)]
    quiet: bool,
    /// Instead of the events, print why the run fails: the plan in words, and the relevant history.
    #[arg(long, conflicts_with_all = ["verbose", "from", "output"])]
    explain: bool,
    /// Also print messages between masters, writes and heartbeats.
    #[arg(long, short)]
    verbose: bool,
    /// Output format. JSON output is one line with the result and no events.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    output: Format,
    /// Record each master's inputs in this directory, with one tape per process start.
    #[arg(long, value_name = "DIR")]
    tape: Option<PathBuf>,
    #[command(flatten)]
    bug: BugArgs,
    #[command(flatten)]
    level: LevelArg,
    #[command(flatten)]
    limits: LimitArgs,
}

/// Whether a line is printed only with `--verbose`.
fn is_noise(level: Level, line: &str) -> bool {
    match level {
        Level::Core => {
            let kind = line.get(10..19).unwrap_or_default().trim_end();
            matches!(kind, "send" | "receive" | "write" | "read" | "disk" | "deadline" | "reply")
                || line.contains(" heartbeat ")
        }
        #[cfg(madsim)]
        Level::Stack => {
            let kind = line.get(5..).unwrap_or_default();
            kind.starts_with("write ") || kind.starts_with("answered   heartbeat")
        }
    }
}

pub(super) fn replay(args: &ReplayArgs) -> anyhow::Result<ExitStatus> {
    let level = match args.level.here()? {
        Ok(level) => level,
        Err(ended) => return Ok(ended),
    };
    let json = args.output == Format::Json;
    anyhow::ensure!(
        !json || (!args.verbose && args.from == 0.0),
        "--output json: it prints no events; leave out --verbose and --from"
    );
    args.bug.plant();
    let plan = args.plan.read(level, &args.limits)?;
    keep_panics();
    let tapes = args.tape.as_ref().map(|_| Tapes::default());
    let sink = (!args.quiet && !args.explain && !json).then(|| printer(args, level));
    let outcome = run_one(level, &plan, sink, args.verbose, tapes.clone());
    let tapes = match (&args.tape, tapes) {
        (Some(directory), Some(tapes)) => Some(tapes.write(directory)?),
        _ => None,
    };
    if let Some(path) = &args.timeline {
        draw(args, level, &plan, path)?;
    }
    if args.explain {
        println!("{}", explain(level, &plan).unwrap_or_else(|| "no invariant is violated".to_owned()));
    } else if json {
        println!("{}", lines::replayed(level, &plan.base, &outcome, tapes));
    } else {
        text(args, &plan, &outcome, tapes);
    }
    if !args.explain {
        print_failure(plan.seed(), &outcome);
    }
    let excused = outcome.excused.is_some();
    if let Some(why) = outcome.excused {
        eprintln!("  seed {} did not become whole, and could not: {why}", plan.seed());
    }
    Ok(match outcome.violation {
        Some(violation) => ExitStatus::of(violation.rule.closest_rule()),
        // Only for seeds: a plan written by hand may have faults that no cluster could survive, a generated one does not.
        None if excused && matches!(args.plan, PlanSource::Seed(_)) => ExitStatus::Stall,
        None => ExitStatus::Clean,
    })
}

fn text(args: &ReplayArgs, plan: &RunPlan, outcome: &RunOutcome, tapes: Option<usize>) {
    if let (Some(directory), Some(tapes)) = (&args.tape, tapes) {
        println!("{tapes} tapes in {}", directory.display());
        if tapes == 0 && plan.has_value_files() {
            println!("the masters of this seed keep their values in files, and no tape can hold such a run");
        }
        if let items @ 1.. = plan.settings().piece_items {
            println!("replay them with --piece-items {items}");
        }
    }
    for machine in &outcome.machines {
        println!("{machine}");
    }
    println!(
        "hash {:016x}, {} events, {:.3} simulated s",
        outcome.hash,
        outcome.events,
        outcome.time as f64 / 1e9
    );
}

fn draw(args: &ReplayArgs, level: Level, plan: &RunPlan, path: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(level == Level::Core, "--timeline: only the core level records what it draws");
    let (outcome, recording) = execute_recorded(plan);
    let bug = bug_arguments();
    let command = format!("{} replay {}{}{bug}", level.command(), args.plan.text(), args.limits.text());
    let page = timeline::page_of_run(plan, &outcome, &recording, &command)?;
    std::fs::write(path, page).with_context(|| format!("--timeline: cannot write {}", path.display()))
}

/// Prints the lines of events as they happen.
fn printer(args: &ReplayArgs, level: Level) -> Sink {
    let (from, verbose) = ((args.from * 1e9) as u64, args.verbose);
    let mut out = std::io::BufWriter::new(std::io::stdout());
    // On the stack level the log of the product is printed in between, so the order matters.
    let flush = verbose && level != Level::Core;
    Box::new(move |time: u64, line: &str| {
        if time >= from && (verbose || !is_noise(level, line)) {
            let _ = writeln!(out, "{:>13.6}  {line}", time as f64 / 1e9);
            if flush {
                let _ = out.flush();
            }
        }
    })
}

#[cfg_attr(not(madsim), allow(unused_variables, reason = "the core logs nothing of its own"))]
fn run_one(
    level: Level,
    plan: &RunPlan,
    sink: Option<Sink>,
    verbose: bool,
    tapes: Option<Tapes>,
) -> RunOutcome {
    match level {
        Level::Core => execute(plan, true, sink, tapes),
        #[cfg(madsim)]
        Level::Stack => crate::stack::run::run_bounded(plan, sink, verbose, tapes, u64::MAX).0,
    }
}
