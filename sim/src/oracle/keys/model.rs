//! etcd's store in its plainest form: a map, and a list of all events. It shares no code with the real one.

use bytes::Bytes;
use quorate_core::key_error::KeyError;
use quorate_proto::etcd::{
    Compare, DeleteRangeResponse, Event, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
    compare::{CompareResult, TargetUnion},
    event::EventType,
    range_request::{SortOrder, SortTarget},
    request_op::Request,
    response_op::Response,
};
use std::collections::BTreeMap;

pub(in crate::oracle) fn within(key: &Bytes, start: &Bytes, end: &Bytes) -> bool {
    if end.is_empty() { key == start } else { key >= start && (end[..] == [0] || key < end) }
}

pub(in crate::oracle) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |it| it.mod_revision)
}

#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct Model {
    pub(super) keys: BTreeMap<Bytes, KeyValue>,
    pub(in crate::oracle) events: Vec<Event>,
    pub(super) revision: i64,
    pub(super) compacted: i64,
    /// The compacted revision at the last defragmentation. Up to it, events may have lost their previous values.
    pub(in crate::oracle) defragmented: i64,
    /// For each lease its time to live in seconds, and its end in cluster time.
    pub(super) leases: BTreeMap<i64, (i64, u64)>,
}

impl Model {
    /// As it was at a revision.
    pub(super) fn at(&self, revision: i64) -> Self {
        let mut old = Self { revision, ..self.clone() };
        while let Some(event) = old.events.pop_if(|event| revision_of(event) > revision) {
            old.keys.remove(&event.kv.unwrap_or_default().key);
            old.keys.extend(event.prev_kv.map(|it| (it.key.clone(), it)));
        }
        old
    }

