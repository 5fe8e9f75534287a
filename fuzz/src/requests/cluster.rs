//! Requests about sessions, masters, alarms, the feature level, and users.

use super::{Kind, Request, USERS, Variant};
use pb::{change_users_request::Change as Users, member_change::Change as Members, new_limits::Of};
use quorate_core::{level::SHIPPED_LEVEL, limits::TOKEN_KEY_BYTES};
use quorate_proto::{etcd, v1 as pb};

#[rustfmt::skip]
pub(super) const KINDS: &[Kind] = &[
    ("open-session", |_, it| pb::OpenSessionRequest { ttl_ms: it.among([0, 5_000]) }.into()),
    ("close-session", |state, it| {
        let session = |lease: &pb::Lease| if let Some(pb::lease::Holder::Session(id)) = lease.holder { Some(id) } else { None };
        pb::CloseSessionRequest { session: it.of(state.leases().filter_map(session)).unwrap_or(1) }.into()
    }),

    ("add-member", |_, it| members([Members::Add(address(4 + it.number(2)))])),
    ("update-member", |_, it| members([Members::Update(address(it.node()))])),
    ("promote", |_, it| members([Members::Promote(it.node())])),
    ("demote", |_, it| members([Members::Demote(it.node())])),
    ("demote-two", |_, _| members([Members::Demote(2), Members::Demote(3)])),
    ("remove-member", |_, it| members([Members::Remove(it.node())])),
    ("replace-member", |_, it| members([Members::Replace(it.node())])),
    ("prefer", |_, it| members([Members::Priority(pb::MemberPriority { id: it.node(), priority: it.among([1, 0, -1]) })])),
    ("transfer", |_, it| pb::TransferLeaderRequest { to: it.node(), from: 0 }.into()),
    ("list-members", |_, it| pb::ListMembersRequest { stale: it.flag() }.into()),

    ("raise-alarm", |_, it| {
        let alarm = pb::Alarm { node: it.node(), kind: pb::AlarmKind::Space.into(), message: "full".into(), ..Default::default() };
        pb::RaiseAlarmRequest { alarm: Some(alarm) }.into()
    }),
    ("clear-alarm", |_, it| pb::ClearAlarmRequest { node: it.node() }.into()),
    ("disarm-alarm", |_, it| pb::DisarmAlarmRequest { request_id: None, node: it.number(4) }.into()),
    ("hold-level", |_, it| pb::HoldLevelRequest { request_id: None, most: it.number(u64::from(SHIPPED_LEVEL) + 1) as u32 }.into()),

    ("add-user", |_, it| users(Users::AddUser(password(it)))),
    ("set-password", |_, it| users(Users::SetPassword(password(it)))),
    ("delete-user", |_, it| users(Users::DeleteUser(user(it)))),
    ("add-role", |_, it| users(Users::AddRole(user(it)))),
    ("delete-role", |_, it| users(Users::DeleteRole(user(it)))),
    ("grant-role", |_, it| users(Users::GrantRole(etcd::AuthUserGrantRoleRequest { user: user(it), role: user(it) }))),
    ("revoke-role", |_, it| users(Users::RevokeRole(etcd::AuthUserRevokeRoleRequest { name: user(it), role: user(it) }))),
    ("grant", |_, it| {
        let name = user(it);
        let perm = etcd::Permission { key: it.name().into(), range_end: it.among(["", "c"]).into(), perm_type: it.among([2, 0, 1]) };
        users(Users::Grant(etcd::AuthRoleGrantPermissionRequest { name, perm: Some(perm) }))
    }),
    ("revoke", |_, it| {
        let role = user(it);
        users(Users::Revoke(etcd::AuthRoleRevokePermissionRequest { role, key: it.name().into(), range_end: it.among(["", "c"]).into() }))
    }),
    ("limit", |_, it| {
        let of = match it.number(3) { 0 => Of::EachUser(true), 1 => Of::EachAddress(true), _ => Of::User(user(it)) };
        let limits = pb::Limits { sessions: it.number(3), executors: it.number(3), ..Default::default() };
        users(Users::Limit(pb::NewLimits { of: Some(of), limits: Some(limits) }))
    }),
    ("audit-keys", |_, it| users(Users::AuditKeys(!it.flag()))),
    ("enable-logins", |_, _| users(Users::Enable(vec![1; TOKEN_KEY_BYTES].into()))),
    ("disable-logins", |_, _| users(Users::Disable(true))),
];

fn members<const COUNT: usize>(changes: [Members; COUNT]) -> Request {
    let changes = changes.map(|change| pb::MemberChange { change: Some(change) }).into();
    pb::ChangeMembersRequest { request_id: None, changes }.into()
}

fn address(id: u64) -> pb::AddMember {
    pb::AddMember { id, peer_address: format!("p{id}:2"), client_address: format!("c{id}:2") }
}

fn users(change: Users) -> Request {
    pb::ChangeUsersRequest { request_id: None, change: Some(change) }.into()
}

/// The name of a user, or of the role that is meant for that user.
fn user(variant: &mut Variant) -> String {
    variant.among(USERS).to_owned()
}

fn password(variant: &mut Variant) -> pb::Password {
    pb::Password { user: user(variant), hash: "$argon2id$".into() }
}
