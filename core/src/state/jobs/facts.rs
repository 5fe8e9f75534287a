//! Jobs and tasks as the rules see them: the released messages, with typed facts beside them.

use crate::{
    command::needs_identity,
    state::records::Stored,
    types::{ClusterTime, Epoch, ExecutorId},
};
use core::{ops::Deref, time::Duration};
use quorate_proto::{message, v1 as pb, v2, wire::Wire as _};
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
    /// Set while its rolling update leaves tasks on the previous version.
    pub(crate) hold: Option<Arc<v2::UpdateHold>>,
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

    /// The tail without the options that only the masters read, so that those need no newer executor.
    pub(crate) fn executor_tail(self) -> Option<v2::JobDefinition> {
        let mut tail = self.tail()?.clone();
        remove_canaries(&mut tail);
        tail.steps.clear();
        tail.expands_ports = false;
        (tail != v2::JobDefinition::default()).then_some(tail)
    }

    /// The update policy of the tail, which has only the options from feature level 10 on.
    pub(crate) fn newer_update(self) -> v2::UpdatePolicy {
        self.tail().and_then(|tail| tail.update).unwrap_or_default()
    }

    pub(crate) fn expands_ports(self) -> bool {
        self.tail().is_some_and(|tail| tail.expands_ports)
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
        self.tail().is_some_and(|tail| needs_identity(Some(self.released), tail))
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

/// Takes the options about canaries out of a tail.
pub(crate) fn remove_canaries(tail: &mut v2::JobDefinition) {
    tail.update =
        tail.update.filter(|it| it.start_first).map(|_| message!(v2::UpdatePolicy { start_first: true }));
}

impl Specification {
    pub(crate) fn new(released: pb::JobSpecification, tail: Option<v2::JobDefinition>) -> Self {
        let mut specification = Self::from(released);
        specification.facts.tail = tail.map(Arc::new);
        specification
    }

    /// Changes the tail. One that is empty afterwards is removed.
    pub(crate) fn edit_tail(&mut self, change: impl FnOnce(&mut v2::JobDefinition)) {
        let mut tail = self.facts.tail.take().map(Arc::unwrap_or_clone).unwrap_or_default();
        change(&mut tail);
        self.facts.tail = (tail != v2::JobDefinition::default()).then(|| Arc::new(tail));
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

    pub(crate) fn hold(&self) -> Option<&v2::UpdateHold> {
        self.facts.hold.as_deref()
    }

    /// The version on which a hold leaves the tasks that are not canaries.
    pub(crate) fn held_version(&self) -> Option<u32> {
        self.hold().and(self.progress().change()).map(|it| it.fallback).filter(|version| *version != 0)
    }

    /// The version of a task's next attempt.
    pub(crate) fn next_version(&self, task: u32) -> u32 {
        let is_canary = || self.hold().is_some_and(|hold| hold.canaries.binary_search(&task).is_ok());
        self.held_version().filter(|_| !is_canary()).unwrap_or_else(|| self.progress().version)
    }

    /// Whether a rolling update replaces a task's attempt for its version. A hold leaves all earlier versions alone.
    pub(crate) fn is_outdated(&self, task: &pb::Task) -> bool {
        let current = self.progress().version;
        (task.version == current) != (self.next_version(task.number) == current)
    }

    /// Whether the rolling update has nothing to do until another job is ready, or until its promotion.
    pub(crate) fn is_update_waiting(&self) -> bool {
        self.hold().is_some_and(v2::UpdateHold::is_waiting)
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
