//! Transactions, in two steps. A [`Plan`] decides all comparisons and finds every error, before anything is changed. Then its
//! operations run, and cannot fail.

use super::{Numbers, Span, Store, ValueError, Version, range::Budget};
use crate::{key_error::KeyError, types::Revision};
use bytes::Bytes;
use quorate_proto::etcd::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RequestOp,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
    response_op::Response,
};
use quorate_proto::v1 as pb;

/// The branches that a transaction takes.
pub(crate) struct Plan<'a> {
    succeeded: bool,
    operations: &'a [RequestOp],
    /// One for each operation that is a transaction.
    nested: Vec<Self>,
    /// One for each put that keeps the value of its key.
    kept_values: Vec<Bytes>,
    /// The size of the keys and values that the transaction puts; 0 = it has no put.
    pub(crate) growth: u64,
}

impl<'a> Plan<'a> {
    /// Decides the comparisons, and checks the operations of the branch that is taken. `is_lease`: whether a lease exists.
    pub(crate) fn new(
        store: &Store,
        txn: &'a TxnRequest,
        is_lease: &dyn Fn(i64) -> bool,
    ) -> Result<Self, pb::Refusal> {
        let mut succeeded = true;
        for compare in &txn.compare {
            succeeded = succeeded && holds(store, compare)?;
        }
        let operations = if succeeded { &txn.success } else { &txn.failure };

        let mut plan = Self { succeeded, operations, nested: Vec::new(), kept_values: Vec::new(), growth: 0 };
        for operation in operations {
            match &operation.request {
                Some(Request::RequestRange(range)) => _ = store.readable(range.revision)?,
                Some(Request::RequestPut(put)) => {
                    if put.lease != 0 && !is_lease(put.lease) {
                        return Err(KeyError::LeaseNotFound.into());
                    }
                    if put.ignore_value || put.ignore_lease {
                        let old = store.get(&put.key).ok_or(KeyError::KeyNotFound)?;
                        plan.kept_values.extend(put.ignore_value.then(|| store.values.get(old)).transpose()?);
                    }
                    plan.growth += (put.key.len() + put.value.len()) as u64;
                }
                Some(Request::RequestTxn(nested)) => {
                    let nested = Self::new(store, nested, is_lease)?;
                    plan.growth += nested.growth;
                    plan.nested.push(nested);
                }
                Some(Request::RequestDeleteRange(_)) | None => {}
            }
        }
        Ok(plan)
    }

    /// Runs a transaction that only reads.
    pub(crate) fn read(&self, store: &Store, budget: &mut Budget) -> TxnResponse {
        self.answer(&mut |operation, _| match operation {
            Request::RequestRange(range) => Some(Response::ResponseRange(store.range(range, budget))),
            _ => None,
        })
    }

    /// Runs any transaction. The budget limits only its answer.
    pub(crate) fn run(&self, store: &mut Store, budget: &mut Budget) -> TxnResponse {
        let revision = store.revision().next();
        self.answer(&mut |operation, kept_value| {
            Some(match operation {
                Request::RequestRange(it) => Response::ResponseRange(store.range(it, budget)),
                Request::RequestPut(it) => {
                    Response::ResponsePut(put(store, revision, it, kept_value, budget))
                }
                Request::RequestDeleteRange(it) => {
                    Response::ResponseDeleteRange(delete(store, revision, it, budget))
                }
                Request::RequestTxn(_) => return None,
            })
        })
    }

    /// Builds the response: `run` answers each simple operation, in order, and nested plans answer for themselves. A put that
    /// keeps the value of its key comes with that value.
    fn answer(&self, run: &mut dyn FnMut(&Request, Option<&Bytes>) -> Option<Response>) -> TxnResponse {
        let mut nested = self.nested.iter();
        let mut kept_values = self.kept_values.iter();
        let mut answer = |operation: &RequestOp| match operation.request.as_ref()? {
            Request::RequestTxn(_) => Some(Response::ResponseTxn(nested.next()?.answer(run))),
            put @ Request::RequestPut(PutRequest { ignore_value: true, .. }) => run(put, kept_values.next()),
            simple => run(simple, None),
        };

        let responses = self.operations.iter().map(|it| ResponseOp { response: answer(it) }).collect();
        TxnResponse { header: ResponseHeader::at(0), succeeded: self.succeeded, responses }
    }
}

/// The value that a comparison tests for equality or inequality, if it does.
fn equal_to(compare: &Compare) -> Option<&Bytes> {
    let Some(TargetUnion::Value(value)) = &compare.target_union else { return None };
    let is_unordered = matches!(compare.result(), CompareResult::Equal | CompareResult::NotEqual);
    (is_unordered && compare.target() == CompareTarget::Value).then_some(value)
}

