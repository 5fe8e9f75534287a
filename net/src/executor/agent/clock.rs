//! The clock of agents and guards. It keeps running while the machine is suspended, so that a lease expires on time after a long sleep.

pub use quorate_client::clock::time;

use quorate_core::types::Now;
use std::time::{SystemTime, UNIX_EPOCH};

/// The times that a step of an agent needs.
#[must_use]
pub fn now() -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now { time: time(), wall_ms: u64::try_from(wall.as_millis()).unwrap_or(u64::MAX) }
}
