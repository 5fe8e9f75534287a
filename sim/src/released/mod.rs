//! The released public paths of the modules that live in folders, such as `quorate_sim::run`.
//!
//! The crate root re-exports these names for other crates. Code in this crate imports from the folders
//! instead.

pub use crate::{
    common::{arguments, queue, random as draw},
    machines::{clock, disk, executor, master, network, tapes, value_files},
    metrics::{latency, reached_marks, seed_set as seeds},
    oracle::linearizability as wgl,
    reports::{repro, results, timeline},
    runner::{cost, run, shrink, summary},
    workloads::{client, invalid_requests, requests, segments as rows},
};

/// Marks of the simulator itself: they show that faults had an effect, and that clients, jobs and settings varied
/// enough. [`reached_marks::all`] also lists the marks that were added after release 0.4.0.
pub mod marks {
    pub use crate::metrics::marks::released::{SimCounts, SimMark};
}
