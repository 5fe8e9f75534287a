//! The files that the simulator writes about its runs.
//!
//! * [`repro`]: a directory with everything needed to reproduce one failure.
//! * [`timeline`]: an interactive HTML view of one run.
//! * [`results`]: the history of searches by commit, and its HTML page.

pub mod repro;
pub mod results;
pub mod timeline;
