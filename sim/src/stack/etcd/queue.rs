//! The rules of the queue behind the services `Lock` and `Election`, checked on the keys that the committed log gives.

use crate::oracle::{Invariant, Ledger, keys::Keys};
use bytes::Bytes;
use quorate_core::command::LogCommand;
use quorate_proto::{
    etcd::{KeyValue, RangeRequest, compare::TargetUnion},
    v1::keys_request::Call,
};
use std::collections::BTreeSet;

/// The name of the lock, which is that of the election too.
pub(in crate::stack) const LOCK: &str = "queue";

/// A contender's key, and the revision that created it.
type Ticket = (Bytes, i64);

/// The state of these rules.
#[derive(Default)]
pub(in crate::stack) struct Queue {
    /// The contenders that were told that they hold the lock.
    granted: BTreeSet<Ticket>,
    /// The contenders whose keys a master has deleted, because their calls had ended.
    withdrawn: BTreeSet<Ticket>,
}

fn ticket(key: KeyValue) -> Ticket {
    (key.key, key.create_revision)
}

/// The oldest contender at a revision.
pub(in crate::stack) fn holder(keys: &Keys, revision: i64) -> Option<KeyValue> {
    keys.first_at(revision, RangeRequest::holder(LOCK.as_bytes()))
}

impl Queue {
    /// Whether anybody has held the lock.
    pub(in crate::stack) fn is_used(&self) -> bool {
        !self.granted.is_empty()
    }

    /// Notes an applied entry. `keys` already includes it; `before`: the revision without it.
    pub(in crate::stack) fn applied(
        &mut self,
        ledger: &mut Ledger,
        keys: &Keys,
        before: i64,
        command: &LogCommand,
    ) {
        // Of all who write these keys, only a master that withdraws a contender compares when the key was changed.
        let LogCommand::Keys { request, .. } = command else { return };
        let Some(Call::Txn(txn)) = &request.call else { return };
        let [compare] = &txn.compare[..] else { return };
        if !compare.key.starts_with(LOCK.as_bytes())
            || !matches!(compare.target_union, Some(TargetUnion::ModRevision(_)))
        {
            return;
        }

        let at = |revision| keys.first_at(revision, RangeRequest::of(compare.key.clone()));
        if let (Some(deleted), None) = (at(before), at(keys.revision().cast_signed())) {
            self.withdrawn.insert(ticket(deleted));
            self.check(ledger);
        }
    }

    /// The contender with this lease is told that its key holds the lock, as of a revision.
    pub(super) fn granted(
        &mut self,
        ledger: &mut Ledger,
        keys: &Keys,
        lease: i64,
        key: &Bytes,
        revision: i64,
    ) {
        let holder = holder(keys, revision);
        ledger.check(Invariant::LockHeld, holder.as_ref().is_some_and(|it| it.key == key && it.lease == lease), || {
            format!(
                "{key:?} is given the lock at revision {revision}, where the oldest contender is {holder:?}"
            )
        });

        self.granted.extend(holder.map(ticket));
        self.check(ledger);
    }

    fn check(&self, ledger: &mut Ledger) {
        let lost = self.granted.intersection(&self.withdrawn).next();
        ledger.check(Invariant::LockHeld, lost.is_none(), || {
            format!("a master deletes {lost:?}, which holds the lock")
        });
    }
}
