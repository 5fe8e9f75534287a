//! What a plan says about a master before anything has happened to it.

use super::Plan;
use quorate_core::{
    contract::{Config, MemberAddress},
    types::{ClusterId, NodeId, StorageId},
};

/// The id of the simulated cluster. A recovery replaces it.
pub const CLUSTER: ClusterId = ClusterId(0xC1);

/// The id and the addresses of the master at a place.
pub(crate) fn member(place: usize) -> (NodeId, MemberAddress) {
    let address = MemberAddress { peer: format!("m{place}:1"), client: format!("m{place}:2") };
    (NodeId(place as u64 + 1), address)
}

/// The id of the directory with which the master at a place begins.
pub(crate) fn first_storage(place: u8) -> StorageId {
    StorageId(101 + u64::from(place))
}

impl Plan {
    /// The configuration with which the master at a place founds the cluster.
    pub(crate) fn config_of(&self, place: u8) -> Config {
        Config {
            cluster: CLUSTER,
            node: NodeId(u64::from(place) + 1),
            storage: first_storage(place),
            members: (0..self.masters.founding()).map(member).collect(),
            joins: false,
            timing: self.masters.timing(),
            executor_lease: self.executors.lease(),
            snapshot_entries: self.masters.snapshot_entries,
            trailing_entries: self.masters.trailing_entries,
            log_bytes: self.masters.log.bytes(),
            snapshot_rate: self.masters.log.snapshot_rate,
            flow: self.masters.flow(usize::from(place)),
            level: self.masters.program(usize::from(place)),
        }
    }
}
