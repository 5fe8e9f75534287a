//! How a target says that its import is unfinished: it has one lease, whose id follows from the source's cluster. Released masters
//! have no other place for this fact, and released command lines look for it there.

use crate::{Client, ClientError};
use quorate_core::limits::KEY_LEASE_TTL;
use quorate_proto::{
    etcd::{LeaseGrantRequest, LeaseRevokeRequest},
    v1 as pb,
};

/// Mixed into the id of the lease.
const SALT: u64 = u64::from_be_bytes(*b"import\0\0");

/// What an import finds at its target.
#[derive(Clone, Copy, Debug)]
pub(super) enum TargetState {
    /// No import has begun, and nobody holds a lease.
    Unmarked,
    /// An import of the same source has begun, and not finished.
    Unfinished,
    /// Somebody else uses the cluster.
    InUse { leases: usize },
}

/// The mark of the unfinished import of one source.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    lease: i64,
}

impl Mark {
    pub(super) const fn of_source(cluster_id: u64) -> Self {
        Self { lease: (cluster_id ^ SALT).cast_signed() & i64::MAX }
    }

    pub(super) async fn look_at(self, target: &Client) -> Result<TargetState, ClientError> {
        Ok(match target.leases().await?[..] {
            [] => TargetState::Unmarked,
            [only] if only == self.lease => TargetState::Unfinished,
            ref leases => TargetState::InUse { leases: leases.len() },
        })
    }

    pub(super) async fn set(self, target: &Client) -> Result<(), ClientError> {
        let grant = LeaseGrantRequest { id: self.lease, ttl: KEY_LEASE_TTL.1 };
        target.call(pb::KeysRequest::from(grant).once()).await.map(drop)
    }

    pub(super) async fn clear(self, target: &Client) -> Result<(), ClientError> {
        let revoke = LeaseRevokeRequest { id: self.lease };
        target.call(pb::KeysRequest::from(revoke).once()).await.map(drop)
    }
}
