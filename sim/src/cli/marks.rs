//! `cargo sim marks`: which marks the seeds have reached.

use super::{ExitStatus, LimitArgs, level::LevelArg, report, run::with_progress, swarm, threads};
use crate::{
    bugs::statistics::{Z95, wilson},
    common::arguments::seeds,
    metrics::reached_marks::{Marks, Reached},
    runner::run::{Job, Level},
};
use clap::{Args, ValueEnum};
use std::ops::Range;

/// How the table is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Human-readable text.
    Text,
    /// One line of JSON.
    Json,
    /// A Markdown table.
    Markdown,
}

#[derive(Args)]
pub(crate) struct MarksArgs {
    /// Seeds to run: one number, or FIRST..END with END excluded.
    #[arg(long, default_value = "0..5000", value_parser = seeds)]
    seeds: Range<u64>,
    /// Number of threads [default: one per CPU].
    #[arg(long, short)]
    jobs: Option<usize>,
    #[command(flatten)]
    level: LevelArg,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    output: Format,
    /// Also show which fault types make the rarest coverage marks more or less likely to be reached.
    #[arg(long)]
    swarm: bool,
    #[command(flatten)]
    limits: LimitArgs,
}

pub(super) fn marks(args: &MarksArgs) -> anyhow::Result<ExitStatus> {
    let level = match args.level.here()? {
        Ok(level) => level,
        Err(ended) => return Ok(ended),
    };
    let limits = args.limits.limits();
    let job = Job { level, limits, ..Job::new(args.seeds.clone(), threads(args.jobs)) };
    let full = with_progress(&job);
    let summary = &full.totals;
    let influences = args.swarm.then(|| swarm::influences(&summary.marks, &limits));
    match args.output {
        Format::Text => text(&summary.marks, influences.as_deref()),
        Format::Markdown => markdown(&summary.marks, influences.as_deref()),
        Format::Json => json(&summary.marks, influences.as_deref())?,
    }
    report::failures(&full, level, &args.limits);
    let (reached, of) = summary.marks.reached();
    // The stack level cannot reach every mark, so a missing one is only printed there.
    let gap = reached < of && level == Level::Core;
    Ok(match ExitStatus::of_all(summary) {
        ExitStatus::Clean if gap => ExitStatus::Violation,
        failed => failed,
    })
}

/// The share of seeds that reached a mark, in percent, with its 95 % interval.
fn percent(reached: &Reached, marks: &Marks) -> (f64, f64, f64) {
    let (hit, ran) = (reached.seeds.len(), marks.ran.len());
    let (low, high) = wilson(hit, ran, Z95);
    (100.0 * hit as f64 / ran.max(1) as f64, 100.0 * low, 100.0 * high)
}

fn headline(marks: &Marks) -> String {
    let (reached, of) = marks.reached();
    format!("{reached} of {of} marks were reached by {} seeds", marks.ran.len())
}

fn text(marks: &Marks, influences: Option<&[swarm::Influence]>) {
    let (missed, hit): (Vec<_>, Vec<_>) =
        marks.rarest().into_iter().partition(|(_, reached)| reached.hits == 0);
    println!("{}", headline(marks));
    if !missed.is_empty() {
        println!("\nno seed reached:");
        for (mark, _) in missed {
            println!("  {mark}");
        }
    }
    println!("\n{:>12} {:>8} {:>8}  {:<17} {:>10}  mark", "hits", "seeds", "share", "95 %", "seed");
    for (mark, reached) in hit {
        let (share, low, high) = percent(reached, marks);
        let interval = format!("{low:.2} .. {high:.2}");
        let seed = reached.seeds.iter().next().unwrap_or_default();
        println!(
            "{:>12} {:>8} {share:>7.2}%  {interval:<17} {seed:>10}  {mark}",
            reached.hits,
            reached.seeds.len()
        );
    }
    let Some(influences) = influences else { return };
    println!(
        "\nkinds of faults that lead to the rarest marks (+) or keep seeds from them (-), beyond chance:"
    );
    println!("\n{:<2} {:<16} {:>9} {:>9}  mark", "", "kind", "with it", "without");
    for found in influences {
        let (with, without) = (100.0 * found.with.value(), 100.0 * found.without.value());
        println!("{:<2} {:<16} {with:>8.2}% {without:>8.2}%  {}", found.sign(), found.kind, found.mark);
    }
    if influences.is_empty() {
        println!("none");
    }
}

fn markdown(marks: &Marks, influences: Option<&[swarm::Influence]>) {
    println!("{}.\n", headline(marks));
    println!("| Mark | Hits | Seeds | Share of seeds | 95 % | A seed |\n|---|---:|---:|---:|---|---:|");
    for (mark, reached) in marks.rarest() {
        let (share, low, high) = percent(reached, marks);
        let seed = reached.seeds.iter().next().map_or_else(|| "none".to_owned(), |seed| seed.to_string());
        let (hits, seeds) = (reached.hits, reached.seeds.len());
        println!("| {mark} | {hits} | {seeds} | {share:.2} % | {low:.2} to {high:.2} % | {seed} |");
    }
    let Some(influences) = influences else { return };
    println!("\n| | Kind of fault | With it | Without | Mark |\n|---|---|---:|---:|---|");
    for found in influences {
        let (with, without) = (100.0 * found.with.value(), 100.0 * found.without.value());
        println!("| {} | {} | {with:.2} % | {without:.2} % | {} |", found.sign(), found.kind, found.mark);
    }
}

fn json(marks: &Marks, influences: Option<&[swarm::Influence]>) -> anyhow::Result<()> {
    let (reached, of) = marks.reached();
    let mark = |(mark, reached): (&str, &Reached)| {
        let (low, high) = wilson(reached.seeds.len(), marks.ran.len(), Z95);
        serde_json::json!({
            "mark": mark,
            "hits": reached.hits,
            "seeds": reached.seeds.len(),
            "share": reached.seeds.len() as f64 / marks.ran.len().max(1) as f64,
            "low": low,
            "high": high,
            "seed": reached.seeds.iter().next(),
        })
    };
    let influence = |found: &swarm::Influence| {
        serde_json::json!({
            "mark": found.mark,
            "kind": found.kind,
            "triggers": found.triggers(),
            "with": swarm::json(found.with),
            "without": swarm::json(found.without),
        })
    };
    let mut table = serde_json::json!({
        "seeds": marks.ran.len(),
        "reached": reached,
        "of": of,
        "marks": marks.rarest().into_iter().map(mark).collect::<Vec<_>>(),
    });
    if let Some(influences) = influences {
        table["swarm"] = influences.iter().map(influence).collect();
    }
    println!("{}", serde_json::to_string(&table)?);
    Ok(())
}
