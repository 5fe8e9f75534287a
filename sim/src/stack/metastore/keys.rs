//! The keys and leases of the model etcd. It knows what elections and external mode ask for, and panics at anything else.

use crate::stack::SECOND;
use bytes::Bytes;
use quorate_proto::etcd::{
    Compare, DeleteRangeResponse, Event, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
    compare::{CompareResult, TargetUnion},
    event::EventType,
    request_op::Request,
    response_op::Response,
};
use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Included},
};

struct Lease {
    seconds: i64,
    /// In true nanoseconds.
    ends_at: u64,
}

#[derive(Default)]
pub(super) struct Keys {
    keys: BTreeMap<Bytes, KeyValue>,
    revision: i64,
    leases: BTreeMap<i64, Lease>,
    last_lease: i64,
    /// The changes of keys with leases. No others are watched.
    events: Vec<Event>,
}

impl Keys {
    fn within(&self, key: &Bytes, end: &Bytes) -> impl Iterator<Item = &KeyValue> {
        let end = if end.is_empty() { Included(key) } else { Excluded(end) };
        self.keys.range::<Bytes, _>((Included(key), end)).map(|(_, item)| item)
    }

    pub(super) fn range(&self, request: &RangeRequest) -> RangeResponse {
        let mut found = self.within(&request.key, &request.range_end);
        let limit = if request.limit > 0 { request.limit as usize } else { usize::MAX };

        let mut kvs = Vec::from_iter(found.by_ref().take(limit).cloned());
        if request.keys_only {
            kvs.iter_mut().for_each(|item| item.value.clear());
        }
        RangeResponse { kvs, more: found.next().is_some(), ..Default::default() }
    }

    fn holds(&self, compare: &Compare) -> bool {
        assert_eq!(compare.result(), CompareResult::Equal);
        let item = self.keys.get(&compare.key);

        match &compare.target_union {
            Some(TargetUnion::Value(value)) => item.is_some_and(|item| item.value == value),
            Some(TargetUnion::CreateRevision(revision)) => {
                item.map_or(0, |item| item.create_revision) == *revision
            }
            Some(TargetUnion::ModRevision(revision)) => item.map_or(0, |item| item.mod_revision) == *revision,
            other => unreachable!("nobody compares {other:?}"),
        }
    }

    /// `None`: it names a lease that has ended.
    pub(super) fn transact(&mut self, transaction: &TxnRequest) -> Option<TxnResponse> {
        let lacks_lease = transaction.has(&|operation| {
            matches!(operation, Request::RequestPut(put) if put.lease != 0 && !self.leases.contains_key(&put.lease))
        });
        if lacks_lease {
            return None;
        }

        self.revision += 1;
        Some(self.apply(transaction))
    }

    fn apply(&mut self, transaction: &TxnRequest) -> TxnResponse {
        let succeeded = transaction.compare.iter().all(|compare| self.holds(compare));
        let mut responses = Vec::new();

        for operation in if succeeded { &transaction.success } else { &transaction.failure } {
            let response = match operation.request.as_ref().expect("no operation is empty") {
                Request::RequestRange(range) => Response::ResponseRange(self.range(range)),
                Request::RequestTxn(nested) => Response::ResponseTxn(self.apply(nested)),
                Request::RequestPut(put) => {
                    self.put(put.clone());
                    Response::ResponsePut(PutResponse::default())
                }
                Request::RequestDeleteRange(range) => {
                    self.delete(self.within(&range.key, &range.range_end).cloned().collect());
                    Response::ResponseDeleteRange(DeleteRangeResponse::default())
                }
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        TxnResponse { header: ResponseHeader::at(self.revision), succeeded, responses }
    }

    fn put(&mut self, PutRequest { key, value, lease, ignore_value, .. }: PutRequest) {
        assert!(!ignore_value, "nobody deposes a leader");
        let create_revision = self.keys.get(&key).map_or(self.revision, |old| old.create_revision);
        let item = KeyValue { key, value, lease, create_revision, mod_revision: self.revision, version: 1 };

        self.tell(EventType::Put, &item);
        self.keys.insert(item.key.clone(), item);
    }

    fn delete(&mut self, items: Vec<KeyValue>) {
        for item in items {
            self.tell(EventType::Delete, &item);
            self.keys.remove(&item.key);
        }
    }

    fn tell(&mut self, kind: EventType, item: &KeyValue) {
        if item.lease != 0 {
            let kv = Some(KeyValue { mod_revision: self.revision, ..item.clone() });
            self.events.push(Event { r#type: kind.into(), kv, prev_kv: None });
        }
    }

    /// The changes of a key, from a revision on.
    pub(super) fn events(&self, key: &Bytes, from: i64) -> Vec<Event> {
        let is_meant = |item: &KeyValue| item.key == key && item.mod_revision >= from;
        self.events.iter().filter(|event| event.kv.as_ref().is_some_and(is_meant)).cloned().collect()
    }

    pub(super) fn grant(&mut self, seconds: i64, now: u64) -> i64 {
        self.last_lease += 1;
        self.leases.insert(self.last_lease, Lease { seconds, ends_at: 0 });
        self.renew(self.last_lease, now);
        self.last_lease
    }

    /// Returns the seconds of the lease; 0 if it has ended.
    pub(super) fn renew(&mut self, id: i64, now: u64) -> i64 {
        let Some(lease) = self.leases.get_mut(&id) else { return 0 };
        lease.ends_at = lease.ends_at.max(now + lease.seconds.unsigned_abs() * SECOND);
        lease.seconds
    }

    /// A new leader gives each lease its whole time.
    pub(super) fn renew_all(&mut self, elected_at: u64) {
        for id in 1..=self.last_lease {
            self.renew(id, elected_at);
        }
    }

    pub(super) fn revoke(&mut self, id: i64) {
        self.leases.remove(&id);
        self.revision += 1;
        self.delete(self.keys.values().filter(|item| item.lease == id).cloned().collect());
    }

    pub(super) fn expire(&mut self, now: u64) {
        while let Some((&id, _)) = self.leases.iter().find(|(_, lease)| lease.ends_at <= now) {
            self.revoke(id);
        }
    }
}
