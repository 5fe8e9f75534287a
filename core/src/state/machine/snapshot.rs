//! The state as a stream of bytes, in chunks. `decoder` reads them.
//!
//! The first byte is the format's version. Then come parts, each with a kind (8 bits), a length (32 bits) and a body: one
//! header, the users' items, the records, the sessions each followed by its answers, and an end with the state's hash. A
//! part may begin in one chunk and end in another. All numbers are little-endian.
//!
//! From feature level 5 on, the users' items are instead: where their history begins, the keys before it, and its changes.

use super::State;
use crate::{
    codec::{CodecError, pack, unpack},
    level::{self, FEATURE_LEVEL, KEYS_LEVEL},
    limits::SNAPSHOT_CHUNK_BYTES,
    state::{
        shared::Counters,
        store::{Numbers, Store, ValueError, Version},
    },
    types::{ClusterTime, Index, Revision},
};
use bytes::{Buf, BufMut, Bytes, buf::Chain};
use core::iter;
use serde::{Deserialize, Serialize};

pub(super) const PART_HEADER_BYTES: usize = 5;
/// Room for the parts that the size of a state leaves out, such as its header.
const UNCOUNTED_BYTES: usize = 1024;

/// Kinds of parts. A number is never reused.
pub(super) mod kind {
    pub(crate) const HEADER: u8 = 1;
    pub(crate) const USER: u8 = 2;
    pub(crate) const RECORD: u8 = 3;
    pub(crate) const SESSION: u8 = 4;
    pub(crate) const REPLY: u8 = 5;
    pub(crate) const END: u8 = 6;
    pub(crate) const HISTORY: u8 = 7;
    pub(crate) const BASE: u8 = 8;
    pub(crate) const CHANGE: u8 = 9;

    /// The order of the parts in a snapshot. Answers follow the session that they belong to.
    pub(crate) const ORDER: [u8; 7] = [HEADER, USER, HISTORY, BASE, CHANGE, RECORD, SESSION];
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) index: Index,
    pub(super) time: ClusterTime,
    pub(super) feature_level: u32,
    executors: u64,
    leases: u64,
    pub(super) user_revision: Revision,
    pub(super) system_revision: Revision,
}

/// What precedes an item's key and value: its create revision, its revision, its number of puts, and the length of its key.
pub(super) type ItemHead = (Revision, Revision, u64, u32);
pub(super) const ITEM_HEAD_BYTES: usize = 28;

/// The bytes of a part. The value at its end is shared with the state, so that it is copied only into its chunks.
type Part = Chain<Bytes, Bytes>;

/// The state in chunks of at most `chunk_bytes`, made one by one as they are needed.
pub(super) fn encode(state: &State, chunk_bytes: usize) -> impl Iterator<Item = Result<Bytes, ValueError>> {
    let chunk_bytes = chunk_bytes.clamp(1, SNAPSHOT_CHUNK_BYTES);
    // The size of a state is approximate, and a chunk that outgrows its room is copied.
    let mut expected_bytes = usize::try_from(state.bytes() + state.bytes() / 4).unwrap_or(usize::MAX);
    let mut parts = user_parts(state).chain(closing_parts(state).map(Ok));
    let mut pending = Some(opening(state).chain(Bytes::new()));

    iter::from_fn(move || {
        pending.as_ref()?;

        let mut chunk = Vec::with_capacity(chunk_bytes.min(expected_bytes.saturating_add(UNCOUNTED_BYTES)));
        while let Some(part) = pending.as_mut().filter(|_| chunk.len() < chunk_bytes) {
            chunk.put(part.take(chunk_bytes - chunk.len()));
            if !part.has_remaining() {
                pending = None;
                match parts.next().transpose() {
                    Ok(next) => pending = next,
                    Err(error) => return Some(Err(error)),
                }
            }
        }

        expected_bytes = expected_bytes.saturating_sub(chunk.len());
        Some(Ok(Bytes::from(chunk)))
    })
}

/// The beginning of a part whose body consists of these fields and a value of this length.
fn part_head(kind: u8, fields: &[&[u8]], value_bytes: usize) -> Vec<u8> {
    let fields_bytes: usize = fields.iter().map(|field| field.len()).sum();

    let mut head = Vec::with_capacity(PART_HEADER_BYTES + fields_bytes);
    head.put_u8(kind);
    head.put_u32_le(u32::try_from(fields_bytes + value_bytes).unwrap_or(u32::MAX));
    for field in fields {
        head.put_slice(field);
    }
    head
}

fn part(kind: u8, fields: &[&[u8]], value: Bytes) -> Part {
    Bytes::from(part_head(kind, fields, value.len())).chain(value)
}

/// The bytes before the users' items.
pub(super) fn opening(state: &State) -> Bytes {
    let header = Header {
        index: state.contents.index,
        time: state.contents.time,
        feature_level: state.contents.level,
        executors: state.contents.counters.executors,
        leases: state.contents.counters.leases,
        user_revision: state.contents.user_keys.revision(),
        system_revision: state.contents.records.revision(),
    };

    let mut bytes = vec![level::version(state.contents.level)];
    bytes.extend(part_head(kind::HEADER, &[&pack_header(state, &header)], 0));
    if state.contents.level >= KEYS_LEVEL {
        let history = state.contents.user_keys.history();
        bytes.extend(part_head(kind::HISTORY, &[&pack(&(history.compacted, history.complete_from))], 0));
    }
    bytes.into()
}

