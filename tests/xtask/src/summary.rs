//! The table at the end of a run: each step with its times, what did not run, and what has failed.

use crate::{
    Request,
    schedule::{Report, Reports, Verdict},
    shell::Outcome,
    tally::Skip,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};

/// How many of a failed step's last lines are shown again, since those of other steps were between them.
const LINES_OF_A_FAILURE: usize = 60;

/// Prints the summary. Fails if a step has failed, or a stage was skipped without leave.
pub(crate) fn print(request: &Request, reports: &Reports) -> Outcome {
    let steps = &reports.steps;
    let is_failed = |report: &&Report| matches!(report.verdict, Verdict::Failed(_));
    let is_skipped = |report: &&Report| matches!(report.verdict, Verdict::Skipped(_));

    if request.stages.len() > 1 {
        steps.iter().filter(is_failed).filter(|report| !report.took.is_zero()).for_each(print_end_of_log);
    }

    let processor = Duration::from_secs(steps.iter().map(|report| report.tally.processor_seconds).sum());
    println!("\n==== summary: {}, and {} of CPU time", minutes(reports.took), minutes(processor));
    steps.iter().for_each(print_row);

    let skips = tests_that_never_ran(steps);
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    skips.iter().for_each(|skip| by_reason.entry(&skip.reason).or_default().push(&skip.test));
    for (reason, tests) in by_reason {
        println!("\n{} tests did not run; {reason}\n  {}", tests.len(), tests.join("\n  "));
    }

    // Once more at the very end, for those who get to see only that.
    steps.iter().filter(is_failed).for_each(print_failed_tests);

    // A step that broke before its tests counts as one.
    let passed: usize = steps.iter().map(|report| report.tally.passed).sum();
    let failed: usize = steps.iter().filter(is_failed).map(|report| report.tally.failed.max(1)).sum();
    let skipped_stages = steps.iter().filter(is_skipped).count();
    println!("\n{passed} passed, {failed} failed, {} skipped", skips.len() + skipped_stages);

    if failed > 0 {
        let names: Vec<&str> = steps.iter().filter(is_failed).map(|report| report.step.name).collect();
        return Err(format!("failed: {}", names.join(", ")));
    }
    if skipped_stages > 0 && !request.allows_skips {
        return Err(format!("{skipped_stages} of the stages cannot run here; --allow-skips accepts that"));
    }
    Ok(())
}

/// The skipped tests, but for those that another stage of this run has taken.
fn tests_that_never_ran(steps: &[Report]) -> BTreeSet<&Skip> {
    let ran = |stage: &str| steps.iter().any(|report| report.step.name == stage && !report.took.is_zero());
    let skips = steps.iter().flat_map(|report| &report.tally.skips);
    skips.filter(|skip| !skip.stage().is_some_and(ran)).collect()
}

fn print_row(report: &Report) {
    let Report { step, verdict, tally, took } = report;
    let (word, remark) = match verdict {
        Verdict::Passed if tally.passed == 0 => ("done", String::new()),
        Verdict::Passed => ("passed", format!("{} tests", tally.passed)),
        Verdict::Failed(why) => ("FAILED", why.clone()),
        Verdict::Skipped(why) => ("SKIPPED", why.clone()),
    };

    let times = format!("{:>5} s, {:>5} s of CPU time", took.as_secs(), tally.processor_seconds);
    println!("{}", format!("  {word:<8} {:<25} {times}  {remark}", step.name).trim_end());
}

fn print_end_of_log(report: &Report) {
    let log = fs::read_to_string(report.step.log()).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();

    println!("\n==== the end of {}", report.step.name);
    lines[lines.len().saturating_sub(LINES_OF_A_FAILURE)..].iter().for_each(|line| println!("  {line}"));
}

/// Prints the lines in which cargo, pytest and checks name what has failed.
fn print_failed_tests(report: &Report) {
    let log = fs::read_to_string(report.step.log()).unwrap_or_default();
    let names_failure = |line: &&str| line.starts_with("FAILED ") || line.ends_with(" ... FAILED");
    log.lines()
        .filter(names_failure)
        .take(LINES_OF_A_FAILURE)
        .for_each(|line| println!("{}: {line}", report.step.name));
}

fn minutes(time: Duration) -> String {
    format!("{} min {} s", time.as_secs() / 60, time.as_secs() % 60)
}
