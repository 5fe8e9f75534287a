//! Users and roles, as <https://etcd.io/docs/v3.6/op-guide/authentication/rbac/> describes them.
//!
//! The driver finds out who a caller is: passwords, tokens and certificates never get here. What the caller may do is decided
//! here, by the very state that a change is applied to, or that a read is answered from.

pub(crate) mod audit;
mod change;
pub mod enrollment;
mod logouts;
pub(crate) mod owners;

use super::{
    Area,
    feature::{Feature, Handled, Restore, RestoreStep, not_mine},
    records::{Record, require_own_id, set},
    rights::{Rights, Role, Roles, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::{LogCommand, is_bcrypt},
    key_error::KeyError,
    level::{BCRYPT_LEVEL, DEDICATED_LEVEL, ENROLLMENT_LEVEL, SAFEGUARDS_LEVEL, USERS_LEVEL, V2_LEVEL},
    refuse::precondition,
    state::boxed::BoxedMap,
};
use pb::change_users_request::Change;
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// The user that must exist, and the role that may do everything.
pub const ROOT: &str = "root";

/// The caller of a request that names none.
pub static NOBODY: pb::Caller =
    pb::Caller { user: String::new(), password_since: 0, address: String::new(), master: false };

/// Who may do what. Cloning it takes constant time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Access {
    settings: pb::AccessSettings,
    users: BoxedMap<String, Arc<pb::User>>,
    roles: Roles,
    ended_logins: BoxedMap<String, Arc<v2::EndedLogins>>,
    enrollment: enrollment::Records,
}

pub(crate) type Tables = Access;

// Programs may pass these released types to `catch_unwind`.
const _: () = {
    const fn is_unwind_safe<T: core::panic::UnwindSafe + core::panic::RefUnwindSafe>() {}
    is_unwind_safe::<Access>();
    is_unwind_safe::<Rights<'_>>();
};

/// An entry as this feature's rules see it.
pub(crate) type Txn<'a> = ApplyTxn<'a, &'a mut Tables>;

impl Access {
    /// The refusal of a downgrade that would lock out the executors of a role with only some labels and projects.
    fn limited_executors_blocker(&self) -> Option<pb::Refusal> {
        let area = Area::Agents.key("");
        let is_part = |key: &[u8]| key.len() > area.len() && key.starts_with(&area);
        let (name, _) =
            self.roles.iter().find(|(_, role)| role.record.permissions.iter().any(|it| is_part(&it.key)))?;

        Some(precondition(format!(
            "role {name} limits executors to labels or projects, which needs feature level {DEDICATED_LEVEL}: revoke that first"
        )))
    }

    /// The refusal of a downgrade to programs that could not renew the certificates of the nodes.
    fn authority_blocker(&self) -> Option<pb::Refusal> {
        enrollment::Enrollment::new(self, None).authorities()?;
        Some(precondition(format!(
            "the cluster has its own CA, which needs feature level {ENROLLMENT_LEVEL} to renew certificates"
        )))
    }

    /// The settings, including the key for tokens. The settings differ after every change of users or roles.
    #[must_use]
    pub const fn settings(&self) -> &pb::AccessSettings {
        &self.settings
    }

    /// One user, with the hash of the password.
    ///
    /// # Errors
    /// The user does not exist.
    pub fn user(&self, name: &str) -> Result<&pb::User, pb::Refusal> {
        self.users.get(name).map(AsRef::as_ref).ok_or_else(|| KeyError::UserNotFound.about(name))
    }

    /// One role.
    ///
    /// # Errors
    /// The role does not exist.
    pub fn role(&self, name: &str) -> Result<&pb::UserRole, pb::Refusal> {
        self.roles.get(name).map(|role| &role.record).ok_or_else(|| KeyError::RoleNotFound.about(name))
    }

    /// All users in the order of their names, with the hashes of their passwords.
    pub fn users(&self) -> impl Iterator<Item = &pb::User> {
        self.users.values().map(AsRef::as_ref)
    }

    /// All roles, in the order of their names.
    pub fn roles(&self) -> impl Iterator<Item = &pb::UserRole> {
        self.roles.values().map(|role| &role.record)
    }

    /// The limits of a caller's user, and those of its address. The role root has only those that are set for the user by name,
    /// so that no greedy neighbour locks an operator out.
    #[must_use]
    pub fn limits(&self, caller: &pb::Caller) -> [pb::Limits; 2] {
        let user = self.users.get(&caller.user);
        let settings = &self.settings;
        let is_limited = !caller.master && !user.is_some_and(|user| is_root(user));

        let of_each = settings.user_limits.filter(|_| is_limited && !caller.user.is_empty());
        [user.and_then(|user| user.limits).or(of_each), settings.address_limits.filter(|_| is_limited)]
            .map(Option::unwrap_or_default)
    }

    /// The users and roles that a caller may see, without their secrets.
    ///
    /// # Errors
    /// The caller is not logged in.
    pub fn list(&self, caller: &pb::Caller) -> Result<pb::ListUsersReply, pb::Refusal> {
        let sees_all = self.rights(caller)?.root().is_ok();
        let own = self.users.get(&caller.user);

        let shown = |user: &Arc<pb::User>| pb::User {
            password_hash: if user.password_hash.is_empty() { "" } else { "set" }.to_owned(),
            ..user.as_ref().clone()
        };
        let roles =
            self.roles.iter().filter(|(name, _)| sees_all || own.is_some_and(|own| own.roles.contains(name)));

        Ok(pb::ListUsersReply {
            settings: Some(pb::AccessSettings { token_key: bytes::Bytes::new(), ..self.settings }),
            users: self
                .users
                .values()
                .filter(|user| sees_all || user.name == caller.user)
                .map(shown)
                .collect(),
            roles: roles.map(|(_, role)| role.record.clone()).collect(),
            caller: caller.user.clone(),
        })
    }

