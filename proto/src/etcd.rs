//! The messages of etcd's v3 API, and short ways to make the usual ones.

pub use crate::generated::{authpb::*, etcdserverpb::*, mvccpb::*, v3electionpb::*, v3lockpb::*};

use crate::v1::{self as pb, keys_reply::Answer, keys_request::Call};
use bytes::Bytes;
use compare::{CompareResult, CompareTarget, TargetUnion};
use request_op::Request;
use response_op::Response;

/// As the start of a range, the first of all keys; as its end, no end.
pub const UNBOUNDED: Bytes = Bytes::from_static(b"\0");

/// The end of the range of all keys with this prefix.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|byte| *byte != u8::MAX) else { return UNBOUNDED };
    [&prefix[..last], &[prefix[last] + 1]].concat().into()
}

impl ResponseHeader {
    /// A header with only a revision.
    #[must_use]
    pub fn at(revision: i64) -> Option<Self> {
        Some(Self { revision, ..Self::default() })
    }
}

impl RangeRequest {
    /// Reads one key.
    pub fn of(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), ..Self::default() }
    }

    /// Reads all keys with a prefix.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let prefix = prefix.into();
        let range_end = prefix_end(&prefix);
        Self { range_end, ..Self::of(if prefix.is_empty() { UNBOUNDED } else { prefix }) }
    }

    /// Reads the holder of a lock, or the leader of an election: the oldest key under its name.
    #[must_use]
    pub fn holder(name: &[u8]) -> Self {
        Self {
            sort_target: range_request::SortTarget::Create.into(),
            limit: 1,
            ..Self::prefix([name, b"/"].concat())
        }
    }
}

impl PutRequest {
    /// Sets a key, without a lease.
    pub fn of(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: value.into(), ..Self::default() }
    }
}

impl DeleteRangeRequest {
    /// Deletes one key.
    pub fn of(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), ..Self::default() }
    }
}

impl Compare {
    /// Compares one key.
    pub fn of(key: impl Into<Bytes>, result: CompareResult, with: TargetUnion) -> Self {
        let target = match with {
            TargetUnion::Version(_) => CompareTarget::Version,
            TargetUnion::CreateRevision(_) => CompareTarget::Create,
            TargetUnion::ModRevision(_) => CompareTarget::Mod,
            TargetUnion::Value(_) => CompareTarget::Value,
            TargetUnion::Lease(_) => CompareTarget::Lease,
        };

        let result = result.into();
        let target = target.into();
        Self { result, target, key: key.into(), range_end: Bytes::new(), target_union: Some(with) }
    }

    /// Holds if the key was created at this revision; 0: if there is no such key.
    pub fn created(key: impl Into<Bytes>, revision: i64) -> Self {
        Self::of(key, CompareResult::Equal, TargetUnion::CreateRevision(revision))
    }
}

impl TxnRequest {
    /// One operation, without a condition.
    pub fn of(operation: impl Into<RequestOp>) -> Self {
        Self { success: vec![operation.into()], ..Self::default() }
    }

    /// Sets a key if it was last changed at this revision, and reads it otherwise: what Kubernetes does.
    #[must_use]
    pub fn update(put: PutRequest, revision: i64) -> Self {
        let compare = Compare::of(put.key.clone(), CompareResult::Equal, TargetUnion::ModRevision(revision));
        Self {
            compare: vec![compare],
            failure: vec![RangeRequest::of(put.key.clone()).into()],
            ..Self::of(put)
        }
    }

    /// Whether `holds` is true of any operation in either branch, at any depth.
    pub fn has(&self, holds: &impl Fn(&Request) -> bool) -> bool {
        let mut operations = self.success.iter().chain(&self.failure).filter_map(|it| it.request.as_ref());
        operations.any(|it| holds(it) || matches!(it, Request::RequestTxn(nested) if nested.has(holds)))
    }
}

impl TxnResponse {
    /// The first key that the transaction's last operation has read.
    #[must_use]
    pub fn found(&self) -> Option<&KeyValue> {
        let Some(Response::ResponseRange(range)) = &self.responses.last()?.response else { return None };
        range.kvs.first()
    }
}

macro_rules! wraps {
    ($outer:ty, $field:ident: $($variant:path => $inner:ty),* $(,)?) => {$(
        impl From<$inner> for $outer {
            fn from(inner: $inner) -> Self {
                Self { $field: Some($variant(inner)) }
            }
        }
    )*};
}

wraps! { RequestOp, request:
    Request::RequestRange => RangeRequest,
    Request::RequestPut => PutRequest,
    Request::RequestDeleteRange => DeleteRangeRequest,
    Request::RequestTxn => TxnRequest,
}

wraps! { WatchRequest, request_union:
    watch_request::RequestUnion::CreateRequest => WatchCreateRequest,
    watch_request::RequestUnion::CancelRequest => WatchCancelRequest,
    watch_request::RequestUnion::ProgressRequest => WatchProgressRequest,
}

wraps! { pb::KeysRequest, call:
    Call::Txn => TxnRequest,
    Call::Compact => CompactionRequest,
    Call::Grant => LeaseGrantRequest,
    Call::Revoke => LeaseRevokeRequest,
    Call::KeepAlive => LeaseKeepAliveRequest,
    Call::TimeToLive => LeaseTimeToLiveRequest,
    Call::Limits => pb::KeyLimits,
    Call::Name => pb::MemberName,
    Call::Imported => pb::ImportedKeys,
    Call::Renew => pb::RenewLeases,
}

impl pb::KeysRequest {
    /// Whether the request changes nothing, whatever its comparisons say.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        match &self.call {
            Some(Call::Txn(txn)) => {
                !txn.has(&|it| matches!(it, Request::RequestPut(_) | Request::RequestDeleteRange(_)))
            }
            call => matches!(call, Some(Call::TimeToLive(_))),
        }
    }

    /// Whether any master may answer from its own state: the request only reads ranges, and each of them allows that.
    #[must_use]
    pub fn is_serializable(&self) -> bool {
        let Some(Call::Txn(txn)) = &self.call else { return false };
        let allows = |it: &Request| matches!(it, Request::RequestRange(range) if range.serializable);
        txn.has(&allows) && !txn.has(&|it| !allows(it))
    }

    /// Whether the request renews leases.
    #[must_use]
    pub const fn is_keep_alive(&self) -> bool {
        matches!(self.call, Some(Call::KeepAlive(_) | Call::Renew(_)))
    }

    /// Wraps the call as a change with a request id, so that it is applied once.
    #[must_use]
    pub const fn once(self) -> pb::ChangeKeysRequest {
        pb::ChangeKeysRequest { request_id: None, change: Some(self) }
    }
}

impl pb::ClientRequest {
    /// Whether this is a write of an import, which may be as large as a call of etcd's API.
    #[doc(hidden)]
    #[must_use]
    pub fn imports_keys(&self) -> bool {
        let Some(pb::client_request::Body::ChangeKeys(request)) = &self.body else { return false };
        matches!(request.change, Some(pb::KeysRequest { call: Some(Call::Imported(_)) }))
    }
}

impl pb::KeysReply {
    /// The answer to a transaction; empty for other calls.
    #[must_use]
    pub fn into_txn(self) -> TxnResponse {
        if let Some(Answer::Txn(txn)) = self.answer { txn } else { TxnResponse::default() }
    }

    /// The answer about a lease; empty for other calls.
    #[must_use]
    pub fn into_lease(self) -> LeaseTimeToLiveResponse {
        if let Some(Answer::Lease(lease)) = self.answer { lease } else { LeaseTimeToLiveResponse::default() }
    }
}
