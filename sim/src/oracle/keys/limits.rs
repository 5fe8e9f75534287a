//! The limits that an operator sets for the keys: a quota with its alarm, and the operations of one transaction.
//!
//! The real store also counts history, so simulated quotas are far from what a run needs: smaller than a key, or larger than all.

use super::model::Model;
use crate::oracle::{
    Invariant, Ledger,
    reading::{refusal, short},
};
use pb::{client_reply::Body, keys_request::Call};
use quorate_core::{command::LogCommand, key_error::KeyError};
use quorate_proto::{
    etcd::{TxnRequest, event::EventType, request_op::Request},
    v1 as pb,
};

#[derive(Default)]
pub(super) struct Limits {
    set: pb::KeyLimits,
    /// Once the quota was reached, nothing grows until an operator says so.
    has_alarm: bool,
}

/// As etcd counts them: the longest list, and what the largest nested transaction has.
fn operations(txn: &TxnRequest) -> usize {
    let mut nested = 0;
    for operation in txn.success.iter().chain(&txn.failure) {
        if let Some(Request::RequestTxn(inner)) = &operation.request {
            nested = nested.max(operations(inner));
        }
    }
    txn.compare.len().max(txn.success.len()).max(txn.failure.len()) + nested
}

impl Limits {
    fn is_full(&self, model: &Model) -> bool {
        let quota = self.set.quota_bytes as usize;
        // The write itself counts too. Simulated quotas are either one byte or out of reach.
        self.has_alarm || (quota > 0 && model.keys.keys().map(|key| key.len()).sum::<usize>() + 1 >= quota)
    }

    /// The error that the limits give a call, if they give one. Also follows the calls that change them.
    pub(super) fn admit(&mut self, model: &Model, request: &pb::KeysRequest) -> Result<(), KeyError> {
        let grows = match &request.call {
            Some(Call::Txn(txn)) if (1..operations(txn)).contains(&(self.set.txn_operations as usize)) => {
                return Err(KeyError::TooManyOperations);
            }
            Some(Call::Txn(txn)) if self.is_full(model) => {
                let mut after = model.clone();
                after.txn(txn)?;
                after.events[model.events.len()..].iter().any(|event| event.r#type() == EventType::Put)
            }
            Some(Call::Grant(_)) => true,
            Some(Call::Limits(limits)) => {
                self.set = *limits;
                false
            }
            Some(Call::QuotaAlarm(raised)) => {
                self.has_alarm = *raised;
                false
            }
            _ => false,
        };

        if grows && self.is_full(model) {
            self.has_alarm = true;
            return Err(KeyError::NoSpace);
        }
        Ok(())
    }

    /// A recovery keeps the limits, and drops all alarms.
    pub(super) const fn inherit(&mut self) {
        self.has_alarm = false;
    }

    /// Checks Quorate's own writes of keys, before the model has them.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        model: &Model,
        command: &LogCommand,
        reply: &pb::ClientReply,
    ) {
        self.has_alarm &=
            !matches!(command, LogCommand::DisarmAlarm { node: None }) || refusal(reply).is_some();
        if !matches!(command, LogCommand::Put { .. } | LogCommand::CompareAndSet { .. }) {
            return;
        }

        let is_refused = refusal(reply).is_some_and(|it| it.message == KeyError::NoSpace.text());
        let has_written = match &reply.body {
            Some(Body::CompareAndSet(set)) => set.succeeded,
            other => matches!(other, Some(Body::Put(_))),
        };
        if is_refused || has_written {
            ledger.check(Invariant::FullTrue, is_refused == self.is_full(model), || {
                format!("{} is answered {reply:?}, under {:?}", short(command), self.set)
            });
        }
        self.has_alarm |= is_refused;
    }
}
