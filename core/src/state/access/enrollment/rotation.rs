//! Decides when a certificate is renewed, and replaces the CA without separating any two nodes.
//!
//! A rotation has three steps. Each of the first two waits until every node has reported that it has taken the step:
//!
//! 1. Nodes trust the next CA in addition to the ones that they have.
//! 2. Nodes get certificates from the next CA.
//! 3. The next CA becomes the current one, and nodes trust no other.
//!
//! The first step needs no signature. So a rotation also repairs a cluster that was restored from a backup with an older CA.

use super::{super::Txn, Enrollment};
use crate::{
    mark::{self, CodePath},
    refuse::precondition,
};
use quorate_proto::{
    v1 as pb,
    v2::{self, NodeRole},
};

/// The longest time between two reports of a node.
const REPORT_MS: u64 = 60_000;
/// The same during a rotation, and the shortest time otherwise.
const URGENT_REPORT_MS: u64 = 1_000;
/// The time between reports is at most a certificate's lifetime divided by this.
const REPORTS_PER_LIFETIME: u64 = 20;

/// What a node should do with its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeOrders<'a> {
    /// The CA that signs a new certificate for the node. `None`: the node keeps its certificate.
    pub signer: Option<&'a v2::Authority>,
    /// The CA that the node must trust.
    pub trusted: &'a v2::Authority,
    /// Whether the node also keeps the CAs that it trusts already.
    pub keeps_authorities: bool,
    /// When the node should report again.
    pub again_after_ms: u64,
}

/// Whether this many thirds of a certificate's lifetime have passed.
const fn has_used(certificate: &v2::CertificatesInUse, thirds: u64, wall_ms: u64) -> bool {
    let lifetime_ms = certificate.ends_wall_ms.saturating_sub(certificate.begins_wall_ms);
    wall_ms >= certificate.begins_wall_ms.saturating_add(lifetime_ms / 3 * thirds)
}

/// Whether a node should have renewed its certificate long ago. An admin's is renewed only when it is used.
#[must_use]
pub fn is_overdue(node: &v2::EnrolledNode, wall_ms: u64) -> bool {
    let reported = node.in_use.as_ref().filter(|it| it.ends_wall_ms != 0);
    node.role() != NodeRole::Admin && reported.is_some_and(|certificate| has_used(certificate, 2, wall_ms))
}

impl<'a> Enrollment<'a> {
    /// The nodes for which the present step of a rotation is waiting.
    pub fn awaited(self) -> impl Iterator<Item = &'a v2::EnrolledNode> {
        let rotation = self.authorities().and_then(|all| Some((all.next.as_ref()?, all.is_next_trusted)));

        rotation.into_iter().flat_map(move |(next, is_trusted)| {
            // Nobody connects to an admin, and it needs no valid certificate to get the next one.
            let has_followed = move |node: &v2::EnrolledNode| match &node.in_use {
                Some(in_use) if is_trusted => in_use.issuer == next.name || node.role() == NodeRole::Admin,
                Some(in_use) => in_use.trusted.contains(&next.name),
                None => false,
            };
            self.nodes().filter(move |node| !has_followed(node) && !self.is_removed(node))
        })
    }

    /// Whether a rotation waits only for an entry, because the last awaited node was removed.
    #[must_use]
    pub fn can_advance(self) -> bool {
        self.authorities().is_some_and(|all| all.next.is_some()) && self.awaited().next().is_none()
    }

    /// The orders for a node that uses these certificates.
    ///
    /// # Errors
    /// The cluster has no CA, or the node does not trust it.
    pub fn orders(self, in_use: &v2::CertificatesInUse, wall_ms: u64) -> Result<NodeOrders<'a>, pb::Refusal> {
        let (all, signer) = self.require_authority()?;
        let is_signer_trusted = in_use.trusted.contains(&signer.name);

        // The node may have retired this CA because its key was stolen, so it must not be told to trust it again.
        if !is_signer_trusted && all.next.is_none() {
            return Err(precondition(format!(
                "the node does not trust the cluster's CA, {}: if the cluster was restored from a backup that is \
                 older than a CA rotation, run `quorate ca rotate`",
                signer.name
            )));
        }

        let is_too_long = in_use.ends_wall_ms > wall_ms.saturating_add(2 * all.lifetime_ms);
        let is_due = in_use.issuer != signer.name || has_used(in_use, 1, wall_ms) || is_too_long;

        // Nodes with a certificate of an unknown CA may be talking to others that do not trust the current one.
        let may_sign =
            is_signer_trusted && (all.is_next_trusted || all.next.is_none() || in_use.issuer == signer.name);
        let period_ms = (all.lifetime_ms / REPORTS_PER_LIFETIME).clamp(URGENT_REPORT_MS, REPORT_MS);

        Ok(NodeOrders {
            signer: (is_due && may_sign).then_some(signer),
            trusted: all.next.as_ref().unwrap_or(signer),
            keeps_authorities: all.next.is_some(),
            again_after_ms: if all.next.is_some() { URGENT_REPORT_MS } else { period_ms },
        })
    }
}

/// Takes each step of a rotation that waits for no node.
pub(super) fn advance(txn: &mut Txn<'_>) {
    mark::reach_if(super::read(txn).awaited().next().is_some(), CodePath::RotationWaits);

    while super::read(txn).can_advance() {
        let has_nodes = super::read(txn).nodes().next().is_some();
        txn.edit(&(), |all: &mut v2::Authorities| {
            if all.is_next_trusted {
                mark::reach_if(has_nodes, CodePath::RotationEnds);
                all.current = all.next.take();
                all.rotation_wall_ms = 0;
            }
            all.is_next_trusted = !all.is_next_trusted;
        });
    }
}
