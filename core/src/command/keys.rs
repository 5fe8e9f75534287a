//! Checks the calls of etcd's API, as far as that needs no state.

use super::{
    LogCommand,
    field::{Checked, at_most},
};
use crate::{
    key_error::KeyError,
    limits::{
        BATCHED_PUTS, FRAME_PREFIX, KEY_LEASE_TTL, MEMBER_NAME_BYTES, RENEWED_LEASES, TXN_DEPTH,
        TXN_OPERATIONS,
    },
    refuse::invalid,
};
use bytes::Bytes;
use pb::keys_request::Call;
use quorate_proto::{
    etcd::{
        DeleteRangeRequest, RequestOp, TxnRequest, UNBOUNDED,
        compare::{CompareResult, CompareTarget},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
    },
    v1 as pb, v2,
    wire::Wire as _,
};

/// The command for a call; `None` if it only reads.
pub(super) fn command(request: &pb::KeysRequest) -> Checked<Option<LogCommand>> {
    let writes = !request.only_reads();
    check(request, writes)?;
    Ok(writes.then(|| LogCommand::Keys { request: Box::new(request.clone()), once: false }))
}

/// The command for a call with a request id.
pub(super) fn once(request: &pb::ChangeKeysRequest) -> Checked<LogCommand> {
    let request = request.change.clone().unwrap_or_default();
    check(&request, true)?;
    Ok(LogCommand::Keys { request: Box::new(request), once: true })
}

/// Checks a call. `writes`: the call goes through the log.
pub(crate) fn check(request: &pb::KeysRequest, writes: bool) -> Checked<()> {
    match &request.call {
        None => Err(invalid("call is missing: there is nothing asked".to_owned())),
        Some(Call::Txn(txn)) => {
            Checker { writes, left: TXN_OPERATIONS.0 as usize }.txn(txn, 0)?;

            let twice = |txn: &TxnRequest| {
                [&txn.success, &txn.failure].iter().any(|it| it.len() > 1 && has_duplicate(it))
            };
            let nested = txn.has(&|it| matches!(it, Request::RequestTxn(nested) if twice(nested)));
            refuse_if(twice(txn) || nested, KeyError::DuplicateKey)
        }
        Some(Call::Grant(grant)) => refuse_if(grant.ttl > KEY_LEASE_TTL.1, KeyError::LeaseTooLong),
        Some(Call::TimeToLive(_)) if writes => {
            Err(invalid("time_to_live is no change: ask without a request id".to_owned()))
        }
        Some(Call::Limits(limits)) if limits.txn_operations > TXN_OPERATIONS.0 => Err(invalid(format!(
            "txn_operations is {}: {} is the limit",
            limits.txn_operations, TXN_OPERATIONS.0
        ))),
        Some(Call::Name(name)) if name.encoded_len() > MEMBER_NAME_BYTES => Err(invalid(format!(
            "name and client_urls have {} bytes: {MEMBER_NAME_BYTES} is the limit",
            name.encoded_len()
        ))),
        Some(Call::Imported(keys)) => imported(keys),
        Some(Call::Renew(renew)) => at_most("ids", &renew.ids, RENEWED_LEASES),
        Some(_) => Ok(()),
    }
}

pub(crate) fn check_batch(batch: &v2::PutBatch) -> Checked<()> {
    if batch.puts.is_empty() {
        return Err(invalid("puts is empty: a batch has at least one".to_owned()));
    }
    at_most("puts", &batch.puts, BATCHED_PUTS)?;
    batch.puts.iter().try_for_each(|put| key(&put.key, true))
}

fn refuse_if(wrong: bool, error: KeyError) -> Checked<()> {
    if wrong { Err(error.into()) } else { Ok(()) }
}

/// Checks a key. No call that writes may name a key of the system store.
fn key(key: &Bytes, writes: bool) -> Checked<()> {
    refuse_if(key.is_empty(), KeyError::EmptyKey)?;
    refuse_if(writes && key.starts_with(FRAME_PREFIX), KeyError::Records)
}

fn imported(keys: &pb::ImportedKeys) -> Checked<()> {
    /// The highest revision of an import: half of the range is left for later changes.
    const HIGHEST: i64 = i64::MAX / 2;

    at_most("items", &keys.items, TXN_OPERATIONS.0 as usize)?;
    if !(1..=HIGHEST).contains(&keys.revision) {
        return Err(invalid(format!("revision is {}: it must be 1 to {HIGHEST}", keys.revision)));
    }

    for item in &keys.items {
        key(&item.key, true)?;
        let revisions = [item.version.min(1), item.create_revision, item.mod_revision, keys.revision];
        if item.version < 0 || !revisions.is_sorted() {
            let version = item.version;
            let revisions = &revisions[1..];
            return Err(invalid(format!(
                "an item of version {version} has create_revision, mod_revision and revision {revisions:?}: they must be positive, and in this order"
            )));
        }
    }
    Ok(())
}

