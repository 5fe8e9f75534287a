//! Reads the nested messages of a job. An absent message reads as its default.

mod compat;
mod definition;
mod selectors;

use crate::v1 as pb;
use std::sync::LazyLock;

macro_rules! or_default {
    ($message:ident, $found:expr) => {{
        static ABSENT: LazyLock<pb::$message> = LazyLock::new(Default::default);
        $found.unwrap_or(&ABSENT)
    }};
}

impl pb::Job {
    /// What the job runs.
    #[must_use]
    pub fn specification(&self) -> &pb::JobSpecification {
        or_default!(JobSpecification, self.specification.as_ref())
    }

    /// The options of its specification.
    #[must_use]
    pub fn options(&self) -> &pb::JobOptions {
        self.specification().options()
    }

    /// How far the job has come.
    #[must_use]
    pub fn progress(&self) -> &pb::JobProgress {
        or_default!(JobProgress, self.progress.as_deref())
    }
}

impl pb::JobState {
    /// Whether a job in this state has ended, and will not change any more.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(self, Self::Finished | Self::Failed | Self::Canceled)
    }
}

impl pb::TaskCounts {
    /// The tasks in all states together.
    #[must_use]
    pub const fn total(&self) -> u32 {
        self.pending + self.assigned + self.online + self.finished + self.failed + self.canceled
    }
}

impl pb::JobStatus {
    /// How many tasks the job itself is to have.
    #[must_use]
    pub fn size(&self) -> u32 {
        let specification = or_default!(Job, self.job.as_ref()).specification();
        if specification.is_system() {
            self.counts.unwrap_or_default().total()
        } else {
            specification.own_tasks()
        }
    }
}

impl pb::JobSpecification {
    /// What the specification has beyond a command.
    #[must_use]
    pub fn options(&self) -> &pb::JobOptions {
        or_default!(JobOptions, self.options.as_deref())
    }

    /// Whether this is a service with a task on each executor that matches.
    #[must_use]
    pub fn is_system(&self) -> bool {
        self.options().extension().system
    }

    /// How many tasks the specification gives the job itself: none to a schedule, a job of steps or a system job.
    #[must_use]
    pub fn own_tasks(&self) -> u32 {
        let options = self.options();
        if options.schedule.is_none() && options.steps.is_empty() && !self.is_system() {
            self.tasks
        } else {
            0
        }
    }
}

impl pb::JobOptions {
    /// Where the job's tasks may run.
    #[must_use]
    pub fn placement(&self) -> &pb::PlacementRules {
        or_default!(PlacementRules, self.placement.as_ref())
    }

    /// The port that follows from `first_port` for the task with this number.
    #[must_use]
    pub fn own_port(&self, task: u32) -> Option<u32> {
        (self.first_port != 0).then(|| self.first_port.saturating_add(task))
    }

    /// Whether the job has runs, steps or job workers.
    #[must_use]
    pub fn is_parent(&self) -> bool {
        self.schedule.is_some()
            || !self.steps.is_empty()
            || self.engine.as_ref().is_some_and(|it| it.worker.is_empty())
    }
}

impl pb::JobExtension {
    /// The name of the port that a task gets as `PORT`: the only one, or else the one named `http`.
    #[must_use]
    pub fn main_port(&self) -> Option<&str> {
        let is_main = |port: &&pb::Port| self.ports.len() == 1 || port.name == "http";
        self.ports.iter().find(is_main).map(|port| port.name.as_str())
    }
}

impl pb::Executor {
    /// The host in its address.
    #[must_use]
    pub fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or(&self.address, |(host, _)| host)
    }

    /// The value of a label.
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|label| label.name == name).map(|label| label.value.as_str())
    }
}
