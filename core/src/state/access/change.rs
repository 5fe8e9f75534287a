//! Changes of users, roles and limits.

use super::{ROOT, Tables, Txn, is_root, logouts};
use crate::{
    command::is_bcrypt,
    key_error::KeyError,
    level::{BCRYPT_LEVEL, USERS_LEVEL},
    limits::{ROLE_BYTES, USER_ROLES, USERS},
    refuse::precondition,
    state::feature::Outcome,
};
use bytes::Bytes;
use pb::{change_users_request::Change, client_reply::Body, new_limits::Of};
use quorate_proto::{etcd::Permission, v1 as pb, wire::Wire as _};

type Done = Result<(), pb::Refusal>;

/// Applies one change of users, roles or limits.
pub(crate) fn apply(txn: &mut Txn<'_>, change: Change) -> Outcome {
    let has_bcrypt = matches!(&change, Change::AddUser(it) | Change::SetPassword(it) if is_bcrypt(&it.hash));
    txn.view().require_level(if has_bcrypt { BCRYPT_LEVEL } else { USERS_LEVEL })?;

    let access = txn.tables();
    let mut settings = access.settings.clone();
    let since = txn.index.0;
    if settings.enabled && takes_root_away(&change) {
        return Err(
            KeyError::RootNeeded.about("the user root keeps the role root while authentication is enabled")
        );
    }

    match change {
        // A state that was made of etcd's files gets its key at the first login. One that followed from those files would be known
        // to all who have an old backup.
        Change::Enable(key) if settings.enabled && settings.token_key.is_empty() => settings.token_key = key,
        Change::Enable(_) if settings.enabled => {}
        Change::Enable(key) => {
            let root = access
                .user(ROOT)
                .map_err(|_| KeyError::NoRootUser.about("run `quorate user add root --role root`"))?;
            if !is_root(root) {
                return Err(KeyError::NoRootRole.about("run `quorate user grant root root`"));
            }
            settings.enabled = true;
            settings.token_key = key;
        }
        Change::Disable(_) => {
            settings.enabled = false;
            settings.token_key = Bytes::new();
        }
        Change::AddUser(it) if access.users.contains_key(&it.user) => {
            return Err(KeyError::UserExists.about(it.user));
        }
        Change::AddUser(pb::Password { user, hash }) => {
            has_room(access.users.len(), USERS, "users")?;
            txn.put(&user, pb::User { name: user.clone(), password_hash: hash, since, ..Default::default() });
        }
        Change::DeleteUser(name) => {
            access.user(&name)?;
            txn.delete::<pb::User>(&name);
            logouts::forget(txn, &name);
        }
        Change::SetPassword(pb::Password { user, hash }) => {
            let changed = pb::User { password_hash: hash, since, ..access.user(&user)?.clone() };
            txn.put(&user, changed);
            logouts::forget(txn, &user);
        }
        Change::GrantRole(it) => grant_role(txn, &it.user, it.role)?,
        Change::RevokeRole(it) => revoke_role(txn, &it.name, &it.role)?,
        Change::AddRole(name) if access.roles.contains_key(&name) => {
            return Err(KeyError::RoleExists.about(name));
        }
        Change::AddRole(name) => {
            has_room(access.roles.len(), USERS, "roles")?;
            txn.put(&name, pb::UserRole { name: name.clone(), permissions: Vec::new() });
        }
        Change::DeleteRole(name) => delete_role(txn, name)?,
        Change::Grant(it) => grant(txn, &it.name, it.perm.unwrap_or_default())?,
        Change::Revoke(it) => revoke(txn, &it.role, (&it.key, &it.range_end))?,
        Change::Limit(pb::NewLimits { of: Some(Of::User(name)), limits }) => {
            let changed = pb::User { limits, ..access.user(&name)?.clone() };
            txn.put(&name, changed);
        }
        Change::Limit(pb::NewLimits { of: Some(Of::EachUser(_)), limits }) => settings.user_limits = limits,
        Change::Limit(pb::NewLimits { limits, .. }) => settings.address_limits = limits,
        Change::AuditKeys(wanted) => settings.audits_keys = wanted,
    }

    settings.changes = settings.changes.wrapping_add(1);
    txn.put(&(), settings);
    Ok(Body::ChangeUsers(pb::ChangeUsersReply {}))
}

