//! The rules of etcd's API: the committed log is applied to a plain [model](model), and every answer must be the model's.

mod job_keys;
mod limits;
mod model;
mod published;
mod retention;

pub use super::watches::{Subscription, Watchers};
pub(crate) use job_keys::unswept_key;
pub(super) use model::{revision_of, within};

use super::{
    Invariant, Ledger,
    reading::{is_denial, refusal, short},
};
use crate::common::{
    etcd_keys::FENCED,
    fixtures::{CHOSEN_IDS, ELECTION_KEY, ELECTION_WORK},
    v1_form,
};
use limits::Limits;
use model::Model;
use published::Published;
use quorate_core::{
    command::LogCommand,
    key_error::KeyError,
    level::KEYS_LEVEL,
    limits::{EXPIRED_KEYS, KEY_LEASE_GRACE_MS, KEY_LEASE_TTL, piece},
    state::{ApplyOutcome, State},
    types::{ClusterTime, Index, Term},
};
use quorate_proto::{
    etcd::{Event, KeyValue, LeaseTimeToLiveResponse, PutRequest, RangeRequest, TxnRequest, TxnResponse},
    v1::{
        self as pb, client_reply::Body, client_request::Body as Ask, keys_reply::Answer, keys_request::Call,
    },
    v2,
};
use retention::Retention;
use std::{collections::BTreeMap, fmt::Debug};

/// What a second of a lease lasts at least, in true nanoseconds: clocks drift.
const SURE_SECOND: u64 = 800_000_000;

/// What could be asked for after an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) revision: i64,
    pub(super) compacted: i64,
    /// The last revision that was made while there was no history.
    pub(super) unrecorded: i64,
}

/// The state of these rules.
#[derive(Default)]
pub struct Keys {
    pub(super) model: Model,
    limits: Limits,
    published: Published,
    retention: Retention,
    /// From which index on.
    bounds: BTreeMap<Index, Bounds>,
    has_history: bool,
    /// Whether the plan has such clients.
    pub(super) used: bool,
    /// The term of the newest leader, and the cluster time with which it began.
    reign: (Term, ClusterTime),
    /// Until which true time clients rely on each lease.
    promised: BTreeMap<i64, u64>,
    /// At which true time each lease has expired.
    expired: BTreeMap<i64, u64>,
    /// The last transaction, with its whole answer.
    last: Option<(pb::KeysRequest, pb::KeysReply)>,
}

/// The answer of the store. `None`: something else has refused, such as the feature level.
fn said(reply: &pb::ClientReply) -> Option<Result<pb::KeysReply, KeyError>> {
    match &reply.body {
        Some(Body::Keys(answer)) => Some(Ok(answer.clone())),
        _ if is_denial(reply) => None,
        _ => KeyError::of(&refusal(reply)?.message).map(Err),
    }
}

impl Keys {
    pub(super) fn bounds_at(&self, index: Index) -> Bounds {
        self.bounds.range(..=index).next_back().map(|(_, bounds)| *bounds).unwrap_or_default()
    }

    pub(crate) const fn revision(&self) -> u64 {
        self.model.revision.unsigned_abs()
    }

    /// The first key of a range, as it was at a revision. `None` also for a revision that is still to come.
    #[must_use]
    pub fn first_at(&self, revision: i64, range: RangeRequest) -> Option<KeyValue> {
        if revision > self.model.revision {
            return None;
        }
        self.model.at(revision).txn(&TxnRequest::of(range)).ok()?.found().cloned()
    }

    /// All keys, as they were at a revision.
    #[must_use]
    pub fn all_at(&self, revision: i64) -> Vec<KeyValue> {
        self.model.at(revision).keys.into_values().collect()
    }

    /// A key as it is now.
    #[must_use]
    pub fn newest(&self, key: &[u8]) -> Option<&KeyValue> {
        self.model.keys.get(key)
    }

    /// The keys that a lease had after an entry.
    pub(super) fn of_lease(&self, index: Index, lease: i64) -> Vec<bytes::Bytes> {
        if lease == 0 {
            return Vec::new();
        }
        self.model
            .at(self.bounds_at(index).revision)
            .keys
            .into_values()
            .filter(|it| it.lease == lease)
            .map(|it| it.key)
            .collect()
    }

    pub(super) fn empty_entry(&mut self, term: Term, time: ClusterTime) {
        if term != self.reign.0 {
            self.reign = (term, time);
        }
    }

