//! Requests about the users' keys, and the calls of etcd's API.

use super::{Kind, Request, Variant};
use etcd::compare::{CompareResult, TargetUnion};
use pb::{compare_and_set_request::Expected, key_limits::History, keys_request::Call};
use quorate_proto::{etcd, v1 as pb};

#[rustfmt::skip]
pub(super) const KINDS: &[Kind] = &[
    ("put", |_, it| pb::PutRequest { request_id: None, key: it.name().into(), value: it.name().into() }.into()),
    ("delete", |_, it| pb::DeleteRequest { request_id: None, key: it.name().into() }.into()),
    ("compare-and-set", |_, it| {
        let expected = Some(it.among([Expected::Absent(true), Expected::ModRevision(2), Expected::Value("a".into())]));
        pb::CompareAndSetRequest { request_id: None, key: it.name().into(), expected, new_value: "v".into() }.into()
    }),
    ("list", |_, it| pb::ListRequest { limit: it.number(3) as u32, ..Default::default() }.into()),

    ("txn", |_, it| call(Call::Txn(etcd::TxnRequest::of(operation(it))))),
    ("txn-once", |_, it| {
        pb::ChangeKeysRequest { request_id: None, change: Some(etcd::TxnRequest::of(operation(it)).into()) }.into()
    }),
    ("txn-if", |_, it| call(Call::Txn(conditional(it)))),
    ("txn-nested", |_, it| call(Call::Txn(etcd::TxnRequest::of(conditional(it))))),
    ("compact", |_, it| call(Call::Compact(etcd::CompactionRequest { revision: 2 + it.number(8) as i64, physical: it.flag() }))),
    ("grant-lease", |_, it| call(Call::Grant(etcd::LeaseGrantRequest { id: lease(it), ttl: it.among([2, 60]) }))),
    ("revoke-lease", |_, it| call(Call::Revoke(etcd::LeaseRevokeRequest { id: lease(it) }))),
    ("keep-lease", |_, it| call(Call::KeepAlive(etcd::LeaseKeepAliveRequest { id: lease(it) }))),
    ("renew-leases", |_, it| call(Call::Renew(pb::RenewLeases { ids: vec![lease(it), lease(it)] }))),
    ("read-lease", |_, it| call(Call::TimeToLive(etcd::LeaseTimeToLiveRequest { id: lease(it), keys: it.flag() }))),
    ("limit-keys", |_, it| {
        let history = Some(it.among([History::AgeMs(1_000), History::Revisions(1), History::Everything(true)]));
        call(Call::Limits(pb::KeyLimits { history, quota_bytes: it.among([0, 100]), txn_operations: it.number(3) as u32 }))
    }),
    ("quota-alarm", |_, it| call(Call::QuotaAlarm(it.flag()))),
    ("name-member", |_, it| call(Call::Name(pb::MemberName { node: it.node(), name: it.name(), ..Default::default() }))),
    ("import", |_, it| {
        let item = etcd::KeyValue { key: it.name().into(), create_revision: 2, mod_revision: 3, version: 2, ..Default::default() };
        call(Call::Imported(pb::ImportedKeys { after: it.among([0, 4]), revision: 4, items: vec![item] }))
    }),
];

fn call(call: Call) -> Request {
    pb::KeysRequest { call: Some(call) }.into()
}

/// The id of a lease. With 0, the state chooses one, or a key has none.
fn lease(variant: &mut Variant) -> i64 {
    variant.among([1, 2, 0])
}

fn operation(variant: &mut Variant) -> etcd::RequestOp {
    let kind = variant.number(3);
    let key = variant.name();
    let range_end = variant.among(["", "c"]).into();
    let prev_kv = variant.flag();

    match kind {
        0 => etcd::PutRequest { prev_kv, lease: variant.number(3) as i64, ..etcd::PutRequest::of(key, "v") }
            .into(),
        1 => etcd::DeleteRangeRequest { key: key.into(), range_end, prev_kv }.into(),
        _ => etcd::RangeRequest {
            range_end,
            revision: variant.number(4) as i64,
            limit: variant.number(2) as i64,
            sort_order: variant.number(3) as i32,
            sort_target: variant.number(5) as i32,
            ..etcd::RangeRequest::of(key)
        }
        .into(),
    }
}

fn conditional(variant: &mut Variant) -> etcd::TxnRequest {
    let test = variant.among([
        CompareResult::Equal,
        CompareResult::Greater,
        CompareResult::Less,
        CompareResult::NotEqual,
    ]);
    let operand = variant.among([
        TargetUnion::Version(0),
        TargetUnion::CreateRevision(2),
        TargetUnion::ModRevision(3),
        TargetUnion::Value("v".into()),
        TargetUnion::Lease(1),
    ]);

    etcd::TxnRequest {
        compare: vec![etcd::Compare::of(variant.name(), test, operand)],
        success: vec![operation(variant)],
        failure: vec![operation(variant)],
    }
}
