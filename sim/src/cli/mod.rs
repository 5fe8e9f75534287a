//! `cargo sim`: runs seeds, and replays those that failed. Each command has its own file.

// First, because the modules after it use its macros.
#[macro_use]
mod output;

mod bugs;
mod fleet;
mod golden;
mod latency;
mod level;
mod lines;
mod marks;
mod mutants;
mod options;
mod replay;
mod report;
mod results;
mod run;
pub(crate) mod shrink;
mod speed;
mod swarm;
mod tape;

use crate::{
    bugs::planted::{self, Bug},
    common::arguments::seconds,
    oracle::Rule,
    plan::{Limits, RunPlan, feature_names},
    record::outcome::RunOutcome,
    runner::{run::Level, summary::Summary},
};
use clap::{Args, Parser, Subcommand};
use std::process::ExitCode;

/// Injects faults into a simulated Quorate cluster, and checks that its guarantees hold.
///
/// Each seed generates a plan of workloads and faults. The same seed always produces the same run.
#[derive(Parser)]
#[command(name = "quorate-sim", version, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "Examples:
  quorate-sim run --seeds 0..1000       run a thousand seeds on all cores
  quorate-sim replay 42                 run seed 42 again and print what happened
  quorate-sim replay 42 --from 3.5      only from 3.5 simulated seconds on
  quorate-sim shrink 42                 make the failing seed 42 small, and draw its timeline
  quorate-sim plan 42 > plan.json       the plan of seed 42
  quorate-sim replay plan.json          run a plan from a file
  quorate-sim replay 42 -o json         what came of it as one line of JSON; also of shrink, tape, run and others
  quorate-sim replay 42 --tape DIR      also record a tape of each run of each master
  quorate-sim tape master-1.tape        run a tape on the core, and compare
  quorate-sim marks --swarm             which places seeds reached, and which faults lead there
  quorate-sim run --keep kept.jsonl     also keep what came of it, with the commit
  quorate-sim results kept.jsonl        what was kept: by commit, and by group of failures
  quorate-sim bugs raft                 plant the bugs of one layer, and see how soon each is noticed

The stack level (the real driver, storage, services and client library on a simulated runtime):
  quorate-sim run --level stack --seeds 0..200

Exit codes: 0 clean, 1 a rule did not hold or a mark was not reached, 2 wrong use, 3 a stall, 4 a crash.";

#[derive(Subcommand)]
enum Command {
    /// Run many seeds and check the invariants.
    Run(run::RunArgs),
    /// Run one seed or plan, and print its event log, hash and failures.
    Replay(replay::ReplayArgs),
    /// Replay a master's recorded inputs (a tape), and check that the outputs match the recording.
    Tape(tape::TapeArgs),
    /// Measure the latency of failover, jobs and task rescheduling across many seeds.
    Latency(latency::LatencyArgs),
    /// Minimize a failing plan, and save it with its log. At the core level, also save a timeline.
    Shrink(shrink::ShrinkArgs),
    /// Plant known bugs one at a time, and report how quickly each is detected, by which check, and under
    /// which faults.
    Bugs(bugs::BugArgs),
    /// Score the simulator on random changes of the core. `cargo planted mutants` builds and runs this.
    Mutants(mutants::MutantArgs),
    #[command(hide = true)]
    RunMutant(mutants::ChildArgs),
    /// Run many seeds and list the coverage marks that they reached, rarest first.
    Marks(marks::MarksArgs),
    /// List the request options that no seed uses, and the settings that no seed varies.
    Options(options::OptionArgs),
    /// List, merge or chart the results saved by `run --keep`, grouped by commit.
    Results(results::ResultArgs),
    /// Measure single-threaded simulation speed at the core level, with and without invariant checks.
    Speed(speed::SpeedArgs),
    /// Measure the time and memory that a leader needs to manage a large fleet.
    Fleet(fleet::FleetArgs),
    /// Print the plan that a seed generates, as JSON.
    Plan {
        /// The seed.
        seed: u64,
        /// Print only the names of the seed's workloads, faults and options, one per line.
        #[arg(long)]
        features: bool,
        #[command(flatten)]
        level: level::LevelArg,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// Run one seed and print the hash of all its events.
    Hash {
        /// The seed.
        seed: u64,
        #[command(flatten)]
        limits: LimitArgs,
    },
}

/// What generated plans stay within.
#[derive(Args)]
pub(crate) struct LimitArgs {
    /// Length of the fault injection phase, in simulated seconds: one number, or a range such as 10..30.
    #[arg(long, default_value = "10..30", value_parser = seconds)]
    pub(crate) duration: (u64, u64),
    /// Disable fault injection and network message loss.
    #[arg(long)]
    pub(crate) no_faults: bool,
}

impl LimitArgs {
    pub(crate) fn limits(&self) -> Limits {
        let (duration_min_ms, duration_max_ms) = self.duration;
        Limits { duration_min_ms, duration_max_ms, faults: !self.no_faults }
    }

