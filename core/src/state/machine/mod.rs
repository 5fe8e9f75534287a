//! The state machine as a whole: it applies entries, and hands each question to the features.

mod application;
mod apply;
mod check;
mod checkpoint;
mod decoder;
mod getters;
mod level;
mod likeness;
mod offline;
mod query;
mod redaction;
mod restore;
mod snapshot;
mod stats;

pub use apply::{ApplyContext, ApplyOutcome};
pub use checkpoint::Checkpoint;
pub(crate) use checkpoint::missing_value;
pub use decoder::Decoder;
pub use restore::{InheritError, RecoveryBlocker, RestoreParams};
pub use stats::Stats;

use super::{
    AllTables, FEATURES, RecordId,
    feature::{Feature, Outcome},
    hash::{Kind, Sum, digest},
    shared::{Contents, View},
    store::{ValueError, Version},
    txn::{ApplyTxn, Effects},
};
use crate::{codec::CodecError, level::KEYS_LEVEL, types::StateHash};
use bytes::Bytes;
use pb::client_reply::Body;
use quorate_proto::v1 as pb;

/// Everything that is replicated. Cloning it takes constant time.
#[derive(Clone, Debug, Default)]
pub struct State {
    contents: Contents,
    tables: AllTables,
    /// Set in the clone that a node hands out to be saved as a [`Checkpoint`].
    is_sealed: bool,
}

/// All features, in their order.
pub(crate) type Features<'a> = [&'a mut dyn Feature; FEATURES];

impl State {
    pub(super) const fn view(&self) -> View<'_> {
        View::new(&self.contents, &self.tables.shared)
    }

    #[cfg(test)]
    pub(super) const fn tables(&self) -> &AllTables {
        &self.tables
    }

    /// Begins a transaction at the index and time that the state has. Returns it with the features, in their order.
    fn begin<'a>(&'a mut self, effects: &'a mut Effects, wall_ms: u64) -> (ApplyTxn<'a>, Features<'a>) {
        let (shared, features) = self.tables.split_mut();
        (ApplyTxn::new(&mut self.contents, shared, effects, wall_ms), features)
    }

    fn reply(&self, outcome: Outcome) -> pb::ClientReply {
        let body = outcome.unwrap_or_else(Body::Refusal);
        pb::ClientReply { index: self.contents.index.0, body: Some(body) }
    }

    /// The approximate length of the state's snapshot, in bytes. Takes constant time.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.contents.user_keys.bytes()
            + self.contents.user_keys.history().bytes()
            + self.contents.records.bytes()
            + self.contents.sessions.bytes()
    }

    /// See [`StateHash`]. Takes constant time.
    #[must_use]
    pub fn hash(&self) -> StateHash {
        self.hash_of([
            self.contents.user_keys.sum(),
            self.contents.records.sum(),
            self.contents.sessions.sum(),
        ])
    }

    /// The state's hash, given the sums of the user store, the system store and the sessions.
    fn hash_of(&self, sums: [Sum; 3]) -> StateHash {
        let numbers = [
            self.contents.index.0,
            self.contents.time.0,
            u64::from(self.contents.level),
            self.contents.counters.executors,
            self.contents.counters.leases,
            self.contents.user_keys.revision().0,
            self.contents.records.revision().0,
        ];

        let mut all = Sum::default();
        all.add(digest(Kind::Header, &numbers, &[]));
        if self.contents.level >= KEYS_LEVEL {
            all.add(self.contents.user_keys.history_digest());
        }
        // Programs without this counter compute the same hash as long as it is not used.
        #[cfg(feature = "next-format")]
        if self.contents.level >= crate::level::FEATURE_LEVEL {
            all.add(digest(Kind::Next, &[self.contents.counters.next], &[]));
        }

        for sum in sums {
            all.add(sum.0);
        }
        StateHash(all.0)
    }

    /// The state as chunks of at most [`SNAPSHOT_CHUNK_BYTES`](crate::limits::SNAPSHOT_CHUNK_BYTES); at least one. They end too
    /// soon if a value cannot be read from its file: [`try_encode_in`](Self::try_encode_in) says why.
    pub fn encode(&self) -> impl Iterator<Item = Bytes> {
        self.encode_in(crate::limits::SNAPSHOT_CHUNK_BYTES)
    }

    /// Like [`encode`](Self::encode), in smaller chunks: see
    /// [`FlowControl::snapshot_chunk_bytes`](crate::contract::FlowControl::snapshot_chunk_bytes).
    pub fn encode_in(&self, chunk_bytes: usize) -> impl Iterator<Item = Bytes> {
        self.try_encode_in(chunk_bytes).map_while(Result::ok)
    }

    /// Like [`encode_in`](Self::encode_in). If a value cannot be read from its file, the last item is that error.
    pub fn try_encode_in(&self, chunk_bytes: usize) -> impl Iterator<Item = Result<Bytes, ValueError>> {
        snapshot::encode(self, chunk_bytes)
    }

    /// The feature level that a program must support to read the snapshot that begins with this chunk, if this program does not
    /// support it. For an unknown version, the lowest level that it can have.
    #[must_use]
    pub fn newer(first_chunk: &[u8]) -> Option<u32> {
        snapshot::newer(first_chunk)
    }

    /// Decodes a state from the chunks of its snapshot.
    ///
    /// # Errors
    /// What does not decode, and where.
    pub fn decode(mut chunks: impl Iterator<Item = Bytes>) -> Result<Self, CodecError> {
        let mut decoder = Decoder::default();
        chunks.try_for_each(|chunk| decoder.push(&chunk))?;
        decoder.finish()
    }
}

/// Adds one stored record to the tables.
fn load_record(tables: &mut AllTables, item: &Version) -> Result<(), CodecError> {
    let bad = |why: String| CodecError(format!("record {}: {why}", String::from_utf8_lossy(item.key())));
    let key = RecordId::parse(item.key()).ok_or_else(|| bad("no such kind of key".to_owned()))?;
    tables.load(&key, item.record()).map_err(bad)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        state::store::{Numbers, Space, Store},
        types::Revision,
    };
    use prost::Message as _;

    #[test]
    fn a_record_that_names_another_than_its_key_is_not_restored() {
        let mut tables = AllTables::default();
        let mut restore = |key: &str, value: Vec<u8>| {
            let numbers = Numbers { created: Revision(1), revision: Revision(1), puts: 1, lease: 0 };
            load_record(&mut tables, &Store::new(Space::System).values.add(key.as_bytes(), &value, numbers))
        };
        let job = |id: &str| {
            let specification = Some(pb::JobSpecification::default());
            pb::Job { id: id.into(), specification, ..Default::default() }.encode_to_vec()
        };
        let task =
            |job: &str, number| pb::Task { job: job.into(), number, ..Default::default() }.encode_to_vec();
        restore("jobs/a", job("b")).unwrap_err();
        restore("jobs/a", job("a")).unwrap();
        restore("tasks/a/0000000001", task("a", 2)).unwrap_err();
        restore("tasks/a/0000000001", task("b", 1)).unwrap_err();
        restore("tasks/b/0000000001", task("b", 1)).unwrap_err();
        restore("tasks/a/0000000001", task("a", 1)).unwrap();
    }
}
