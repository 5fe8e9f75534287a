//! A simulated client of etcd's API: registers, sets, transactions, leases, and a lock that fences its writes.

use crate::{
    common::{
        etcd_keys::{FENCED, key_in, number, span},
        fixtures::{CHOSEN_IDS, HOLDER_LUCK},
    },
    plan::EtcdStep,
};
use bytes::Bytes;
use quorate_core::random::Rng;
use quorate_proto::{
    etcd::{
        CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
        LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
        compare::{CompareResult, TargetUnion},
        prefix_end,
    },
    v1::{self as pb, client_request::Body as Ask, key_limits::History, keys_reply::Answer},
};

/// What it remembers.
#[derive(Clone, Debug, Default)]
pub(crate) struct EtcdClient {
    revision: i64,
    lease: i64,
    /// The revision of its key, if that has held the lock.
    token: Option<i64>,
    /// The revision at which the key that it read last was changed.
    seen: i64,
}

/// Whether such clients write this key. No others do.
#[cfg(madsim)]
pub(crate) fn writes(key: &[u8]) -> bool {
    ["etcd/", "lock/", "queue/", "external/", "command/", "import/", "/_jobs/", FENCED]
        .iter()
        .any(|own| key.starts_with(own.as_bytes()))
}

fn one_in(draws: &mut Rng, cases: u64) -> bool {
    draws.range(1, cases) == 1
}

impl EtcdClient {
    /// The request for a step. `value` is written nowhere else.
    pub(crate) fn request(&mut self, name: &str, value: &Bytes, step: EtcdStep, luck: u32) -> Option<Ask> {
        let (draws, id) = (&mut Rng::new(luck.into(), 0), self.lease);
        if step == EtcdStep::KeepAlive && luck > HOLDER_LUCK {
            return Some(self.hold_lease((luck - HOLDER_LUCK).into()).into());
        }

        let own = format!("lock/{name}");
        let puts = |count: i64, value: &Bytes| {
            let put = |member| PutRequest {
                // A batch has the puts of several clients, of whose leases some may have ended.
                lease: if id != 0 && member == 5 && luck.is_multiple_of(8) { CHOSEN_IDS } else { id },
                // Puts that ask for nothing can travel as a batch.
                prev_kv: step != EtcdStep::AddMany || !luck.is_multiple_of(2),
                ..PutRequest::of(format!("etcd/2/b{member}"), value.clone())
            };
            TxnRequest {
                success: (0..count).map(|member| put(member).into()).collect(),
                ..Default::default()
            }
        };
        let request: pb::KeysRequest = match step {
            EtcdStep::Read => {
                TxnRequest::of(RangeRequest { serializable: one_in(draws, 4), ..self.range(draws) }).into()
            }
            EtcdStep::Update => {
                TxnRequest::update(PutRequest::of("etcd/0/a", value.clone()), self.seen).into()
            }
            EtcdStep::Transact => self.txn(draws, value, 0).into(),
            EtcdStep::AddMany => puts(number(draws, 90), value).into(),
            EtcdStep::AddLarge => puts(3, &vec![b'.'; 66 * 1024].into()).into(),
            EtcdStep::Compact => CompactionRequest { revision: self.recent(draws), physical: false }.into(),
            EtcdStep::Retain => {
                let history =
                    [None, Some(History::AgeMs(300)), Some(History::Revisions(2))][number(draws, 2) as usize];
                pb::KeyLimits { history, ..Default::default() }.into()
            }
            EtcdStep::KeepAlive if id != 0 && one_in(draws, 3) => {
                pb::RenewLeases { ids: vec![number(draws, CHOSEN_IDS.unsigned_abs()), id] }.into()
            }
            EtcdStep::KeepAlive if id != 0 => LeaseKeepAliveRequest { id }.into(),
            EtcdStep::Grant | EtcdStep::KeepAlive => {
                LeaseGrantRequest { ttl: number(draws, 3), id: (CHOSEN_IDS - number(draws, 6)).max(0) }.into()
            }
            EtcdStep::TimeToLive => LeaseTimeToLiveRequest { id, keys: true }.into(),
            EtcdStep::Revoke => LeaseRevokeRequest { id }.into(),
            EtcdStep::Lock => {
                self.token = None;
                let join = PutRequest { lease: Some(id).filter(|id| *id != 0)?, ..PutRequest::of(own, "") };
                TxnRequest {
                    success: vec![join.into(), RangeRequest::holder(b"lock").into()],
                    ..Default::default()
                }
                .into()
            }
            EtcdStep::WriteFenced => {
                let write = PutRequest::of(FENCED, format!("{:010}", self.token?));
                TxnRequest { compare: vec![Compare::created(own, self.token?)], ..TxnRequest::of(write) }
                    .into()
            }
        };
        Some(if !request.only_reads() && one_in(draws, 4) { request.once().into() } else { request.into() })
    }

