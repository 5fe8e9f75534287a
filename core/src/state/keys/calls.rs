//! The calls of etcd's API that change the state.

use super::{Tables, Txn, leases, names};
use crate::{
    command::properties,
    key_error::KeyError,
    level::{LARGE_REQUESTS_LEVEL, VALUE_FILES_LEVEL},
    limits::{COMPARED_VALUE_BYTES, REQUEST_BYTES, TXN_OPERATIONS},
    refuse::{exhausted, precondition, unavailable},
    state::{
        feature::Outcome,
        shared::View,
        store::{
            Needed, Numbers, Reach, Space, Store,
            range::Budget,
            txn::{Plan, decisive_versions},
        },
    },
    types::Revision,
};
use pb::{client_reply::Body, keys_reply::Answer, keys_request::Call};
use quorate_proto::{
    etcd::{TxnRequest, TxnResponse, request_op::Request, response_op::Response},
    v1 as pb,
    wire::Wire as _,
};

/// Carries out one call.
pub(crate) fn change(txn: &mut Txn<'_>, request: pb::KeysRequest) -> Outcome {
    let is_large = request.encoded_len() > REQUEST_BYTES;
    let level = properties::keys_level(&request);
    txn.view().require_level(if is_large { level.max(LARGE_REQUESTS_LEVEL) } else { level })?;

    let before = txn.user_keys().revision();
    let mut budget = Budget::entry(txn.view().level);
    let mut answer = None;
    match request.call {
        Some(Call::Txn(request)) => {
            let plan = plan(txn.tables(), &txn.view(), Space::User, &request)?;
            if plan.growth > 0 {
                txn.admit_keys(plan.growth)?;
            }

            let mut response = plan.run(txn.user_keys_mut(), &mut budget);
            if budget.failure.is_some() {
                leave_out_keys(&mut response);
            }
            answer = Some(Answer::Txn(response));
        }
        Some(Call::Compact(request)) => compact(txn.user_keys_mut(), request.revision)?,
        Some(Call::Grant(grant)) => {
            txn.admit_keys(0)?;
            answer = Some(leases::grant(txn, grant)?);
        }
        Some(Call::Revoke(revoke)) => leases::revoke(txn, revoke.id)?,
        Some(Call::KeepAlive(keep)) => answer = Some(leases::keep_alive(txn, keep.id)),
        Some(Call::Renew(renew)) => answer = Some(leases::renew(txn, &renew.ids)),
        Some(Call::Limits(limits)) => txn.set_key_limits(limits),
        Some(Call::QuotaAlarm(true)) => txn.raise_operator_alarm(),
        Some(Call::QuotaAlarm(false)) => txn.disarm_quota_alarm(),
        Some(Call::Name(name)) => names::put(txn, name)?,
        Some(Call::Imported(keys)) => import(txn, &keys)?,
        Some(Call::TimeToLive(_)) | None => {}
    }

    // A node completes an answer that lacks values, beside its loop. Whoever waits for the disk has failed to read one.
    if let Some(error) = budget.failure.as_ref().filter(|_| txn.user_keys().values.reach != Reach::Memory) {
        return Err(unavailable(error.to_string()));
    }

    let revision = txn.user_keys().revision();
    let changed = revision > before;
    let cut = budget.exceeded || budget.failure.is_some();
    Ok(Body::Keys(pb::KeysReply { revision: revision.signed(), changed, cut, answer }))
}

/// Takes all keys out of an answer in which some lack their values.
fn leave_out_keys(txn: &mut TxnResponse) {
    for response in txn.responses.iter_mut().filter_map(|it| it.response.as_mut()) {
        match response {
            Response::ResponseRange(range) => range.kvs.clear(),
            Response::ResponsePut(put) => put.prev_kv = None,
            Response::ResponseDeleteRange(delete) => delete.prev_kvs.clear(),
            Response::ResponseTxn(nested) => leave_out_keys(nested),
        }
    }
}

/// Whether the answer to an operation may have values.
const fn shows_values(operation: &Request) -> bool {
    match operation {
        Request::RequestRange(_) => true,
        Request::RequestPut(put) => put.prev_kv,
        Request::RequestDeleteRange(delete) => delete.prev_kv,
        Request::RequestTxn(_) => false,
    }
}

