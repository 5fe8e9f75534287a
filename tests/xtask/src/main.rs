//! `cargo xtask`: runs the tests of Quorate by tier or by stage, and makes its package.

mod api;
mod builds;
mod checks;
mod coverage;
mod dist;
mod needs;
mod replay;
mod schedule;
mod share;
mod shell;
mod stages;
mod step;
mod suites;
mod summary;
mod tally;
mod tools;

use stages::{STAGES, Stage, Tier};
use std::{env, process::ExitCode};

const USAGE: &str = "\
Runs the tests of Quorate. Every test of a stage must run: a stage fails if it skips one, or runs none.

Usage: cargo xtask [OPTION]... TIER|STAGE...
       cargo xtask STAGE -- ARGUMENT...     passes a filter to cargo test or to pytest
       cargo xtask dist [TAG]               makes the Debian package and an archive, fully optimised

Options:
  --install      installs missing system packages with apt-get; without it, they are only named
  --allow-skips  a stage that this machine cannot run is named, but is no failure
";

const EXAMPLES: &str = "
Environment:
  QUORATE_BIN      the program to test in the place of one that is built
  LINT_ON_BUILDS   if set, clippy compiles the tests while it lints them: faster where all is built once, as in CI
  SIM_FIRST        the first seed of the stages core, sim, sim-stack and seeds, to try fresh ones
  SIM_SEEDS        seeds of the stage sim; from 20000 on they must reach all marks  [default: 20]
  SIM_STACK_SEEDS  seeds of the stage sim-stack, after the 110 of its tests  [default: 10]
  ETCD_RELEASES    folders with the programs of more versions of etcd, by colons, for the stage etcd
  ETCD_SEEDS       random logs of each version of etcd that are replayed there  [default: 1]
  ETCD_TABLE       --write renews the table of docs/reference/etcd-compatibility.md

Examples:
  cargo xtask quick
  cargo xtask e2e -- recover
  cargo xtask jobs -- -k schedule
  sudo -E env \"PATH=$PATH\" cargo xtask ci --install
";

/// What the command line asks for.
#[derive(Debug, Default)]
struct Request {
    stages: Vec<&'static Stage>,
    /// For the test runner of the only stage.
    filter: Vec<String>,
    installs: bool,
    allows_skips: bool,
}

impl Request {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let mut parts = arguments.splitn(2, |argument| argument == "--");
        let words = parts.next().unwrap_or_default();
        let mut request = Self { filter: parts.next().unwrap_or_default().to_vec(), ..Self::default() };

        let mut names = Vec::new();
        for word in words {
            match word.as_str() {
                "--install" => request.installs = true,
                "--allow-skips" => request.allows_skips = true,
                name if STAGES.iter().any(|stage| stage.answers_to(name)) => names.push(name),
                other => {
                    return Err(format!("`{other}` is no tier, stage or option: see `cargo xtask --help`"));
                }
            }
        }
        request.stages =
            STAGES.iter().filter(|stage| names.iter().any(|name| stage.answers_to(name))).collect();

        match request.stages[..] {
            [] => Err("name a tier or a stage: see `cargo xtask --help`".to_owned()),
            [_, _, ..] if !request.filter.is_empty() => Err("a filter needs a single stage".to_owned()),
            [stage] if !request.filter.is_empty() && !stage.step.action.takes_filter() => {
                Err(format!("the stage {} takes no filter", stage.step.name))
            }
            _ => Ok(request),
        }
    }
}

fn print_help() {
    print!("{USAGE}");

    for (tier, heading) in [
        (Some(Tier::Quick), "The tier quick"),
        (Some(Tier::Ci), "The tier ci: quick, and"),
        (Some(Tier::Long), "The tier long"),
        (None, "Only by name"),
    ] {
        println!("\n{heading}:");
        for stage in STAGES.iter().filter(|stage| stage.tier == tier) {
            println!("  {:<13} {}", stage.step.name, stage.about);
        }
    }

    print!("{EXAMPLES}");
}

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();

    let outcome = match words[..] {
        [] | ["-h" | "--help" | "help"] => {
            print_help();
            Ok(())
        }
        ["dist"] => dist::make(None),
        ["dist", tag] => dist::make(Some(tag)),
        [step::FLAG, name, ..] => step::run_here(name, &arguments[2..]),
        _ => match Request::parse(&arguments) {
            Ok(request) => summary::print(&request, &schedule::run(&request)),
            Err(error) => {
                eprintln!("xtask: {error}");
                return ExitCode::from(2);
            }
        },
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stages(line: &str) -> Result<Vec<&'static str>, String> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Ok(Request::parse(&arguments)?.stages.iter().map(|stage| stage.step.name).collect())
    }

    #[test]
    fn stages_are_chosen_by_name_and_by_tier_and_each_once() {
        assert_eq!(stages("jobs quick unit --install").unwrap(), ["unit", "jobs"]);

        let ci = stages("ci").unwrap();
        assert!(ci.contains(&"unit") && ci.contains(&"lint") && !ci.contains(&"kubernetes"));
    }

    #[test]
    fn what_would_have_no_effect_is_refused() {
        for (line, why) in [
            ("jbos", "`jbos` is no tier"),
            ("--install", "name a tier"),
            ("jobs etcd -- -k tour", "a single stage"),
            ("lint -- core", "takes no filter"),
        ] {
            assert!(stages(line).unwrap_err().contains(why), "{line}");
        }
    }
}
