//! Counts what a command costs: messages by kind, bytes, syncs, steps, allocations. Unlike times, these numbers are
//! exact and the same on every machine, so any increase is visible.

pub(crate) mod scenario;

pub use crate::metrics::meter::{Cost, KINDS, Meter};
pub use scenario::{SCENARIOS, Scenario, steady_plan};
