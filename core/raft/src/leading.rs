//! What a node keeps while it leads, and no longer.

use super::{
    agreement::Agreement, pace::PeerLatency, progress::Progress, read::Reads, sending::Chunks,
    transfer::Transfer,
};
use crate::types::{Index, NodeId, Time};
use std::collections::BTreeMap;

/// What only a leader keeps.
#[derive(Clone, Debug)]
pub(crate) struct Leading {
    /// What the leader knows of each other member.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
    /// The first entry of the term. Until it is committed, the leader does not know which entries of older terms are committed.
    pub(crate) first_of_term: Index,
    pub(crate) reads: Reads,
    pub(crate) heartbeat_at: Time,
    /// The payload of all uncommitted entries, also of those of earlier terms.
    pub(crate) uncommitted_bytes: usize,
    /// No entry after this index changes the membership.
    pub(crate) changes_until: Index,
    /// The entry that confirms the newest membership, until a majority of the new members holds it.
    pub(crate) confirms: Option<Index>,
    pub(crate) transfer: Option<Transfer>,
    /// The target of the last leadership transfer, if that was given up.
    pub(crate) given_up_on: Option<NodeId>,
    /// Whether a voter was told to stand for election at once in this term. From then on, no read uses a lease.
    pub(crate) sent_timeout_now: bool,
    pub(crate) agreement: Agreement,
    pub(crate) chunks: Chunks,
    pub(crate) peer_latency: PeerLatency,
    /// When this node was elected.
    pub(crate) since: Time,
}
