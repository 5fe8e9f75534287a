//! How the released records of jobs and tasks say what they have no field for. Rules read and write these facts only as the
//! types of [`facts`](super::facts).
//!
//! Every sentence here is in stored records, and in the hashes that replicas compare: none may change.

#![allow(clippy::disallowed_methods, reason = "this is the one place that decodes an extension")]

use super::facts::{
    Extension, FailCause, Job, JobFacts, Kill, ReservationKind, Specification, Start, StopCause, Task,
    TaskFacts,
};
use crate::{
    state::records::Facts,
    types::{ClusterTime, Epoch, ExecutorId},
};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// It does not name the other job: not everybody who may read this one may know its id.
pub(super) const PREEMPTED: &str = "a task of higher priority has preempted it";
const OVERDUE: &str = "it has reached its time limit";
/// The `placed_because` of an attempt that has redeemed a claim.
pub(crate) const ROOM_WAS_MADE: &str = "tasks of lower priority have made room for it";
/// The `not_before_ms` of a task that waits for its job's id to be free.
const UNTIL_ID_IS_FREE: u64 = u64::MAX;

impl StopCause {
    /// The cause as a task's `stopping` has it.
    pub(crate) fn sentence(self) -> String {
        match self {
            Self::Paused => "the job is paused".to_owned(),
            Self::Restart => "the job restarts".to_owned(),
            Self::Replaced(version) => format!("version {version} replaces it"),
            Self::Surplus => "the job has fewer tasks now".to_owned(),
            Self::Preempted => PREEMPTED.to_owned(),
            Self::TimeLimit => OVERDUE.to_owned(),
            Self::Drained => "its executor is drained".to_owned(),
            Self::Other => "it is asked to end".to_owned(),
        }
    }

    fn of_sentence(stopping: &str) -> Option<Self> {
        if stopping.is_empty() {
            return None;
        }

        let version = stopping.split(' ').nth(1).and_then(|word| word.parse().ok());
        let plain =
            [Self::Paused, Self::Restart, Self::Surplus, Self::Preempted, Self::TimeLimit, Self::Drained];
        let mut known = plain.into_iter().chain(version.map(Self::Replaced));
        Some(known.find(|cause| cause.sentence() == stopping).unwrap_or(Self::Other))
    }
}

impl Facts<pb::Task> for TaskFacts {
    type Tail = ();

    fn read(task: &pb::Task) -> Self {
        let newest = task.attempts.last();
        Self {
            stop: StopCause::of_sentence(&task.stopping),
            was_preempted: newest.is_some_and(|attempt| attempt.replaced && attempt.end.ends_with(PREEMPTED)),
            has_preempted: newest.is_some_and(|attempt| attempt.placed_because == ROOM_WAS_MADE),
        }
    }
}

impl Task {
    pub(crate) fn set_stop(&mut self, cause: Option<StopCause>) {
        self.facts.stop = cause;
        self.stopping = cause.map(StopCause::sentence).unwrap_or_default();
    }

    /// Brings the facts about the newest attempt in line with the history, which has changed.
    pub(crate) fn follow_history(&mut self) {
        self.facts = TaskFacts { stop: self.facts.stop, ..TaskFacts::read(self) };
    }

    pub(crate) fn start(&self) -> Start {
        Start::of(ClusterTime(self.not_before_ms))
    }

    pub(crate) fn set_start(&mut self, start: Start) {
        self.not_before_ms = match start {
            Start::NotBefore(time) => time.0,
            Start::WhenIdIsFree => UNTIL_ID_IS_FREE,
        };
    }
}

impl Start {
    /// The start of a task that a queue lists under this time.
    pub(crate) const fn of(listed: ClusterTime) -> Self {
        if listed.0 == UNTIL_ID_IS_FREE { Self::WhenIdIsFree } else { Self::NotBefore(listed) }
    }

    /// The time, unless the task waits for something else.
    pub(crate) const fn time(self) -> Option<ClusterTime> {
        match self {
            Self::NotBefore(time) => Some(time),
            Self::WhenIdIsFree => None,
        }
    }
}

