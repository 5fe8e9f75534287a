//! The users' keys: Quorate's own requests about them, and the calls of etcd's API with their leases.

mod batch;
mod calls;
mod leases;
mod names;
mod permissions;
mod plain;
mod read;

pub use read::KeyStatus;

use super::{
    feature::{Feature, Handled, QueryOutcome, Restore, RestoreStep, not_mine},
    rights::{Rights, Verdict},
    shared::View,
    store::{Needed, range::Budget},
    txn::ApplyTxn,
};
use crate::{
    command::{Expected, LogCommand},
    level::{EARLY_RENEWALS_LEVEL, KEYS_LEVEL, LARGE_REQUESTS_LEVEL, MEMBER_QUOTA_ALARMS_LEVEL, V2_LEVEL},
    limits::{FREED_CHANGES, piece},
    query::Query,
    refuse::precondition,
    state::boxed::BoxedMap,
    types::{ClusterTime, NodeId},
};
use pb::{client_reply::Body as Reply, keys_request::Call};
use quorate_proto::{v1 as pb, v2};

/// What is recorded about the users' keys. The keys themselves are in the user store.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    pub(crate) leases: leases::Table,
    pub(crate) early_renewals: Option<v2::EarlyRenewals>,
    /// What etcd's tools are told about each master.
    pub(crate) names: BoxedMap<NodeId, pb::MemberName>,
}

/// An entry as this feature's rules see it.
pub(crate) type Txn<'a> = ApplyTxn<'a, &'a mut Tables>;

impl Tables {
    /// The versions whose values must come from the files before this command is applied.
    pub(crate) fn cold_versions(&self, view: &View<'_>, command: &LogCommand) -> Vec<Needed> {
        let store = view.user_keys;
        match command {
            LogCommand::CompareAndSet { key, expected, .. } => {
                let expected = if let Expected::Value(value) = expected { Some(value.clone()) } else { None };
                let cold = store.get(key).filter(|version| store.values.is_cold(version));
                Vec::from_iter(cold.map(|version| Needed { version: version.clone(), expected }))
            }
            LogCommand::Keys { request, once } if let Some(Call::Txn(txn)) = &request.call => {
                calls::cold_versions(self, view, txn, *once)
            }
            _ => Vec::new(),
        }
    }
}

impl Feature for Tables {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        let txn = &mut txn.with(self);

        match command {
            LogCommand::Put { key, value } => Handled::Answered(plain::put(txn, &key, &value)),
            LogCommand::Delete { key } => Handled::Answered(plain::delete(txn.user_keys_mut(), &key)),
            LogCommand::CompareAndSet { key, expected, value } => {
                Handled::Answered(plain::compare_and_set(txn, &key, &expected, &value))
            }
            LogCommand::Keys { request, .. } => Handled::Answered(calls::change(txn, *request)),
            LogCommand::ExpireKeyLeases => {
                leases::expire(txn);
                Handled::Done
            }
            LogCommand::CompactKeys { revision } => {
                txn.user_keys_mut().compact(revision, piece(FREED_CHANGES));
                Handled::Done
            }
            LogCommand::PutBatch { batch } => Handled::Answered(batch::apply(txn, &batch)),
            LogCommand::FreeCompacted => {
                let changed = txn.user_keys_mut().free_compacted(piece(FREED_CHANGES));
                let revision = txn.user_keys().revision().signed();
                Handled::Answered(Ok(Reply::Keys(pb::KeysReply { revision, changed, ..Default::default() })))
            }
            LogCommand::RenewKeyLeases { ids, early } => {
                leases::renew_for_leader(txn, &ids, early);
                Handled::Done
            }
            other => not_mine(&other),
        }
    }

    fn query(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        now: ClusterTime,
        query: Query<'_>,
        _: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        let outcome = match query {
            Query::Get(request) => plain::get(view, request),
            Query::List(request) => plain::list(view, &rights.for_prefix(&request.prefix), request),
            Query::Keys(request) => self.read(view, request, now, Budget::reply()).map(Reply::Keys),
            _ => return None,
        };
        Some(outcome.map(Some))
    }

    fn authorize_command(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        command: &LogCommand,
    ) -> Option<Verdict> {
        permissions::authorize_command(view, rights, command)
    }

    fn authorize_query(&self, view: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        permissions::authorize_query(view, rights, query)
    }

    fn audit(&self, command: &LogCommand, with_keys: bool) -> Option<String> {
        permissions::audit(command, with_keys)
    }

    fn downgrade_blocker(&self, view: &View<'_>, level: u32) -> Option<pb::Refusal> {
        let loses = |needed| level < needed && view.level >= needed;
        if loses(LARGE_REQUESTS_LEVEL)
            && let Some(key) = view.user_keys.first_large_key()
        {
            return Some(precondition(format!(
                "the key `{}` has or had a value that needs feature level {LARGE_REQUESTS_LEVEL}: make it smaller than 1.5 MiB, compact, and run `etcdctl defrag`",
                key[..key.len().min(80)].escape_ascii()
            )));
        }
        if loses(MEMBER_QUOTA_ALARMS_LEVEL) && view.shared.alarms.of_quota().any(|alarm| alarm.node != 0) {
            return Some(precondition(format!(
                "the alarm NOSPACE of a member needs feature level {MEMBER_QUOTA_ALARMS_LEVEL}: run `quorate alarm disarm`"
            )));
        }

        let leases = self.leases.len();
        let has_leases = leases > 0 || view.user_keys.has_leased_keys();

        (level < KEYS_LEVEL && has_leases).then(|| {
            precondition(format!(
                "{leases} leases and their keys need feature level {KEYS_LEVEL}, and would never end at level {level}: revoke them first"
            ))
        })
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == EARLY_RENEWALS_LEVEL {
            leases::set_early_renewals(&mut txn.with(self), false);
        }
        if level == V2_LEVEL {
            txn.user_keys_mut().free_stripped();
        }
        if level == KEYS_LEVEL {
            txn.delete::<pb::KeyLimits>(&());
            txn.disarm_quota_alarm();
            names::forget(&mut txn.with(self), |_| true);
        }
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, _: &Restore<'_>) {
        if step == RestoreStep::Resume {
            let txn = &mut txn.with(self);
            leases::renew_all(txn);
            names::forget(txn, |_| true);
        }
    }
}
