//! The files of etcd 3.4 to 3.7: reads them into a [`State`](quorate_core::state::State), and writes a state as a snapshot that
//! etcd's tools restore.
//!
//! * [`backup`] reads and writes the file of `etcdctl snapshot save`.
//! * [`directory`] reads the data directory of a stopped member: its database, and the entries of its log that follow.
//!
//! Nothing here changes a file of etcd's. Files are read page by page, and the state of a large one reads its values from it.

pub mod backup;
pub mod bolt;
mod database;
pub mod directory;
mod error;
mod in_place;
mod log;
mod members;
mod replay;
mod schema;
mod source;
mod users;

pub use error::{Error, Problem};
pub use source::Source;
