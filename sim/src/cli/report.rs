//! Reports the result of many seeds: for people, scripts, and CI.

use super::{LimitArgs, lines::failing};
use crate::{
    bugs::planted::bug_arguments,
    oracle::Invariant,
    plan::{feature_names, unmet_pairs},
    runner::{
        run::{Job, Level},
        summary::{
            CHECK_DETERMINISM, CHECK_TAPES, DIVERGED, EXCUSED, Group, SEEDS_FOR_A_RULE, SearchResult,
            Summary, TAPES_DIFFER,
        },
    },
};
use anyhow::Context;
use clap::ValueEnum;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use std::{fs::OpenOptions, path::Path};

/// How a command prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text.
    Text,
    /// JSON for scripts.
    Json,
}

/// How many seeds of a group are listed.
const SEEDS_NAMED: usize = 12;

/// Prints two lines, or all counters.
pub(super) fn text(full: &SearchResult, verbose: bool) {
    let summary = &full.totals;
    let wall = summary.wall.as_secs_f64().max(1e-9);
    println!(
        "{} seeds, {:.0} simulated s, {} events, {} faults, in {wall:.1} s: {:.1} seeds/s, {:.0} simulated s/s, {} failed, hash {:016x}",
        summary.seeds,
        summary.simulated_seconds(),
        summary.events,
        summary.faults(),
        summary.seeds as f64 / wall,
        summary.simulated_seconds() / wall,
        summary.failing(),
        summary.hash
    );
    let (tapes, inputs) = summary.tapes;
    if tapes > 0 {
        println!("{tapes} tapes with {inputs} inputs gave the same outputs on the core");
    }
    if verbose {
        println!(
            "\noracles, how many states each looked at, and in how many seeds it had something to judge:"
        );
        for (name, count) in &summary.looked {
            println!("  {count:>12}  {name}: {} seeds", full.judged[name]);
        }
        println!("\nwhat happened:");
        for (name, count) in &summary.counts {
            println!("  {count:>12}  {name}");
        }
    }
}

/// Prints a line for each failing seed, and one for the whole search.
pub(super) fn json(full: &SearchResult, unmet: &UnmetPairs) -> anyhow::Result<()> {
    let summary = &full.totals;
    for (seed, violation) in full.violations() {
        let line = serde_json::json!({ "event": "failure", "seed": seed });
        let line = failing(line, &violation);
        println!("{}", serde_json::to_string(&line)?);
    }
    for (seed, (first, second)) in &summary.diverged {
        let hashes = [format!("{first:016x}"), format!("{second:016x}")];
        let line = serde_json::json!({ "event": "diverged", "seed": seed, "hashes": hashes });
        println!("{}", serde_json::to_string(&line)?);
    }
    for (seed, why) in &summary.tapes_differ {
        let line = serde_json::json!({ "event": "tape differs", "seed": seed, "message": why });
        println!("{}", serde_json::to_string(&line)?);
    }
    for (seed, why) in &summary.excused {
        let line = serde_json::json!({ "event": "excused", "seed": seed, "message": why });
        println!("{}", serde_json::to_string(&line)?);
    }
    let group = |(rule, group): (&Invariant, &Group<'_>)| {
        serde_json::json!({
            "signature": rule.signature(),
            "seeds": group.seeds,
            "fastest": group.fastest,
        })
    };
    let line = serde_json::json!({
        "event": "summary",
        "seeds": summary.seeds,
        "simulated_seconds": summary.simulated_seconds(),
        "wall_seconds": summary.wall.as_secs_f64(),
        "events": summary.events,
        "faults": summary.faults(),
        "hash": format!("{:016x}", summary.hash),
        "failed": summary.failing(),
        "groups": full.groups().iter().map(group).collect::<Vec<_>>(),
        "oracles": summary.looked,
        "judged": full.judged,
        "marks_reached": summary.marks.reached(),
        "unmet_pairs": [unmet.pairs.len(), unmet.possible],
        "counts": summary.counts,
    });
    println!("{}", serde_json::to_string(&line)?);
    Ok(())
}

/// The pairs of features that no seed of a search has had.
pub(super) struct UnmetPairs {
    possible: usize,
    pairs: Vec<[&'static str; 2]>,
}

impl UnmetPairs {
    pub(super) fn of(job: &Job, summary: &Summary) -> Self {
        let seeds = job.seeds.clone().take(summary.seeds as usize);
        let (possible, pairs) = unmet_pairs(seeds, &job.limits, job.level != Level::Core);
        Self { possible, pairs: pairs.into_iter().collect() }
    }

