//! One version of a key, in a single small allocation that the tree and the history share.

use crate::{codec::CodecError, types::Revision};
use bytes::{BufMut, Bytes};
use core::fmt;
use prost::encoding::{decode_varint, encode_varint};
use quorate_proto::etcd;
use triomphe::ThinArc;

/// What a version counts for in the size of a store, in addition to its key and its value, in bytes.
const COUNTED_BYTES: u64 = 33;
const DIGEST_BYTES: usize = 16;
/// The most bytes of a version besides its key and its value.
const FIELDS_BYTES: usize = 7 * 10 + DIGEST_BYTES;
const SMALL_BYTES: usize = 256;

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

impl Numbers {
    /// The numbers of a deletion.
    pub(crate) fn tombstone(revision: Revision) -> Self {
        Self { revision, ..Self::default() }
    }
}

/// What a version knows of its value.
#[derive(Clone, Copy, Debug)]
pub(super) struct ValueTag {
    pub(super) serial: u64,
    pub(super) bytes: usize,
    /// The digest of the whole version, for the hash of the state.
    pub(super) digest: u128,
}

/// What a store counts of a version.
#[derive(Clone, Copy)]
pub(super) struct Tally {
    pub(super) is_live: bool,
    pub(super) lease: i64,
    /// See [`Version::bytes`].
    pub(super) bytes: u64,
    pub(super) digest: u128,
}

/// The varints that follow the key, in their order. Those that searches read come first.
#[derive(Clone, Copy)]
enum Field {
    Revision,
    Puts,
    /// The revision, less the one at which the key was created.
    #[expect(dead_code, reason = "it is only read together with the others")]
    Age,
    Lease,
    Serial,
    ValueBytes,
}

const FIELDS: usize = Field::ValueBytes as usize + 1;

/// One version of a key, without the value of a user's key.
///
/// Its bytes are the length of the key, the key, six varints and a digest. A record's value follows them. Value files hold
/// these bytes as they are, so they never change.
#[derive(Clone, PartialEq, Eq)]
pub struct Version(ThinArc<(), u8>);

