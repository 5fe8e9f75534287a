//! `cargo sim latency`: how long failover, jobs and moved tasks take in simulated time, as a table that is the same everywhere.

use super::{ExitStatus, LimitArgs, golden::GoldenArgs, print_failure, report, run, threads};
use crate::{
    common::arguments::seeds,
    metrics::latency::{Measure, Samples},
    runner::{
        latency_limits,
        run::{Job, Level},
        summary::Summary,
    },
};
use clap::Args;
use std::{fmt::Write, ops::Range};

#[derive(Args)]
pub(super) struct LatencyArgs {
    /// Seeds to run: one number, or FIRST..END with END excluded.
    #[arg(long, default_value = "0..2000", value_parser = seeds)]
    seeds: Range<u64>,
    /// Number of threads [default: one per CPU].
    #[arg(long, short)]
    jobs: Option<usize>,
    /// Run one fixed plan with default settings, and fail if any latency exceeds its limit.
    #[arg(long, conflicts_with_all = ["check", "write", "duration", "no_faults", "jobs"])]
    ceilings: bool,
    #[command(flatten)]
    golden: GoldenArgs,
    #[command(flatten)]
    limits: LimitArgs,
}

pub(super) fn latency(args: &LatencyArgs) -> anyhow::Result<ExitStatus> {
    if args.ceilings {
        return Ok(check_ceilings(args.seeds.clone()));
    }

    let job = Job { limits: args.limits.limits(), ..Job::new(args.seeds.clone(), threads(args.jobs)) };
    let full = run::with_progress(&job);
    report::failures(&full, Level::Core, &args.limits);

    let summary = full.totals;
    if !summary.clean() {
        return Ok(ExitStatus::of_all(&summary));
    }
    args.golden.compare(&table(&args.seeds, &summary), "cargo sim latency")
}

fn check_ceilings(seeds: Range<u64>) -> ExitStatus {
    let mut samples = Samples::default();
    for seed in seeds.clone() {
        let outcome = Level::Core.execute(&latency_limits::plan(seed).into(), true, None);
        if let Some(violation) = &outcome.violation {
            print_failure(seed, &outcome);
            return ExitStatus::of(violation.rule.closest_rule());
        }
        samples.extend(outcome.samples);
    }

    println!(
        "{:<50}{:>9}{:>12}{:>9}{:>9}",
        "simulated milliseconds", "samples", "kept by", "took", "ceiling"
    );
    let mut ended = ExitStatus::Clean;
    for ceiling in latency_limits::of(&latency_limits::plan(seeds.start)) {
        let name = ceiling.measure.text();
        let Some(took_ms) = ceiling.measured_ms(&samples) else {
            eprintln!("FAILED  never measured: {name}");
            ended = ExitStatus::Violation;
            continue;
        };

        let count = samples.count(ceiling.measure);
        println!("{name:<50}{count:>9}{:>10} %{took_ms:>9}{:>9}", ceiling.permille / 10, ceiling.most_ms);
        if took_ms > ceiling.most_ms {
            eprintln!("FAILED  above its ceiling: {name}");
            ended = ExitStatus::Violation;
        }
    }
    ended
}

/// The printed quantiles, in thousandths.
const PERMILLE: [usize; 5] = [500, 900, 990, 999, 1_000];

fn table(seeds: &Range<u64>, summary: &Summary) -> String {
    let mut text = format!(
        "Simulated milliseconds, seeds {}..{}, faults and all; hash {:016x}\n\n{:<50}{:>9}{:>9}{:>9}{:>9}{:>9}{:>9}\n",
        seeds.start, seeds.end, summary.hash, "", "samples", "median", "90 %", "99 %", "99.9 %", "most"
    );
    for &measure in Measure::ALL {
        let _ = write!(text, "{:<50}{:>9}", measure.text(), summary.samples.count(measure));
        for nanoseconds in summary.samples.permille(measure, &PERMILLE) {
            // Tenths of milliseconds in whole numbers, so that the text is the same on every machine.
            let tenths = nanoseconds / 100_000;
            let _ = write!(text, "{:>9}", format!("{}.{}", tenths / 10, tenths % 10));
        }
        text.push('\n');
    }
    text
}