    /// Prints their number, and lists them if `verbose`.
    pub(super) fn print(&self, verbose: bool) {
        if self.pairs.is_empty() {
            return;
        }

        let hint = if verbose { ":" } else { " (--verbose lists them)" };
        println!("{} of {} pairs of features never met{hint}", self.pairs.len(), self.possible);
        for pairs in self.pairs.chunk_by(|one, next| one[0] == next[0]).filter(|_| verbose) {
            println!("  {}: {}", pairs[0][0], Vec::from_iter(pairs.iter().map(|pair| pair[1])).join(", "));
        }
    }
}

/// The command that repeats a seed.
pub(super) fn replay(level: Level, seed: u64, limits: &LimitArgs) -> String {
    let bug = bug_arguments();
    format!("{} replay {seed}{}{bug}", level.command(), limits.text())
}

/// The command that repeats a seed with a check that `replay` does not have, such as `--check-tapes`.
pub(super) fn check_again(level: Level, seed: u64, check: &str, limits: &LimitArgs) -> String {
    let bug = bug_arguments();
    format!("{} run --seeds {seed} {check}{}{bug}", level.command(), limits.text())
}

/// Prints each group of failures to stderr, with the command that repeats its fastest seed.
pub(super) fn failures(full: &SearchResult, level: Level, limits: &LimitArgs) {
    let summary = &full.totals;
    for (rule, group) in full.groups() {
        let named: Vec<String> = group.seeds.iter().take(SEEDS_NAMED).map(u64::to_string).collect();
        let more = if group.seeds.len() > SEEDS_NAMED { " ..." } else { "" };
        eprintln!("\nFAILED  {}", rule.name());
        eprintln!("  {} seeds: {}{more}", group.seeds.len(), named.join(" "));
        let violation = &group.failure.violation;
        eprintln!(
            "  seed {} at {:.6} s, step {}: {}",
            group.fastest,
            violation.time as f64 / 1e9,
            violation.step,
            violation.message
        );
        for machine in &group.failure.machines {
            eprintln!("    {machine}");
        }
        eprintln!(
            "  features: {}",
            feature_names(group.fastest, &limits.limits(), level != Level::Core).join(", ")
        );
        eprintln!("  replay:  {}", replay(level, group.fastest, limits));
    }
    for (seed, (first, second)) in &summary.diverged {
        eprintln!("\nFAILED  {DIVERGED}");
        eprintln!("  seed {seed} has hash {first:016x}, and then {second:016x}");
        eprintln!("  replay:  {}", check_again(level, *seed, CHECK_DETERMINISM, limits));
    }
    for (seed, why) in &summary.tapes_differ {
        eprintln!("\nFAILED  {TAPES_DIFFER}\n  seed {seed}: {why}");
        eprintln!("  replay:  {}", check_again(level, *seed, CHECK_TAPES, limits));
    }
    for (seed, why) in &summary.excused {
        eprintln!("\nFAILED  {EXCUSED}\n  seed {seed} did not become whole, and could not: {why}");
        eprintln!("  replay:  {}", replay(level, *seed, limits));
    }
}

/// Whether every mark was reached. Lists the missing ones on stderr.
pub(super) fn all_reached(summary: &Summary, format: Format) -> bool {
    let (reached, marks) = summary.marks.reached();
    let rarest = summary.marks.rarest();
    let missed: Vec<_> = rarest.iter().take(marks - reached).map(|(mark, _)| mark).collect();
    match format {
        Format::Json => {
            let line =
                serde_json::json!({ "event": "marks", "marks": marks, "reached": reached, "missed": missed });
            println!("{line}");
        }
        Format::Text if missed.is_empty() => println!("all {marks} marks were reached"),
        Format::Text => {}
    }
    if !missed.is_empty() {
        eprintln!("\nFAILED  {} of {marks} marks were reached by no seed:", missed.len());
        for mark in &missed {
            eprintln!("  {mark}");
        }
    }
    missed.is_empty()
}

/// Whether each rule of the level had something to judge often enough. Lists the others on stderr.
pub(super) fn all_judged(full: &SearchResult, level: Level) -> bool {
    let idle = full.idle_rules(level == Level::Core);
    if idle.is_empty() {
        return true;
    }

    eprintln!("\nFAILED  these rules had something to judge in fewer than one seed of {SEEDS_FOR_A_RULE}:");
    for (rule, seeds) in idle {
        eprintln!("  {seeds:>6} of {}  {}", full.totals.seeds, rule.name());
    }
    false
}

/// Opens the file of a JUnit report without changing it, so that a wrong path is noticed before a long search.
pub(super) fn open_junit(path: &Path) -> anyhow::Result<()> {
    let file = OpenOptions::new().create(true).write(true).truncate(false).open(path);
    file.map(|_| ()).with_context(|| format!("--junit: cannot write {}", path.display()))
}

/// Writes a JUnit report with one test case for each rule, and one for determinism.
pub(super) fn junit(full: &SearchResult, level: Level, path: &Path) -> anyhow::Result<()> {
    let summary = &full.totals;
    let mut report = Report::new("quorate-sim");
    report.set_time(summary.wall);
    let mut suite = TestSuite::new(format!("{} level, {} seeds", level.name(), summary.seeds));
    let groups = full.groups();
    for &rule in Invariant::ALL {
        let mut status = TestCaseStatus::success();
        if let Some(group) = groups.get(&rule) {
            status = TestCaseStatus::non_success(NonSuccessKind::Failure);
            let violation = &group.failure.violation;
            status.set_message(format!("seed {}: {}", group.fastest, violation.message));
            status.set_description(format!("{} seeds: {:?}", group.seeds.len(), group.seeds));
        }
        suite.add_test_case(TestCase::new(rule.name(), status));
    }
    if !summary.diverged.is_empty() {
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        status.set_message(format!("seeds {:?}", summary.diverged.keys().collect::<Vec<_>>()));
        suite.add_test_case(TestCase::new(DIVERGED, status));
    }
    if !summary.tapes_differ.is_empty() {
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        status.set_message(format!("{:?}", summary.tapes_differ));
        suite.add_test_case(TestCase::new(TAPES_DIFFER, status));
    }
    if !summary.excused.is_empty() {
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        status.set_message(format!("{:?}", summary.excused));
        suite.add_test_case(TestCase::new(EXCUSED, status));
    }
    report.add_test_suite(suite);
    let text = report.to_string().context("the JUnit report")?;
    std::fs::write(path, text).with_context(|| format!("--junit: cannot write {}", path.display()))
}
