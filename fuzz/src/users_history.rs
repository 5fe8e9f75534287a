//! A history with users, roles and limits, for the seeds of commands and snapshots.

use pb::{change_users_request::Change, new_limits::Of};
use quorate_core::{command::Command, level::USERS_LEVEL, limits::TOKEN_KEY_BYTES, state::ROOT};
use quorate_proto::{
    etcd::{AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest, Permission},
    v1 as pb,
};

pub(crate) fn commands() -> Vec<Command> {
    let user = |name: &str| {
        [
            Change::AddUser(pb::Password { user: name.into(), hash: "$argon2id$".into() }),
            Change::AddRole(name.into()),
            Change::GrantRole(AuthUserGrantRoleRequest { user: name.into(), role: name.into() }),
        ]
    };
    let perm = Some(Permission { perm_type: 2, key: "a".into(), range_end: "c".into() });
    let rest = [
        Change::Grant(AuthRoleGrantPermissionRequest { name: "ann".into(), perm }),
        Change::Limit(pb::NewLimits {
            of: Some(Of::EachUser(true)),
            limits: Some(pb::Limits { sessions: 2, ..Default::default() }),
        }),
        Change::Enable(vec![1; TOKEN_KEY_BYTES].into()),
    ];
    let open = Command::OpenSession { ttl_ms: 10_000 };
    let mut all = vec![open.clone(), Command::SetLevel { level: USERS_LEVEL }];
    all.extend(
        [user(ROOT), user("ann"), rest].into_iter().flatten().map(|it| Command::Users { change: it.into() }),
    );
    let caller = pb::Caller { user: "ann".into(), ..Default::default() };
    let work =
        [open, Command::Put { key: "b".into(), value: "v".into() }, Command::Delete { key: "a".into() }];
    all.extend(work.map(|it| Command::As { caller: caller.clone().into(), command: it.into() }));
    all
}
