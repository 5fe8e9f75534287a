//! `cargo sim shrink`: reduces a failing plan.

use super::{
    BugArgs, ExitStatus, LimitArgs, level::LevelArg, lines, replay::PlanSource, report::Format, threads,
};
use crate::{
    bugs::planted::Bug,
    common::{
        arguments::{length_of_time, seeds},
        panics::keep_panics,
    },
    oracle::InvariantViolation,
    plan::RunPlan,
    reports::repro::{self, Repro},
    runner::{
        run::Level,
        shrink::{Options, Progress, Row, Shrunk, ShrunkRun, shrink_each_bug},
    },
};
use clap::Args;
use std::{
    io::{IsTerminal, Write},
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

#[derive(Args)]
pub(super) struct ShrinkArgs {
    /// The failing seed or plan file.
    #[arg(value_name = "SEED|PLAN.json", value_parser = PlanSource::parse, required_unless_present = "bugs")]
    plan: Option<PlanSource>,
    /// Stop starting new runs after this time, such as 60s, 500ms or 2m.
    #[arg(long, default_value = "60s", value_parser = length_of_time)]
    budget: Duration,
    /// Number of threads [default: one per CPU].
    #[arg(long, short = 'j')]
    jobs: Option<usize>,
    /// Parent directory for the minimized plan and its logs.
    #[arg(long, value_name = "DIR", default_value = repro::ROOT)]
    out: PathBuf,
    /// Minimize one failing seed for each planted bug, and print a summary table.
    #[arg(long, conflicts_with = "plan")]
    bugs: bool,
    /// Seeds to search for each planted bug.
    #[arg(long, default_value = "0..2000", value_parser = seeds, requires = "bugs")]
    seeds: Range<u64>,
    /// Output format. JSON output has one line per plan, plus a summary line with `--bugs`.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    output: Format,
    #[command(flatten)]
    bug: BugArgs,
    #[command(flatten)]
    level: LevelArg,
    #[command(flatten)]
    limits: LimitArgs,
}

/// Prints the progress, on a terminal in place, otherwise line by line.
pub(crate) fn show(progress: &Progress) {
    if std::io::stderr().is_terminal() {
        eprint!("\r{progress}\x1b[K");
        let _ = std::io::stderr().flush();
    }
}

pub(crate) fn clear() {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K");
    }
}

/// Shrinks a plan, writes its directory, and explains the failure. `None`: the plan does not fail.
pub(super) fn shrink_and_explain(
    plan: &RunPlan,
    options: Options<'_>,
    root: &Path,
) -> anyhow::Result<Option<(Repro, InvariantViolation, String)>> {
    keep_panics();
    let made = repro::shrink_and_write(plan, options, root).map(|made| {
        made.map(|(made, violation)| {
            let explanation = made.explain().unwrap_or_else(|error| format!("  no explanation: {error:#}"));
            (made, violation, explanation)
        })
    });
    let _ = std::panic::take_hook();
    clear();
    made
}

pub(super) fn shrink(args: &ShrinkArgs) -> anyhow::Result<ExitStatus> {
    let level = match args.level.here()? {
        Ok(level) => level,
        Err(ended) => return Ok(ended),
    };
    let options = Options { level, budget: args.budget, threads: threads(args.jobs), progress: &show };
    if args.bugs {
        anyhow::ensure!(level == Level::Core, "--bugs: the table is of the core level; give --level core");
        return bugs(args, options);
    }
    let Some(which) = &args.plan else { anyhow::bail!("give a seed, or the file of a plan") };
    args.bug.plant();
    // Otherwise the settings of an older plan could not be shrunk.
    let plan = which.read(level, &args.limits)?.with_named_settings();
    let made = shrink_and_explain(&plan, options, &args.out)?;
    match (args.output, &made) {
        (Format::Text, None) => println!("no rule is broken: there is nothing to shrink"),
        (Format::Text, Some((made, _, explanation))) => {
            eprintln!("{explanation}");
            println!("{made}");
        }
        (Format::Json, None) => println!("{}", lines::nothing_to_shrink(level, plan.seed())),
        (Format::Json, Some((made, violation, _))) => {
            println!("{}", lines::made(plan.seed(), made, violation));
        }
    }
    Ok(made.map_or(ExitStatus::Clean, |(made, ..)| ExitStatus::of(made.violation.rule)))
}

fn bugs(args: &ShrinkArgs, options: Options<'_>) -> anyhow::Result<ExitStatus> {
    if Bug::ALL.is_empty() {
        anyhow::bail!("--bugs: this build has no planted bugs: use `cargo planted sim shrink --bugs`");
    }
    if args.output == Format::Text {
        println!(
            "{:<34} {:>6}  {:>7}  {:>10}  {:>5}  {:>6}  {:>7}  {:>5}  broken rule",
            "bug", "seed", "faults", "operations", "nodes", "sim s", "seconds", "runs"
        );
    }
    keep_panics();
    let rows = shrink_each_bug(&args.seeds, &args.limits.limits(), options, |bug, found| {
        clear();
        match args.output {
            Format::Text => println!("{}", line(bug, found)),
            Format::Json => println!("{}", lines::row(bug, found)),
        }
    });
    let _ = std::panic::take_hook();
    let medians = medians(&rows);
    if args.output == Format::Json {
        println!("{}", lines::rows(&args.seeds, &rows, medians));
        return Ok(ExitStatus::Clean);
    }
    let [faults, operations, milliseconds] = medians;
    println!(
        "{} of {} bugs found in seeds {}..{}; median: {faults} faults, {operations} operations, {:.1} s",
        rows.iter().filter(|row| row.found.is_some()).count(),
        rows.len(),
        args.seeds.start,
        args.seeds.end,
        milliseconds as f64 / 1e3
    );
    Ok(ExitStatus::Clean)
}

/// Medians of faults, operations and milliseconds over the bugs that were noticed.
fn medians(rows: &[Row]) -> [u64; 3] {
    let shrunk: Vec<&Shrunk> = rows.iter().filter_map(|row| Some(&row.found.as_ref()?.1)).collect();
    let median = |of: fn(&Shrunk) -> u64| {
        let mut all: Vec<u64> = shrunk.iter().map(|shrunk| of(shrunk)).collect();
        all.sort_unstable();
        all.get(all.len() / 2).copied().unwrap_or(0)
    };
    [
        median(|shrunk| shrunk.faults as u64),
        median(|shrunk| shrunk.operations as u64),
        median(|shrunk| shrunk.wall.as_millis() as u64),
    ]
}

fn line(bug: &str, found: Option<&(u64, ShrunkRun)>) -> String {
    let Some((seed, ShrunkRun { figures: shrunk, violation, .. })) = found else {
        return format!("{bug:<34}  not found");
    };
    format!(
        "{bug:<34} {seed:>6}  {:>3}→{:<3}  {:>5}→{:<4}  {:>1}+{:<3}  {:>6.2}  {:>6.1}{}  {:>5}  {}",
        shrunk.faults_before,
        shrunk.faults,
        shrunk.operations_before,
        shrunk.operations,
        shrunk.plan.masters.clocks.len(),
        shrunk.plan.executors.clocks.len(),
        shrunk.violation.time as f64 / 1e9,
        shrunk.wall.as_secs_f64(),
        if shrunk.finished { " " } else { "+" },
        shrunk.runs,
        violation.rule.name()
    )
}
