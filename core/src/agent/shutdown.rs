//! Which attempts an agent stops when it shuts down, and when.

use super::{Agent, Stage, attempts::Spared};
use crate::{limits::SHUTDOWN_DRAIN_MS, types::Time};
use core::time::Duration;
use quorate_proto::v2::ExecutorShutdown;

/// An agent that was asked to end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shutdown {
    /// The executor is about to start again, so the attempts with `disconnect` keep running.
    pub(super) is_restart: bool,
    /// Until when the attempts of start-first services wait for the masters to replace them. `None`: not any more.
    drains_until: Option<Time>,
    /// The masters may still place tasks here. If the agent left now, they could not tell whether those had started.
    pub(super) is_open: bool,
}

impl Agent {
    pub(super) fn on_shutdown(&mut self, now: Time, is_restart: bool) {
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.is_restart &= is_restart;
            return self.note_news(true);
        }

        let identity = self.identity.as_ref();
        let drains = identity.is_some_and(|identity| identity.is_known);
        self.shutdown = Some(Shutdown {
            is_restart: is_restart && identity.is_some(),
            drains_until: drains.then(|| now + Duration::from_millis(SHUTDOWN_DRAIN_MS)),
            is_open: drains,
        });
        self.stop_for_shutdown(now);
        self.note_news(true);
    }

    /// Stops the attempts whose turn it is.
    pub(super) fn stop_for_shutdown(&mut self, now: Time) {
        let is_draining = self.drain_deadline().is_some_and(|deadline| now < deadline);
        let Some(shutdown) = &mut self.shutdown else { return };
        if !is_draining {
            shutdown.drains_until = None;
        }

        let has_news = self.attempts.stop_all(now, self.spared(), &mut self.outputs);
        self.note_news(has_news);
    }

    pub(super) fn spared(&self) -> Spared {
        Spared {
            survivors: self.shutdown.is_some_and(|shutdown| shutdown.is_restart),
            start_first: self.shutdown.is_some_and(|shutdown| shutdown.drains_until.is_some()),
        }
    }

    /// When the agent stops waiting for replacements. Without masters none will come, and the second half of the lease
    /// is left for the tasks to stop gracefully.
    pub(super) fn drain_deadline(&self) -> Option<Time> {
        let Stage::Serving(serving) = &self.stage else { return None };
        let half_lease = Time(serving.deadline.end().0.saturating_sub((serving.ttl / 2).as_nanos() as u64));
        Some(self.shutdown?.drains_until?.min(half_lease))
    }

    /// What the masters are told, so that they place no further tasks here, and start surge tasks.
    pub(super) fn reported_shutdown(&self) -> ExecutorShutdown {
        match self.shutdown {
            None => ExecutorShutdown::Unspecified,
            Some(Shutdown { is_restart: true, .. }) => ExecutorShutdown::Restart,
            Some(_) => ExecutorShutdown::Stop,
        }
    }
}
