//! Jobs and tasks as the rules see them: the released messages, with typed facts beside them.

use crate::{
    command::definition_level,
    level::IDENTITY_LEVEL,
    state::records::Stored,
    types::{ClusterTime, Epoch, ExecutorId},
};
use core::{ops::Deref, time::Duration};
use quorate_proto::{v1 as pb, v2, wire::Wire as _};
use std::sync::{Arc, LazyLock};

pub(crate) type Task = Stored<pb::Task, TaskFacts>;
pub(crate) type Job = Stored<pb::Job, JobFacts>;
pub(crate) type JobVersion = Stored<pb::JobVersion, Extension>;
pub(crate) type Specification = Stored<pb::JobSpecification, Extension>;

/// Why the attempt of a task is asked to end. A cancel and the deadline of a drain are no such causes: they follow from the job
/// and the executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopCause {
    /// Its job is paused.
    Paused,
    /// Its service restarts.
    Restart,
    /// This version of its job replaces it.
    Replaced(u32),
    /// Its service has shrunk.
    Surplus,
    /// A task of higher priority gets its room.
    Preempted,
    /// It has run for too long, so its end counts as a failure.
    TimeLimit,
    /// Its executor is drained, and it has room on another.
    Drained,
    /// The record has a cause that this program does not give.
    Other,
}

/// Why a job fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FailCause {
    /// It has run for this long, which is its time limit.
    TimeLimit(Duration),
    /// A cause that no rule asks about, as a sentence for people.
    Other(String),
}

/// What the cluster knows of a task beyond the fields of its record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskFacts {
    /// Set while its attempt is asked to end.
    pub stop: Option<StopCause>,
    /// Its newest attempt has ended because it was preempted.
    pub was_preempted: bool,
    /// Its newest attempt was placed in room that it has preempted others for.
    pub has_preempted: bool,
}

/// What the cluster knows of a job beyond the fields of its record.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct JobFacts {
    /// It has failed because it has reached its time limit.
    pub has_timed_out: bool,
    /// The executors on which its tasks keep failing, and which get no more of them.
    pub shunned: Vec<ExecutorId>,
    /// The last stand-in that was deleted after it had failed.
    pub(crate) failed_stand_in: Option<Arc<pb::Task>>,
    /// Of a system job: the executors from this one on may still lack their tasks.
    pub(crate) uncovered_from: Option<ExecutorId>,
    pub(crate) extension: Extension,
}

/// The options of a job that its specification has no field for. Most jobs have none, and then take no memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Extension {
    /// Those of feature level 9: ports, time limits, the container and others.
    pub(super) released: Option<Arc<pb::JobExtension>>,
    /// All newer ones: the job's definition without what the specification says.
    pub(super) tail: Option<Arc<v2::JobDefinition>>,
}

impl Deref for Extension {
    type Target = pb::JobExtension;

    fn deref(&self) -> &pb::JobExtension {
        static ABSENT: LazyLock<pb::JobExtension> = LazyLock::new(Default::default);
        self.released.as_deref().unwrap_or(&ABSENT)
    }
}

/// A specification that a job or a version lends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SpecificationRef<'a> {
    pub(crate) released: &'a pb::JobSpecification,
    extension: &'a Extension,
}

impl Deref for SpecificationRef<'_> {
    type Target = pb::JobSpecification;

    fn deref(&self) -> &pb::JobSpecification {
        self.released
    }
}

