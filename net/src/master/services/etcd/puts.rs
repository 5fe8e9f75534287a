//! Small puts that ask for nothing but their revisions, in [batches](super::batches).

use super::{
    Answer, Etcd, Repeat,
    batches::{self, Batch},
    status,
};
use crate::{
    master::messages::Asked,
    shared::{limits::BATCHED_PUT_BYTES, rt::select},
};
use futures::future::join_all;
use quorate_core::{level::V2_LEVEL, limits::BATCHED_PUTS};
use quorate_proto::{etcd::PutRequest, v1 as pb, v2};
use std::sync::Arc;

/// The most that the request of a single put has besides key and value, in bytes.
const OVERHEAD_BYTES: usize = 64;

impl Etcd {
    /// Makes a put together with others, and returns its revision. `None`: it is not made, and must be sent by itself.
    pub(super) async fn put_in_batch(self: &Arc<Self>, put: &PutRequest) -> Option<Answer<i64>> {
        let bytes = put.key.len() + put.value.len() + OVERHEAD_BYTES;
        let is_small = bytes <= BATCHED_PUT_BYTES.min(self.request_bytes());
        let is_plain = !(put.prev_kv || put.ignore_value || put.ignore_lease);
        if !is_small || !is_plain || self.standing().level < V2_LEVEL {
            return None;
        }

        let mut batched = v2::BatchedPut::default();
        batched.key = put.key.clone();
        batched.value = put.value.clone();
        batched.lease = put.lease;
        self.shared.puts.join(self, batched, || Arc::clone(self).send_puts()).await.ok()
    }

    async fn send_puts(self: Arc<Self>) {
        let batches = self.shared.puts.take(&self, BATCHED_PUTS).await;

        // The audit log names the address of each put, and a batch has only one.
        let is_audited = self.api.node.view().access.borrow().settings().audits_keys;
        if !is_audited {
            join_all(batches.into_iter().map(|batch| self.put_together(batch))).await;
        }
    }

    async fn put_together(&self, (puts, mut waiters): Batch<v2::BatchedPut, i64>) {
        let mut batch = v2::PutBatch::default();
        batch.puts = puts;

        // Without a caller, nobody's limits would count the memory of a batch that waits.
        let all_have_left = async {
            for waiter in &mut waiters {
                waiter.closed().await;
            }
        };
        let answer = select! {
            biased;
            answer = self.ask_as::<pb::KeysRequest>(|| Asked::v2(batch.clone()), Repeat::ByCaller) => answer,
            () = all_have_left => return,
        };

        match answer {
            Ok(reply) => {
                self.shared.operations.count_puts(waiters.len() as u64);
                let first = reply.revision + 1 - waiters.len() as i64;
                for (waiter, revision) in waiters.into_iter().zip(first..) {
                    _ = waiter.send(Ok(revision));
                }
            }
            // Each put waits for a leader by itself, so that it is given up with its caller.
            Err(refused) if refused.reason == pb::RefusalReason::NotProposed => {}
            Err(refused) => batches::fail(waiters, &status(refused)),
        }
    }
}