    /// The rights of the masters themselves.
    pub(in crate::state) const fn all_rights(&self) -> Rights<'_> {
        Rights { roles: &self.roles, name: "", user: None, by_password: false, unlimited: true }
    }

    /// The rights of a caller. Until authentication is enabled, everybody has all rights.
    ///
    /// # Errors
    /// The caller is not logged in, or not any more.
    pub fn rights<'a>(&'a self, caller: &'a pb::Caller) -> Result<Rights<'a>, pb::Refusal> {
        let all = Rights { name: &caller.user, by_password: caller.password_since != 0, ..self.all_rights() };
        if !self.settings.enabled || caller.master {
            return Ok(all);
        }

        if caller.user.is_empty() {
            return Err(KeyError::NoUser.about("this cluster needs a password or a client certificate"));
        }

        let user = self.users.get(&caller.user).map(AsRef::as_ref);
        // A login by password ends when its user is deleted, or gets another password.
        if caller.password_since != 0 && user.is_none_or(|user| caller.password_since < user.since) {
            return Err(
                KeyError::InvalidToken.about("its user is deleted, or has another password; log in again")
            );
        }

        Ok(Rights { user, unlimited: user.is_some_and(is_root), ..all })
    }
}

impl Feature for Access {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        match command {
            LogCommand::Users { change } => Handled::Answered(change::apply(&mut txn.with(self), *change)),
            LogCommand::EndLogin { request } => {
                Handled::Answered(logouts::end(&mut txn.with(self), &request))
            }
            LogCommand::Enrollment { request } => {
                Handled::Answered(enrollment::apply(&mut txn.with(self), *request))
            }
            other => not_mine(&other),
        }
    }

    fn authorize_command(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        command: &LogCommand,
    ) -> Option<Verdict> {
        let LogCommand::Users { change } = command else { return None };
        let Change::SetPassword(new) = &**change else { return None };

        (view.level >= SAFEGUARDS_LEVEL && is_own_password(rights, new)).then(|| rights.user())
    }

    fn audit(&self, command: &LogCommand, _: bool) -> Option<String> {
        match command {
            LogCommand::Users { change } => Some(audit::users(change)),
            LogCommand::Enrollment { request } => enrollment::audit(request),
            _ => None,
        }
    }

    fn downgrade_blocker(&self, view: &View<'_>, level: u32) -> Option<pb::Refusal> {
        let loses_bcrypt = view.level >= BCRYPT_LEVEL && level < BCRYPT_LEVEL;
        change::downgrade_blocker(self, level)
            .or_else(|| self.authority_blocker().filter(|_| level < ENROLLMENT_LEVEL))
            .or_else(|| change::bcrypt_blocker(self).filter(|_| loses_bcrypt))
            .or_else(|| {
                self.limited_executors_blocker()
                    .filter(|_| view.level >= DEDICATED_LEVEL && level < DEDICATED_LEVEL)
            })
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, _: &Restore<'_>) {
        // The old cluster may have revoked them since.
        if step == RestoreStep::Fence {
            enrollment::forget_tokens(&mut txn.with(self), |_| true);
        }
    }

    fn check(&self, view: &View<'_>) -> Result<(), String> {
        enrollment::Enrollment::new(self, view.shared.members.get()).check()
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == V2_LEVEL {
            logouts::forget_all(&mut txn.with(self));
        }

        if level == USERS_LEVEL {
            txn.with(self).delete::<pb::AccessSettings>(&());
            txn.shared().owners.leases().iter().for_each(|lease| txn.delete::<pb::Owner>(lease));
        }
    }
}

impl Record for pb::AccessSettings {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.settings = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.settings.clone())
    }
}

impl Record for pb::User {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        match new {
            Some(user) => tables.users.insert(name.clone(), Arc::new(user)),
            None => tables.users.remove(name),
        };
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        tables.user(name).ok().cloned()
    }

    fn validate(&self, _: &Tables, name: &String) -> Result<(), String> {
        require_own_id(self.name == *name)
    }
}

impl Record for pb::UserRole {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        set(&mut tables.roles, name, new.map(|record| Arc::new(Role::new(record))));
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        tables.role(name).ok().cloned()
    }

    fn validate(&self, _: &Tables, name: &String) -> Result<(), String> {
        require_own_id(self.name == *name)
    }
}

pub(crate) fn is_root(user: &pb::User) -> bool {
    user.roles.iter().any(|role| role == ROOT)
}

/// Whether a user who has logged in with a password only replaces that password.
///
/// A certificate does not suffice, because the password would outlive its revocation. The hash keeps its parameters, or has
/// the usual ones of Argon2 or bcrypt, because they say how much memory and time each login costs a master.
fn is_own_password(rights: &Rights<'_>, new: &pb::Password) -> bool {
    const USUAL: [&str; 2] = ["$argon2id$v=19$m=19456,t=2,p=1", "$2a$10"];

    let Some(user) = rights.user else { return false };
    let is_affordable = |new| USUAL.contains(&new) || parameters(&user.password_hash) == Some(new);
    new.user == user.name && rights.by_password && parameters(&new.hash).is_some_and(is_affordable)
}

/// A hash without its salt and its result, which bcrypt writes as one field.
fn parameters(hash: &str) -> Option<&str> {
    let fields = if is_bcrypt(hash) { 1 } else { 2 };
    hash.rsplitn(fields + 1, '$').nth(fields)
}
