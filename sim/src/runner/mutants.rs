//! Scores one mutant: runs the seeds that reach it, and says what they show.
//!
//! A mutant may loop or allocate without end, or overflow the stack. Its seeds therefore run in a child
//! process with limits, and the death of that process counts as a detection.

use crate::{
    bugs::planted::{Bug, plant},
    common::panics::keep_panics,
    plan::Limits,
    runner::{
        bug_search::{Search, processor_time},
        run::Level,
    },
};
use anyhow::{Context, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use std::{
    os::unix::process::ExitStatusExt as _,
    process::{Command, Stdio},
};

/// A seed without a mutant takes a few seconds at most.
const SEED_CPU_SECONDS: u64 = 60;
const CHILD_MEMORY_BYTES: u64 = 4 << 30;

/// What the seeds have shown of a mutant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub(crate) enum Verdict {
    /// This seed violates an invariant, hangs or crashes.
    Caught { seed: u64, by: String },
    /// All seeds pass, but in this one a client gets other responses, or other processes run.
    Missed { seed: u64 },
    /// All seeds pass, and users see what they see without the mutant.
    Invisible,
    /// The code runs, but in no seed does the mutant change its value.
    Inert,
    /// No seed runs the code.
    Unreached,
}

/// The result of one seed with a mutant. The child process prints it as a line of JSON.
#[derive(Debug, Deserialize, Serialize)]
struct SeedResult {
    visible_hash: u64,
    violated: Option<String>,
}

/// Runs these seeds with a mutant. `child`: the command that calls [`run_in_child`], without the seeds.
pub(crate) fn score(search: &Search, seeds: &[u64], mut child: Command) -> anyhow::Result<Verdict> {
    child.args(seeds.iter().map(u64::to_string)).stdin(Stdio::null());
    let output = child.output().context("cannot start the process for a mutant")?;
    let signal = output.status.signal();
    if !output.status.success() && signal.is_none() {
        bail!("the process for a mutant failed: {}", String::from_utf8_lossy(&output.stderr));
    }

    let results = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let results = results.collect::<Result<Vec<_>, _>>().context("cannot read the results of a mutant")?;
    judge(seeds, &results, signal, |seed| search.visible_hash(seed))
}

/// `signal`: what has ended the child, if it died. `baseline`: the visible hash of a seed without a mutant.
fn judge(
    seeds: &[u64],
    results: &[SeedResult],
    signal: Option<i32>,
    baseline: impl Fn(u64) -> u64,
) -> anyhow::Result<Verdict> {
    use rustix::process::Signal;

    let finished = || seeds.iter().copied().zip(results);
    if let Some((seed, by)) = finished().find_map(|(seed, result)| Some((seed, result.violated.clone()?))) {
        return Ok(Verdict::Caught { seed, by });
    }

    if let Some(&seed) = seeds.get(results.len()) {
        let by = match signal.and_then(Signal::from_named_raw) {
            Some(Signal::XCPU) => "a hang",
            Some(Signal::ABORT | Signal::SEGV) => "a crash",
            // For example, the system was short of memory. That says nothing about the mutant.
            _ => bail!("the process for a mutant ended during seed {seed}, with the signal {signal:?}"),
        };
        return Ok(Verdict::Caught { seed, by: by.to_owned() });
    }

    let changed = finished().find(|(seed, result)| result.visible_hash != baseline(*seed));
    Ok(changed.map_or(Verdict::Invisible, |(seed, _)| Verdict::Missed { seed }))
}

/// Runs seeds with a mutant up to the first that fails, and passes the line of each result to `print`.
pub(crate) fn run_in_child(
    mutant: Bug,
    seeds: &[u64],
    limits: &Limits,
    print: impl Fn(&str),
) -> anyhow::Result<()> {
    keep_panics();
    limit(Resource::Core, 0)?;
    limit(Resource::Data, CHILD_MEMORY_BYTES)?;

    for &seed in seeds {
        limit(Resource::Cpu, processor_time(Level::Core).as_secs() + SEED_CPU_SECONDS)?;
        let plan = Level::Core.plan_of(seed, limits);

        plant(Some(mutant));
        let outcome = Level::Core.execute(&plan, true, None);
        plant(None);

        // `run` also fails a seed whose cluster is excused from recovering.
        let excused = outcome.excused.map(|_| super::summary::EXCUSED);
        let violated = outcome.violation.map(|violation| violation.rule.name()).or(excused);
        let result = SeedResult { visible_hash: outcome.visible_hash, violated: violated.map(str::to_owned) };
        print(&serde_json::to_string(&result)?);
        if violated.is_some() {
            break;
        }
    }
    Ok(())
}

fn limit(resource: Resource, value: u64) -> anyhow::Result<()> {
    let maximum = getrlimit(resource).maximum;
    let current = Some(value.min(maximum.unwrap_or(u64::MAX)));
    setrlimit(resource, Rlimit { current, maximum }).with_context(|| format!("cannot limit {resource:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::Signal;

    /// The verdict on seeds 1 and 2, whose visible hashes without a mutant are 1 and 2.
    fn verdict(results: &[(u64, Option<&str>)], signal: Option<Signal>) -> Option<Verdict> {
        let result = |&(visible_hash, by): &(u64, Option<&str>)| SeedResult {
            visible_hash,
            violated: by.map(str::to_owned),
        };
        let results = Vec::from_iter(results.iter().map(result));
        judge(&[1, 2], &results, signal.map(Signal::as_raw), |seed| seed).ok()
    }

    #[test]
    fn a_verdict_follows_from_the_results_and_the_end_of_the_child() {
        let caught = |seed, by: &str| Some(Verdict::Caught { seed, by: by.to_owned() });

        assert_eq!(verdict(&[(1, None), (2, None)], None), Some(Verdict::Invisible));
        assert_eq!(verdict(&[(1, None), (9, None)], None), Some(Verdict::Missed { seed: 2 }));
        assert_eq!(verdict(&[(9, None), (2, Some("G1"))], None), caught(2, "G1"));
        assert_eq!(verdict(&[(1, Some("G1"))], None), caught(1, "G1"));
        assert_eq!(verdict(&[(9, None)], Some(Signal::XCPU)), caught(2, "a hang"));
        assert_eq!(verdict(&[], Some(Signal::ABORT)), caught(1, "a crash"));
        assert_eq!(verdict(&[], Some(Signal::KILL)), None);
        assert_eq!(verdict(&[(1, None)], None), None);
    }
}
