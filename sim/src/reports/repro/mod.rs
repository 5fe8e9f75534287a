//! Writes a directory for each failure, named after the violated rule. It contains the shrunk plan, a log, and a
//! timeline for a browser. The stack level records no causes, so it has no timeline.

mod log;

use crate::{
    bugs::planted::bug_arguments,
    oracle::{InvariantViolation, Violation},
    plan::{Plan, RunPlan},
    reports::{explanation::explain, timeline},
    runner::{
        recorded_run::execute_recorded,
        run::Level,
        shrink::{Options, Shrunk, ShrunkRun, events_bound, operations, shrink_run},
    },
};
use anyhow::Context;
use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

/// The default parent of these directories.
pub const ROOT: &str = "repro";
/// The name of the plan's file.
pub const PLAN: &str = "plan.json";
/// The name of the log's file.
pub const LOG: &str = "log.txt";
/// The name of the timeline's file.
pub const TIMELINE: &str = "timeline.html";

/// The directory of a failure.
#[derive(Clone, Debug)]
pub struct Repro {
    /// Its path.
    pub directory: PathBuf,
    /// The level on which the plan fails.
    pub level: Level,
    /// The violation.
    pub violation: Violation,
    /// The hash of the run.
    pub hash: u64,
    /// The result of shrinking.
    pub shrunk: Shrunk,
    /// Whether an older plan for the same rule was smaller, and was kept.
    pub kept: bool,
    /// The command that runs the plan.
    pub command: String,
}

impl Repro {
    /// Why the plan in the directory fails, on one screen.
    pub(crate) fn explain(&self) -> anyhow::Result<String> {
        let path = self.directory.join(PLAN);
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let plan = RunPlan::read(&text).map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
        explain(self.level, &plan).with_context(|| format!("{} does not fail again", path.display()))
    }
}

impl fmt::Display for Repro {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shrunk { faults_before, faults, operations_before, operations, runs, wall, .. } = &self.shrunk;
        writeln!(
            formatter,
            "  shrunk:  {faults_before} to {faults} faults, {operations_before} to {operations} operations, \
             {runs} runs, {:.1} s{}",
            wall.as_secs_f64(),
            if self.shrunk.finished { "" } else { ", stopped by its budget" }
        )?;
        let older = if self.kept { " (an older plan there is smaller, and was kept)" } else { "" };
        let files = match self.level {
            Level::Core => format!("{{{PLAN},{LOG},{TIMELINE}}}"),
            #[cfg(madsim)]
            Level::Stack => format!("{{{PLAN},{LOG}}}; a timeline is drawn on the core level only"),
        };
        writeln!(formatter, "  files:   {}/{files}{older}", self.directory.display())?;
        write!(formatter, "  replay:  {}", self.command)
    }
}

/// Shrinks a plan and writes its directory. `None`: the plan does not fail.
///
/// # Errors
/// The directory or its files cannot be written.
pub fn make(plan: &Plan, options: Options<'_>, root: &Path) -> anyhow::Result<Option<Repro>> {
    Ok(shrink_and_write(&plan.clone().into(), options, root)?.map(|(made, _)| made))
}

/// Like [`make`], for a [`RunPlan`]. Also returns the violation under its own rule.
pub(crate) fn shrink_and_write(
    plan: &RunPlan,
    options: Options<'_>,
    root: &Path,
) -> anyhow::Result<Option<(Repro, InvariantViolation)>> {
    let Some(shrunk) = shrink_run(plan, options) else { return Ok(None) };
    write_shrunk(shrunk, options.level, root).map(Some)
}

/// Writes the directory of a shrunk plan, unless it already contains a smaller plan that violates the same rule.
///
/// # Errors
/// The directory or its files cannot be written.
pub fn write(shrunk: Shrunk, level: Level, root: &Path) -> anyhow::Result<Repro> {
    write_shrunk(shrunk.into(), level, root).map(|(made, _)| made)
}

