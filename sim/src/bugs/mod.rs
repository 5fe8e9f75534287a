//! Planted bugs, to measure the simulator: how soon it notices each of them, by which rule, and under which faults.

pub mod gate;
pub(crate) mod journal;
pub mod planted;
pub mod statistics;
pub mod table;
pub mod trial;

/// The prefix of bugs below the core, which only the stack level can notice.
pub const STACK_LAYER: &str = "net";

pub use trial::{Found, Seed, Stop, Trial, measure};
