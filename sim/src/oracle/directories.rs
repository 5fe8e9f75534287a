//! Checks that a data directory that was replaced never counts for a member again.

use super::{Invariant, Ledger};
use quorate_core::{
    state::Members,
    types::{NodeId, StorageId},
};
use std::collections::{BTreeMap, BTreeSet};

/// Whether this directory was replaced or removed, so that its master must notice that and serve nothing.
pub(crate) fn is_given_up(members: &Members, node: NodeId, storage: StorageId) -> bool {
    let former = members.record().former;
    let removed = former.iter().any(|it| it.id == node.0 && it.given_up.contains(&storage.0));
    removed || members.given_up().contains(&(node, storage))
}

/// The present and former directories of all members.
#[derive(Debug, Default)]
pub(super) struct Directories {
    now: BTreeMap<NodeId, StorageId>,
    before: BTreeSet<(NodeId, StorageId)>,
}

impl Directories {
    /// The members have changed, or a directory became known.
    pub(super) fn follow(&mut self, ledger: &mut Ledger, members: Option<&Members>) {
        let now = members.map(Members::storages).unwrap_or_default();
        for (node, storage) in core::mem::take(&mut self.now) {
            if now.get(&node) != Some(&storage) {
                self.before.insert((node, storage));
            }
        }
        for (&node, &storage) in &now {
            ledger.check(Invariant::DirectoryGivenUp, !self.before.contains(&(node, storage)), || {
                format!("node {node} has directory {storage}, which it had before and has lost")
            });
        }
        self.now = now;
    }
}