/// Like [`write()`], with the whole of the shrunk plan.
pub(crate) fn write_shrunk(
    shrunk: ShrunkRun,
    level: Level,
    root: &Path,
) -> anyhow::Result<(Repro, InvariantViolation)> {
    let directory = match shrunk.plan.application {
        // All of a user's assertions share one rule, and an earlier report's command must keep its plan.
        Some(_) => root.join(format!("{:08x}", shrunk.figures.hash as u32)),
        None => root.join(name(&shrunk.violation, level)),
    };
    fs::create_dir_all(&directory).with_context(|| format!("cannot make {}", directory.display()))?;
    let path = directory.join(PLAN);
    let older = shrunk.plan.application.is_none().then(|| older(&path, level, &shrunk)).flatten();
    let plan = older.as_ref().unwrap_or(&shrunk.plan);
    let command = command(level, plan, &path);
    let put = |name: &str, text: String| {
        let path = directory.join(name);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    };
    if older.is_none() {
        put(PLAN, serde_json::to_string_pretty(plan)? + "\n")?;
    }
    let outcome = match level {
        Level::Core => {
            let (outcome, recording) = execute_recorded(plan);
            let head =
                log::Head { violation: outcome.violation.as_ref(), hash: outcome.hash, command: &command };
            put(LOG, log::text(&head, &recording))?;
            put(TIMELINE, timeline::page_of_run(plan, &outcome, &recording, &command)?)?;
            outcome
        }
        #[cfg(madsim)]
        Level::Stack => {
            let (outcome, lines) = log::stack_lines(plan);
            let head =
                log::Head { violation: outcome.violation.as_ref(), hash: outcome.hash, command: &command };
            put(LOG, log::stack_text(&head, &lines))?;
            outcome
        }
    };
    let violation = outcome.violation.unwrap_or_else(|| shrunk.violation.clone());
    let made = Repro {
        violation: violation.narrow(),
        level,
        hash: outcome.hash,
        kept: older.is_some(),
        command,
        shrunk: shrunk.figures,
        directory,
    };
    Ok((made, violation))
}

/// The name of the directory. It differs between levels, because their plans are not comparable.
fn name(violation: &InvariantViolation, level: Level) -> String {
    match level {
        Level::Core => violation.rule.signature(),
        #[cfg(madsim)]
        Level::Stack => format!("{}-on-{}", violation.rule.signature(), level.name()),
    }
}

/// The existing plan, if it is smaller and still violates the same rule within a bounded number of events.
fn older(path: &Path, level: Level, full: &ShrunkRun) -> Option<RunPlan> {
    let shrunk = &full.figures;
    let plan = RunPlan::read(&fs::read_to_string(path).ok()?).ok()?;
    let outcome = level.execute_within(&plan, events_bound(shrunk.events))?;
    let same = outcome.violation.is_some_and(|violation| violation.rule == full.violation.rule);
    let size = (plan.spans().count(), operations(&plan.base), outcome.events);
    (same && size < (shrunk.faults, shrunk.operations, shrunk.events)).then_some(plan)
}

fn command(level: Level, plan: &RunPlan, path: &Path) -> String {
    if let Some(subject) = &plan.application {
        // A test runs in the folder of its package, which need not be the one in which `cargo test` is typed.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        return format!(
            "QUORATE_SIM_PLAN={} cargo test {}",
            quoted(&path.display().to_string()),
            subject.test
        );
    }

    let bug = bug_arguments();
    format!("{} replay {}{bug}", level.command(), quoted(&path.display().to_string()))
}

/// Quotes a path for a shell, if necessary.
#[must_use]
pub fn quoted(path: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-+=@,".contains(letter);
    if path.chars().all(plain) { path.to_owned() } else { format!("'{}'", path.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_word_of_the_shell() {
        assert_eq!(quoted("repro/g1-one-vote/plan.json"), "repro/g1-one-vote/plan.json");
        assert_eq!(quoted("my files/it's"), r"'my files/it'\''s'");
    }
}
