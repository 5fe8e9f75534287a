//! Users and roles, as etcd stores them and as a state has them.

use crate::{
    bolt::Reader,
    error::{Checked, Problem},
    schema::{self, Role, User, bucket, key},
};
use bytes::Bytes;
use pb::change_users_request::Change;
use quorate_core::{
    command::LogCommand,
    state::{Access, State},
};
use quorate_proto::{
    etcd::{
        AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest, Permission, UserAddOptions,
        permission::Type,
    },
    v1 as pb,
};

/// All users and roles, each in the order of their names.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Accounts {
    pub(crate) enabled: bool,
    pub(crate) users: Vec<User>,
    pub(crate) roles: Vec<Role>,
}

impl Accounts {
    pub(crate) fn of(access: &Access) -> Self {
        let user = |it: &pb::User| user(it.name.clone(), it.password_hash.clone(), it.roles.clone());
        let role = |it: &pb::UserRole| Role { name: it.name.clone(), permissions: it.permissions.clone() };
        Self {
            enabled: access.settings().enabled,
            users: access.users().map(user).collect(),
            roles: access.roles().map(role).collect(),
        }
    }

    pub(crate) fn read(database: &Reader<'_>) -> Checked<Self> {
        let enabled = database.all(bucket::AUTH)?.get(key::AUTH_ENABLED).is_some_and(|flag| flag[..] == [1]);

        let mut users = Vec::new();
        database.each(bucket::USERS, |key, value| {
            let stored: User = schema::decode("a user", value)?;
            require_own_name(&key, &stored.name)?;
            // etcd lets nobody log in as a user with this option, whatever hash there is.
            let has_password = !stored.options.is_some_and(|options| options.no_password);
            let hash = if has_password { stored.password_hash } else { String::new() };
            users.push(user(stored.name, hash, stored.roles));
            Ok(())
        })?;

        let mut roles = Vec::new();
        database.each(bucket::ROLES, |key, value| {
            let Role { name, permissions } = schema::decode("a role", value)?;
            require_own_name(&key, &name)?;
            roles.push(Role { name, permissions: merged(permissions) });
            Ok(())
        })?;
        Ok(Self { enabled, users, roles })
    }

    /// Makes these the accounts of a state. If it has them already, it keeps what etcd does not store: limits, and its key for
    /// tokens.
    pub(crate) fn write_to(self, state: &mut State) -> Checked<()> {
        let old = Self::of(state.access());
        if old == self {
            return Ok(());
        }

        let mut changes = vec![Change::Disable(true)];
        changes.extend(old.users.into_iter().map(|user| Change::DeleteUser(user.name)));
        changes.extend(old.roles.into_iter().map(|role| Change::DeleteRole(role.name)));

        let is_enabled = self.enabled;
        changes.extend(self.additions());
        changes.extend(is_enabled.then(enable));

        changes.into_iter().try_for_each(|change| {
            state.apply_unlogged(command(change)).map_err(|refusal| {
                Problem::Unsupported(format!("users or roles that Quorate refuses: {}", refusal.message))
            })
        })
    }

    /// The changes that add these roles and users.
    pub(crate) fn additions(self) -> Vec<Change> {
        let mut changes = Vec::new();
        for Role { name, permissions } in self.roles {
            changes.push(Change::AddRole(name.clone()));
            let grant =
                |it| Change::Grant(AuthRoleGrantPermissionRequest { name: name.clone(), perm: Some(it) });
            changes.extend(permissions.into_iter().map(grant));
        }
        for User { name, password_hash, roles, .. } in self.users {
            changes.push(Change::AddUser(pb::Password { user: name.clone(), hash: password_hash }));
            let grant = |role| Change::GrantRole(AuthUserGrantRoleRequest { user: name.clone(), role });
            changes.extend(roles.into_iter().map(grant));
        }
        changes
    }
}

/// Enables authentication without a key for tokens: the state must be the same on all members.
pub(crate) fn enable() -> Change {
    Change::Enable(Bytes::new())
}

pub(crate) fn command(change: Change) -> LogCommand {
    LogCommand::Users { change: Box::new(change) }
}

fn require_own_name(key: &[u8], name: &str) -> Checked<()> {
    if key == name.as_bytes() && !key.is_empty() {
        return Ok(());
    }
    Err(Problem::damaged(format!("{name:?} is stored under the name `{}`", key.escape_ascii())))
}

fn user(name: String, password_hash: String, roles: Vec<String>) -> User {
    let options = Some(UserAddOptions { no_password: password_hash.is_empty() });
    User { name, password_hash, roles, options }
}

/// Sorts permissions, and unites those for the same keys: etcd may keep several, and grants what any of them does.
fn merged(mut permissions: Vec<Permission>) -> Vec<Permission> {
    permissions.sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
    permissions.dedup_by(|next, kept| {
        let same_keys = next.key == kept.key && next.range_end == kept.range_end;
        if same_keys && next.perm_type != kept.perm_type {
            kept.set_perm_type(Type::Readwrite);
        }
        same_keys
    });
    permissions
}