impl Extension {
    fn of(specification: &pb::JobSpecification) -> Self {
        let options = specification.options();
        Self { released: options.extension_file().map(|_| Arc::new(options.extension())), tail: None }
    }

    fn record_tail(&self) -> v2::JobRecordTail {
        let mut record = v2::JobRecordTail::default();
        record.tail = self.tail.as_deref().cloned();
        record
    }

    fn with_record_tail(self, record: v2::JobRecordTail) -> Self {
        Self { tail: record.tail.map(Arc::new), ..self }
    }
}

impl Facts<pb::JobSpecification> for Extension {
    // A specification is stored only inside a job or a version.
    type Tail = ();

    fn read(specification: &pb::JobSpecification) -> Self {
        Self::of(specification)
    }
}

impl Facts<pb::JobVersion> for Extension {
    type Tail = v2::JobRecordTail;

    fn read(version: &pb::JobVersion) -> Self {
        version.specification.as_ref().map(Self::of).unwrap_or_default()
    }

    fn tail(&self) -> v2::JobRecordTail {
        self.record_tail()
    }

    fn with_tail(self, tail: v2::JobRecordTail) -> Self {
        self.with_record_tail(tail)
    }
}

impl Facts<pb::Job> for JobFacts {
    type Tail = v2::JobRecordTail;

    fn read(job: &pb::Job) -> Self {
        Self {
            has_timed_out: is_about_time_limit(&job.message),
            shunned: Vec::new(),
            failed_stand_in: None,
            uncovered_from: None,
            hold: None,
            extension: Extension::of(job.specification()),
        }
    }

    fn tail(&self) -> v2::JobRecordTail {
        let mut tail = self.extension.record_tail();
        tail.failed_stand_in = self.failed_stand_in.as_deref().cloned();
        tail.uncovered_from = self.uncovered_from.map_or(0, |executor| executor.0);
        tail.shunned.extend(self.shunned.iter().map(|executor| executor.0));
        tail.hold = self.hold.as_deref().cloned();
        tail
    }

    fn with_tail(self, tail: v2::JobRecordTail) -> Self {
        let shunned = tail.shunned.iter().copied().map(ExecutorId).collect();
        let failed_stand_in = tail.failed_stand_in.clone().map(Arc::new);
        let uncovered_from = (tail.uncovered_from != 0).then_some(ExecutorId(tail.uncovered_from));
        Self {
            shunned,
            failed_stand_in,
            uncovered_from,
            hold: tail.hold.clone().map(Arc::new),
            extension: self.extension.with_record_tail(tail),
            ..self
        }
    }
}

impl Specification {
    pub(crate) fn set_extension(&mut self, extension: &pb::JobExtension) {
        self.options.get_or_insert_default().set_extension(extension);
        self.facts.released = Extension::of(&self.released).released;
    }
}

impl Job {
    /// Notes why the job has failed; `None`: it has ended in another way.
    pub(crate) fn set_failure(&mut self, cause: Option<FailCause>) {
        self.facts.has_timed_out = matches!(cause, Some(FailCause::TimeLimit(_)));
        self.message = match cause {
            Some(FailCause::TimeLimit(limit)) => format!("{OVERDUE} of {limit:?}"),
            Some(FailCause::Other(message)) => message,
            None => String::new(),
        };
    }
}

/// Whether a job's `message` is that of [`FailCause::TimeLimit`].
fn is_about_time_limit(message: &str) -> bool {
    message.starts_with(OVERDUE)
}

impl ReservationKind {
    pub(crate) const fn of(reservation: &pb::Reservation) -> Self {
        let pb::Reservation { epoch, forced, until_ms, .. } = *reservation;
        match (epoch, forced, until_ms) {
            (0, true, _) => Self::Claim,
            (0, false, until) => Self::Backoff { until: ClusterTime(until) },
            (epoch, true, _) => Self::Ending { epoch: Epoch(epoch), kill: Kill::Now },
            (epoch, false, 0) => Self::Ending { epoch: Epoch(epoch), kill: Kill::Never },
            (epoch, false, at) => Self::Ending { epoch: Epoch(epoch), kill: Kill::At(ClusterTime(at)) },
        }
    }