/// Calls `each` with the versions whose values a plan of this transaction may read, in either branch and at any depth. If it only
/// matters whether a version has a certain value, that comes with it.
pub(crate) fn decisive_versions(
    store: &Store,
    txn: &TxnRequest,
    each: &mut dyn FnMut(&Version, Option<&Bytes>),
) {
    for compare in txn.compare.iter().filter(|compare| compare.target() == CompareTarget::Value) {
        let span = Span::of(&compare.key, &compare.range_end);
        for version in store.slots(&span).filter_map(|slot| slot.at(store.revision())) {
            each(version, equal_to(compare));
        }
    }

    for operation in txn.success.iter().chain(&txn.failure) {
        match &operation.request {
            Some(Request::RequestPut(put)) if put.ignore_value => {
                if let Some(version) = store.get(&put.key) {
                    each(version, None);
                }
            }
            Some(Request::RequestTxn(nested)) => decisive_versions(store, nested, each),
            Some(Request::RequestPut(_) | Request::RequestRange(_) | Request::RequestDeleteRange(_))
            | None => {}
        }
    }
}

/// Whether a comparison holds for all keys of its range. A missing key has the numbers 0, and fails any comparison of values.
fn holds(store: &Store, compare: &Compare) -> Result<bool, ValueError> {
    let is_of_values = compare.target() == CompareTarget::Value;
    let span = Span::of(&compare.key, &compare.range_end);
    let mut versions = store.slots(&span).filter_map(|slot| slot.at(store.revision())).peekable();
    if versions.peek().is_none() {
        return Ok(!is_of_values && holds_for(compare, Numbers::default(), &[]));
    }

    for version in versions {
        let is_true = match equal_to(compare) {
            Some(value) => store.values.equals(version, value)? == (compare.result() == CompareResult::Equal),
            None if is_of_values => holds_for(compare, version.numbers(), &store.values.get(version)?),
            None => holds_for(compare, version.numbers(), &[]),
        };
        if !is_true {
            return Ok(false);
        }
    }
    Ok(true)
}

fn holds_for(compare: &Compare, numbers: Numbers, value: &[u8]) -> bool {
    // An operand of another target counts as 0, or as empty.
    let (number, bytes): (i64, &[u8]) = match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => (*number, &[]),
        (CompareTarget::Value, Some(TargetUnion::Value(bytes))) => (0, bytes),
        _ => (0, &[]),
    };

    let order = match compare.target() {
        CompareTarget::Version => numbers.puts.cast_signed().cmp(&number),
        CompareTarget::Create => numbers.created.signed().cmp(&number),
        CompareTarget::Mod => numbers.revision.signed().cmp(&number),
        CompareTarget::Lease => numbers.lease.cmp(&number),
        CompareTarget::Value => value.cmp(bytes),
    };
    match compare.result() {
        CompareResult::Equal => order.is_eq(),
        CompareResult::NotEqual => order.is_ne(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
    }
}

fn put(
    store: &mut Store,
    revision: Revision,
    put: &PutRequest,
    kept_value: Option<&Bytes>,
    budget: &mut Budget,
) -> PutResponse {
    let value = kept_value.unwrap_or(&put.value);
    let lease = if put.ignore_lease { store.get(&put.key).map_or(0, Version::lease) } else { put.lease };

    let old = store.put_at(revision, &put.key, value, lease).filter(|_| put.prev_kv);
    PutResponse {
        header: ResponseHeader::at(revision.signed()),
        prev_kv: old.and_then(|old| shown(store, &old, budget)),
    }
}

fn delete(
    store: &mut Store,
    revision: Revision,
    delete: &DeleteRangeRequest,
    budget: &mut Budget,
) -> DeleteRangeResponse {
    let span = Span::of(&delete.key, &delete.range_end);
    let deleted: Vec<Version> = store.slots(&span).filter_map(|slot| slot.at(revision)).cloned().collect();
    for version in &deleted {
        store.delete_at(revision, version.key());
    }

    DeleteRangeResponse {
        header: ResponseHeader::at(store.revision().signed()),
        deleted: deleted.len() as i64,
        prev_kvs: deleted
            .iter()
            .take_while(|_| delete.prev_kv)
            .map_while(|old| shown(store, old, budget))
            .collect(),
    }
}

/// A previous version for the answer, if it fits into the budget.
fn shown(store: &Store, old: &Version, budget: &mut Budget) -> Option<KeyValue> {
    (budget.takes(1, 0) && budget.holds(store, old, false)).then(|| budget.show(store, old, false))
}
