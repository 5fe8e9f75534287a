//! What Quorate's processes do in the background: they renew their certificates, and take backups.
//!
//! Only the program `quorate` uses this crate. It is not an API.

pub mod backups;
pub mod credentials;
pub mod limits;

use std::time::{SystemTime, UNIX_EPOCH};

/// Unix milliseconds by this machine's clock.
fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as u64)
}
