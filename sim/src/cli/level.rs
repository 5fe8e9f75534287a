//! Selects the level on which a command runs. The normal build has only the core level, and runs the other build for
//! the stack level.

use super::ExitStatus;
use crate::runner::run::Level;
use anyhow::Context;
use clap::{Args, ValueEnum};

/// A level, as it is named on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Named {
    /// Run only the sans-IO cores of masters and executors. This level is fast and supports every fault.
    Core,
    /// Also run the real driver, storage, services and client library, on a simulated runtime.
    Stack,
}

#[derive(Args)]
pub(crate) struct LevelArg {
    /// Simulation level: how much of the real code runs [default: core, or stack under `cargo sim-stack`].
    #[arg(long, value_enum)]
    level: Option<Named>,
}

impl LevelArg {
    /// Whether the stack level is selected, whether this build has it or not.
    pub(crate) fn is_stack(&self) -> bool {
        // The simulated build has both programs.
        let is_stack_program =
            || std::env::args_os().next().is_some_and(|it| it.to_string_lossy().ends_with("-stack"));
        self.level.map_or_else(|| cfg!(madsim) && is_stack_program(), |named| named == Named::Stack)
    }

    /// The selected level, if this build has it. Otherwise runs the command in the build that has it, and returns how that ended.
    pub(crate) fn here(&self) -> anyhow::Result<Result<Level, ExitStatus>> {
        #[cfg(madsim)]
        return Ok(Ok(if self.is_stack() { Level::Stack } else { Level::Core }));
        #[cfg(not(madsim))]
        match self.level {
            Some(Named::Core) | None => Ok(Ok(Level::Core)),
            Some(Named::Stack) => hand_over().map(Err),
        }
    }
}

/// Runs `cargo sim-stack` with the same arguments.
#[cfg_attr(madsim, allow(dead_code, reason = "this build has both levels"))]
fn hand_over() -> anyhow::Result<ExitStatus> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = std::process::Command::new(cargo);
    command.arg("sim-stack").args(std::env::args_os().skip(1));

    // `cargo sim` has set these for this program. Build scripts watch some of them, so all would be built again.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }

    let status = command.status().context(
        "the stack level is built by cargo, which cannot be run: install Rust, or use `--level core`",
    )?;
    Ok(status.code().and_then(ExitStatus::from_code).unwrap_or(ExitStatus::Crash))
}
