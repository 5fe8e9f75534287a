//! A step is a stage of tests, or a build or a tool that stages wait for. Each runs as a process of its own.

use crate::{
    needs::Need,
    shell::{Outcome, at, command, target},
    stages::STAGES,
    suites,
    tally::{PROCESSOR_SECONDS, Tally},
    tools::Tool,
};
use std::{
    env,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    path::PathBuf,
};

/// With this flag and a name, xtask is the process of one step.
pub(crate) const FLAG: &str = "--step";

#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) load: Load,
    /// What the machine must have.
    pub(crate) needs: &'static [Need],
    /// What must have succeeded before.
    pub(crate) after: &'static [&'static Self],
    pub(crate) action: Action,
}

/// What a step keeps busy, and so which others may run beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// Builds or computes in `target`, which cargo locks.
    Builds,
    /// The same in `target-sim`.
    Simulates,
    /// Downloads and installs.
    Fetches,
    /// Mostly waits for servers, whose timeouts must hold.
    Waits,
    /// Runs many tests with servers at once, and calls cargo for them.
    Crowds,
}

#[derive(Debug)]
pub(crate) enum Action {
    Call(fn() -> Outcome),
    /// Takes the user's filter.
    Filtered(fn(&[String]) -> Outcome),
    /// Runs the tests of this stage that are in this folder of `tests/python`.
    Pytest(&'static str),
    Fetch(Tool),
}

impl Action {
    pub(crate) const fn takes_filter(&self) -> bool {
        matches!(self, Self::Filtered(_) | Self::Pytest(_))
    }
}

impl Load {
    /// Builds and simulations get the CPU time that servers leave. The simulator's build gets an equal share of it,
    /// because it compiles one large crate after the other, and would otherwise end the run on a single core.
    const fn niceness(self) -> &'static str {
        match self {
            Self::Waits | Self::Crowds => "0",
            Self::Builds | Self::Fetches | Self::Simulates => "12",
        }
    }
}

impl Step {
    /// Adds this step to a list, behind all that it waits for, unless it is there.
    pub(crate) fn add_to(&'static self, steps: &mut Vec<&'static Self>) {
        self.after.iter().for_each(|earlier| earlier.add_to(steps));

        if steps.iter().all(|step| step.name != self.name) {
            steps.push(self);
        }
    }

    pub(crate) fn log(&self) -> PathBuf {
        target("logs").join(format!("{}.log", self.name.replace(' ', "-")))
    }

    /// Runs the step's process. Its lines go to the log, and to stdout behind `prefix`. Returns whether it succeeded.
    pub(crate) fn run(&self, filter: &[String], prefix: &str, tally: &mut Tally) -> Outcome<bool> {
        let path = self.log();
        fs::create_dir_all(target("logs")).map_err(at(&path))?;
        let mut log = File::create(&path).map_err(at(&path))?;

        let mut run = || -> io::Result<bool> {
            let (output, input) = io::pipe()?;
            let mut process = command("nice")
                .args(["-n", self.load.niceness()])
                .arg(env::current_exe()?)
                .args([FLAG, self.name])
                .args(filter)
                .stdout(input.try_clone()?)
                .stderr(input)
                .spawn()?;

            for line in BufReader::new(output).split(b'\n') {
                let line = String::from_utf8_lossy(&line?).into_owned();
                tally.read(&line);
                writeln!(log, "{line}")?;
                writeln!(io::stdout(), "{prefix}{line}")?;
            }
            Ok(process.wait()?.success())
        };
        run().map_err(|error| error.to_string())
    }
}

/// The process of one step.
pub(crate) fn run_here(name: &str, filter: &[String]) -> Outcome {
    let mut steps = Vec::new();
    STAGES.iter().for_each(|stage| stage.step.add_to(&mut steps));
    let step = steps.iter().find(|step| step.name == name).ok_or(format!("there is no step {name}"))?;

    let outcome = match &step.action {
        Action::Call(action) => action(),
        Action::Filtered(action) => action(filter),
        Action::Pytest(folder) => suites::pytest(name, folder, filter),
        Action::Fetch(tool) => tool.fetch(),
    };

    if let Some(seconds) = processor_seconds_of_children() {
        println!("{PROCESSOR_SECONDS}{seconds}");
    }
    outcome
}

fn processor_seconds_of_children() -> Option<u64> {
    /// The unit of times in `/proc`, on every Linux.
    const TICKS_A_SECOND: u64 = 100;

    // proc_pid_stat(5): cutime and cstime are fields 16 and 17. Field 2, the name, ends with the last bracket.
    let status = fs::read_to_string("/proc/self/stat").ok()?;
    let fields = status.rsplit_once(") ")?.1.split(' ');
    let ticks: Option<u64> = fields.skip(13).take(2).map(|field| field.parse::<u64>().ok()).sum();
    Some(ticks? / TICKS_A_SECOND)
}
