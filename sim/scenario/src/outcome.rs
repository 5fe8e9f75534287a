//! What came of a story. All times are counted from its beginning.

use crate::batch::BatchJob;
use std::time::Duration;

/// What came of a story.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome {
    /// How long it was played.
    pub length: Duration,
    /// False if the cluster was still changing at the end.
    pub is_at_rest: bool,
    /// When a drain that is not done will stop tasks, after the end.
    pub drain_deadline: Option<Duration>,
    /// The events of the story, and those of its jobs, in order.
    pub notes: Vec<Note>,
    /// In the order of their names.
    pub gauges: Vec<Gauge>,
    /// In order.
    pub preempted: Vec<Preemption>,
    /// The services whose last change has failed, or is not done at the end.
    pub not_rolled_out: Vec<String>,
    /// The tasks that wait at the end.
    pub waiting: Vec<Waiting>,
    /// The tasks that run at the end, in order.
    pub placed: Vec<Placement>,
    /// The batch jobs, steps and runs that were open or due during the story, in the order of their ids.
    pub batch_jobs: Vec<BatchJob>,
    /// The length without the final wait for batch jobs.
    pub(crate) settled_after: Duration,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Note {
    /// When.
    pub at: Duration,
    /// The job whose event it is; `None` for one of the story.
    pub job: Option<String>,
    /// A sentence.
    pub text: String,
}

/// The tasks of a service that serve clients, over time; or the channels, segments or sources that are served.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gauge {
    /// The id of the service, or `@channels`, `@segments` or `@sources`.
    pub name: String,
    /// Each holds until the next. There is at least one.
    pub points: Vec<Point>,
    /// The story has created the service.
    pub is_new: bool,
    /// The periods in which service discovery lists tasks that do not accept requests, in order.
    pub dead_entries: Vec<DeadEntries>,
}

/// A period in which service discovery sends clients to tasks that are dead, still starting or unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadEntries {
    /// When it begins.
    pub from: Duration,
    /// When the number changes, or the story ends.
    pub until: Duration,
    /// How many such tasks are listed.
    pub tasks: u32,
}

/// A value of a [`Gauge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Point {
    /// From when on.
    pub at: Duration,
    /// How many serve.
    pub healthy: u32,
    /// How many should.
    pub wanted: u32,
}

impl Point {
    pub(crate) const fn is_whole(&self) -> bool {
        self.healthy >= self.wanted
    }
}

impl Gauge {
    /// The value at the end.
    #[must_use]
    pub fn last(&self) -> Point {
        *self.points.last().expect("a gauge begins with a point")
    }

    /// The points by which it is judged. A new service begins without tasks, so it counts from when it has its most.
    pub(crate) fn judged(&self) -> &[Point] {
        let most = self.points.iter().map(|point| point.healthy).max();
        let is_grown = |point: &Point| !self.is_new || point.is_whole() || Some(point.healthy) == most;
        &self.points[self.points.iter().position(is_grown).unwrap_or(0)..]
    }

    /// The fewest that have served at a time.
    #[must_use]
    pub fn fewest(&self) -> u32 {
        self.judged().iter().map(|point| point.healthy).min().expect("the highest point is judged")
    }

    /// The total time in which service discovery lists at least one task that does not accept requests.
    #[must_use]
    pub fn dead_listed(&self) -> Duration {
        self.dead_entries.iter().map(|period| period.until - period.from).sum()
    }

    /// The longest time that it took to be whole again; `None` if it is not at the end.
    #[must_use]
    pub fn whole_after(&self) -> Option<Duration> {
        let mut longest = Duration::ZERO;
        let mut short_since = None;

        for point in &self.points {
            if !point.is_whole() {
                short_since.get_or_insert(point.at);
            } else if let Some(since) = short_since.take() {
                longest = longest.max(point.at - since);
            }
        }
        short_since.is_none().then_some(longest)
    }
}

/// A task that was stopped for another.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Preemption {
    /// When.
    pub at: Duration,
    /// The victim's job.
    pub job: String,
    /// The victim's number.
    pub task: u32,
    /// The job that gets the room.
    pub by: String,
}

/// Tasks that wait for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waiting {
    /// Their job.
    pub job: String,
    /// Their numbers.
    pub tasks: Vec<u32>,
    /// What `quorate job why` would say.
    pub reason: String,
}

/// A task that runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Placement {
    /// Its job.
    pub job: String,
    /// Its number.
    pub task: u32,
    /// The name of its machine.
    pub machine: String,
}
