//! Runs the steps of a request, side by side where they do not get in each other's way.

use crate::{
    Request,
    step::{Load, Step},
    tally::Tally,
};
use std::{
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// How many stages may wait for their servers at once. With more, two cores miss timeouts.
const WAITING_STAGES: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Passed,
    Failed(String),
    /// This machine cannot run it, for this reason.
    Skipped(String),
}

/// How one step has ended.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) step: &'static Step,
    pub(crate) verdict: Verdict,
    pub(crate) tally: Tally,
    pub(crate) took: Duration,
}

/// The reports of all steps, in the order in which they have ended.
#[derive(Debug)]
pub(crate) struct Reports {
    pub(crate) steps: Vec<Report>,
    pub(crate) took: Duration,
}

impl Report {
    fn not_run(step: &'static Step, verdict: Verdict) -> Self {
        Self { step, verdict, tally: Tally::default(), took: Duration::ZERO }
    }
}

pub(crate) fn run(request: &Request) -> Reports {
    let begun = Instant::now();
    let mut ended = Vec::new();

    // What is missing is said at once, and nothing is built for a stage that cannot run.
    let mut queue = Vec::new();
    for stage in &request.stages {
        let mut steps = Vec::new();
        stage.step.add_to(&mut steps);

        let mut needs = steps.iter().flat_map(|step| step.needs);
        match needs.try_for_each(|need| need.provide(request.installs)) {
            Ok(()) => stage.step.add_to(&mut queue),
            Err(why) => {
                println!("{} cannot run here: {why}", stage.step.name);
                ended.push(Report::not_run(&stage.step, Verdict::Skipped(why)));
            }
        }
    }

    thread::scope(|scope| {
        let (sender, reports) = mpsc::channel();
        let mut running: Vec<&Step> = Vec::new();

        while !queue.is_empty() || !running.is_empty() {
            while let Some(place) = next(&queue, &running, &ended) {
                let step = queue.remove(place);
                running.push(step);

                let unmet =
                    ended.iter().find(|report| report.verdict != Verdict::Passed && waits_for(step, report));
                let unmet = unmet.map(|report| Verdict::Failed(format!("`{}` has failed", report.step.name)));
                let sender = sender.clone();
                scope.spawn(move || {
                    sender.send(unmet.map_or_else(|| run_step(step, request), |it| Report::not_run(step, it)))
                });
            }

            assert!(!running.is_empty(), "each step is behind those that it waits for");
            let report = reports.recv().expect("this thread holds a sender");
            running.retain(|step| step.name != report.step.name);
            ended.push(report);
        }
    });

    Reports { steps: ended, took: begun.elapsed() }
}

fn waits_for(step: &Step, report: &Report) -> bool {
    step.after.iter().any(|earlier| earlier.name == report.step.name)
}

/// The place of the first step in the queue that may start now.
fn next(queue: &[&Step], running: &[&Step], ended: &[Report]) -> Option<usize> {
    let has_ended = |step: &&Step| ended.iter().any(|report| report.step.name == step.name);
    let mut taken: Vec<Load> = running.iter().map(|step| step.load).collect();

    for (place, step) in queue.iter().enumerate().filter(|(_, step)| step.after.iter().all(has_ended)) {
        if fits(step.load, &taken) {
            return Some(place);
        }
        // Later steps must not overtake this one for ever.
        taken.push(step.load);
    }
    None
}

fn fits(load: Load, taken: &[Load]) -> bool {
    let count = |kind: Load| taken.iter().filter(|other| **other == kind).count();

    match load {
        Load::Simulates | Load::Fetches => count(load) == 0,
        Load::Builds => count(Load::Builds) + count(Load::Crowds) == 0,
        Load::Waits => count(Load::Waits) < WAITING_STAGES && count(Load::Crowds) == 0,
        Load::Crowds => count(Load::Builds) + count(Load::Waits) + count(Load::Crowds) == 0,
    }
}

fn run_step(step: &'static Step, request: &Request) -> Report {
    let is_stage = request.stages.iter().any(|stage| stage.step.name == step.name);
    let is_only_stage = is_stage && request.stages.len() == 1;
    let prefix = if is_only_stage { String::new() } else { format!("[{}] ", step.name) };
    let filter = if is_only_stage { &request.filter[..] } else { &[] };

    let begun = Instant::now();
    let mut tally = Tally::default();
    let verdict = match step.run(filter, &prefix, &mut tally) {
        Ok(true) if is_stage => tally.broken_promise(step.name).map_or(Verdict::Passed, Verdict::Failed),
        Ok(true) => Verdict::Passed,
        Ok(false) => Verdict::Failed(format!("see {}", step.log().display())),
        Err(error) => Verdict::Failed(error),
    };

    Report { step, verdict, tally, took: begun.elapsed() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::Action;

    const fn step(name: &'static str, load: Load, after: &'static [&'static Step]) -> Step {
        Step { name, load, needs: &[], after, action: Action::Call(|| Ok(())) }
    }

    static BUILD: Step = step("build", Load::Builds, &[]);
    static UNIT: Step = step("unit", Load::Crowds, &[&BUILD]);
    static JOBS: Step = step("jobs", Load::Waits, &[&BUILD]);
    static SEEDS: Step = step("seeds", Load::Simulates, &[]);

    #[test]
    fn a_step_waits_for_what_it_needs_and_others_pass_it() {
        assert_eq!(next(&[&JOBS, &SEEDS], &[&BUILD], &[]), Some(1));
        assert_eq!(next(&[&JOBS], &[&BUILD, &SEEDS], &[]), None);
    }

    #[test]
    fn stages_that_wait_run_side_by_side_but_not_beside_a_crowd_or_ahead_of_it() {
        let built = [Report::not_run(&BUILD, Verdict::Passed)];

        assert_eq!(next(&[&JOBS], &[&JOBS], &built), Some(0));
        assert_eq!(next(&[&JOBS], &[&JOBS; WAITING_STAGES], &built), None);
        assert_eq!(next(&[&JOBS], &[&UNIT], &built), None);
        assert_eq!(next(&[&UNIT, &JOBS], &[&JOBS], &built), None);
    }
}