/// Walks a transaction with all that is nested in it.
struct Checker {
    writes: bool,
    /// How many more comparisons and operations there may be, in all branches together.
    left: usize,
}

impl Checker {
    fn txn(&mut self, txn: &TxnRequest, depth: usize) -> Checked<()> {
        // Checking and encoding look at an operation once for each transaction that it is in.
        let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len()) * (depth + 1);
        refuse_if(depth > TXN_DEPTH || count > self.left, KeyError::TooManyOperations)?;
        self.left -= count;

        for compare in &txn.compare {
            key(&compare.key, self.writes)?;
            if CompareResult::try_from(compare.result).is_err()
                || CompareTarget::try_from(compare.target).is_err()
            {
                let result = compare.result;
                let target = compare.target;
                return Err(invalid(format!(
                    "compare has result {result} and target {target}: they must be 0 to 3, and 0 to 4"
                )));
            }
        }

        txn.success.iter().chain(&txn.failure).try_for_each(|operation| self.operation(operation, depth))
    }

    fn operation(&mut self, operation: &RequestOp, depth: usize) -> Checked<()> {
        match &operation.request {
            Some(Request::RequestRange(range)) => {
                key(&range.key, self.writes)?;
                let known = SortOrder::try_from(range.sort_order).is_ok()
                    && SortTarget::try_from(range.sort_target).is_ok();
                refuse_if(!known, KeyError::InvalidSort)
            }
            Some(Request::RequestPut(put)) => {
                key(&put.key, true)?;
                refuse_if(put.ignore_value && !put.value.is_empty(), KeyError::ValueProvided)?;
                refuse_if(put.ignore_lease && put.lease != 0, KeyError::LeaseProvided)
            }
            Some(Request::RequestDeleteRange(delete)) => key(&delete.key, true),
            Some(Request::RequestTxn(nested)) => self.txn(nested, depth + 1),
            None => Err(KeyError::KeyNotFound.into()),
        }
    }
}

/// What the operations of a branch may write, each with the position of its operation in the branch.
#[derive(Default)]
struct Writes<'a> {
    puts: Vec<(&'a Bytes, usize)>,
    deletes: Vec<(&'a DeleteRangeRequest, usize)>,
}

impl<'a> Writes<'a> {
    fn add(&mut self, operation: &'a RequestOp, place: usize) {
        match &operation.request {
            Some(Request::RequestPut(put)) => self.puts.push((&put.key, place)),
            Some(Request::RequestDeleteRange(delete)) => self.deletes.push((delete, place)),
            Some(Request::RequestTxn(txn)) => {
                txn.success.iter().chain(&txn.failure).for_each(|it| self.add(it, place));
            }
            Some(Request::RequestRange(_)) | None => {}
        }
    }
}

/// Whether one operation may put a key that another one puts or deletes: a key has at most one version in each revision.
fn has_duplicate(branch: &[RequestOp]) -> bool {
    let mut writes = Writes::default();
    branch.iter().enumerate().for_each(|(place, operation)| writes.add(operation, place));
    let Writes { mut puts, deletes } = writes;
    puts.sort_unstable();

    // The positions at which the sorted puts change from one operation to another.
    let boundaries: Vec<_> = (1..puts.len()).filter(|at| puts[at - 1].1 != puts[*at].1).collect();
    let deletes_a_put = |(delete, place): &(&DeleteRangeRequest, usize)| {
        // Only the first put at or after the range's start that belongs to another operation needs a look.
        let first = puts.partition_point(|put| *put.0 < delete.key);
        let after_boundary = || puts.get(*boundaries.get(boundaries.partition_point(|at| *at <= first))?);
        let other = puts.get(first).filter(|put| put.1 != *place).or_else(after_boundary);
        other.is_some_and(|(key, _)| match &delete.range_end {
            end if end.is_empty() => **key == delete.key,
            end => *end == UNBOUNDED || *key < end,
        })
    };

    puts.windows(2).any(|two| two[0].0 == two[1].0 && two[0].1 != two[1].1)
        || deletes.iter().any(deletes_a_put)
}
