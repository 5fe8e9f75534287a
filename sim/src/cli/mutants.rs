//! `cargo planted mutants`: scores the mutants that are built into this program.

use super::{ExitStatus, LimitArgs, threads};
use crate::{
    bugs::planted::{self, Bug},
    common::arguments::seeds,
    runner::{
        bug_search::Search,
        mutants::{Verdict, run_in_child, score},
        run::Level,
    },
};
use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use serde_json::json;
use std::{
    ops::Range,
    process::Command,
    sync::atomic::{AtomicUsize, Ordering},
};

/// The baseline of each seed stays in memory.
const MOST_SEEDS: u64 = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Human-readable text.
    Text,
    /// One line of JSON for each mutant, and one for the score.
    Json,
}

#[derive(Args)]
pub(super) struct MutantArgs {
    /// Seeds to run: one number, or FIRST..END with END excluded. Each runs once without a mutant.
    #[arg(long, default_value = "0..1000", value_parser = seeds)]
    seeds: Range<u64>,
    /// Maximum number of runs per mutant, on the seeds that reach it.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    runs: u32,
    /// Number of mutants to test in parallel [default: one per CPU].
    #[arg(long, short)]
    jobs: Option<usize>,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    output: Format,
    #[command(flatten)]
    limits: LimitArgs,
}

/// The arguments of the child process that runs one mutant.
#[derive(Args)]
pub(super) struct ChildArgs {
    #[command(flatten)]
    limits: LimitArgs,
    #[arg(value_parser = planted::named)]
    mutant: Bug,
    seeds: Vec<u64>,
}

pub(super) fn child(args: &ChildArgs) -> anyhow::Result<ExitStatus> {
    run_in_child(args.mutant, &args.seeds, &args.limits.limits(), |line| println!("{line}"))?;
    Ok(ExitStatus::Clean)
}

pub(super) fn mutants(args: &MutantArgs) -> anyhow::Result<ExitStatus> {
    if Bug::ALL.is_empty() {
        bail!("this build has no mutants: use `cargo planted mutants`");
    }
    let count = args.seeds.end - args.seeds.start;
    if count > MOST_SEEDS {
        bail!("--seeds names {count} seeds: at most {MOST_SEEDS} are allowed");
    }

    let search = Search::new(Level::Core, args.limits.limits(), args.seeds.start, count);
    let next = AtomicUsize::new(0);
    let work = || {
        let mutants = std::iter::from_fn(|| Bug::ALL.get(next.fetch_add(1, Ordering::Relaxed)));
        mutants.map(|&mutant| score_and_print(args, &search, mutant)).collect::<anyhow::Result<Vec<_>>>()
    };
    let verdicts = std::thread::scope(|scope| {
        let workers = Vec::from_iter((0..threads(args.jobs).max(1)).map(|_| scope.spawn(work)));
        let results = workers.into_iter().map(|worker| worker.join().expect("a run catches its panics"));
        results.collect::<anyhow::Result<Vec<_>>>()
    })?;
    print_score(&verdicts.concat(), args.output);

    let failing = search.failing_seeds();
    if !failing.is_empty() {
        eprintln!("these seeds fail without a mutant, and were left out: {failing:?}");
        return Ok(ExitStatus::Violation);
    }
    Ok(ExitStatus::Clean)
}

fn score_and_print(args: &MutantArgs, search: &Search, mutant: Bug) -> anyhow::Result<Verdict> {
    let reaching = search.promising(mutant, args.seeds.clone());
    let seeds = &reaching[..reaching.len().min(args.runs as usize)];

    let mut child = Command::new(std::env::current_exe().context("cannot find this program")?);
    child.arg("run-mutant").args(args.limits.text().split_whitespace()).arg(mutant.key());
    let verdict = match seeds {
        [] if mutant.was_reached() => Verdict::Inert,
        [] => Verdict::Unreached,
        _ => score(search, seeds, child).with_context(|| mutant.key())?,
    };

    if args.output == Format::Json {
        let mut line = serde_json::to_value(&verdict)?;
        line["event"] = "mutant".into();
        line["mutant"] = mutant.key().into();
        line["code"] = mutant.text().into();
        line["reaching_seeds"] = reaching.len().into();
        println!("{line}");
    } else {
        let (word, detail) = match &verdict {
            Verdict::Caught { seed, by } => ("caught", format!("seed {seed}: {by}")),
            Verdict::Missed { seed } => ("MISSED", format!("seed {seed} differs; {}", mutant.text())),
            Verdict::Invisible => ("invisible", mutant.text().to_owned()),
            Verdict::Inert => ("inert", mutant.text().to_owned()),
            Verdict::Unreached => ("UNREACHED", mutant.text().to_owned()),
        };
        println!("{word:<9}  {}  reached by {}\n           {detail}", mutant.key(), reaching.len());
    }
    Ok(verdict)
}

fn print_score(verdicts: &[Verdict], format: Format) {
    let count = |is: fn(&Verdict) -> bool| verdicts.iter().filter(|verdict| is(verdict)).count();
    let caught = count(|it| matches!(it, Verdict::Caught { .. }));
    let missed = count(|it| matches!(it, Verdict::Missed { .. }));
    let invisible = count(|it| *it == Verdict::Invisible);
    let inert = count(|it| *it == Verdict::Inert);
    let unreached = count(|it| *it == Verdict::Unreached);

    if format == Format::Json {
        let score = json!({
            "event": "score", "caught": caught, "missed": missed, "invisible": invisible, "inert": inert,
            "unreached": unreached,
        });
        return println!("{score}");
    }

    println!("\n{caught:>5}  caught");
    println!("{missed:>5}  changed what users see, but passed");
    println!("{invisible:>5}  changed nothing visible");
    println!("{inert:>5}  were reached, but never changed a value");
    println!("{unreached:>5}  never reached\n");
    println!("reached: {} of {}", verdicts.len() - unreached, verdicts.len());
    println!("caught: {caught} of the {} that were caught or visible", caught + missed);
}
