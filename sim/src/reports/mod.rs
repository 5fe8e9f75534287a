//! The reports that the simulator writes about its runs.
//!
//! * `explanation`: one screen that says what went wrong.
//! * [`repro`]: a directory with everything needed to reproduce one failure.
//! * [`timeline`]: an interactive HTML view of one run.
//! * [`results`]: the history of searches by commit, and its HTML page.

pub(crate) mod explanation;
pub mod repro;
pub mod results;
pub mod timeline;
