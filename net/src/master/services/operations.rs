//! Counts the operations on keys that clients of etcd's API have asked this master for.

use quorate_proto::{
    etcd::{TxnResponse, response_op::Response},
    v1 as pb,
};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug, Default)]
pub(crate) struct Operations {
    pub(super) ranges: AtomicU64,
    pub(super) puts: AtomicU64,
    pub(super) deletes: AtomicU64,
    pub(super) changes: AtomicU64,
}

impl Operations {
    /// Counts what a call has carried out.
    pub(crate) fn count(&self, reply: &pb::KeysReply) {
        if let Some(pb::keys_reply::Answer::Txn(txn)) = &reply.answer {
            self.changes.fetch_add(reply.changed.into(), Relaxed);
            self.count_in(txn);
        }
    }

    /// Counts puts that have each made a revision.
    pub(crate) fn count_puts(&self, puts: u64) {
        self.changes.fetch_add(puts, Relaxed);
        self.puts.fetch_add(puts, Relaxed);
    }

    fn count_in(&self, txn: &TxnResponse) {
        for response in txn.responses.iter().filter_map(|it| it.response.as_ref()) {
            match response {
                Response::ResponseRange(_) => _ = self.ranges.fetch_add(1, Relaxed),
                Response::ResponsePut(_) => _ = self.puts.fetch_add(1, Relaxed),
                Response::ResponseDeleteRange(_) => _ = self.deletes.fetch_add(1, Relaxed),
                Response::ResponseTxn(nested) => self.count_in(nested),
            }
        }
    }
}
