//! What Raft, the election, the core and the client library share: ids and times, limits, settings, and the entries of the log.
//!
//! This crate is as pure as `quorate-core`, which re-exports its modules but for [`lease`]. It holds only what a crate below the core needs.

pub mod config;
pub mod entry;
pub mod fingerprint;
#[doc(hidden)]
pub mod host;
pub mod key_error;
pub mod lease;
pub mod level;
pub mod limits;
pub mod mark;
pub mod point;
pub mod random;
pub mod routes;
pub mod ticker;
pub mod trace;
pub mod types;
