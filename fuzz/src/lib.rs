//! Fuzz targets over the core of Quorate and over each of its parsers.
//!
//! Each target is a function of bytes that panics when something is wrong. `cargo fuzz run -s none NAME` hands it to
//! libFuzzer; `cargo test` replays the corpus and tries some random inputs; `cargo run --release --bin NAME` tries random
//! inputs for a while.
//!
//! Without the feature `full` there are only the targets that need nothing but the core.

// The modules of those targets also have helpers for the others, and for making the corpus.
#![cfg_attr(not(feature = "full"), allow(dead_code))]

pub mod choices;
#[cfg(feature = "full")]
pub mod corpus;
pub mod explore;
#[cfg(feature = "full")]
pub mod reach;

mod cluster;
mod command;
mod machine;
mod mutate;
mod peer_message;
mod requests;
mod tape;

const CLUSTER: ClusterId = ClusterId(77);

// The tests include the programs, which use this name.
#[cfg(all(test, feature = "full"))]
extern crate self as quorate_fuzz;
#[cfg(test)]
mod tests;

#[cfg(feature = "full")]
mod catalog_history;
#[cfg(feature = "full")]
mod declared_history;
#[cfg(feature = "full")]
mod keys_history;
#[cfg(feature = "full")]
mod parsers;
#[cfg(feature = "full")]
mod snapshot;
#[cfg(feature = "full")]
mod sources_history;
#[cfg(feature = "full")]
mod users_history;
#[cfg(feature = "full")]
mod wal;

#[cfg(feature = "full")]
pub use parsers::{
    authority::run as authority, binlog::run as binlog, etcd_files::run as etcd_files, grpc::run as grpc,
    job_file::run as job_file, json_route::run as json_route, settings::run as settings, value::run as value,
};

use quorate_core::types::ClusterId;
use std::path::{Path, PathBuf};

/// The folder `fuzz`. It is searched for, because the tests are built from the manifest in `tests/fuzz`.
fn home() -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut candidates = manifest.ancestors().map(|folder| folder.join("fuzz"));
    candidates.find(|folder| folder.join("fuzz_targets").is_dir()).unwrap_or_else(|| manifest.to_owned())
}

/// A target, which panics when something is wrong.
pub type Target = fn(&[u8]);

/// All targets, by the names of their programs and of their folders in the corpus.
#[cfg(feature = "full")]
pub const TARGETS: [(&str, Target); 14] = [
    ("authority", authority),
    ("binlog", binlog),
    ("cluster", cluster),
    ("command", command),
    ("etcd_files", etcd_files),
    ("grpc", grpc),
    ("job_file", job_file),
    ("json_route", json_route),
    ("peer_message", peer_message),
    ("settings", settings),
    ("snapshot", snapshot),
    ("tape", tape),
    ("value", value),
    ("wal", wal),
];

/// Drives three masters and one or two executors, and checks the rules after each step. The first byte selects the kind of run
/// (hostile peers, two executors, from empty directories, healed at the end); the others decide what happens.
///
/// # Panics
/// When a rule is broken.
pub fn cluster(bytes: &[u8]) {
    cluster::run(bytes);
}

/// Decodes the bytes after the first as a message of a peer, and as a batch of them. A master receives each as it is, then as
/// if a member had sent it to that master, then in the master's own term. The first byte selects the master: a new one, a
/// leader, a follower.
///
/// # Panics
/// When the master does.
pub fn peer_message(bytes: &[u8]) {
    peer_message::run(bytes);
}

/// Reads files of the log, and opens a directory that holds them. The first byte says how the files are made from the others.
///
/// # Panics
/// When a decoder does, or when an impossible log is accepted.
#[cfg(feature = "full")]
pub fn wal(bytes: &[u8]) {
    wal::run(bytes);
}

/// Decodes a state, or a snapshot file. The first byte says which.
///
/// # Panics
/// When a decoder does, or when two ways of reading the same bytes differ.
#[cfg(feature = "full")]
pub fn snapshot(bytes: &[u8]) {
    snapshot::run(bytes);
}

/// Reads a tape: the bytes themselves, or records that get right checksums. The first byte says which.
///
/// # Panics
/// When the reader does, or when a tape is read beyond its end.
pub fn tape(bytes: &[u8]) {
    tape::run(bytes);
}

/// Decodes an entry, or several if the first byte is 255, and applies what they say. After a first byte of 254, the others choose
/// requests and the commands of masters.
///
/// # Panics
/// When decoding or applying does, or when the state is inconsistent afterwards.
pub fn command(bytes: &[u8]) {
    command::run(bytes);
}
