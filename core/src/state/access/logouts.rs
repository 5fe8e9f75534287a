//! The logins that their users have ended. Tokens are not stored, so those that are no longer valid are.

use super::{Access, Tables, Txn};
use crate::{
    limits::ENDED_LOGINS,
    state::{
        feature::{Outcome, done},
        records::{Record, set},
    },
};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

impl Access {
    /// Whether a user has logged out of the login with this number.
    #[must_use]
    pub fn has_ended(&self, user: &str, login: u64) -> bool {
        self.ended_logins.get(user).is_some_and(|ended| login <= ended.up_to || ended.logins.contains(&login))
    }
}

pub(super) fn end(
    txn: &mut Txn<'_>,
    v2::EndLoginRequest { user, login, .. }: &v2::EndLoginRequest,
) -> Outcome {
    txn.tables().user(user)?;
    if txn.tables().has_ended(user, *login) {
        return Ok(done());
    }

    let mut ended = v2::EndedLogins::stored(txn.tables(), user).unwrap_or_default();
    ended.logins.push(*login);
    ended.logins.sort_unstable();
    if ended.logins.len() > ENDED_LOGINS {
        ended.up_to = ended.logins.remove(0);
    }
    txn.put(user, ended);

    count_change(txn);
    Ok(done())
}

/// By this number a driver sees that it must look at the users again.
fn count_change(txn: &mut Txn<'_>) {
    txn.edit(&(), |settings: &mut pb::AccessSettings| settings.changes = settings.changes.wrapping_add(1));
}

/// Forgets the logouts of a user, all of whose tokens end anyway.
pub(super) fn forget(txn: &mut Txn<'_>, user: &String) {
    if txn.tables().ended_logins.contains_key(user) {
        txn.delete::<v2::EndedLogins>(user);
    }
}

/// Forgets all logouts, because the cluster goes below the feature level that has them. All tokens of their users end instead.
pub(super) fn forget_all(txn: &mut Txn<'_>) {
    for user in Vec::from_iter(txn.tables().ended_logins.keys().cloned()) {
        forget(txn, &user);

        if let Ok(record) = txn.tables().user(&user) {
            txn.put(&user, pb::User { since: txn.index.0, ..record.clone() });
            count_change(txn);
        }
    }
}

impl Record for v2::EndedLogins {
    type Tables = Tables;

    fn changed(tables: &mut Tables, user: &String, new: Option<Self>) {
        set(&mut tables.ended_logins, user, new.map(Arc::new));
    }

    fn stored(tables: &Tables, user: &String) -> Option<Self> {
        tables.ended_logins.get(user).map(|ended| ended.as_ref().clone())
    }
}
