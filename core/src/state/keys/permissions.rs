//! The right that each request about keys needs, and its line in the audit log.

use super::batch;
use crate::{
    command::LogCommand,
    query::Query,
    state::{
        Area,
        rights::{
            self,
            Mode::{Read, Write},
            Rights, Verdict,
        },
        shared::View,
        store::Store,
    },
};
use bytes::Bytes;
use pb::keys_request::Call;
use quorate_proto::{
    etcd::{TxnRequest, request_op::Request},
    v1 as pb,
};

pub(crate) fn authorize_command(
    view: &View<'_>,
    rights: &Rights<'_>,
    command: &LogCommand,
) -> Option<Verdict> {
    Some(match command {
        LogCommand::Put { key, .. } | LogCommand::Delete { key } => rights.key(Write, key),
        LogCommand::CompareAndSet { key, .. } => rights.key(Write, key).and(rights.key(Read, key)),
        LogCommand::Keys { request, .. } => may_call(view.user_keys, rights, request),
        LogCommand::PutBatch { batch } => batch::authorize(view.user_keys, rights, batch),
        LogCommand::FreeCompacted => rights.root(),
        _ => return None,
    })
}

pub(crate) fn authorize_query(view: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
    Some(match query {
        Query::Get(it) => rights.key(Read, &it.key),
        Query::List(it) => rights.some_keys(Read, &it.prefix),
        Query::Keys(it) => may_call(view.user_keys, rights, it),
        _ => return None,
    })
}

fn may_call(store: &Store, rights: &Rights<'_>, request: &pb::KeysRequest) -> Verdict {
    match &request.call {
        Some(Call::Txn(txn)) => rights.user().and_then(|()| may_transact(store, rights, txn)),
        Some(Call::Revoke(it)) => rights.lease(Write, store, it.id),
        Some(Call::KeepAlive(it)) => rights.lease(Write, store, it.id),
        Some(Call::Renew(it)) => {
            rights.user().and_then(|()| it.ids.iter().try_for_each(|id| rights.lease(Write, store, *id)))
        }
        Some(Call::TimeToLive(it)) if it.keys => rights.lease(Read, store, it.id),
        Some(Call::Grant(_) | Call::TimeToLive(_)) => rights.user(),
        Some(Call::QuotaAlarm(_) | Call::Name(_)) => rights.area(Write, Area::Members),
        _ => rights.root(),
    }
}

/// Checks the rights for a transaction's comparisons and for both its branches, whichever is taken.
fn may_transact(store: &Store, rights: &Rights<'_>, txn: &TxnRequest) -> Verdict {
    txn.compare.iter().try_for_each(|it| rights.keys(Read, &it.key, &it.range_end))?;

    let one_key = Bytes::new();
    let writes = |key, end, prev_kv| {
        rights.keys(Write, key, end)?;
        if prev_kv { rights.keys(Read, key, end) } else { Ok(()) }
    };

    txn.success.iter().chain(&txn.failure).filter_map(|it| it.request.as_ref()).try_for_each(|operation| {
        match operation {
            Request::RequestRange(it) => rights.keys(Read, &it.key, &it.range_end),
            Request::RequestDeleteRange(it) => writes(&it.key, &it.range_end, it.prev_kv),
            // A put needs the right to all keys of its lease: with a stranger's key attached, the owner could not renew it.
            Request::RequestPut(put) => {
                writes(&put.key, &one_key, put.prev_kv).and(rights.lease(Write, store, put.lease))
            }
            Request::RequestTxn(nested) => may_transact(store, rights, nested),
        }
    })
}

pub(crate) fn audit(command: &LogCommand, with_keys: bool) -> Option<String> {
    Some(match command {
        LogCommand::Put { key, .. } if with_keys => format!("put {}", rights::shown(key, b"")),
        LogCommand::CompareAndSet { key, .. } if with_keys => {
            format!("compare and set {}", rights::shown(key, b""))
        }
        LogCommand::Delete { key } if with_keys => format!("delete {}", rights::shown(key, b"")),
        LogCommand::PutBatch { batch } if with_keys => batch::audit(batch),
        LogCommand::Keys { request, .. } => match request.call.as_ref()? {
            Call::Txn(txn) if with_keys => writes(txn),
            Call::Revoke(it) if with_keys => format!("revoke lease {:x}", it.id),
            Call::Compact(it) => format!("compact up to revision {}", it.revision),
            Call::Limits(limits) => format!("set {limits:?}"),
            Call::QuotaAlarm(raised) => {
                format!("{} the alarm of the quota", if *raised { "raise" } else { "disarm" })
            }
            Call::Imported(it) => format!("import {} keys", it.items.len()),
            _ => return None,
        },
        _ => return None,
    })
}

/// The audit line for a transaction: the puts and deletions of both branches.
fn writes(txn: &TxnRequest) -> String {
    let [then, otherwise] = [&txn.success, &txn.failure].map(|branch| {
        let each = branch.iter().filter_map(|operation| match operation.request.as_ref()? {
            Request::RequestPut(it) => Some(format!("put {}", rights::shown(&it.key, b""))),
            Request::RequestDeleteRange(it) => {
                Some(format!("delete {}", rights::shown(&it.key, &it.range_end)))
            }
            Request::RequestTxn(nested) => Some(writes(nested)),
            Request::RequestRange(_) => None,
        });
        each.collect::<Vec<_>>().join(", ")
    });
    if txn.compare.is_empty() { then } else { format!("compare, then [{then}], else [{otherwise}]") }
}