    /// A new cluster has taken over, with this state. Returns the events of that.
    pub(super) fn inherit(&mut self, state: &State) -> &[Event] {
        for (ttl, ends) in self.model.leases.values_mut() {
            *ends = state.time().0 + ttl.unsigned_abs() * 1_000;
        }

        self.expired.clear();
        self.limits.inherit();

        let known = self.model.events.len();
        self.published.withdraw_all(&mut self.model);
        self.retention.inherited(state.time(), self.model.revision);
        self.bounds
            .insert(state.index(), Bounds { revision: self.model.revision, ..self.bounds_at(state.index()) });
        &self.model.events[known..]
    }

    /// Checks an applied entry that is no repetition. Returns its events.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        ApplyOutcome { reply, touched, .. }: &ApplyOutcome,
    ) -> &[Event] {
        let mut may_change = true;
        let known = self.model.events.len();
        let next = self.model.revision + 1;
        self.limits.applied(ledger, &self.model, command, reply);

        match (command, &reply.body) {
            (LogCommand::Put { key, value }, Some(Body::Put(_)))
            | (
                LogCommand::CompareAndSet { key, value, .. },
                Some(Body::CompareAndSet(pb::CompareAndSetReply { succeeded: true, .. })),
            ) => {
                self.model.put(next, &PutRequest::of(key.clone(), value.clone()));
            }
            (LogCommand::Delete { key }, Some(Body::Delete(_))) => {
                _ = self.model.delete(next, |it| it.key == key);
            }
            (LogCommand::PutBatch { batch }, _) => self.put_batch(ledger, state, batch, reply),
            (LogCommand::FreeCompacted, _) => self.model.defragmented = self.model.compacted,
            (LogCommand::RenewKeyLeases { ids, .. }, _) => _ = self.renew(ids, state.time()),
            (LogCommand::Keys { request, .. }, _) => self.called(ledger, state, request, reply),
            (LogCommand::ExpireKeyLeases, _) => self.expire(ledger, state.time()),
            (LogCommand::CompactKeys { revision }, _) => {
                self.retention.compacts(ledger, state.time(), revision.signed(), self.model.compacted);
                self.model.compacted = self.model.compacted.max(revision.signed());
            }
            (LogCommand::Jobs { request }, Some(Body::Engine(_))) => {
                job_keys::change(&mut self.model, state, request);
            }
            (LogCommand::Place, _) if job_keys::sweep(ledger, &mut self.model, state) => {}
            (LogCommand::SetLevel { .. }, _) if state.feature_level() < KEYS_LEVEL => {
                self.limits = Limits::default();
                self.retention.set(None);
            }
            (LogCommand::SetLevel { .. }, _) => {}
            _ => may_change = false,
        }

        self.published.follow(ledger, &mut self.model, state, touched);
        if !may_change && self.model.events.len() == known {
            return &[];
        }
        self.follow(ledger, state);
        for event in
            self.model.events[known..].iter().filter(|it| it.kv.as_ref().is_some_and(|it| it.key == FENCED))
        {
            let [old, new] = [&event.prev_kv, &event.kv].map(|it| it.as_ref().map(|it| &it.value));
            ledger.check(Invariant::Fenced, old <= new, || {
                format!("the holder {new:?} writes after the holder {old:?}")
            });
        }
        self.model.events[known..].iter().for_each(|event| self.election(ledger, event));
        &self.model.events[known..]
    }

    /// What the store has accepted from the members of the election.
    fn election(&self, ledger: &mut Ledger, event: &Event) {
        let Some(new) = event.kv.as_ref().filter(|it| it.version > 0) else { return };
        if new.key == ELECTION_WORK {
            let key = self.model.keys.get(ELECTION_KEY.as_bytes());
            let reigns = key.is_some_and(|it| it.version == 1 && new.value == it.create_revision.to_string());
            ledger.check(Invariant::ReignFenced, reigns, || format!("{new:?} is written under {key:?}"));
        } else if new.key == ELECTION_KEY {
            let old = event.prev_kv.as_ref();
            let is_kept =
                old.is_none_or(|old| (old.version, old.lease, &old.value) == (1, new.lease, &new.value));
            ledger.check(Invariant::LeaderKeyKept, is_kept && new.lease != 0, || {
                format!("{old:?} becomes {new:?}")
            });
        }
    }

    /// Follows the feature level, and compares the model with the state.
    fn follow(&mut self, ledger: &mut Ledger, state: &State) {
        let mut unrecorded = self.bounds_at(state.index()).unrecorded;
        let has_history = state.feature_level() >= KEYS_LEVEL;
        if self.has_history && !has_history {
            // The setting is given up with the history.
            self.retention.set(None);
        }

        let model = &mut self.model;
        if !std::mem::replace(&mut self.has_history, has_history) || !has_history {
            model.compacted = model.revision;
            unrecorded = model.revision;
            model.revision = model.revision.max(has_history.into());
        }
        self.bounds.insert(
            state.index(),
            Bounds { revision: model.revision, compacted: model.compacted, unrecorded },
        );
        self.retention.changed(state.time(), model.revision);

        let known = (model.revision, model.compacted, model.keys.len());
        let found = (state.revision().signed(), state.key_status().compacted.signed(), state.sizes().2);
        ledger.check_at_stake(
            Invariant::KeysCounted,
            has_history && !model.keys.is_empty(),
            found == known || !has_history,
            || {
                format!(
                    "after entry {}, revision, compaction and keys are {found:?}; the model says {known:?}",
                    state.index()
                )
            },
        );
        let leases: BTreeMap<_, _> = state.key_leases().map(|it| (it.id, (it.ttl, it.ends_ms))).collect();
        let are_same = leases == model.leases && (has_history || leases.is_empty());
        ledger.check_at_stake(Invariant::KeyLeaseKept, !leases.is_empty(), are_same, || {
            format!(
                "after entry {}, the leases are {leases:?}; the model says {:?}",
                state.index(),
                model.leases
            )
        });
    }

    fn called(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        request: &pb::KeysRequest,
        reply: &pb::ClientReply,
    ) {
        let Some(said) = said(reply) else { return };
        if let (Some(Call::Limits(limits)), Ok(_)) = (&request.call, &said) {
            self.retention.set(limits.history);
        }

        let before = self.model.revision;
        self.used = true;
        let drawn = said.clone().map_or(0, |it| it.into_lease().id);
        let known = self.call(request, state.time(), drawn).map(|answer| pb::KeysReply {
            revision: self.model.revision,
            changed: self.model.revision > before,
            cut: false,
            answer,
        });
        let said = said.map(|it| if it.cut { state.complete(request, &it).unwrap_or_default() } else { it });
        ledger.check(Invariant::KeysAnswer, said == known, || {
            format!(
                "entry {}, {}, is answered {}; the model says {}",
                state.index(),
                short(request),
                short(&said),
                short(&known)
            )
        });
        // A master completes a cut answer from a later state.
        if let Some((request, whole)) = self.last.take()
            && let Ok(again) = state.complete(&request, &whole)
        {
            ledger.check(Invariant::KeysAnswer, again == whole, || {
                format!("{} is completed as {}", short(&whole), short(&again))
            });
        }
        let writes = matches!(request.call, Some(Call::Txn(_))) && !request.only_reads();
        self.last = if writes { known.ok().map(|whole| (request.clone(), whole)) } else { None };
    }

    /// A batch does what its puts would do one after the other, or nothing.
    fn put_batch(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        batch: &v2::PutBatch,
        reply: &pb::ClientReply,
    ) {
        let Some(said) = said(reply) else { return };
        self.used = true;

        let known =
            if batch.puts.iter().any(|put| put.lease != 0 && !self.model.leases.contains_key(&put.lease)) {
                Err(KeyError::LeaseNotFound)
            } else {
                self.limits.admit(&self.model, &v1_form::of_puts(&batch.puts[..1]))
            };
        for put in batch.puts.iter().filter(|_| known.is_ok()) {
            let put = PutRequest { lease: put.lease, ..PutRequest::of(put.key.clone(), put.value.clone()) };
            self.model.put(self.model.revision + 1, &put);
        }

        let known = known.map(|()| self.model.revision);
        let said = said.map(|it| it.revision);
        ledger.check(Invariant::KeysAnswer, said == known, || {
            format!(
                "entry {}, {}, is answered {said:?}; the model says {known:?}",
                state.index(),
                short(batch)
            )
        });
    }

    /// `drawn`: the id that the cluster has chosen for a lease.
    fn call(
        &mut self,
        request: &pb::KeysRequest,
        time: ClusterTime,
        drawn: i64,
    ) -> Result<Option<Answer>, KeyError> {
        let model = &mut self.model;
        self.limits.admit(model, request)?;

        let (id, ttl) = match &request.call {
            Some(Call::Txn(txn)) => return Ok(Some(Answer::Txn(model.txn(txn)?))),
            Some(Call::Compact(it)) if it.revision > model.revision => return Err(KeyError::FutureRevision),
            Some(Call::Compact(it)) if it.revision <= model.compacted => return Err(KeyError::Compacted),
            Some(Call::Compact(it)) => {
                model.compacted = it.revision;
                return Ok(None);
            }
            Some(Call::Revoke(it)) => return model.revoke(it.id).map(|()| None),
            Some(Call::Grant(it)) if model.leases.contains_key(&it.id.max(drawn)) => {
                return Err(KeyError::LeaseExists);
            }
            Some(Call::Grant(it)) => (if it.id == 0 { drawn } else { it.id }, it.ttl.max(KEY_LEASE_TTL.0)),
            Some(Call::KeepAlive(it)) => (it.id, model.leases.get(&it.id).map_or(0, |(ttl, _)| *ttl)),
            Some(Call::Renew(it)) => {
                let ttls = self.renew(&it.ids, time);
                return Ok(Some(Answer::Renewed(pb::RenewedLeases { ttls })));
            }
            _ => return Ok(None),
        };
        model.leases.extend((ttl > 0).then_some((id, (ttl, time.0 + ttl.unsigned_abs() * 1_000))));
        Ok(Some(Answer::Lease(LeaseTimeToLiveResponse { id, ttl, granted_ttl: ttl, ..Default::default() })))
    }

    /// Returns the TTL of each lease; 0 if it has ended.
    fn renew(&mut self, ids: &[i64], time: ClusterTime) -> Vec<i64> {
        let renew = |id: &i64| {
            let Some((ttl, ends)) = self.model.leases.get_mut(id) else { return 0 };
            *ends = time.0 + ttl.unsigned_abs() * 1_000;
            *ttl
        };
        ids.iter().map(renew).collect()
    }

    fn expire(&mut self, ledger: &mut Ledger, time: ClusterTime) {
        let mut expired: Vec<_> =
            self.model.leases.iter().map(|(id, (_, ends))| (*ends, *id)).filter(|it| it.0 < time.0).collect();
        expired.sort_unstable();
        let mut ended = 0;
        for (_, id) in expired {
            if ended >= piece(EXPIRED_KEYS) {
                return;
            }
            ended += 1 + self.model.keys.values().filter(|it| it.lease == id).count();

            let promised = self.promised.remove(&id).unwrap_or(0);
            self.expired.insert(id, ledger.time);
            let reign = self.reign.1;
            let is_due = promised <= ledger.time && reign.plus_ms(KEY_LEASE_GRACE_MS) <= time;
            ledger.check(Invariant::KeyLeaseKept, is_due && self.model.revoke(id).is_ok(), || {
                format!("lease {id} expires at {time:?}; its leader began at {reign:?}, and it is promised until {promised} ns")
            });
        }
    }

    /// Checks what a client was told. `asked`: the true time of its first try.
    pub fn answered(
        &mut self,
        ledger: &mut Ledger,
        asked: u64,
        request: &pb::ClientRequest,
        reply: &pb::ClientReply,
    ) {
        let (Some(Ask::Keys(request)), Some(said)) = (&request.body, said(reply)) else { return };
        match (&request.call, &said) {
            (Some(Call::Txn(txn)), Ok(pb::KeysReply { cut: false, .. }) | Err(_)) if request.only_reads() => {
                let Bounds { revision, compacted, .. } = self.bounds_at(Index(reply.index));
                let known = Model { compacted, ..self.model.at(revision) }.txn(txn).map(|it| (revision, it));
                let said: Result<(_, TxnResponse), _> = said.map(|it| (it.revision, it.into_txn()));
                ledger.check(Invariant::KeysAnswer, said == known, || {
                    format!("{} is answered {}; the model says {}", short(txn), short(&said), short(&known))
                });
            }
            (_, Ok(pb::KeysReply { answer: Some(Answer::Lease(lease)), .. })) => {
                self.promise(ledger, lease.id, lease.ttl, asked);
            }
            (Some(Call::Renew(renew)), Ok(pb::KeysReply { answer: Some(Answer::Renewed(renewed)), .. })) => {
                renew
                    .ids
                    .iter()
                    .zip(&renewed.ttls)
                    .for_each(|(id, ttl)| self.promise(ledger, *id, *ttl, asked));
            }
            _ => {}
        }
    }

    /// Notes that a client relies on a lease for `ttl` seconds from the true time `asked` on.
    fn promise(&mut self, ledger: &mut Ledger, id: i64, ttl: i64, asked: u64) {
        if ttl > 0 && id > CHOSEN_IDS {
            let promised = self.promised.entry(id).or_default();
            *promised = (*promised).max(asked + ttl.unsigned_abs() * SURE_SECOND);

            // An answer that needs no entry can arrive after the expiry.
            if let Some(expired) = self.expired.get(&id).filter(|_| !self.model.leases.contains_key(&id)) {
                ledger.check(Invariant::KeyLeaseKept, *promised <= *expired, || {
                    format!("lease {id} has expired at {expired} ns, and is promised until {promised} ns")
                });
            }
        }
    }
}
