//! A history with every call of etcd's API, for the seeds of commands and snapshots.

use quorate_core::{command::LogCommand, level::KEYS_LEVEL, types::Revision};
use quorate_proto::{
    etcd::{
        CompactionRequest, DeleteRangeRequest, KeyValue, LeaseGrantRequest, LeaseKeepAliveRequest,
        LeaseRevokeRequest, PutRequest, RangeRequest, TxnRequest,
    },
    v1 as pb,
};

pub(crate) fn commands() -> Vec<LogCommand> {
    let old =
        KeyValue { key: "a".into(), create_revision: 2, mod_revision: 3, version: 2, ..Default::default() };
    let leased = |key, lease| PutRequest { lease, prev_kv: true, ..PutRequest::of(key, "v") };
    let success =
        vec![leased("b", 1).into(), TxnRequest::of(leased("c", 2)).into(), RangeRequest::prefix("").into()];
    let calls: [pb::KeysRequest; 10] = [
        pb::ImportedKeys { after: 0, revision: 4, items: vec![old] }.into(),
        pb::KeyLimits { quota_bytes: 1_000, ..Default::default() }.into(),
        LeaseGrantRequest { id: 1, ttl: 60 }.into(),
        LeaseGrantRequest { id: 2, ttl: 60 }.into(),
        TxnRequest::update(PutRequest::of("a", "w"), 3).into(),
        TxnRequest { success, ..Default::default() }.into(),
        TxnRequest::of(DeleteRangeRequest::of("a")).into(),
        LeaseKeepAliveRequest { id: 1 }.into(),
        LeaseRevokeRequest { id: 2 }.into(),
        CompactionRequest { revision: 5, physical: false }.into(),
    ];
    let mut all = vec![LogCommand::SetLevel { level: KEYS_LEVEL }];
    all.extend(calls.map(|call| LogCommand::Keys { request: Box::new(call), once: false }));
    all.extend([LogCommand::CompactKeys { revision: Revision(6) }, LogCommand::ExpireKeyLeases]);
    all
}
