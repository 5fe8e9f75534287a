//! What earlier releases made public, and the simulator itself no longer uses.
//!
//! The modules here are adapters between released types and the open ones. The crate root re-exports the
//! names below, which are the released paths of modules that live in folders, such as `quorate_sim::run`.

pub(crate) mod oracles;
pub(crate) mod rules;
pub(crate) mod runs;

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
