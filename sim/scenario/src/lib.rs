//! Plays failures on a user's jobs and fleet. This is the engine of `quorate simulate`.
//!
//! The master, the agents and the migration workers are the state machines of `quorate-core`, so every decision is the one
//! of production. Only the world around them is a model: a clock, a network that takes no time, and processes.
//!
//! A [`Setup`] becomes a [`Cluster`] at rest. Each [`Story`] is played on a clone of that, and gives an [`Outcome`], by which
//! an [`Expectation`] is met or missed. A [`Search`] adds failures to a story.

mod batch;
mod expectation;
mod healthy;
mod master;
mod outcome;
mod search;
mod setup;
mod shrink;
mod story;
mod time;
mod world;

pub use batch::{BatchJob, BatchResult};
pub use expectation::{Bound, Expectation};
pub use healthy::HealthyProcesses;
pub use master::LoneMaster;
pub use outcome::{DeadEntries, Gauge, Note, Outcome, Placement, Point, Preemption, Waiting};
pub use search::{Allowance, Findings, Search};
pub use setup::{Collection, Job, Machine, Project, Setup, Times};
pub use story::{Action, Event, Story};
pub use time::seconds;
pub use world::Cluster;
