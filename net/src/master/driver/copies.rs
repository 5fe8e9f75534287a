//! What a master says about its copy of the state, and what it asks before it takes that of its leader.

use super::{Channels, NodeHandle};
use crate::{
    errors,
    shared::{
        limits::DESCRIBE_TIMEOUT,
        rt::{Instant, lock, timeout},
    },
    storage::values::{FileSet, Listed},
};
use quorate_core::{Node, state::Members, types::ClusterId};
use quorate_proto::{
    message,
    v2::{self, state_copies_client::StateCopiesClient},
};
use std::sync::Arc;

/// In this description, `leads` is only what the node believes.
pub(super) fn describe(node: &Node) -> v2::CopyDescription {
    let status = node.status();
    let state = node.state();
    let in_files = FileSet::of(state).map_or(0, |set| set.files.iter().map(Listed::rewritten_bytes).sum());
    let seen = node.identity().promises().map(|(storage, term, index)| {
        message!(v2::SeenPromise { storage: storage.0, term: term.0, index: index.0 })
    });

    message!(v2::CopyDescription {
        seen: seen.collect(),
        node: status.node,
        storage: status.storage,
        has_vote: node.raft().has_vote(),
        term: status.term,
        leads: status.leader == status.node,
        last_index: node.raft().last_index().0,
        applied_index: status.applied_index,
        disk_bytes: state.bytes().max(in_files),
        members: state.members().map(Members::record),
    })
}

/// Asks the master at a peer address what it holds.
pub(crate) async fn ask(
    peers: &Channels,
    address: &str,
    cluster: ClusterId,
    confirm: bool,
) -> Result<v2::CopyDescription, String> {
    let mut peer = StateCopiesClient::new(peers.get(address)?);
    let request = message!(v2::DescribeCopyRequest { cluster: cluster.0, confirm: confirm });

    let why = match timeout(DESCRIBE_TIMEOUT, peer.describe(request)).await {
        Some(Ok(description)) => return Ok(description.into_inner()),
        Some(Err(status)) => errors::describe(&status),
        None => "no answer in time".to_owned(),
    };
    peers.forget(address);
    Err(why)
}

/// Keeps a follower from filling its disk with a snapshot that cannot fit.
#[derive(Debug)]
pub(crate) struct RoomCheck {
    pub(crate) node: NodeHandle,
    pub(crate) peers: Arc<Channels>,
}

impl RoomCheck {
    /// Whether to go on with the leader's snapshot. If its size is not known, it is tried.
    pub(super) async fn admits(&self) -> bool {
        let lack = self.lack().await;
        let admits = lack.is_none();

        let mut troubles = lock(&self.node.view().troubles);
        let was_known = troubles.refused_snapshot().is_some();
        troubles.no_room_for_snapshot = lack.map(|lack| (Instant::now(), lack));
        if let Some(why) = troubles.refused_snapshot().filter(|_| !was_known) {
            tracing::error!("{why}");
        }
        admits
    }

    async fn lack(&self) -> Option<String> {
        let values = self.node.view().values().filter(|values| values.is_limited())?;
        let address = self.node.members().remove(&self.node.leader()?)?.peer;

        let leader = ask(&self.peers, &address, self.node.identity().cluster, false).await.ok()?;
        values.lacks_room(leader.disk_bytes).ok()?
    }
}
