//! The flags of `quorate simulate`.

use super::{files, phrases::parse_time};
use crate::cli::job::{folders, variables::VariableArgs};
use crate::{cli::Shared, failure::Failure};
use clap::{ArgGroup, Args};
use quorate_scenario::Action;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The most seeds of one search.
const SEEDS: u64 = 10_000_000;

const BEGINNING: &str = "Initial state";
const EVENTS: &str = "Events";
const JUDGING: &str = "Expectations";
const REPORTS: &str = "Reports";
const EXAMPLES: &str = "\
A fleet file describes the machines in TOML, YAML or JSON. For example:
    machines = [{ name = \"a\", count = 3, slots = 4, labels = { zone = \"a\" } }]

MACHINES is a comma-separated list of machine names, or of label constraints as in a job file.

Examples:
  Check that the service web keeps two serving tasks if a zone is lost:
    quorate simulate jobs/ --fleet fleet.toml --lose zone=a --expect 'web keeps 2'
  Check that a run of the job nightly finishes within an hour if a machine is lost:
    quorate simulate jobs/ --fleet fleet.toml --run nightly --lose a-1 --expect 'nightly finishes within 1h'
  Preview the effect of a drain on the running cluster:
    quorate simulate --cluster --drain node-3
  Try 1,000 random ways of losing two machines during a deployment:
    quorate simulate jobs/ --fleet fleet.toml --apply next/web.toml --seeds 1000 --budget 'lose 2 machines' --expect 'web keeps 2'

The exit code is 1 if any expectation is not met.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group(ArgGroup::new("machines").args(["fleet", "backup", "cluster"]).multiple(true).required(true)))]
pub(crate) struct SimulateArgs {
    /// Job files, or directories of job files, to run before the scenario starts. With --cluster or --backup, a file that changes an existing job is applied when the scenario starts
    #[arg(value_name = "JOBS", help_heading = BEGINNING)]
    pub(super) jobs: Vec<PathBuf>,
    /// Fleet file that describes the machines, projects and task timings
    #[arg(long, value_name = "FILE", help_heading = BEGINNING)]
    pub(super) fleet: Option<PathBuf>,
    /// Start from the cluster state in this backup
    #[arg(long, value_name = "FILE", help_heading = BEGINNING)]
    pub(super) backup: Option<PathBuf>,
    /// Start from the state of the running cluster, without modifying that cluster
    #[arg(long, conflicts_with = "backup", help_heading = BEGINNING)]
    pub(super) cluster: bool,
    #[command(flatten, next_help_heading = BEGINNING)]
    pub(super) variables: VariableArgs,

    /// Crash these machines
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    lose: Vec<String>,
    /// Disconnect these machines from the masters, while they keep running and clients can still reach them
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    cut: Vec<String>,
    /// Disconnect these machines from both the masters and the clients, while they keep running
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    isolate: Vec<String>,
    /// Drain these machines
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    drain: Vec<String>,
    /// Start these machines, which the fleet file declares as spare
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    add: Vec<String>,
    /// Make all masters unavailable for this duration
    #[arg(long, value_name = "DURATION", help_heading = EVENTS)]
    masters_away: Option<String>,
    /// Apply this job file, or directory of job files
    #[arg(long, value_name = "JOBS", help_heading = EVENTS)]
    apply: Vec<String>,
    /// Like --apply, but every task of the new version fails
    #[arg(long, value_name = "JOBS", help_heading = EVENTS)]
    apply_failing: Vec<String>,
    /// Start a run of this scheduled job
    #[arg(long, value_name = "ID", help_heading = EVENTS)]
    run: Vec<String>,
    /// Scenario file that lists expectations, and events with their times. In contrast, events that you pass as flags all happen at the start
    #[arg(long, value_name = "FILE", help_heading = EVENTS)]
    pub(super) story: Option<PathBuf>,
    /// Amount of time to simulate [default: until the cluster is stable]
    #[arg(long, value_name = "DURATION", value_parser = parse_time, help_heading = EVENTS)]
    pub(super) duration: Option<Duration>,

    /// Expectation to check. 'web keeps 2' means that the service web always has two tasks that serve clients. '* is whole within 30s' means that every service has all its tasks serving again within 30s of a disruption. 'report finishes within 10m' means that the batch job report, or each of its scheduled runs, succeeds within 10m. Other examples are 'nothing is preempted' and 'nothing waits'. Can be
    /// repeated
    #[arg(long, value_name = "PHRASE", help_heading = JUDGING)]
    pub(super) expect: Vec<String>,
    /// Run the scenario this many times, each time with different random failures from --budget
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=SEEDS), help_heading = JUDGING)]
    pub(super) seeds: Option<u64>,
    /// Random failures to inject, such as 'lose 2 machines', 'cut 1 zone for 30s', 'drain 1 rack' or 'masters away 10s'. Can be
    /// repeated
    #[arg(long, value_name = "PHRASE", requires = "seeds", help_heading = JUDGING)]
    pub(super) budget: Vec<String>,

    /// Save the shortest scenario that fails an expectation, so that you can replay it with --story
    #[arg(long, value_name = "FILE", requires = "seeds", help_heading = REPORTS)]
    pub(super) save: Option<PathBuf>,
    /// Write an HTML report that plots the number of serving tasks over time
    #[arg(long, value_name = "FILE", help_heading = REPORTS)]
    pub(super) html: Option<PathBuf>,
    /// Write a JUnit XML report with one test case for each expectation
    #[arg(long, value_name = "FILE", help_heading = REPORTS)]
    pub(super) junit: Option<PathBuf>,
}

impl SimulateArgs {
    pub(super) const fn has_origin(&self) -> bool {
        self.cluster || self.backup.is_some()
    }

    /// The events of the flags, in the order in which they happen.
    pub(super) fn events(&self) -> [(Action, &[String]); 9] {
        [
            (Action::Add, &self.add),
            (Action::Lose, &self.lose),
            (Action::Cut, &self.cut),
            (Action::Isolate, &self.isolate),
            (Action::Drain, &self.drain),
            (Action::Apply, &self.apply),
            (Action::ApplyFailing, &self.apply_failing),
            (Action::Run, &self.run),
            (Action::MastersAway, self.masters_away.as_slice()),
        ]
    }

    /// The inputs that are no job files, but may lie among them.
    pub(super) fn named_files(&self) -> Vec<&Path> {
        let files = [&self.fleet, &self.story, &self.backup].into_iter().flatten();
        files.chain(self.variables.files()).map(PathBuf::as_path).collect()
    }

    /// Refuses flags that would have no effect, and a report that would overwrite an input or fail after a long search.
    pub(super) fn check(&self, job_files: &[PathBuf], shared: &Shared) -> Result<(), Failure> {
        if shared.endpoints.is_some() && !self.cluster {
            return Err(
                Failure::usage("--endpoints has no effect without --cluster").with_next("add --cluster")
            );
        }

        let mut inputs = self.named_files();
        inputs.extend(job_files.iter().map(PathBuf::as_path));
        inputs.extend(self.apply.iter().chain(&self.apply_failing).map(Path::new));

        for report in [&self.save, &self.html, &self.junit].into_iter().flatten() {
            if inputs.iter().any(|input| folders::is_same(input, report)) {
                return Err(Failure::usage(format!(
                    "{} is also an input file: write to another file",
                    report.display()
                )));
            }
            if !files::folder_of(report).is_dir() {
                return Err(Failure::usage(format!(
                    "{} cannot be written: its folder does not exist",
                    report.display()
                )));
            }
        }
        Ok(())
    }
}
