//! The flags of `quorate simulate`.

use super::{files, phrases::parse_time};
use crate::{cli::Shared, failure::Failure};
use clap::{ArgGroup, Args};
use quorate_scenario::Action;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The most seeds of one search.
const SEEDS: u64 = 10_000_000;

const BEGINNING: &str = "Where it begins";
const EVENTS: &str = "What happens";
const JUDGING: &str = "What is expected";
const REPORTS: &str = "Reports";
const EXAMPLES: &str = "\
A file of the fleet is TOML, YAML or JSON. The least one:
    machines = [{ name = \"a\", count = 3, slots = 4, labels = { zone = \"a\" } }]

MACHINES are names with commas between them, or conditions on labels as in a job file.

Examples:
  Lose a zone:
    quorate simulate jobs/ --fleet fleet.toml --lose zone=a --expect 'web keeps 2'
  See what a drain would do to the running cluster:
    quorate simulate --cluster --drain node-3
  Lose any two machines during a deploy:
    quorate simulate jobs/ --fleet fleet.toml --apply next/web.toml --seeds 1000 --budget 'lose 2 machines' --expect 'web keeps 2'

It ends with 1 if an expectation is missed.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group(ArgGroup::new("machines").args(["fleet", "backup", "cluster"]).multiple(true).required(true)))]
pub(crate) struct SimulateArgs {
    /// Job files, or folders of them; they run before the story begins
    #[arg(value_name = "JOBS", help_heading = BEGINNING)]
    pub(super) jobs: Vec<PathBuf>,
    /// The machines and projects, and how long tasks take
    #[arg(long, value_name = "FILE", help_heading = BEGINNING)]
    pub(super) fleet: Option<PathBuf>,
    /// Begin with the cluster of this backup
    #[arg(long, value_name = "FILE", help_heading = BEGINNING)]
    pub(super) backup: Option<PathBuf>,
    /// Begin with the running cluster, which is only read
    #[arg(long, conflicts_with = "backup", help_heading = BEGINNING)]
    pub(super) cluster: bool,

    /// These machines die
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    lose: Vec<String>,
    /// These machines run on, but do not reach the masters
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    cut: Vec<String>,
    /// These machines are drained
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    drain: Vec<String>,
    /// These spare machines start
    #[arg(long, value_name = "MACHINES", help_heading = EVENTS)]
    add: Vec<String>,
    /// No master answers for so long
    #[arg(long, value_name = "DURATION", help_heading = EVENTS)]
    masters_away: Option<String>,
    /// This job file or folder is applied
    #[arg(long, value_name = "JOBS", help_heading = EVENTS)]
    apply: Vec<String>,
    /// The same, but each task of the new version fails
    #[arg(long, value_name = "JOBS", help_heading = EVENTS)]
    apply_failing: Vec<String>,
    /// This scheduled job is run
    #[arg(long, value_name = "ID", help_heading = EVENTS)]
    run: Vec<String>,
    /// Events at their times, and expectations; the events of flags all happen at the beginning
    #[arg(long, value_name = "FILE", help_heading = EVENTS)]
    pub(super) story: Option<PathBuf>,
    /// How long the story is played [default: until the cluster is at rest]
    #[arg(long, value_name = "DURATION", value_parser = parse_time, help_heading = EVENTS)]
    pub(super) duration: Option<Duration>,

    /// Such as 'web keeps 2', '* is whole within 30s', 'nothing is preempted' or 'nothing waits'; can be repeated
    #[arg(long, value_name = "PHRASE", help_heading = JUDGING)]
    pub(super) expect: Vec<String>,
    /// Search: play the story so often, each time with other failures of the budget
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=SEEDS), help_heading = JUDGING)]
    pub(super) seeds: Option<u64>,
    /// Such as 'lose 2 machines', 'cut 1 zone for 30s', 'drain 1 rack' or 'masters away 10s'; can be repeated
    #[arg(long, value_name = "PHRASE", requires = "seeds", help_heading = JUDGING)]
    pub(super) budget: Vec<String>,

    /// Write the shortest story of a miss, for --story
    #[arg(long, value_name = "FILE", requires = "seeds", help_heading = REPORTS)]
    pub(super) save: Option<PathBuf>,
    /// Write a page that plots the healthy tasks over time
    #[arg(long, value_name = "FILE", help_heading = REPORTS)]
    pub(super) html: Option<PathBuf>,
    /// Write the expectations as JUnit's test cases
    #[arg(long, value_name = "FILE", help_heading = REPORTS)]
    pub(super) junit: Option<PathBuf>,
}

impl SimulateArgs {
    pub(super) const fn has_origin(&self) -> bool {
        self.cluster || self.backup.is_some()
    }

    /// The events of the flags, in the order in which they happen.
    pub(super) fn events(&self) -> [(Action, &[String]); 8] {
        [
            (Action::Add, &self.add),
            (Action::Lose, &self.lose),
            (Action::Cut, &self.cut),
            (Action::Drain, &self.drain),
            (Action::Apply, &self.apply),
            (Action::ApplyFailing, &self.apply_failing),
            (Action::Run, &self.run),
            (Action::MastersAway, self.masters_away.as_slice()),
        ]
    }

    /// The inputs that are no job files, but may lie among them.
    pub(super) fn named_files(&self) -> Vec<&Path> {
        [&self.fleet, &self.story, &self.backup].into_iter().flatten().map(PathBuf::as_path).collect()
    }

    /// Refuses flags that would have no effect, and a report that would overwrite an input or fail after a long search.
    pub(super) fn check(&self, job_files: &[PathBuf], shared: &Shared) -> Result<(), Failure> {
        if shared.endpoints.is_some() && !self.cluster {
            return Err(
                Failure::usage("--endpoints is given, but no cluster is read").with_next("add --cluster")
            );
        }

        let mut inputs = self.named_files();
        inputs.extend(job_files.iter().map(PathBuf::as_path));
        inputs.extend(self.apply.iter().chain(&self.apply_failing).map(Path::new));

        for report in [&self.save, &self.html, &self.junit].into_iter().flatten() {
            if inputs.iter().any(|input| files::is_same(input, report)) {
                return Err(Failure::usage(format!(
                    "{} is read too: write to another file",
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