/// Takes a varint from the front of a version's bytes, which were checked when it was made.
fn take_number(bytes: &mut &[u8]) -> u64 {
    let mut number = 0;
    let mut shift = 0;
    while let [byte, rest @ ..] = *bytes {
        *bytes = rest;
        number |= ((*byte & 0x7f) as u64) << shift;
        if *byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

impl Version {
    /// `inline`: the value of a record; empty for a user's key.
    pub(super) fn new(key: &[u8], numbers: Numbers, tag: ValueTag, inline: &[u8]) -> Self {
        let Numbers { created, revision, puts, lease } = numbers;
        let age = revision.0.wrapping_sub(created.0);

        // Most versions are put together on the stack, which spares an allocation.
        let room = FIELDS_BYTES + key.len() + inline.len();
        let mut small = [0; SMALL_BYTES];
        let mut large = if room > SMALL_BYTES { vec![0; room] } else { Vec::new() };
        let bytes = small.get_mut(..room).unwrap_or(&mut large);

        let mut unwritten = &mut *bytes;
        encode_varint(key.len() as u64, &mut unwritten);
        unwritten.put_slice(key);
        for number in [revision.0, puts, age, lease.cast_unsigned(), tag.serial, tag.bytes as u64] {
            encode_varint(number, &mut unwritten);
        }
        unwritten.put_u128_le(tag.digest);
        unwritten.put_slice(inline);

        let length = room - unwritten.len();
        Self(ThinArc::from_header_and_slice((), &bytes[..length]))
    }

    /// The version of a user's key that has these [bytes](Self::as_bytes).
    ///
    /// # Errors
    /// The bytes are no such version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        let is_whole = || {
            let mut rest = bytes;
            let key_bytes = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            rest = rest.get(key_bytes..)?;

            let mut value_bytes = 0;
            for _ in 0..FIELDS {
                value_bytes = decode_varint(&mut rest).ok()?;
            }
            (rest.len() == DIGEST_BYTES && value_bytes <= crate::limits::ENTRY_BYTES as u64).then_some(())
        };

        is_whole().ok_or_else(|| CodecError(format!("version of {} bytes: it is none", bytes.len())))?;
        Ok(Self(ThinArc::from_header_and_slice((), bytes)))
    }

    /// The bytes that stand for this version in a file.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.slice
    }

    /// The key, and the bytes after it.
    fn split_key(&self) -> (&[u8], &[u8]) {
        let mut bytes = self.as_bytes();
        let length = take_number(&mut bytes);
        bytes.split_at(length as usize)
    }

    /// The bytes that follow so many fields.
    fn after_fields(&self, count: usize) -> &[u8] {
        let (_, mut bytes) = self.split_key();
        for _ in 0..count {
            take_number(&mut bytes);
        }
        bytes
    }

    fn field(&self, field: Field) -> u64 {
        take_number(&mut self.after_fields(field as usize))
    }

    /// The key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.split_key().0
    }

    /// The revision that made this version.
    #[must_use]
    pub fn revision(&self) -> Revision {
        Revision(self.field(Field::Revision))
    }

    /// The version's number in its store, by which its value is found. Later versions have higher ones. Each master counts for
    /// itself.
    #[must_use]
    pub fn serial(&self) -> u64 {
        self.field(Field::Serial)
    }

    /// The length of the value.
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        self.field(Field::ValueBytes) as usize
    }

    pub(crate) fn numbers(&self) -> Numbers {
        let (_, mut fields) = self.split_key();
        let revision = take_number(&mut fields);
        let puts = take_number(&mut fields);
        let age = take_number(&mut fields);
        let lease = take_number(&mut fields).cast_signed();
        Numbers { created: Revision(revision.wrapping_sub(age)), revision: Revision(revision), puts, lease }
    }

    /// Reads the fields once, where each getter would begin at the first.
    pub(super) fn tally(&self) -> Tally {
        let (key, mut rest) = self.split_key();
        let fields: [u64; FIELDS] = core::array::from_fn(|_| take_number(&mut rest));

        Tally {
            is_live: fields[Field::Puts as usize] > 0,
            lease: fields[Field::Lease as usize].cast_signed(),
            bytes: key.len() as u64 + fields[Field::ValueBytes as usize] + COUNTED_BYTES,
            digest: rest.first_chunk().map_or(0, |digest| u128::from_le_bytes(*digest)),
        }
    }

    /// False for a deletion.
    pub(crate) fn is_live(&self) -> bool {
        self.field(Field::Puts) > 0
    }

    pub(super) fn lease(&self) -> i64 {
        self.field(Field::Lease).cast_signed()
    }

    pub(super) fn digest(&self) -> u128 {
        self.after_fields(FIELDS).first_chunk().map_or(0, |digest| u128::from_le_bytes(*digest))
    }

    /// The value of a record.
    pub(crate) fn record(&self) -> &[u8] {
        let value = &self.after_fields(FIELDS)[DIGEST_BYTES..];
        debug_assert_eq!(value.len(), self.value_bytes(), "only records have their values with them");
        value
    }

    /// What the version counts for in the size of its store, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        (self.key().len() + self.value_bytes()) as u64 + COUNTED_BYTES
    }

    /// The length of the version and its value in a snapshot that has a history.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.bytes() + size_of::<i64>() as u64
    }

    /// A part of this version's bytes, without a copy.
    pub(super) fn share(&self, part: &[u8]) -> Bytes {
        struct Owner(Version);
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                self.0.as_bytes()
            }
        }

        Bytes::from_owner(Owner(self.clone())).slice_ref(part)
    }

    /// The version as etcd's clients see it, with `prefix` in front of the key.
    pub(crate) fn shown(&self, prefix: &[u8], value: Bytes) -> etcd::KeyValue {
        let Numbers { created, revision, puts, lease } = self.numbers();

        etcd::KeyValue {
            key: [prefix, self.key()].concat().into(),
            value,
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

#[cfg(test)]
mod tests {
    use super::*;

    fn version() -> Version {
        let numbers = Numbers { created: Revision(298), revision: Revision(300), puts: 3, lease: 9 };
        Version::new(b"key", numbers, ValueTag { serial: 128, bytes: 5, digest: 0x0201 }, &[])
    }

    #[test]
    fn the_bytes_that_value_files_hold_are_pinned() {
        let fields = [3, b'k', b'e', b'y', 0xac, 2, 3, 2, 9, 0x80, 1, 5];
        assert_eq!(version().as_bytes(), [&fields[..], &[1, 2], &[0; 14]].concat());
    }

    #[test]
    fn only_whole_bytes_make_a_version() {
        let whole = version();
        assert_eq!(Version::from_bytes(whole.as_bytes()).unwrap(), whole);

        for length in 0..whole.as_bytes().len() {
            Version::from_bytes(&whole.as_bytes()[..length]).unwrap_err();
        }
        Version::from_bytes(&[whole.as_bytes(), &[0]].concat()).unwrap_err();
    }
}