/// Whether a change would delete the user root, or take the role root from that user.
fn takes_root_away(change: &Change) -> bool {
    match change {
        Change::DeleteUser(name) | Change::DeleteRole(name) => name == ROOT,
        Change::RevokeRole(it) => it.name == ROOT && it.role == ROOT,
        _ => false,
    }
}

/// Grants a role to a user. The role root is built in, and need not be added first.
fn grant_role(txn: &mut Txn<'_>, name: &String, role: String) -> Done {
    let access = txn.tables();
    let mut user = access.user(name)?.clone();
    if role != ROOT {
        access.role(&role)?;
    }

    if let Err(place) = user.roles.binary_search(&role) {
        has_room(user.roles.len(), USER_ROLES, "roles of this user")?;
        user.roles.insert(place, role);
        txn.put(name, user);
    }

    Ok(())
}

fn revoke_role(txn: &mut Txn<'_>, name: &String, role: &String) -> Done {
    let mut user = txn.tables().user(name)?.clone();
    let place = user.roles.binary_search(role).map_err(|_| KeyError::RoleNotGranted.about(role))?;
    user.roles.remove(place);
    txn.put(name, user);
    Ok(())
}

/// Deletes a role, and revokes it from all users, so that they do not get a later role of the same name.
fn delete_role(txn: &mut Txn<'_>, role: String) -> Done {
    let access = txn.tables().clone();
    access.role(&role)?;

    for user in access.users.values().filter(|user| user.roles.contains(&role)) {
        revoke_role(txn, &user.name, &role)?;
    }
    txn.delete::<pb::UserRole>(&role);
    Ok(())
}

/// Searches a role's sorted permissions for the one with this key and range end.
fn place_of(role: &pb::UserRole, range: (&Bytes, &Bytes)) -> Result<usize, usize> {
    role.permissions.binary_search_by_key(&range, |it| (&it.key, &it.range_end))
}

/// Adds a permission to a role. It replaces an earlier permission for the same range.
fn grant(txn: &mut Txn<'_>, name: &String, new: Permission) -> Done {
    let mut role = txn.tables().role(name)?.clone();
    match place_of(&role, (&new.key, &new.range_end)) {
        Ok(place) => role.permissions[place] = new,
        Err(place) => role.permissions.insert(place, new),
    }

    has_room(role.encoded_len(), ROLE_BYTES, "bytes of permissions in this role")?;
    txn.put(name, role);
    Ok(())
}

fn revoke(txn: &mut Txn<'_>, name: &String, range: (&Bytes, &Bytes)) -> Done {
    let mut role = txn.tables().role(name)?.clone();
    let place = place_of(&role, range)
        .map_err(|_| KeyError::PermissionNotGranted.about("name its keys as they were granted"))?;
    role.permissions.remove(place);
    txn.put(name, role);
    Ok(())
}

/// Refuses unless `count` is below `limit`.
fn has_room(count: usize, limit: usize, what: &str) -> Done {
    if count < limit {
        Ok(())
    } else {
        Err(precondition(format!("there are {count} {what}: {limit} is the limit; remove some")))
    }
}

/// Refuses a downgrade to level `most` if users, roles or limits would be lost.
pub(crate) fn downgrade_blocker(tables: &Tables, most: u32) -> Option<pb::Refusal> {
    let users = tables.users.len();
    let roles = tables.roles.len();
    let settings = &tables.settings;
    let has_limits = [settings.user_limits, settings.address_limits]
        .iter()
        .flatten()
        .any(|it| *it != pb::Limits::default());

    (most < USERS_LEVEL && (users + roles > 0 || has_limits)).then(|| {
        precondition(format!(
            "{users} users, {roles} roles and all limits need feature level {USERS_LEVEL}, and would be lost at level {most}: disable authentication, and delete them first"
        ))
    })
}

/// The refusal of a downgrade to programs that could not let in the users who came from an etcd.
pub(crate) fn bcrypt_blocker(tables: &Tables) -> Option<pb::Refusal> {
    if tables.settings.enabled && tables.settings.token_key.is_empty() {
        return Some(precondition(format!(
            "authentication has no key for tokens yet, which needs feature level {BCRYPT_LEVEL}: run `quorate auth enable` once"
        )));
    }

    let user = tables.users().find(|user| is_bcrypt(&user.password_hash))?;
    Some(precondition(format!(
        "the password of {:?} is hashed with bcrypt, which needs feature level {BCRYPT_LEVEL}: set it again with `quorate user passwd`",
        user.name
    )))
}
