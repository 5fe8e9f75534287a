//! Answers the calls of etcd's API that only read, and completes answers that were cut.
//!
//! The node's loop answers within a budget, and says if it has cut the answer. The rest is read from a clone of the state, beside
//! the loop and at the master that the client talks to.

use super::{Tables, calls};
use crate::{
    key_error::KeyError,
    level::KEYS_LEVEL,
    mark::{self, CodePath},
    refuse::invalid,
    state::{
        shared::View,
        store::{Space, Span, range::Budget, txn::Plan},
    },
    types::{ClusterTime, Revision},
};
use pb::{keys_reply::Answer, keys_request::Call};
use quorate_proto::{
    etcd::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, TxnRequest, request_op::Request},
    v1 as pb,
};

/// The history and the size of the users' keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyStatus {
    /// The oldest revision that can be read; 0 = all.
    pub compacted: Revision,
    /// The revision of the oldest change that is still in memory.
    pub unfreed: Option<Revision>,
    /// What counts against the quota.
    pub bytes_in_use: u64,
}

impl Tables {
    /// Answers a call that only reads.
    pub(crate) fn read(
        &self,
        view: &View<'_>,
        request: &pb::KeysRequest,
        time: ClusterTime,
        mut budget: Budget,
    ) -> Result<pb::KeysReply, pb::Refusal> {
        view.require_reached(KEYS_LEVEL)?;

        let (store, answer) = match &request.call {
            Some(Call::Txn(txn)) => {
                let space = match touches(txn, Space::System) {
                    true if touches(txn, Space::User) => return Err(KeyError::Records.into()),
                    true => Space::System,
                    false => Space::User,
                };
                let store = view.store(space);
                (store, Answer::Txn(calls::plan(self, view, space, txn)?.read(store, &mut budget)))
            }
            Some(Call::TimeToLive(request)) => {
                (view.user_keys, Answer::Lease(self.time_to_live(view, request, time, &mut budget)))
            }
            _ => return Err(invalid("call is none that only reads".to_owned())),
        };

        mark::reach_if(budget.exceeded, CodePath::KeysCut);
        budget.has_all_values()?;
        Ok(pb::KeysReply {
            revision: store.revision().signed(),
            changed: false,
            cut: budget.exceeded,
            answer: Some(answer),
        })
    }

    fn time_to_live(
        &self,
        view: &View<'_>,
        request: &LeaseTimeToLiveRequest,
        time: ClusterTime,
        budget: &mut Budget,
    ) -> LeaseTimeToLiveResponse {
        let unknown = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
        let Some(lease) = self.leases.get(request.id) else { return unknown };

        let keys =
            view.user_keys.keys_of(lease.id).take_while(|key| request.keys && budget.takes(1, key.len()));
        let ttl = (lease.ends_ms.saturating_sub(time.0) / 1_000).cast_signed();
        LeaseTimeToLiveResponse { ttl, granted_ttl: lease.ttl, keys: keys.cloned().collect(), ..unknown }
    }

    /// See [`State::complete`](crate::state::State::complete).
    pub(crate) fn complete(
        &self,
        view: &View<'_>,
        request: &pb::KeysRequest,
        cut: &pb::KeysReply,
        mut budget: Budget,
    ) -> Result<pb::KeysReply, pb::Refusal> {
        let (Some(Call::Txn(txn)), false) = (&request.call, request.only_reads()) else {
            return self.read(view, request, view.time, budget);
        };

        // The request was a change: run it again on a copy of the keys as they were before it.
        let before = Revision::asked(cut.revision - i64::from(cut.changed)).unwrap_or_default();
        let mut store = view.user_keys.clone().rewound(before).ok_or(KeyError::TimedOut)?;
        let plan = Plan::new(&store, txn, &|_| true).map_err(|_| KeyError::TimedOut)?;
        let answer = Some(Answer::Txn(plan.run(&mut store, &mut budget)));

        budget.has_all_values()?;
        Ok(pb::KeysReply { cut: budget.exceeded, answer, ..*cut })
    }
}

/// Whether a transaction names keys of this space.
fn touches(txn: &TxnRequest, space: Space) -> bool {
    let compares =
        |txn: &TxnRequest| txn.compare.iter().any(|it| Span::of(&it.key, &it.range_end).space == space);
    compares(txn)
        || txn.has(&|operation| match operation {
            Request::RequestRange(range) => Span::of(&range.key, &range.range_end).space == space,
            Request::RequestTxn(nested) => compares(nested),
            Request::RequestPut(_) | Request::RequestDeleteRange(_) => space == Space::User,
        })
}
