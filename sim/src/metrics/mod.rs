//! Measurements that are collected while plans run.
//!
//! Coverage shows what the seeds exercise:
//!
//! * [`marks`]: the simulator's own coverage marks.
//! * [`reached_marks`], [`seed_set`]: the seeds that reached each mark.
//! * [`situation`]: the rare situations that saved regression plans must still reach.
//! * [`option_coverage`]: request options and settings that no run varies.
//!
//! Performance is measured in simulated time ([`latency`]) and in exact counts ([`meter`]).

pub mod latency;
pub(crate) mod marks;
pub(crate) mod meter;
pub(crate) mod option_coverage;
pub mod reached_marks;
pub mod seed_set;
pub(crate) mod situation;