    /// A reservation of this kind, for the same room as `room`.
    pub(crate) fn reserving(self, room: pb::Reservation) -> pb::Reservation {
        let (epoch, forced, until_ms) = match self {
            Self::Claim => (0, true, 0),
            Self::Backoff { until } => (0, false, until.0),
            Self::Ending { epoch, kill: Kill::Now } => (epoch.0, true, 0),
            Self::Ending { epoch, kill: Kill::Never } => (epoch.0, false, 0),
            Self::Ending { epoch, kill: Kill::At(at) } => (epoch.0, false, at.0.max(1)),
        };
        pb::Reservation { epoch, forced, until_ms, ..room }
    }
}

/// A new trial of a first version, whose deadline is not set yet.
pub(crate) fn new_trial(version: u32) -> pb::Rollout {
    pb::Rollout { fallback: version, ..Default::default() }
}

/// A rollout that replaces tasks. With a version to go back to it is a change, which can fail.
pub(crate) fn new_rollout(fallback: Option<u32>) -> pb::Rollout {
    pb::Rollout { fallback: fallback.unwrap_or(0), ..Default::default() }
}

/// The version to which the change that is under way would go back. A trial, a restart and a way back have none.
pub(crate) fn fallback(progress: &pb::JobProgress) -> Option<u32> {
    progress.change().map(|change| change.fallback).filter(|version| *version != 0)
}

/// Notes that `version`, a first one, has not passed its trial: if a rollout ends at it, the trial begins again.
pub(crate) const fn suspend_trial(progress: &mut pb::JobProgress, version: u32) {
    // No other version is its own predecessor.
    progress.previous = version;
}

/// Begins the suspended trial of the current version again, if there is one.
pub(crate) fn resume_trial(progress: &mut pb::JobProgress) {
    if progress.previous == progress.version {
        progress.previous = 0;
        progress.rollout = Some(new_trial(progress.version));
    }
}

/// Notes why a schedule's run has failed or was left out; `None`: one has finished. [`pb::Job::missed_run`] reads it.
pub(crate) fn set_missed_run(progress: &mut pb::JobProgress, why: Option<String>) {
    // A schedule has no JobMaster that could write its detail.
    progress.detail = why.unwrap_or_default().into();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_of_a_stop_is_read_from_the_sentence_that_was_released_for_it() {
        for (cause, sentence) in [
            (StopCause::Paused, "the job is paused"),
            (StopCause::Restart, "the job restarts"),
            (StopCause::Replaced(12), "version 12 replaces it"),
            (StopCause::Surplus, "the job has fewer tasks now"),
            (StopCause::Preempted, "a task of higher priority has preempted it"),
            (StopCause::TimeLimit, "it has reached its time limit"),
        ] {
            assert_eq!(cause.sentence(), sentence);
            assert_eq!(StopCause::of_sentence(sentence), Some(cause));
        }

        assert_eq!(StopCause::of_sentence(""), None);
        assert_eq!(StopCause::of_sentence("version 12 is bad"), Some(StopCause::Other));
    }

    #[test]
    fn each_kind_of_reservation_is_read_as_it_was_written_and_as_released_programs_read_it() {
        let ending = |kill| ReservationKind::Ending { epoch: Epoch(7), kill };
        let backoff = ReservationKind::Backoff { until: ClusterTime(9) };
        let kinds = [
            ReservationKind::Claim,
            backoff,
            ending(Kill::Never),
            ending(Kill::At(ClusterTime(9))),
            ending(Kill::Now),
        ];

        for (kind, earlier) in kinds.into_iter().flat_map(|kind| kinds.map(|earlier| (kind, earlier))) {
            let reservation = kind.reserving(earlier.reserving(pb::Reservation::default()));
            assert_eq!(ReservationKind::of(&reservation), kind);
            assert_eq!(reservation.is_claim(), kind == ReservationKind::Claim);
            assert_eq!(reservation.is_backoff(), kind == backoff);
        }
    }
}
