//! Checks the changes of users and roles, as far as that needs no state.

use super::{
    LogCommand,
    field::{Checked, require},
};
use crate::{
    limits::{TOKEN_KEY_BYTES, USER_NAME_BYTES},
    refuse::invalid,
};
use pb::{change_users_request::Change, new_limits::Of};
use quorate_proto::{
    etcd::{Permission, UNBOUNDED, permission::Type},
    v1 as pb,
};

pub(super) fn change(request: &pb::ChangeUsersRequest) -> Checked<LogCommand> {
    let change = request
        .change
        .clone()
        .ok_or_else(|| invalid("change is missing: there is nothing asked".to_owned()))?;
    match &change {
        Change::Enable(key) => require(key.len() == TOKEN_KEY_BYTES, "enable has no key for tokens"),
        Change::Disable(wanted) => require(*wanted, "disable is false: ask for enable instead"),
        Change::AddUser(it) | Change::SetPassword(it) => {
            let is_argon2 = it.hash.starts_with("$argon2") && it.hash.len() <= USER_NAME_BYTES;
            let is_hash = it.hash.is_empty() || is_argon2 || is_bcrypt(&it.hash);
            // The refusal does not show the hash: it may be a password.
            name("user", &it.user)
                .and(require(is_hash, "hash is wrong: it must be Argon2 as a PHC string, bcrypt, or empty"))
        }
        Change::DeleteUser(user) => name("user", user),
        Change::AddRole(role) | Change::DeleteRole(role) => name("role", role),
        Change::GrantRole(it) => name("user", &it.user).and(name("role", &it.role)),
        Change::RevokeRole(it) => name("user", &it.name).and(name("role", &it.role)),
        Change::Grant(it) => name("role", &it.name).and(permission(&it.perm.clone().unwrap_or_default())),
        Change::Revoke(it) => name("role", &it.role),
        Change::Limit(it) => limits(it),
        Change::AuditKeys(_) => Ok(()),
    }?;

    Ok(LogCommand::Users { change: Box::new(change) })
}

/// Whether the hash of a password has the form of bcrypt's: `$2a$`, the cost, `$`, and 53 characters.
#[must_use]
pub fn is_bcrypt(hash: &str) -> bool {
    hash.len() == 60 && matches!(hash.as_bytes(), [b'$', b'2', _, b'$', b'0'..=b'3', b'0'..=b'9', b'$', ..])
}

fn name(field: &str, name: &str) -> Checked<()> {
    let shown: String = name.chars().take(80).collect();
    require(
        (1..=USER_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control),
        &format!("{field} is {shown:?}: a name has 1 to {USER_NAME_BYTES} bytes, without control characters"),
    )
}

fn permission(Permission { perm_type, key, range_end }: &Permission) -> Checked<()> {
    require(
        Type::try_from(*perm_type).is_ok(),
        &format!("permType is {perm_type}: it must be READ, WRITE or READWRITE"),
    )?;

    let has_keys =
        if range_end.is_empty() { !key.is_empty() } else { *range_end == UNBOUNDED || key < range_end };
    require(has_keys, "perm has no keys: it needs a key, and a range_end that is empty or comes after it")
}

fn limits(new: &pb::NewLimits) -> Checked<()> {
    match &new.of {
        None => require(false, "of is missing: it must be user, each_user or each_address")?,
        Some(Of::EachAddress(_)) => return Ok(()),
        Some(Of::EachUser(_)) => {}
        Some(Of::User(user)) => name("user", user)?,
    }

    require(
        new.limits.is_none_or(|limits| limits.connections == 0),
        "connections is set for users: a connection has no user yet, so set it for addresses",
    )
}
