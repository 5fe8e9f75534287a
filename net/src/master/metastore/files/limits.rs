//! Finds out how large a transaction may be. No call of etcd's API tells its `--max-request-bytes` or its `--max-txn-ops`.
//!
//! A write cannot simply be repeated in smaller pieces when it is refused, because an earlier delivery may have been applied.

use super::{EtcdFiles, Keys, Store};
use crate::shared::{
    limits::METASTORE_LEAST_PIECE_BYTES,
    rt::{Duration, Instant},
};
use quorate_core::key_error::KeyError;
use quorate_proto::etcd::{
    Compare, RangeRequest, TxnRequest,
    compare::{CompareResult, TargetUnion},
};

/// With fewer pieces, a rename would be the transaction with the most operations.
const LEAST_VALUE_PIECES: usize = 2;
/// Pieces grow no further if their bytes take this long on the link, because renewals of the lease wait behind them.
const SLOW: Duration = Duration::from_millis(300);
/// Below this size, a slow answer is taken for chance.
const TIMED_BYTES: usize = 32 * 1024;

impl<S: Store> Keys<S> {
    /// A transaction that is as large as a write of so much, and changes nothing: its comparison fails, and it names no file that exists.
    fn probe(&self, bytes: usize, pieces: usize) -> TxnRequest {
        let key = self.key("written");
        let padding = TargetUnion::Value(vec![0; bytes].into());

        TxnRequest {
            compare: vec![Compare::of(key.clone(), CompareResult::Equal, padding)],
            // Beside its pieces, a write deletes those behind them, and is counted.
            success: vec![self.delete_from(u64::MAX, 0); pieces + 2],
            failure: vec![RangeRequest::of(key).into()],
        }
    }
}

impl<S: Store> EtcdFiles<S> {
    /// Makes all later transactions so small that the etcd takes them, and takes them in time.
    ///
    /// # Errors
    /// The etcd's limits are too low for that, or it refuses for another reason.
    pub async fn fit_limits(&mut self) -> Result<(), String> {
        let keys = &mut self.keys;
        let most_bytes = keys.sizes.piece_bytes;
        let value_bytes = most_bytes.div_ceil(keys.value_pieces);

        let mut most_pieces = keys.value_pieces;
        let mut bytes = METASTORE_LEAST_PIECE_BYTES;
        let mut quickest = Duration::MAX;

        while bytes <= most_bytes {
            let pieces = (bytes / value_bytes).clamp(LEAST_VALUE_PIECES, most_pieces);
            let begun = Instant::now();

            if let Err(why) = keys.store.guarded(keys.probe(bytes, pieces)).await {
                match exceeded_limit(&why) {
                    Some(Limit::Bytes) if bytes > METASTORE_LEAST_PIECE_BYTES => break,
                    Some(Limit::Operations) if pieces > LEAST_VALUE_PIECES => most_pieces = pieces / 2,
                    Some(Limit::Bytes) => {
                        return Err(format!("{why}: raise the etcd's --max-request-bytes to 16384 or more"));
                    }
                    Some(Limit::Operations) => {
                        return Err(format!("{why}: raise the etcd's --max-txn-ops to 5 or more"));
                    }
                    None => return Err(why),
                }
                continue;
            }
            keys.sizes.piece_bytes = bytes;
            keys.value_pieces = pieces;

            quickest = quickest.min(begun.elapsed());
            if bytes >= TIMED_BYTES && begun.elapsed() > quickest + SLOW {
                break;
            }
            bytes *= 2;
        }

        if keys.sizes.piece_bytes < most_bytes {
            tracing::info!(
                bytes = keys.sizes.piece_bytes,
                "the metastore has a low limit or a slow link, and gets small pieces"
            );
        }
        Ok(())
    }
}

enum Limit {
    Bytes,
    Operations,
}

fn exceeded_limit(why: &str) -> Option<Limit> {
    match KeyError::of(why) {
        Some(KeyError::TooManyOperations) => Some(Limit::Operations),
        Some(KeyError::TooLarge) => Some(Limit::Bytes),
        // gRPC has a limit of its own, in a proxy too.
        _ => why.contains("larger than max").then_some(Limit::Bytes),
    }
}
