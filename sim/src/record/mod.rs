//! The output of a run. Every run has an outcome (`outcome.rs`). A core-level run can also have a
//! [`Recording`]: events with their causes, messages, faults, and the states of all machines over time.
//!
//! A recorder does not affect the run or its hash. It sees each event before it is handled, each line of the
//! log, and all machines afterwards. The queue carries the cause of each event.

pub(crate) mod outcome;
mod recorder;
mod state;

pub use crate::{common::endpoint::Actor, runner::recorded_run::run_recorded};
pub use recorder::{Recorder, Shared};
pub use state::{ExecutorState, MasterState, Operation};

/// One event. Its id is its index in the recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The true time, in nanoseconds.
    pub time: u64,
    /// The machine.
    pub actor: Actor,
    /// The kind.
    pub kind: &'static str,
    /// A description.
    pub text: String,
    /// The event that caused it.
    pub cause: Option<u32>,
    /// If the machine is a running master: its term and its commit index.
    pub raft: Option<(u64, u64)>,
}

/// What happened to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It was received; the event that this caused.
    Received(u32),
    /// It arrived, but there was no process to receive it.
    Dropped,
    /// It was still on its way at the end.
    Travels,
    /// It never arrived.
    Lost,
}

/// A message, which the timeline draws as an arrow. A duplicated message has two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The event that sent it.
    pub from: u32,
    /// The receiver, if it is known. For a lost message it is not.
    pub to: Option<Actor>,
    /// When it arrives, in nanoseconds; if never, when it was sent.
    pub arrives: u64,
    /// What happened to it.
    pub fate: Fate,
}

/// A fault, which the timeline draws as a band.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Band {
    /// Its index in the plan.
    pub fault: usize,
    /// The beginning, in nanoseconds.
    pub from: u64,
    /// The end, in nanoseconds; the end of the recording if it was still active.
    pub to: u64,
    /// Its name.
    pub name: &'static str,
    /// Its description from the plan.
    pub text: String,
    /// The machines that it affects.
    pub touches: Vec<Actor>,
    /// Whether it had any effect.
    pub effective: bool,
}

/// The recording of one run.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// All machines, in the order of their lanes.
    pub actors: Vec<Actor>,
    /// The events, sorted by time.
    pub events: Vec<Recorded>,
    /// The messages, sorted by the time of sending.
    pub messages: Vec<Message>,
    /// The faults, sorted by time.
    pub bands: Vec<Band>,
    /// For each master its states, each with the time at which it began.
    pub masters: Vec<Vec<(u64, MasterState)>>,
    /// The same for each executor.
    pub executors: Vec<Vec<(u64, ExecutorState)>>,
    /// The operations of each client.
    pub clients: Vec<Vec<Operation>>,
    /// The time of the last event, in nanoseconds.
    pub end: u64,
}

#[cfg(test)]
mod tests;
