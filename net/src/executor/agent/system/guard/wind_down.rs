//! How a guard ends whose command is an engine's `start --attach`, and whose task is that command's container.

use super::{Guard, Report, descendants, enclosure::Enclosure};
use crate::{
    executor::agent::clock,
    shared::limits::{CONTAINER_LOOK, ENGINE_BRIEF_CALL, ENGINE_WIND_DOWN},
};
use rustix::process::Signal;
use std::{
    ffi::OsStr,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    thread::sleep,
    time::Duration,
};

/// The arguments with which an engine removes containers, and their anonymous volumes.
pub(in crate::executor::agent) const REMOVE: [&str; 3] = ["rm", "--force", "--volumes"];

impl Guard {
    /// Kills the container, and only then gives the engine's processes time to pass on the last output and to free the ports.
    pub(super) fn finish_container(&mut self, container: &Enclosure, engine: &OsStr) -> Report {
        let is_cut_short = self.status.is_none() && !container.has_ended();
        let was_alive = container.kill();

        self.await_children(container, ENGINE_WIND_DOWN);
        let report = self.finish();
        if !is_cut_short && !was_alive {
            // The agent asks the engine for the cause of the end, and then removes the container.
            return report;
        }

        // The agent may be dead or frozen.
        let mut removal = Command::new(engine);
        removal.args(REMOVE).arg(container.name()).process_group(0).current_dir("/");
        _ = removal.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.await_children(container, ENGINE_BRIEF_CALL);

        descendants::kill_all(&mut |_, _| {});
        Report::Signaled { signal: Signal::KILL.as_raw() }
    }

    fn await_children(&mut self, container: &Enclosure, limit: Duration) {
        let end = clock::time() + limit;
        while self.reap() && clock::time() < end {
            sleep(CONTAINER_LOOK);
            // On a disk that has become read-only, the container could not be kept from starting.
            if container.mounted().exists() {
                container.kill();
            }
        }
    }
}