    pub(super) fn put(&mut self, revision: i64, put: &PutRequest) -> Option<KeyValue> {
        let old = self
            .keys
            .get(&put.key)
            .cloned()
            .unwrap_or(KeyValue { create_revision: revision, ..Default::default() });
        let new = KeyValue {
            key: put.key.clone(),
            value: if put.ignore_value { old.value } else { put.value.clone() },
            lease: if put.ignore_lease { old.lease } else { put.lease },
            create_revision: old.create_revision,
            mod_revision: revision,
            version: old.version + 1,
        };
        let prev_kv = self.keys.insert(put.key.clone(), new.clone());
        self.events.push(Event { r#type: EventType::Put.into(), kv: Some(new), prev_kv: prev_kv.clone() });
        self.revision = revision;
        prev_kv
    }

    pub(super) fn delete(&mut self, revision: i64, which: impl Fn(&KeyValue) -> bool) -> Vec<KeyValue> {
        let deleted: Vec<_> = self.keys.extract_if(.., |_, it| which(it)).map(|(_, it)| it).collect();
        for old in &deleted {
            let kv = Some(KeyValue { key: old.key.clone(), mod_revision: revision, ..Default::default() });
            self.events.push(Event { r#type: EventType::Delete.into(), kv, prev_kv: Some(old.clone()) });
            self.revision = revision;
        }
        deleted
    }

    pub(super) fn revoke(&mut self, lease: i64) -> Result<(), KeyError> {
        self.leases.remove(&lease).ok_or(KeyError::LeaseNotFound)?;
        self.delete(self.revision + 1, |it| it.lease == lease);
        Ok(())
    }

    pub(super) fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResponse, KeyError> {
        let before = self.clone();
        self.branch(&before, txn).inspect_err(|_| *self = before)
    }

    fn branch(&mut self, before: &Self, txn: &TxnRequest) -> Result<TxnResponse, KeyError> {
        let succeeded = txn.compare.iter().all(|compare| before.holds(compare));
        let operations = if succeeded { &txn.success } else { &txn.failure };
        let operations = operations.iter().filter_map(|it| it.request.as_ref());
        let responses: Result<_, _> =
            operations.map(|it| Ok(ResponseOp { response: Some(self.run(before, it)?) })).collect();
        Ok(TxnResponse { header: ResponseHeader::at(0), succeeded, responses: responses? })
    }

    fn run(&mut self, before: &Self, operation: &Request) -> Result<Response, KeyError> {
        let next = before.revision + 1;
        Ok(match operation {
            Request::RequestRange(range) => {
                let found = match range.revision {
                    ..=0 => self.range(range),
                    revision if revision >= next => return Err(KeyError::FutureRevision),
                    revision if revision < self.compacted => return Err(KeyError::Compacted),
                    revision => self.at(revision).range(range),
                };
                Response::ResponseRange(RangeResponse { header: ResponseHeader::at(self.revision), ..found })
            }
            Request::RequestPut(put) if put.lease != 0 && !self.leases.contains_key(&put.lease) => {
                return Err(KeyError::LeaseNotFound);
            }
            Request::RequestPut(put)
                if (put.ignore_value || put.ignore_lease) && !self.keys.contains_key(&put.key) =>
            {
                return Err(KeyError::KeyNotFound);
            }
            Request::RequestPut(put) => {
                let prev_kv = self.put(next, put).filter(|_| put.prev_kv);
                Response::ResponsePut(PutResponse { header: ResponseHeader::at(next), prev_kv })
            }
            Request::RequestDeleteRange(delete) => {
                let old = self.delete(next, |it| within(&it.key, &delete.key, &delete.range_end));
                let (header, deleted) = (ResponseHeader::at(self.revision), old.len() as i64);
                Response::ResponseDeleteRange(DeleteRangeResponse {
                    header,
                    deleted,
                    prev_kvs: if delete.prev_kv { old } else { Vec::new() },
                })
            }
            Request::RequestTxn(nested) => Response::ResponseTxn(self.branch(before, nested)?),
        })
    }

    fn all(&self, start: &Bytes, end: &Bytes) -> Vec<KeyValue> {
        self.keys.values().filter(|it| within(&it.key, start, end)).cloned().collect()
    }

    fn holds(&self, compare: &Compare) -> bool {
        let mut all = self.all(&compare.key, &compare.range_end);
        all.resize(all.len().max(1), KeyValue::default());
        all.iter().all(|it| {
            let order = match &compare.target_union {
                Some(TargetUnion::Value(value)) if it.version > 0 => it.value.cmp(value),
                Some(TargetUnion::Version(number)) => it.version.cmp(number),
                Some(TargetUnion::CreateRevision(number)) => it.create_revision.cmp(number),
                Some(TargetUnion::ModRevision(number)) => it.mod_revision.cmp(number),
                Some(TargetUnion::Lease(number)) => it.lease.cmp(number),
                Some(TargetUnion::Value(_)) | None => return false,
            };
            matches!(
                (compare.result(), order as i8),
                (CompareResult::Equal, 0)
                    | (CompareResult::Less, -1)
                    | (CompareResult::Greater, 1)
                    | (CompareResult::NotEqual, -1 | 1)
            )
        })
    }

    fn range(&self, range: &RangeRequest) -> RangeResponse {
        let mut kvs = self.all(&range.key, &range.range_end);
        let count = kvs.len() as i64;
        let or_any = |most| if most > 0 { most } else { i64::MAX };
        kvs.retain(|it| {
            (range.min_mod_revision..=or_any(range.max_mod_revision)).contains(&it.mod_revision)
                && (range.min_create_revision..=or_any(range.max_create_revision))
                    .contains(&it.create_revision)
                && !range.count_only
        });
        let rank = |it: &KeyValue| match range.sort_target() {
            SortTarget::Key => (0, it.key.clone()),
            SortTarget::Value => (0, it.value.clone()),
            SortTarget::Version => (it.version, Bytes::new()),
            SortTarget::Create => (it.create_revision, Bytes::new()),
            SortTarget::Mod => (it.mod_revision, Bytes::new()),
        };
        match range.sort_order() {
            SortOrder::Descend => kvs.sort_by_key(|it| std::cmp::Reverse(rank(it))),
            SortOrder::Ascend | SortOrder::None => kvs.sort_by_key(rank),
        }
        let more = kvs.len() as i64 > or_any(range.limit);
        kvs.truncate(or_any(range.limit) as usize);
        kvs.iter_mut().filter(|_| range.keys_only).for_each(|it| it.value.clear());
        RangeResponse { header: None, kvs, more, count }
    }
}
