//! Finds out how large a transaction may be. No call of etcd's API tells its `--max-request-bytes` or its `--max-txn-ops`.
//!
//! A write cannot simply be repeated in smaller pieces when it is refused, because an earlier delivery may have been applied.

use super::{EtcdFiles, Keys, Store};
use crate::shared::limits::METASTORE_LEAST_PIECE_BYTES;
use quorate_core::key_error::KeyError;
use quorate_proto::etcd::{
    Compare, RangeRequest, TxnRequest,
    compare::{CompareResult, TargetUnion},
};

/// With fewer pieces, a rename would be the transaction with the most operations.
const LEAST_VALUE_PIECES: usize = 2;

impl<S: Store> Keys<S> {
    /// A transaction that is as large as any other, and changes nothing: its comparison fails, and it names no file that exists.
    fn largest_transaction(&self) -> TxnRequest {
        let key = self.key("written");
        let padding = TargetUnion::Value(vec![0; self.sizes.piece_bytes].into());

        TxnRequest {
            compare: vec![Compare::of(key.clone(), CompareResult::Equal, padding)],
            // Beside its pieces, a write deletes those behind them, and is counted.
            success: vec![self.delete_from(u64::MAX, 0); self.value_pieces + 2],
            failure: vec![RangeRequest::of(key).into()],
        }
    }
}

impl<S: Store> EtcdFiles<S> {
    /// Makes all later transactions so small that the etcd takes them.
    ///
    /// # Errors
    /// The etcd's limits are too low for that, or it refuses for another reason.
    pub async fn fit_limits(&mut self) -> Result<(), String> {
        let keys = &mut self.keys;

        while let Err(why) = keys.store.guarded(keys.largest_transaction()).await {
            // gRPC has a limit of its own, which etcd sets a little higher.
            let error =
                if why.contains("larger than max") { Some(KeyError::TooLarge) } else { KeyError::of(&why) };
            let (size, least, remedy) = match error {
                Some(KeyError::TooLarge) => {
                    (&mut keys.sizes.piece_bytes, METASTORE_LEAST_PIECE_BYTES, "--max-request-bytes to 16384")
                }
                Some(KeyError::TooManyOperations) => {
                    (&mut keys.value_pieces, LEAST_VALUE_PIECES, "--max-txn-ops to 5")
                }
                _ => return Err(why),
            };

            if *size <= least {
                return Err(format!("{why}: raise the etcd's {remedy} or more"));
            }
            *size /= 2;
        }
        Ok(())
    }
}
