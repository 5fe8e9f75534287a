//! `cargo sim results`: merges, filters and prints the kept results of searches.

use super::ExitStatus;
use crate::reports::results::{
    Bounds, CommitRow, FAILURES_MAX, GroupRow, Merged, Query, SEARCHES_MAX, Timestamp, View, merge, page,
    read, write,
};
use anyhow::Context;
use clap::{Args, ValueEnum};
use std::path::PathBuf;

/// How the results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Human-readable tables.
    Table,
    /// One JSON object.
    Json,
}

/// A level, as it is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Level {
    /// The core level.
    Core,
    /// The stack level.
    Stack,
}

#[derive(Args)]
pub(super) struct ResultArgs {
    /// Result files written by `run --keep`, from any number of machines.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Show only commits whose id starts with this prefix.
    #[arg(long)]
    commit: Option<String>,
    /// Show only failures whose invariant contains this text.
    #[arg(long)]
    rule: Option<String>,
    /// Show only results from this simulation level.
    #[arg(long, value_enum)]
    level: Option<Level>,
    /// Show only results since a date, such as 2026-03-01, or from a recent period, such as 7d or 12h.
    #[arg(long, value_name = "TIME", value_parser = |text: &str| Timestamp::since(text, Timestamp::now()))]
    since: Option<Timestamp>,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t = Format::Table)]
    output: Format,
    /// Also write a self-contained HTML report to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Also merge the inputs into this file, which may itself be an input. The limits set by
    /// `--keep-failures` and `--keep-searches` apply.
    #[arg(long, value_name = "FILE")]
    merge: Option<PathBuf>,
    /// Number of failing seeds to keep per failure signature and commit. The fastest seeds are preferred, and
    /// then the oldest.
    #[arg(long, value_name = "COUNT", default_value_t = FAILURES_MAX, value_parser = count)]
    keep_failures: usize,
    /// Number of searches to keep per commit and level. Searches that found failures are preferred, and then
    /// the newest.
    #[arg(long, value_name = "COUNT", default_value_t = SEARCHES_MAX, value_parser = count)]
    keep_searches: usize,
}

fn count(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|&number: &usize| number > 0);
    number.ok_or_else(|| format!("{text:?} is not a number from 1 on"))
}

pub(super) fn results(args: &ResultArgs) -> anyhow::Result<ExitStatus> {
    let mut records = Vec::new();
    for path in &args.files {
        records.extend(read(path)?);
    }
    let bounds = Bounds { failures: args.keep_failures, searches: args.keep_searches };
    let Merged { records, twice, over } = merge(records, bounds);
    if let Some(path) = &args.merge {
        write(path, &records)?;
        eprintln!(
            "{} lines in {}; {twice} were there twice, {over} are over a bound",
            records.len(),
            path.display()
        );
    }
    let query = Query {
        commit: args.commit.clone(),
        rule: args.rule.clone(),
        level: args.level.and_then(|level| Some(level.to_possible_value()?.get_name().to_owned())),
        since: args.since,
    };
    let view = View::new(&records, &query);
    match args.output {
        Format::Table => table(&view),
        Format::Json => println!("{}", serde_json::to_string(&view)?),
    }
    if let Some(path) = &args.html {
        let page = page(&view, Timestamp::now());
        std::fs::write(path, page).with_context(|| format!("--html: cannot write {}", path.display()))?;
    }
    Ok(ExitStatus::Clean)
}

fn table(view: &View) {
    if view.commits.is_empty() && view.groups.is_empty() {
        println!("no search matches");
        return;
    }
    println!(
        "{:<12} {:<7} {:<10} {:<10} {:>8} {:>10} {:>12} {:>9} {:>7} {:>7}",
        "commit", "level", "first", "last", "searches", "seeds", "simulated s", "seeds/s", "failed", "marks-"
    );
    for row in &view.commits {
        println!("{}", commit(row));
    }
    for row in &view.groups {
        group(row);
    }
}

fn commit(row: &CommitRow) -> String {
    let bug = row.kind.bug.as_ref().map_or_else(String::new, |bug| format!("  {bug}"));
    format!(
        "{:<12} {:<7} {:<10} {:<10} {:>8} {:>10} {:>12.0} {:>9.1} {:>7} {:>7}{bug}",
        row.code.short(),
        row.kind.level,
        row.first.date(),
        row.last.date(),
        row.searches,
        row.seeds,
        row.simulated_seconds,
        row.seeds_per_second,
        row.failed,
        row.marks_missing.len()
    )
}

fn group(row: &GroupRow) {
    println!("\nFAILED  {} ({})", row.rule, row.kind.text());
    println!("  first:   {}, {}", row.first.short(), row.first_at);
    println!("  last:    {}, {}; {} seeds were clean since", row.last.short(), row.last_at, row.clean_since);
    println!("  seeds:   {} failed, on {} commits", row.seeds, row.commits);
    println!("  fastest: seed {}, {} events: {}", row.fastest.seed, row.fastest.events, row.fastest.message);
    for command in row.commands() {
        println!("  replay:  {command}");
    }
}
