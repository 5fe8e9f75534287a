//! Runs plans, and searches for plans that fail.
//!
//! * [`run`]: runs one plan or a range of seeds, at either level. [`summary`] aggregates the outcomes.
//! * [`recorded_run`]: runs a plan and records its events.
//! * [`shrink`]: minimises a failing plan.
//! * [`bug_search`]: finds a seed that detects a planted bug. [`mutants`] scores random bugs in the same way.
//! * [`cost`], [`latency_limits`]: fixed plans that detect performance regressions.

pub(crate) mod bug_search;
pub mod cost;
pub(crate) mod latency_limits;
pub(crate) mod mutants;
pub(crate) mod recorded_run;
pub mod run;
pub mod shrink;
pub mod summary;