/// The versions whose values must come from the files before a transaction is applied. Those are the values that decide it; with
/// `keeps_answer` also those that it shows, because the answer then becomes a part of the state.
pub(crate) fn cold_versions(
    tables: &Tables,
    view: &View<'_>,
    request: &TxnRequest,
    keeps_answer: bool,
) -> Vec<Needed> {
    let store = view.user_keys;
    let mut cold = Vec::new();
    if check_size(view, Space::User, request).is_ok() {
        decisive_versions(store, request, &mut |version, expected| {
            let is_decided = expected.is_some_and(|value| store.values.rules_out(version, value));
            if store.values.is_cold(version) && !is_decided {
                cold.push(Needed { version: version.clone(), expected: expected.cloned() });
            }
        });
    }

    if cold.is_empty()
        && keeps_answer
        && request.has(&shows_values)
        && let Ok(plan) = plan(tables, view, Space::User, request)
    {
        let mut budget = Budget::entry(view.level);
        plan.run(&mut store.clone(), &mut budget);
        return budget.missing.into_iter().map(|version| Needed { version, expected: None }).collect();
    }
    cold
}

/// Decides a transaction's comparisons and finds its errors, without changing anything.
pub(crate) fn plan<'a>(
    tables: &Tables,
    view: &View<'_>,
    space: Space,
    request: &'a TxnRequest,
) -> Result<Plan<'a>, pb::Refusal> {
    check_size(view, space, request)?;
    Plan::new(view.store(space), request, &|lease| tables.leases.get(lease).is_some())
}

/// Refuses a transaction with too many operations, or one that needs too many values in memory at once.
fn check_size(view: &View<'_>, space: Space, request: &TxnRequest) -> Result<(), pb::Refusal> {
    let most =
        Some(view.shared.key_limits.txn_operations).filter(|most| *most > 0).unwrap_or(TXN_OPERATIONS.1);
    if operations(request) > most as usize {
        return Err(KeyError::TooManyOperations.into());
    }

    let mut bytes = 0;
    if view.level >= VALUE_FILES_LEVEL {
        decisive_versions(view.store(space), request, &mut |version, _| bytes += version.value_bytes());
    }
    if bytes > COMPARED_VALUE_BYTES {
        return Err(exhausted(format!(
            "the transaction compares or keeps {bytes} bytes of values: {COMPARED_VALUE_BYTES} is the limit; compare revisions instead"
        )));
    }
    Ok(())
}

/// Counts a transaction's operations as etcd does: its longest list, plus the largest count of a nested transaction.
fn operations(txn: &TxnRequest) -> usize {
    let nested = txn.success.iter().chain(&txn.failure).map(|operation| match &operation.request {
        Some(Request::RequestTxn(nested)) => operations(nested),
        _ => 0,
    });
    txn.compare.len().max(txn.success.len()).max(txn.failure.len()) + nested.max().unwrap_or(0)
}

/// Moves the compacted revision, but frees nothing: the leader proposes entries of their own for that.
fn compact(store: &mut Store, revision: i64) -> Result<(), KeyError> {
    let compacted = store.history().compacted;
    if revision < 0 || (compacted > Revision(0) && revision <= compacted.signed()) {
        return Err(KeyError::Compacted);
    }

    if revision > 0 {
        store.compact(store.readable(revision)?, 0);
    }
    Ok(())
}

/// Writes one batch of imported keys with their original revisions. The first batch needs an empty store, and each later one
/// the revision that the batch before it has left.
fn import(txn: &mut Txn<'_>, keys: &pb::ImportedKeys) -> Result<(), pb::Refusal> {
    let count = txn.user_keys().len();
    let revision = txn.user_keys().revision();
    if keys.after == 0 && count > 0 {
        return Err(precondition(format!("the cluster has {count} keys: an import needs one without any")));
    }
    if keys.after != 0 && keys.after != revision.signed() {
        let after = keys.after;
        return Err(precondition(format!(
            "the revision is {revision}, not {after}: somebody else writes to the cluster"
        )));
    }
    txn.admit_keys(keys.items.iter().map(|item| (item.key.len() + item.value.len()) as u64).sum())?;

    let unsigned = |revision: i64| Revision::asked(revision).unwrap_or_default();
    let versions = keys.items.iter().map(|item| {
        let created = unsigned(item.create_revision);
        let revision = unsigned(item.mod_revision);
        let numbers = Numbers { created, revision, puts: item.version.cast_unsigned(), lease: item.lease };
        (&item.key[..], &item.value[..], numbers)
    });
    txn.user_keys_mut().import(unsigned(keys.revision), versions);
    Ok(())
}
