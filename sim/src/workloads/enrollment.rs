//! Changes of the cluster's CA, its join tokens and its enrolled nodes. The core never parses a key or a certificate.

use crate::workloads::jobs::pick;
use quorate_core::{random::Rng, state::enrollment::node_id};
use quorate_proto::{
    message,
    v2::{self, NodeRole, change_enrollment_request::Change},
};

/// Other roles would create users, which the model of permissions does not follow.
const ROLE: NodeRole = NodeRole::Master;
const NAME: &str = "joined";

pub(crate) fn change(draws: &mut Rng) -> v2::Request {
    let hash = || vec![1; 32].into();
    let authority = pick(draws, &["first", "second"]).to_owned();

    let change = match draws.range(0, 7) {
        0 | 1 => Change::AddAuthority(message!(v2::Authority {
            name: authority,
            certificate: "certificate".into(),
            key: "key".into(),
            ends_wall_ms: u64::MAX
        })),
        2 => Change::AddToken(message!(v2::JoinToken {
            id: NAME.into(),
            secret_hash: hash(),
            role: ROLE.into(),
            ends_wall_ms: u64::MAX
        })),
        3 => Change::Enroll(message!(v2::Enroll {
            token: NAME.into(),
            secret_hash: hash(),
            role: ROLE.into(),
            name: NAME.into(),
            key_hash: hash(),
            hosts: vec![NAME.into()],
            peer_address: format!("{NAME}:7702")
        })),
        4 => {
            let in_use = message!(v2::CertificatesInUse {
                trusted: vec![authority.clone()],
                issuer: authority,
                begins_wall_ms: 1,
                ends_wall_ms: u64::MAX
            });
            Change::Report(message!(v2::NodeReport {
                node: node_id(ROLE, NAME),
                key_hash: hash(),
                in_use: Some(in_use)
            }))
        }
        5 => Change::RemoveNode(node_id(ROLE, NAME)),
        6 => Change::RevokeToken(NAME.into()),
        _ => Change::SetLifetimeMs(60_000),
    };
    message!(v2::ChangeEnrollmentRequest { change: Some(change) }).into()
}
