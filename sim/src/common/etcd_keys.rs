//! The key space of the etcd workload. Watches and permissions draw their ranges from it too, so that they
//! overlap with the clients' writes.

use bytes::Bytes;
use quorate_core::random::Rng;
use quorate_proto::etcd::{UNBOUNDED, prefix_end};

/// Only the holder of the lock writes this key. The value is the holder's fencing token.
pub(crate) const FENCED: &str = "fenced";
/// The keys of one group, in order. Some are prefixes of others.
const NAMES: [&str; 4] = ["a", "a/x", "ab", "b"];

/// A random number from 0 to `most`, signed like the numbers of the etcd API.
pub(crate) fn number(draws: &mut Rng, most: u64) -> i64 {
    draws.range(0, most).cast_signed()
}

/// A random key in a group.
pub(crate) fn key_in(draws: &mut Rng, group: i64) -> Bytes {
    format!("etcd/{group}/{}", NAMES[number(draws, 3) as usize]).into()
}

/// A random key range to read or watch.
pub(crate) fn span(draws: &mut Rng) -> (Bytes, Bytes) {
    let group = number(draws, 2);
    let key = key_in(draws, group);
    match number(draws, 6) {
        0 | 1 => (key, Bytes::new()),
        2 => (key.clone(), prefix_end(&key)),
        3 => (key, key_in(draws, group + 1)),
        4 => (key, UNBOUNDED),
        _ => ("etcd/".into(), prefix_end(b"etcd/")),
    }
}