impl<'a> SpecificationRef<'a> {
    pub(crate) fn options(self) -> &'a pb::JobOptions {
        self.released.options()
    }

    pub(crate) fn extension(self) -> &'a pb::JobExtension {
        self.extension
    }

    /// Whether the specification needs the feature level of extensions.
    pub(crate) const fn is_extended(self) -> bool {
        self.extension.released.is_some()
    }

    /// The options from feature level 10 on, if the job has any.
    pub(crate) fn tail(self) -> Option<&'a v2::JobDefinition> {
        self.extension.tail.as_deref()
    }

    /// The size of the specification with its tail.
    pub(crate) fn bytes(self) -> usize {
        self.released.encoded_len() + self.tail().map_or(0, v2::JobDefinition::encoded_len)
    }

    /// Whether this is a service that is scaled to no tasks.
    pub(crate) const fn is_scaled_to_zero(self) -> bool {
        self.released.tasks == 0
    }

    /// Whether the job has options that need executors with a durable identity.
    pub(crate) fn needs_identity(self) -> bool {
        definition_level(Some(self.released), self.tail()) >= IDENTITY_LEVEL
    }

    pub(crate) fn starts_first(self) -> bool {
        self.tail().is_some_and(v2::JobDefinition::starts_first)
    }

    /// The selectors that must hold, and those that are preferred.
    pub(crate) fn selectors(self) -> [Vec<v2::Selector>; 2] {
        let rules = self.options().placement();
        let tail = self.tail().and_then(|tail| tail.placement.clone()).unwrap_or_default();

        [(&rules.required, tail.required), (&rules.preferred, tail.preferred)].map(|(released, tail)| {
            v2::Selector::joined(released.iter().cloned().map(v2::Selector::verbatim).collect(), &tail)
        })
    }

    /// Whether this is a service with a task on each executor that matches.
    pub(crate) fn is_system(self) -> bool {
        self.extension.system
    }

    /// How many tasks the specification gives the job itself: none to a schedule, a job of steps or a system job.
    pub(crate) fn own_tasks(self) -> u32 {
        let options = self.options();
        if options.schedule.is_none() && options.steps.is_empty() && !self.is_system() {
            self.tasks
        } else {
            0
        }
    }

    pub(crate) fn owned(self) -> Specification {
        Specification { released: self.released.clone(), facts: self.extension.clone() }
    }
}

impl Specification {
    pub(crate) fn new(released: pb::JobSpecification, tail: Option<v2::JobDefinition>) -> Self {
        let mut specification = Self::from(released);
        specification.facts.tail = tail.map(Arc::new);
        specification
    }

    pub(crate) const fn borrowed(&self) -> SpecificationRef<'_> {
        SpecificationRef { released: &self.released, extension: &self.facts }
    }

    pub(crate) fn extension(&self) -> &pb::JobExtension {
        &self.facts
    }

    pub(crate) fn is_system(&self) -> bool {
        self.borrowed().is_system()
    }

    pub(crate) fn own_tasks(&self) -> u32 {
        self.borrowed().own_tasks()
    }
}

impl Job {
    pub(crate) fn specification(&self) -> SpecificationRef<'_> {
        SpecificationRef { released: self.released.specification(), extension: &self.facts.extension }
    }

    pub(crate) fn extension(&self) -> &pb::JobExtension {
        &self.facts.extension
    }

    /// Gives the job a specification, and returns the one that it had.
    pub(crate) fn replace_specification(&mut self, new: Specification) -> Specification {
        Specification {
            released: self.released.specification.replace(new.released).unwrap_or_default(),
            facts: core::mem::replace(&mut self.facts.extension, new.facts),
        }
    }
}

impl JobVersion {
    pub(crate) fn specification(&self) -> Option<SpecificationRef<'_>> {
        Some(SpecificationRef { released: self.released.specification.as_ref()?, extension: &self.facts })
    }
}

impl Task {
    /// Whether its attempt is asked to end, for any [`StopCause`].
    pub(crate) const fn is_stopping(&self) -> bool {
        self.facts.stop.is_some()
    }
}

/// When a task that waits may be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    NotBefore(ClusterTime),
    /// When no attempt of an earlier job with the same id runs any more.
    WhenIdIsFree,
}

/// Why room is taken on an executor although no task is held there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReservationKind {
    /// A failed task of a service starts again at this time.
    Backoff { until: ClusterTime },
    /// A waiting task collects the room of the tasks that it has preempted.
    Claim,
    /// This attempt may still run, although its job has ended.
    Ending { epoch: Epoch, kill: Kill },
}

/// When an attempt of an ended job is killed, instead of being asked to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kill {
    /// Nobody has canceled the job.
    Never,
    At(ClusterTime),
    Now,
}
