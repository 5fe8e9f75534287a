//! The deterministic simulator.
//!
//! A seed generates a [`plan`], a world runs the plan, and [`oracle`]s check invariants after every step. The
//! same plan gives the same run, event by event, and the same hash on every machine.
//!
//! There are two worlds. The *core level* runs masters, agents, disks, clocks and clients in an event loop
//! with faults. The *stack level* runs the same plans and oracles on the real driver, storage and services.
//!
//! Each folder imports only from the folders listed before it:
//!
//! | Folder | Contents |
//! |---|---|
//! | `common` | Time, random numbers, events and the other building blocks. |
//! | `metrics` | Counters for coverage, latency and cost. |
//! | [`plan`] | The description of a run, and the generator that derives it from a seed. |
//! | `machines` | Simulated masters, executors, disks, clocks and the network. |
//! | [`oracle`] | The invariant checks. |
//! | `workloads` | Simulated clients and the applications that they run. |
//! | [`record`] | The outcome of a run, and the recording of its events. |
//! | [`bugs`] | The switches and statistics for planted bugs. |
//! | [`world`] | The core level. |
//! | `stack` | The stack level, built only with `--cfg madsim`. |
//! | `runner` | Runs plans at either level, searches many seeds, and shrinks failures. |
//! | `reports` | Reproductions, timelines and the history of results. |
//! | [`application`] | The simulation, fuzzing and unit tests of a user's own state machine. |
//! | [`cli`] | The commands of `cargo sim`. |
//! | `released` | Adapters for released types, and public paths such as `quorate_sim::run`. |

pub mod application;
pub mod bugs;
pub mod cli;
mod common;
mod machines;
mod metrics;
pub mod oracle;
pub mod plan;
pub mod record;
mod released;
mod reports;
mod runner;
#[cfg(madsim)]
pub mod stack;
mod workloads;
pub mod world;

pub use released::*;
