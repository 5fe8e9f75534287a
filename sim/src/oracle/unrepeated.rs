//! A transaction of etcd's API has no request id. Its client may send it again only if a master has said that it reached no log.

use super::{Invariant, Ledger};
use quorate_proto::{
    v1::{KeysRequest, keys_request::Call},
    wire::Wire as _,
};
use std::collections::BTreeMap;

/// For each transaction that a master was asked for, how many more times the log may have it.
#[derive(Default)]
pub(crate) struct Unrepeated(BTreeMap<Vec<u8>, i64>);

impl Unrepeated {
    /// A client's request has reached a master.
    pub(crate) fn sent(&mut self, request: &KeysRequest) {
        if matches!(request.call, Some(Call::Txn(_))) && !request.only_reads() {
            *self.0.entry(request.encode_to_vec()).or_default() += 1;
        }
    }

    /// The request was committed, or a master has said that it never will be.
    pub(crate) fn settled(&mut self, ledger: &mut Ledger, request: &KeysRequest) {
        let Some(open) = self.0.get_mut(&request.encode_to_vec()) else { return };

        *open -= 1;
        ledger.check(Invariant::UnproposedTrue, *open >= 0, || {
            format!("{request:?} is committed more often than it was sent without being called unproposed")
        });
    }
}
