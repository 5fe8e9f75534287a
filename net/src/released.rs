//! The functions that earlier releases made public, and that Quorate itself no longer uses.
//!
//! Other modules only re-export them at their released paths, which `tests/tests/imports/released.rs` checks.

use crate::master::tape::{Recording, recorder::begin};
use quorate_core::tape::{StartRef, TapeWriter};
use std::{
    io::{self, Write},
    path::PathBuf,
};

/// Like [`start_recording`](crate::tape::start_recording), for a node that keeps its cluster at feature
/// level 9.
///
/// # Errors
/// The system cannot start a thread.
pub fn record(
    file: Box<dyn Write + Send>,
    path: PathBuf,
    limit: u64,
    start: &StartRef<'_>,
) -> io::Result<Recording> {
    begin(file, path, limit, |put| TapeWriter::begin(put, start))
}

#[cfg(feature = "fault-points")]
impl crate::master::driver::NodeHandle {
    /// Like [`set_fault_point`](Self::set_fault_point), for the closed enum of fault points.
    pub async fn fault_point(&self, point: quorate_core::point::Failpoint, one_in: u32) -> bool {
        self.set_fault_point(point.into(), one_in).await
    }
}
