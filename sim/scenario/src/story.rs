//! What happens to a cluster.

use crate::{expectation::Expectation, setup::Job};
use std::{sync::Arc, time::Duration};

/// Events at their times.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Story {
    /// Those of one time happen in this order.
    pub events: Vec<Event>,
    /// How long it is played; `None`: until the cluster is at rest.
    pub duration: Option<Duration>,
    /// Without a duration, it goes on until the batch jobs have ended that these expect to finish. Other bounds have no effect.
    pub awaited: Vec<Expectation>,
}

impl Story {
    /// How long a story without a duration is played after its last event, at most. It outlasts the default deadline of a change.
    pub const PATIENCE: Duration = Duration::from_mins(15);
}

/// The kinds of events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Machines die with all their processes.
    #[default]
    Lose,
    /// Machines run on and serve their clients, but do not reach the masters.
    Cut,
    /// An operator drains machines.
    Drain,
    /// Spare or lost machines start.
    Add,
    /// No master answers.
    MastersAway,
    /// Job files are applied.
    Apply,
    /// Job files are applied, and each task of their new versions fails.
    ApplyFailing,
    /// A scheduled job is run now.
    Run,
    /// Machines run on, but reach neither the masters nor their clients.
    Isolate,
    /// The executors of machines are killed. The machines run on, and so do the tasks with `disconnect`.
    CrashExecutor,
    /// The executors of machines shut down for a restart, and start again.
    RestartExecutor,
    /// The tasks of a service run on but cannot serve, as when a dependency is down.
    Unready,
}

/// One thing that happens.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Event {
    /// Counted from the story's beginning.
    pub at: Duration,
    /// Its kind.
    pub action: Action,
    /// The machines, the file or the job, in the user's words.
    pub subject: String,
    /// After how long it is undone; `None`: never.
    pub lasts: Option<Duration>,
    /// The deadline of a drain; `None` for the default.
    pub deadline: Option<Duration>,
    /// The subject, as indexes of [`Cluster::machines`](crate::Cluster::machines).
    pub machines: Vec<usize>,
    /// The jobs that are applied.
    pub jobs: Arc<[Job]>,
    /// Its flag, or its file and line, for errors.
    pub place: String,
}

impl Event {
    /// A sentence for its beginning.
    pub(crate) fn beginning(&self) -> String {
        let subject = &self.subject;
        let machines = match self.machines.len() {
            1 => format!("{subject} is"),
            count => format!("{count} machines ({subject}) are"),
        };

        match self.action {
            Action::Lose => format!("{machines} lost"),
            Action::Cut => format!("{machines} cut off"),
            Action::Isolate => format!("{machines} isolated"),
            Action::Drain => format!("{machines} drained"),
            Action::Add => format!("{machines} added"),
            Action::MastersAway => "the masters are away".to_owned(),
            Action::Apply => format!("{subject} is applied"),
            Action::ApplyFailing => format!("{subject} is applied, and its tasks will fail"),
            Action::Run => format!("{subject} is run"),
            Action::Unready => format!("the tasks of {subject} cannot serve"),
            Action::CrashExecutor => format!("{} killed", self.executors()),
            Action::RestartExecutor => format!("{} restarted", self.executors()),
        }
    }

    /// The executors of its machines, with their verb.
    fn executors(&self) -> String {
        match self.machines.len() {
            1 => format!("the executor of {} is", self.subject),
            count => format!("the executors of {count} machines ({}) are", self.subject),
        }
    }

    /// A sentence for the moment when it is undone.
    pub(crate) fn ending(&self) -> String {
        match self.machines.len() {
            _ if self.action == Action::CrashExecutor => format!("{} back", self.executors()),
            _ if self.action == Action::Unready => format!("the tasks of {} can serve again", self.subject),
            0 => "the masters are back".to_owned(),
            1 => format!("{} is back", self.subject),
            count => format!("{count} machines ({}) are back", self.subject),
        }
    }
}
