//! The ids of clusters, nodes and data directories.

use super::{
    layer::Layer,
    values::{Members, parse_number},
};
use crate::failure::Failure;
use quorate_core::types::{ClusterId, NodeId};
use siphasher::sip::SipHasher24;
use std::{hash::Hasher, io::Read as _};

/// The id of a cluster: a hash (SipHash-2-4, key 0) of the founding members' ids and peer addresses, sorted by id, and of the
/// token. Never 0. Data directories contain it, so this function must never change.
pub(crate) fn cluster_id(members: &Members, token: &str) -> ClusterId {
    let mut hasher = SipHasher24::new();
    hasher.write(b"quorate cluster 1\0");
    for (id, address) in members {
        hasher.write(&id.0.to_le_bytes());
        hasher.write(&(address.peer.len() as u64).to_le_bytes());
        hasher.write(address.peer.as_bytes());
    }

    // Separates the members from the token: no member has the id 0.
    hasher.write(&0_u64.to_le_bytes());
    hasher.write(token.as_bytes());
    ClusterId(hasher.finish().max(1))
}

/// The node id.
///
/// # Errors
/// Wrong use: it is missing or invalid.
pub(crate) fn node(layer: &Layer) -> Result<NodeId, Failure> {
    if layer.get("node").is_none() {
        return Err(Failure::usage("node is missing: a master needs its own node ID")
            .with_next("pass --node with the ID of one of the members"));
    }
    layer.read("node", NodeId(0), |text| parse_number(text, 1, u64::MAX).map(NodeId))
}

/// A random number from the system, never 0.
///
/// # Errors
/// The system has no source of random numbers.
pub(crate) fn random_id() -> std::io::Result<u64> {
    let mut bytes = [0; 8];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::values::parse_members;

    #[test]
    fn the_cluster_id_follows_from_members_and_token() {
        let id = |members: &str, token: &str| cluster_id(&parse_members(members).unwrap(), token);
        let one = id("1=a:2/a:1,2=b:2/b:1", "t");
        assert_eq!(one, id("2=b:2/b:1,1=a:2/a:1", "t"), "the order does not matter");
        assert_ne!(one, id("1=a:2/a:1,2=b:2/b:1", "u"));
        assert_ne!(one, id("1=a:2/a:1", "t"));
        assert_ne!(one, id("1=a:2/a:1,2=c:2/b:1", "t"));
        assert_eq!(one, ClusterId(GOLDEN), "this value is in data directories: it must never change");
    }

    const GOLDEN: u64 = 18_051_797_236_336_813_536;
}
