//! Users and their roles, as the accepted requests have made them. Their records are secret, so only later responses can show
//! whether a request had its effect.

use quorate_core::{command::LogCommand, key_error::KeyError};
use quorate_proto::v1::{self as pb, change_users_request::Change};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default)]
pub(super) struct Users {
    /// The roles of each user that was added in this run. A cluster may also start with imported users.
    roles: BTreeMap<String, BTreeSet<String>>,
}

impl Users {
    /// Follows an accepted request, and returns whether it could be accepted. `None`: it is about no known user.
    pub(super) fn accept(&mut self, command: &LogCommand) -> Option<bool> {
        let LogCommand::Users { change } = command else { return None };

        match &**change {
            Change::AddUser(it) => {
                return Some(self.roles.insert(it.user.clone(), BTreeSet::new()).is_none());
            }
            Change::RevokeRole(it) => return Some(self.roles.get_mut(&it.name)?.remove(&it.role)),
            Change::GrantRole(it) => _ = self.roles.get_mut(&it.user)?.insert(it.role.clone()),
            Change::DeleteUser(name) => _ = self.roles.remove(name),
            Change::DeleteRole(role) => self.roles.values_mut().for_each(|roles| _ = roles.remove(role)),
            _ => {}
        }
        None
    }

    /// Whether a rejection agrees with the known users. `None`: it is about none of them.
    pub(super) fn has_cause(&self, command: &LogCommand, refusal: &pb::Refusal) -> Option<bool> {
        let LogCommand::Users { change } = command else { return None };
        let says = |error: KeyError| refusal.message.starts_with(error.text());

        let (user, role) = match &**change {
            Change::Enable(_) => {
                let roles = self.roles.get("root")?;
                return Some(
                    !(says(KeyError::NoRootUser) || says(KeyError::NoRootRole) && roles.contains("root")),
                );
            }
            Change::SetPassword(pb::Password { user, .. }) | Change::DeleteUser(user) => (user, None),
            Change::GrantRole(it) => (&it.user, None),
            Change::RevokeRole(it) => (&it.name, Some(&it.role)),
            _ => return None,
        };
        let roles = self.roles.get(user)?;
        let is_granted = role.is_some_and(|role| roles.contains(role));
        Some(!(says(KeyError::UserNotFound) || says(KeyError::RoleNotGranted) && is_granted))
    }
}
