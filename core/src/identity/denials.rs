//! The texts by which an unknown or replaced data directory is rejected.

use crate::types::{NodeId, StorageId};
use quorate_proto::v1::{self as pb, denied, envelope::Body};

/// A rejected directory hears nothing more, so the advice must hold before and after the member is replaced.
fn replacement(node: NodeId) -> String {
    format!(
        "it takes no part; run `quorate member replace {node}` unless that is done, and then restart this master \
         with an empty directory and the `join` setting"
    )
}

/// The denial for a peer whose node is known with another data directory.
pub(super) fn other_storage(node: NodeId, found: StorageId, kept: StorageId, members_index: u64) -> Body {
    Body::Denied(pb::Denied {
        reason: denied::Reason::OtherStorage.into(),
        message: format!(
            "node {node} is known with data directory {kept:?}, not {found:?}: its directory was lost or replaced; {}",
            replacement(node)
        ),
        storage: found.0,
        members_index,
    })
}

/// The denial for a peer whose data directory was replaced or removed.
pub(super) fn given_up(node: NodeId, found: StorageId, members_index: u64) -> Body {
    Body::Denied(pb::Denied {
        reason: denied::Reason::OtherStorage.into(),
        message: format!(
            "data directory {found:?} of node {node} was given up: start the node with an empty directory, so that it joins"
        ),
        storage: found.0,
        members_index,
    })
}

/// Why an empty directory takes no part: the peer `from` knows another directory of this node.
pub(super) fn lost(node: NodeId, from: NodeId, kept: StorageId, found: StorageId) -> String {
    format!(
        "node {from} knows node {node} with data directory {kept:?}, not {found:?}: this directory is new or was \
         replaced; {}",
        replacement(node)
    )
}
