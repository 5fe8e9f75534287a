//! The rule of who is let in, checked on the passwords that the committed log gives one user.

use crate::oracle::{Invariant, Ledger};
use quorate_core::{state::State, types::Index};
use std::collections::BTreeMap;

/// The user whose passwords change.
pub(super) const USER: &str = "carol";

/// Who may call as that user, from some index on.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Admitted {
    /// Authentication is not enabled.
    Anybody,
    /// There is no such user.
    Nobody,
    /// Whoever knows the password with this hash.
    Password(String),
}

/// The state of this rule.
#[derive(Default)]
pub(in crate::stack) struct Passwords {
    admitted: BTreeMap<Index, Admitted>,
    /// The hash of each password that was ever sent, the oldest first. Its number is its text.
    pub(super) hashes: Vec<String>,
    /// The entry of the newest change that was answered.
    pub(in crate::stack) answered: Index,
}

impl Passwords {
    /// Notes the state after a committed entry.
    pub(in crate::stack) fn applied(&mut self, state: &State) {
        let access = state.access();
        let now = match access.user(USER) {
            _ if !access.settings().enabled => Admitted::Anybody,
            Ok(user) => Admitted::Password(user.password_hash.clone()),
            Err(_) => Admitted::Nobody,
        };

        if self.admitted.values().next_back() != Some(&now) {
            self.admitted.insert(state.index(), now);
        }
    }

    /// A change of the user was answered: it has the password with this number from now on, or is deleted.
    pub(super) fn changed(&mut self, password: Option<usize>) {
        let now = password.map_or(Admitted::Nobody, |number| Admitted::Password(self.hashes[number].clone()));
        let entry = self.admitted.range(self.answered..).find(|(_, admitted)| **admitted == now);
        self.answered = entry.map_or(self.answered, |(index, _)| *index);
    }

    /// Checks a call that the leader has answered. `since`: [`answered`](Self::answered) when the call began. `password`: the
    /// number of the password behind its login; `None`: that login can never be valid.
    pub(in crate::stack) fn let_in(
        &self,
        ledger: &mut Ledger,
        since: Index,
        password: Option<usize>,
        login: &str,
    ) {
        let own = password.and_then(|number| self.hashes.get(number)).cloned().map(Admitted::Password);
        let mut meanwhile = self.admitted.range(since..).map(|(_, admitted)| admitted);

        let is_allowed = meanwhile.any(|it| *it == Admitted::Anybody || Some(it) == own.as_ref());
        ledger.check(Invariant::LoginTrue, is_allowed, || {
            format!("{login} is let in; from entry {since} on there is {:?}", self.admitted.range(since..))
        });
    }
}