    /// Renews its lease, or asks for a new one.
    fn hold_lease(&self, ttl: i64) -> pb::KeysRequest {
        match self.lease {
            0 => LeaseGrantRequest { ttl, id: 0 }.into(),
            id => LeaseKeepAliveRequest { id }.into(),
        }
    }

    /// A revision about its last one: it may be compacted, or still to come.
    fn recent(&self, draws: &mut Rng) -> i64 {
        (self.revision + 2 - number(draws, 8)).max(1)
    }

    fn range(&self, draws: &mut Rng) -> RangeRequest {
        let ((key, range_end), sorted) = (span(draws), i64::from(one_in(draws, 3)));
        let [revision, min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] =
            [3, 9, 9, 9, 9].map(|cases| if one_in(draws, cases) { self.recent(draws) } else { 0 });
        RangeRequest {
            key,
            range_end,
            revision,
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
            limit: number(draws, 3),
            sort_order: (sorted * number(draws, 2)) as i32,
            sort_target: (sorted * number(draws, 4)) as i32,
            keys_only: one_in(draws, 5),
            count_only: one_in(draws, 8),
            serializable: false,
        }
    }

    /// At each depth it writes another group of keys, so that none is written twice.
    fn txn(&self, draws: &mut Rng, value: &Bytes, depth: i64) -> TxnRequest {
        let compare = (0..number(draws, 2)).map(|_| self.compare(draws, value)).collect();
        let [success, failure] = [(); 2].map(|()| {
            let mut branch = Vec::new();
            branch.extend(one_in(draws, 6).then(|| self.range(draws).into()));
            branch.extend((!one_in(draws, 5)).then(|| self.write(draws, value, depth)));
            branch.extend((depth < 2 && !one_in(draws, 3)).then(|| self.txn(draws, value, depth + 1).into()));
            branch.extend(one_in(draws, 6).then(|| self.range(draws).into()));
            branch
        });
        TxnRequest { compare, success, failure }
    }

    fn compare(&self, draws: &mut Rng, value: &Bytes) -> Compare {
        let with = match number(draws, 4) {
            0 => TargetUnion::Version(number(draws, 2)),
            1 => TargetUnion::CreateRevision(self.recent(draws) * number(draws, 1)),
            2 => TargetUnion::ModRevision(self.recent(draws)),
            3 => TargetUnion::Lease(self.lease),
            _ => TargetUnion::Value(value.clone()),
        };
        let ((key, range_end), result) = (span(draws), CompareResult::try_from(number(draws, 3) as i32));
        Compare { range_end, ..Compare::of(key, result.unwrap_or_default(), with) }
    }

    fn write(&self, draws: &mut Rng, value: &Bytes, group: i64) -> RequestOp {
        let (key, prev_kv) = (key_in(draws, group), one_in(draws, 2));
        let put = PutRequest { prev_kv, ..PutRequest::of(key.clone(), value.clone()) };
        match number(draws, 13) {
            0 | 1 => DeleteRangeRequest { key, range_end: Bytes::new(), prev_kv }.into(),
            2 | 3 => DeleteRangeRequest { range_end: prefix_end(&key), key, prev_kv }.into(),
            4 => PutRequest { ignore_value: true, value: Bytes::new(), ..put }.into(),
            5 => PutRequest { ignore_lease: true, ..put }.into(),
            6..9 => PutRequest { lease: self.lease, ..put }.into(),
            _ => put.into(),
        }
    }

    pub(crate) fn learn(&mut self, name: &str, step: EtcdStep, reply: &pb::KeysReply) {
        self.revision = reply.revision;
        match (step, &reply.answer) {
            (_, Some(Answer::Lease(lease))) => self.lease = if lease.granted_ttl > 0 { lease.id } else { 0 },
            (_, Some(Answer::Renewed(renewed))) if renewed.ttls.last() == Some(&0) => self.lease = 0,
            (EtcdStep::Update, Some(Answer::Txn(done))) if done.succeeded => self.seen = reply.revision,
            (EtcdStep::Update, Some(Answer::Txn(done))) => {
                self.seen = done.found().map_or(0, |it| it.mod_revision);
            }
            (EtcdStep::Lock, Some(Answer::Txn(done))) => {
                self.token =
                    done.found().filter(|it| it.key == format!("lock/{name}")).map(|it| it.create_revision);
            }
            _ => {}
        }
    }
}