    /// The arguments that give the same limits.
    pub(crate) fn text(&self) -> String {
        let (least, most) = self.duration;
        let mut text = String::new();
        if (least, most) != (10_000, 30_000) {
            text += &format!(" --duration {}..{}", least / 1_000, most / 1_000);
        }
        if self.no_faults {
            text += " --no-faults";
        }
        text
    }
}

/// How a command ended; the numbers are its exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExitStatus {
    /// No failure.
    Clean = 0,
    /// A rule was violated.
    Violation = 1,
    /// Wrong use of the command.
    Misuse = 2,
    /// The cluster did not recover after the faults.
    Stall = 3,
    /// Something panicked.
    Crash = 4,
}

impl ExitStatus {
    /// The meaning of an exit code.
    #[must_use]
    pub const fn from_code(code: i32) -> Option<Self> {
        Some(match code {
            0 => Self::Clean,
            1 => Self::Violation,
            2 => Self::Misuse,
            3 => Self::Stall,
            4 => Self::Crash,
            _ => return None,
        })
    }

    /// The worst of all failures. A violated rule is worse than a crash, and a crash is worse than a stall.
    #[must_use]
    pub fn of_all(summary: &Summary) -> Self {
        let excused = summary.excused.values().map(|_| Self::Stall);
        let failed = summary.failures.values().map(|failure| Self::of(failure.violation.rule));
        let ends: Vec<Self> = failed.chain(excused).collect();
        let worst = [Self::Violation, Self::Crash, Self::Stall].into_iter().find(|end| ends.contains(end));
        let diverged =
            (!summary.diverged.is_empty() || !summary.tapes_differ.is_empty()).then_some(Self::Violation);
        diverged.or(worst).unwrap_or(Self::Clean)
    }

    /// How a command ends after a violation of this rule.
    #[must_use]
    pub const fn of(rule: Rule) -> Self {
        match rule {
            Rule::Liveness | Rule::Storm => Self::Stall,
            Rule::Panic => Self::Crash,
            _ => Self::Violation,
        }
    }
}

/// Runs the command line.
pub fn main() -> ExitCode {
    let ended = match Cli::parse().command {
        Command::Run(args) => run::run_seeds(&args),
        Command::Replay(args) => replay::replay(&args),
        Command::Tape(args) => tape::tape(&args),
        Command::Latency(args) => latency::latency(&args),
        Command::Shrink(args) => shrink::shrink(&args),
        Command::Bugs(args) => bugs::bugs(&args),
        Command::Mutants(args) => mutants::mutants(&args),
        Command::RunMutant(args) => mutants::child(&args),
        Command::Marks(args) => marks::marks(&args),
        Command::Options(args) => Ok(options::options(&args)),
        Command::Results(args) => results::results(&args),
        Command::Fleet(args) => Ok(fleet::fleet(&args)),
        Command::Speed(args) => Ok(speed::speed(&args)),
        Command::Plan { seed, features: true, level, limits } => {
            println!("{}", feature_names(seed, &limits.limits(), level.is_stack()).join("\n"));
            Ok(ExitStatus::Clean)
        }
        Command::Plan { seed, features: false, level, limits } => print_plan(seed, &level, &limits),
        Command::Hash { seed, limits } => {
            let plan = Level::Core.plan_of(seed, &limits.limits());
            println!("{:016x}", Level::Core.execute(&plan, true, None).hash);
            Ok(ExitStatus::Clean)
        }
    };
    let ended = ended.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitStatus::Misuse
    });
    let ended = match output::lost() {
        None => ended,
        Some(why) => {
            eprintln!("error: cannot write to the standard output: {why}");
            ExitStatus::Misuse
        }
    };
    ExitCode::from(ended as u8)
}

fn print_plan(seed: u64, level: &level::LevelArg, limits: &LimitArgs) -> anyhow::Result<ExitStatus> {
    let plan = RunPlan::generate(seed, &limits.limits(), level.is_stack());
    println!("{}", serde_json::to_string_pretty(&plan)?);
    Ok(ExitStatus::Clean)
}

pub(crate) fn print_failure(seed: u64, outcome: &RunOutcome) {
    let Some(violation) = &outcome.violation else { return };
    eprintln!(
        "  seed {seed} at {:.6} s, step {}: {}",
        violation.time as f64 / 1e9,
        violation.step,
        violation.rule.name()
    );
    eprintln!("  {}", violation.message);
    for machine in &outcome.machines {
        eprintln!("    {machine}");
    }
}

/// The bugs that a run has, or looks for, on purpose.
#[derive(Args)]
pub(crate) struct BugArgs {
    /// Plant this bug. To list the available bugs, run `cargo planted sim bugs --list`.
    #[arg(long, value_name = "BUG", value_parser = planted::named)]
    bug: Option<Bug>,
}

impl BugArgs {
    /// Plants the bug for the runs of this thread.
    pub(crate) fn plant(&self) {
        if self.bug.is_some() {
            planted::plant(self.bug);
        }
    }
}

/// The requested number of threads, or one for each core.
fn threads(asked: Option<usize>) -> usize {
    asked.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from))
}