/// The users' items: the base, and then the changes.
fn user_parts(state: &State) -> impl Iterator<Item = Result<Part, ValueError>> {
    let store = &state.contents.user_keys;
    let base_kind = if state.contents.level >= KEYS_LEVEL { kind::BASE } else { kind::USER };

    let mut base = Vec::from_iter(store.base());
    if store.values.files().is_some() {
        // In this order, each file is read once from its beginning to its end.
        base.sort_by_cached_key(|version| version.serial());
    }

    let base = base.into_iter().map(move |version| item_part(base_kind, store, version));
    let changes = store.history().since(Revision(0));
    base.chain(changes.map(|change| item_part(kind::CHANGE, store, &change.version)))
}

/// The parts after the users' items: records, sessions, and the hash.
pub(super) fn closing_parts(state: &State) -> impl Iterator<Item = Part> {
    let records = state.contents.records.iter().map(|record| {
        let mut bytes = item_head(kind::RECORD, record);
        bytes.put_slice(record.record());
        Bytes::from(bytes).chain(Bytes::new())
    });

    let sessions = state.contents.sessions.iter().flat_map(|(id, session)| {
        let replies = session
            .replies()
            .map(|(sequence, reply)| part(kind::REPLY, &[&sequence.to_le_bytes()], reply.clone()));
        iter::once(part(kind::SESSION, &[&pack(&(id, session.lease, session.trim))], Bytes::new()))
            .chain(replies)
    });

    let hash = state.hash().0.to_le_bytes();
    records.chain(sessions).chain(iter::once(part(kind::END, &[&hash], Bytes::new())))
}

#[cfg(feature = "next-format")]
fn pack_header(state: &State, header: &Header) -> Vec<u8> {
    match level::version(state.contents.level) {
        level::VERSION => pack(header),
        _ => pack(&(header, state.contents.counters.next)),
    }
}

#[cfg(not(feature = "next-format"))]
fn pack_header(_: &State, header: &Header) -> Vec<u8> {
    pack(header)
}

#[cfg(feature = "next-format")]
pub(super) fn unpack_header(version: u8, body: &[u8]) -> Result<(Header, Counters), CodecError> {
    let (header, next): (Header, u64) =
        if version == level::VERSION { (unpack(body)?, 0) } else { unpack(body)? };
    let counters = Counters { executors: header.executors, leases: header.leases, next };
    Ok((header, counters))
}

#[cfg(not(feature = "next-format"))]
pub(super) fn unpack_header(_: u8, body: &[u8]) -> Result<(Header, Counters), CodecError> {
    let header: Header = unpack(body)?;
    let counters = Counters { executors: header.executors, leases: header.leases };
    Ok((header, counters))
}

/// The length of the lease, which follows the head of an item in parts of some kinds.
pub(super) const fn lease_bytes(kind: u8) -> usize {
    if matches!(kind, kind::BASE | kind::CHANGE) { 8 } else { 0 }
}

/// The bytes of an item's part that come before its value.
fn item_head(kind: u8, item: &Version) -> Vec<u8> {
    let Numbers { created, revision, puts, lease } = item.numbers();
    let numbers = [created.0, revision.0, puts].map(u64::to_le_bytes);
    let key_bytes = u32::try_from(item.key().len()).unwrap_or(u32::MAX).to_le_bytes();
    let lease = &lease.to_le_bytes()[..lease_bytes(kind)];
    part_head(kind, &[numbers.as_flattened(), &key_bytes, lease, item.key()], item.value_bytes())
}

fn item_part(kind: u8, store: &Store, item: &Version) -> Result<Part, ValueError> {
    Ok(Bytes::from(item_head(kind, item)).chain(store.values.get(item)?))
}

impl Version {
    /// The bytes that come before this version's value in a snapshot that has a history. `first_change`: see
    /// [`Checkpoint::first_change`](super::Checkpoint::first_change).
    #[must_use]
    pub fn snapshot_head(&self, first_change: u64) -> Vec<u8> {
        item_head(if self.serial() < first_change { kind::BASE } else { kind::CHANGE }, self)
    }
}

/// The feature level that a program must support to read the snapshot that begins with this chunk, if this program does not
/// support it. For an unknown version, the lowest level that it can have.
pub(super) fn newer(chunk: &[u8]) -> Option<u32> {
    let (&version, rest) = chunk.split_first()?;
    if version > level::version(FEATURE_LEVEL) {
        return Some(u32::from(version).max(FEATURE_LEVEL + 1));
    }

    let body = rest.get(PART_HEADER_BYTES..)?;
    let (header, _) = crate::codec::unpack_front::<Header>(body).ok()?;
    (header.feature_level > FEATURE_LEVEL).then_some(header.feature_level)
}
