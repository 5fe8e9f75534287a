//! The access control workload: the identities of clients, and an administrator's changes to their
//! permissions.

use crate::{
    common::{
        etcd_keys::span,
        fixtures::{GUESTS, caller},
    },
    plan::{Operation, Plan, UserStep},
};
use bytes::Bytes;
use pb::change_users_request::Change;
use quorate_core::{limits::TOKEN_KEY_BYTES, random::Rng, state::ROOT};
use quorate_proto::{
    etcd::{
        AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserGrantRoleRequest,
        AuthUserRevokeRoleRequest, Permission, UNBOUNDED, prefix_end,
    },
    v1 as pb,
};
use std::sync::Arc;

/// Ranges that are granted. They are few, so that revocations find them.
const RANGES: u32 = 12;

/// Who those are that do not log in, if the plan has users.
pub(crate) fn root(plan: &Plan) -> Option<Arc<pb::Caller>> {
    let mut operations = plan.clients.iter().flat_map(|client| &client.operations);
    operations.any(|it| matches!(it.operation, Operation::ChangeUsers { .. })).then(|| caller(ROOT, 0))
}

fn range(number: u32) -> (Bytes, Bytes) {
    let prefix = |key: &'static str| (key.into(), prefix_end(key.as_bytes()));
    match number {
        0 => ("etcd/".into(), "etcd/1/ab".into()),
        1 => ("etcd/1/ab".into(), UNBOUNDED),
        2 => prefix("etcd/"),
        3 => prefix("guest/"),
        4 => prefix("/_frame/jobs/"),
        5 => prefix("/_frame/jobs/guest-1"),
        _ => span(&mut Rng::new(number.into(), 0)),
    }
}

/// The lowest bit of `luck` chooses the user, the next the role, the others the permission.
pub(crate) fn change(step: UserStep, luck: u32) -> pb::ChangeUsersRequest {
    let (user, role) = (GUESTS[luck as usize % 2].to_owned(), format!("role-{}", luck / 2 % 2));
    let (key, range_end) = range(luck / 4 % RANGES);
    let password = |user| pb::Password { user, hash: format!("$argon2id${luck}") };
    let change = match step {
        UserStep::AddRoot => Change::AddUser(password(ROOT.into())),
        UserStep::GrantRoot => {
            Change::GrantRole(AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() })
        }
        UserStep::Enable => Change::Enable(vec![luck as u8; TOKEN_KEY_BYTES].into()),
        UserStep::Disable => Change::Disable(true),
        UserStep::AddUser => Change::AddUser(password(user)),
        UserStep::DeleteUser => Change::DeleteUser(user),
        UserStep::SetPassword => Change::SetPassword(password(user)),
        UserStep::AddRole => Change::AddRole(role),
        UserStep::DeleteRole => Change::DeleteRole(role),
        UserStep::GrantRole => Change::GrantRole(AuthUserGrantRoleRequest { user, role }),
        UserStep::RevokeRole => Change::RevokeRole(AuthUserRevokeRoleRequest { name: user, role }),
        UserStep::Grant => {
            let perm_type = [2, 0, 1][(luck / 4 / RANGES) as usize % 3];
            Change::Grant(AuthRoleGrantPermissionRequest {
                name: role,
                perm: Some(Permission { perm_type, key, range_end }),
            })
        }
        UserStep::Revoke => Change::Revoke(AuthRoleRevokePermissionRequest { role, key, range_end }),
    };
    pb::ChangeUsersRequest { request_id: None, change: Some(change) }
}
