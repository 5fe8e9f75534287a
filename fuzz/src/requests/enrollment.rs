//! The changes of the cluster's CA, its join tokens and its enrolled nodes.

use super::{KindV2, Variant};
use bytes::Bytes;
use quorate_core::state::{State, enrollment::node_id};
use quorate_proto::{
    message,
    v2::{self, NodeRole, change_enrollment_request::Change},
};

const ROLES: [NodeRole; 4] = [NodeRole::Executor, NodeRole::Master, NodeRole::Worker, NodeRole::Admin];

pub(super) const KINDS: &[KindV2] = &[("enroll", |state, it| {
    message!(v2::ChangeEnrollmentRequest { change: Some(change(state, it)) }).into()
})];

fn hash(it: &mut Variant) -> Bytes {
    vec![it.among([1, 2]); 32].into()
}

fn change(state: &State, it: &mut Variant) -> Change {
    match it.number(7) {
        0 => Change::AddAuthority(message!(v2::Authority {
            name: it.name(),
            certificate: "c".into(),
            key: "k".into()
        })),
        1 => Change::AddToken(message!(v2::JoinToken {
            role: it.among(ROLES).into(),
            id: it.name(),
            secret_hash: hash(it),
            ends_wall_ms: it.among([u64::MAX, 1])
        })),
        2 => Change::Enroll(enroll(it)),
        3 => {
            // The next CA by default, so that a rotation advances.
            let newest = state.enrollment().valid_authorities().last().map(|it| it.name.clone());
            let issuer = newest.filter(|_| !it.flag()).unwrap_or_else(|| it.name());
            let in_use = message!(v2::CertificatesInUse { trusted: vec![issuer.clone()], issuer: issuer });
            Change::Report(message!(v2::NodeReport {
                node: node_id(it.among(ROLES), &it.name()),
                key_hash: hash(it),
                in_use: Some(in_use)
            }))
        }
        4 => Change::RemoveNode(node_id(it.among(ROLES), &it.name())),
        5 => Change::RevokeToken(it.name()),
        _ => Change::SetLifetimeMs(it.among([60_000, 0])),
    }
}

fn enroll(it: &mut Variant) -> v2::Enroll {
    let role = it.among(ROLES);
    message!(v2::Enroll {
        role: role.into(),
        token: it.name(),
        secret_hash: hash(it),
        name: it.name(),
        key_hash: hash(it),
        peer_address: if role == NodeRole::Master { format!("peer-{}:1", it.node()) } else { String::new() }
    })
}
