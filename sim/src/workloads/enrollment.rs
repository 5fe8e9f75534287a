//! Changes of the cluster's CA, its join tokens and its enrolled nodes. The core never parses a key or a certificate.
//!
//! There are few names, so that most requests meet an earlier one, and a rotation can complete.

use crate::workloads::jobs::{one_in, pick};
use bytes::Bytes;
use quorate_core::{random::Rng, state::enrollment::node_id};
use quorate_proto::{
    message,
    v2::{self, NodeRole, change_enrollment_request::Change},
};

const AUTHORITIES: [&str; 2] = ["first", "second"];
/// Each node joins with the token that has its name.
const NODES: [(&str, NodeRole); 4] = [
    ("runner", NodeRole::Executor),
    ("copier", NodeRole::Worker),
    ("person", NodeRole::Admin),
    ("joined", NodeRole::Master),
];

pub(crate) fn change(draws: &mut Rng) -> v2::Request {
    let (name, role) = pick(draws, &NODES);
    let authority = pick(draws, &AUTHORITIES).to_owned();

    let change = match draws.range(0, 39) {
        0..4 => Change::AddAuthority(message!(v2::Authority {
            name: authority,
            certificate: "certificate".into(),
            key: "key".into(),
            ends_wall_ms: u64::MAX
        })),
        4..12 => Change::AddToken(message!(v2::JoinToken {
            id: name.into(),
            secret_hash: hash(draws),
            role: role.into(),
            ends_wall_ms: if one_in(draws, 6) { 1 } else { u64::MAX }
        })),
        12..22 => Change::Enroll(enroll(draws, name, role)),
        22..36 => {
            let trusted = AUTHORITIES.into_iter().filter(|it| *it == authority || !one_in(draws, 4));
            let in_use = message!(v2::CertificatesInUse {
                trusted: trusted.map(str::to_owned).collect(),
                issuer: authority,
                begins_wall_ms: 1,
                ends_wall_ms: u64::MAX
            });
            Change::Report(message!(v2::NodeReport {
                node: node_id(role, name),
                key_hash: hash(draws),
                in_use: Some(in_use)
            }))
        }
        36 => Change::RemoveNode(node_id(role, name)),
        37 | 38 => Change::RevokeToken(name.into()),
        _ => Change::SetLifetimeMs(60_000),
    };
    message!(v2::ChangeEnrollmentRequest { change: Some(change) }).into()
}

/// The hash of the usual secret or key, and sometimes of another.
fn hash(draws: &mut Rng) -> Bytes {
    vec![u8::from(one_in(draws, 6)); 32].into()
}

fn enroll(draws: &mut Rng, name: &str, role: NodeRole) -> v2::Enroll {
    let mut request = message!(v2::Enroll {
        token: if one_in(draws, 6) { pick(draws, &NODES).0 } else { name }.into(),
        secret_hash: hash(draws),
        role: role.into(),
        name: name.into(),
        key_hash: hash(draws)
    });

    if role == NodeRole::Master {
        (request.hosts, request.peer_address) = (vec![name.into()], format!("{name}:7702"));
    }
    request
}
