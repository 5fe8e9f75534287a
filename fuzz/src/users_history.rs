//! A history with users, roles and limits, for the seeds of commands and snapshots.

use pb::{change_users_request::Change, new_limits::Of};
use quorate_core::{command::LogCommand, level::USERS_LEVEL, limits::TOKEN_KEY_BYTES, state::ROOT};
use quorate_proto::{
    etcd::{AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest, Permission},
    v1 as pb,
};
use std::sync::Arc;

/// Each command comes with its caller, if it has one.
pub(crate) fn commands() -> Vec<(Option<Arc<pb::Caller>>, LogCommand)> {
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
    let open = LogCommand::OpenSession { ttl_ms: 10_000 };
    let mut setup = vec![open.clone(), LogCommand::SetLevel { level: USERS_LEVEL }];
    setup.extend(
        [user(ROOT), user("ann"), rest]
            .into_iter()
            .flatten()
            .map(|it| LogCommand::Users { change: it.into() }),
    );

    let caller = Arc::new(pb::Caller { user: "ann".into(), ..Default::default() });
    let work = [
        open,
        LogCommand::Put { key: "b".into(), value: "v".into() },
        LogCommand::Delete { key: "a".into() },
    ];
    let work = work.map(|command| (Some(Arc::clone(&caller)), command));
    setup.into_iter().map(|command| (None, command)).chain(work).collect()
}
