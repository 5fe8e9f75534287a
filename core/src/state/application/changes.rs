//! Stores the changes that an application has decided on.

use super::{Json, Txn};
use quorate_base::host::Output;
use quorate_proto::{message, v2};

/// Takes the changes out of an output, and stores them.
pub(super) fn store(txn: &mut Txn<'_>, output: &mut Output) {
    for (path, json) in core::mem::take(&mut output.records) {
        match json {
            Some(json) => txn.put(&path, Json(json.into_bytes())),
            None => txn.delete::<Json>(&path),
        }
    }

    for (key, delay_ms) in core::mem::take(&mut output.timers) {
        match delay_ms {
            Some(delay_ms) => set_timer(txn, &key, delay_ms),
            None => txn.delete::<v2::ApplicationTimer>(&key),
        }
    }
}

pub(super) fn set_timer(txn: &mut Txn<'_>, key: &String, delay_ms: u64) {
    // Cluster time is rounded down, so the delay could otherwise be up to a millisecond short.
    let due_ms = txn.time.plus_ms(delay_ms).plus_ms(1).0;
    txn.put(key, message!(v2::ApplicationTimer { due_ms: due_ms, delay_ms: delay_ms }));
}
