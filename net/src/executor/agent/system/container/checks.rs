//! The health commands that run in one container.
//!
//! A command that has timed out is not killed. Killing `docker exec` leaves the command running, and each killed `podman exec`
//! delays the container's removal by seconds. So commands end with their container at the latest, and their number is bounded.

use super::super::health::Verdict;
use crate::shared::{limits::CONTAINER_CHECKS, rt::lock};
use futures::FutureExt as _;
use std::{future::ready, sync::Mutex};
use tokio::{sync::oneshot, task::JoinSet};

/// Dropping this kills the engine's processes for the commands that have not ended.
#[derive(Debug, Default)]
pub(super) struct Checks(Mutex<JoinSet<()>>);

impl Checks {
    /// Runs a command to its end, even if the returned future is dropped.
    pub(super) fn run(&self, command: Verdict) -> Verdict {
        let mut running = lock(&self.0);
        while running.try_join_next().is_some() {}
        if running.len() >= CONTAINER_CHECKS {
            return ready(Err(format!("the commands of {CONTAINER_CHECKS} earlier checks have not ended")))
                .boxed();
        }

        let (sender, verdict) = oneshot::channel();
        running.spawn(async move { _ = sender.send(command.await) });
        verdict.map(|it| it.unwrap_or_else(|_| Err("its container has ended".to_owned()))).boxed()
    }
}
