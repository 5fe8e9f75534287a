//! One version of a key, in a single allocation that the tree, the history and all answers share.

use crate::types::Revision;
use bytes::{BufMut, Bytes};
use core::fmt;
use quorate_proto::etcd;
use std::sync::Arc;

/// What a version takes in a snapshot in addition to its key and its value, in bytes.
const SNAPSHOT_BYTES: u64 = 33;
const LENGTH_BYTES: usize = 4;
const NUMBERS_BYTES: usize = 32;

/// What a version has besides its key and its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Numbers {
    /// The revision at which the key was created.
    pub(crate) created: Revision,
    /// The revision of this version.
    pub(crate) revision: Revision,
    /// Puts since the key was created; 0 = this is its deletion.
    pub(crate) puts: u64,
    /// The id of the key's lease; 0 = none.
    pub(crate) lease: i64,
}

/// One version of a key. Its bytes are the length of the key, the key, the [`Numbers`], and the value. The key is in front,
/// because a search reads nothing else.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Version(Arc<[u8]>);

impl Version {
    pub(crate) fn new(key: &[u8], value: &[u8], numbers: Numbers) -> Self {
        let length = u32::try_from(key.len()).unwrap_or(u32::MAX).to_le_bytes();
        let Numbers { created, revision, puts, lease } = numbers;
        let numbers = [created.0, revision.0, puts, lease.cast_unsigned()].map(u64::to_le_bytes);
        let parts = [&length, key, numbers.as_flattened(), value];

        // The bytes are written in place, because a vector would be copied once more to become shared.
        let size = parts.iter().map(|part| part.len()).sum();
        let mut bytes: Arc<[u8]> = core::iter::repeat_n(0, size).collect();
        let mut unwritten = Arc::make_mut(&mut bytes);
        for part in parts {
            unwritten.put_slice(part);
        }
        Self(bytes)
    }

    /// The deletion of a key.
    pub(crate) fn tombstone(key: &[u8], revision: Revision) -> Self {
        Self::new(key, &[], Numbers { revision, ..Numbers::default() })
    }

    fn key_end(&self) -> usize {
        LENGTH_BYTES + self.0.first_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize)
    }

    /// One of the [`Numbers`], by the position of its field.
    fn number(&self, place: usize) -> u64 {
        self.0[self.key_end() + 8 * place..].first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.0[LENGTH_BYTES..self.key_end()]
    }

    pub(crate) fn value(&self) -> &[u8] {
        &self.0[self.key_end() + NUMBERS_BYTES..]
    }

    pub(crate) fn numbers(&self) -> Numbers {
        let created = Revision(self.number(0));
        let lease = self.number(3).cast_signed();
        Numbers { created, revision: self.revision(), puts: self.number(2), lease }
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision(self.number(1))
    }

    /// False for a deletion.
    pub(crate) fn is_live(&self) -> bool {
        self.number(2) > 0
    }

    /// The version's approximate size in a snapshot, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        (self.0.len() - LENGTH_BYTES - NUMBERS_BYTES) as u64 + SNAPSHOT_BYTES
    }

    /// The version as etcd's clients see it, with `prefix` in front of the key. The value is not copied.
    pub(crate) fn shown(&self, prefix: &[u8], keys_only: bool) -> etcd::KeyValue {
        let whole = Bytes::from_owner(Arc::clone(&self.0));
        let end = self.key_end();
        let Numbers { created, revision, puts, lease } = self.numbers();

        etcd::KeyValue {
            key: if prefix.is_empty() {
                whole.slice(LENGTH_BYTES..end)
            } else {
                [prefix, self.key()].concat().into()
            },
            value: if keys_only { Bytes::new() } else { whole.slice(end + NUMBERS_BYTES..) },
            create_revision: created.signed(),
            mod_revision: revision.signed(),
            version: puts.cast_signed(),
            lease,
        }
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {:?}", self.key().escape_ascii(), self.numbers())
    }
}
