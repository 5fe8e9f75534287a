//! Scheduled backups. Each master takes its own, reads them back, and deletes its old ones.

mod destination;
mod encryption;
mod manifest;
mod schedule;

pub use destination::Destination;
pub use encryption::{Identities, Recipients, is_encrypted};
pub use schedule::Schedule;
