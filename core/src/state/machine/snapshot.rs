//! The state as a stream of bytes, in chunks, and back.
//!
//! The first byte is the format's version. Then come parts, each with a kind (8 bits), a length (32 bits) and a body: one
//! header, the users' items, the records, the sessions each followed by its answers, and an end with the state's hash. A
//! part may begin in one chunk and end in another. All numbers are little-endian.
//!
//! From feature level 5 on, the users' items are instead: where their history begins, the keys before it, and its changes.

use super::{State, load_record};
use crate::state::{
    AllTables,
    shared::{Contents, Counters, sessions::Sessions},
    store::{Numbers, Space, Store, Version},
};
use crate::{
    codec::{CodecError, pack, unpack},
    level::{self, FEATURE_LEVEL, KEYS_LEVEL, VERSION},
    limits::{ENTRY_BYTES, SNAPSHOT_CHUNK_BYTES},
    types::{ClusterTime, Index, LeaseId, Revision, SessionId},
};
use bytes::{Buf, BufMut, Bytes, BytesMut, buf::Chain};
use serde::{Deserialize, Serialize};

const PART_HEADER_BYTES: usize = 5;
/// Room for the parts that the size of a state leaves out, such as its header.
const UNCOUNTED_BYTES: usize = 1024;

/// Kinds of parts. A number is never reused.
mod kind {
    pub(super) const HEADER: u8 = 1;
    pub(super) const USER: u8 = 2;
    pub(super) const RECORD: u8 = 3;
    pub(super) const SESSION: u8 = 4;
    pub(super) const REPLY: u8 = 5;
    pub(super) const END: u8 = 6;
    pub(super) const HISTORY: u8 = 7;
    pub(super) const BASE: u8 = 8;
    pub(super) const CHANGE: u8 = 9;

    /// The order of the parts in a snapshot. Answers follow the session that they belong to.
    pub(super) const ORDER: [u8; 7] = [HEADER, USER, HISTORY, BASE, CHANGE, RECORD, SESSION];
}

#[derive(Serialize, Deserialize)]
struct Header {
    index: Index,
    time: ClusterTime,
    feature_level: u32,
    executors: u64,
    leases: u64,
    user_revision: Revision,
    system_revision: Revision,
}

/// What precedes an item's key and value: its create revision, its revision, its number of puts, and the length of its key.
type ItemHead = (Revision, Revision, u64, u32);
const ITEM_HEAD_BYTES: usize = 28;

/// The bytes of a part. The value at its end is borrowed from the state, so that it is copied only into its chunks.
type Part<'state> = Chain<Bytes, &'state [u8]>;

/// The state in chunks of at most `chunk_bytes`, made one by one as they are needed.
pub(super) fn encode(state: &State, chunk_bytes: usize) -> impl Iterator<Item = Bytes> {
    let chunk_bytes = chunk_bytes.clamp(1, SNAPSHOT_CHUNK_BYTES);
    // The size of a state is approximate, and a chunk that outgrows its room is copied.
    let mut expected_bytes = usize::try_from(state.bytes() + state.bytes() / 4).unwrap_or(usize::MAX);
    let version = Bytes::from(vec![level::version(state.contents.level)]);
    let mut parts = parts(state);
    let mut pending: Option<Part<'_>> = Some(version.chain(&[][..]));

    core::iter::from_fn(move || {
        pending.as_ref()?;

        let mut chunk = Vec::with_capacity(chunk_bytes.min(expected_bytes.saturating_add(UNCOUNTED_BYTES)));
        while let Some(part) = pending.as_mut().filter(|_| chunk.len() < chunk_bytes) {
            chunk.put(part.take(chunk_bytes - chunk.len()));
            if !part.has_remaining() {
                pending = parts.next();
            }
        }

        expected_bytes = expected_bytes.saturating_sub(chunk.len());
        Some(Bytes::from(chunk))
    })
}

/// A part whose body consists of these fields and this value.
fn part<'state>(kind: u8, fields: &[&[u8]], value: &'state [u8]) -> Part<'state> {
    let fields_bytes: usize = fields.iter().map(|field| field.len()).sum();

    let mut head = Vec::with_capacity(PART_HEADER_BYTES + fields_bytes);
    head.put_u8(kind);
    head.put_u32_le(u32::try_from(fields_bytes + value.len()).unwrap_or(u32::MAX));
    for field in fields {
        head.put_slice(field);
    }
    Bytes::from(head).chain(value)
}

/// The parts of a state's snapshot, in their order.
fn parts(state: &State) -> impl Iterator<Item = Part<'_>> {
    let header = Header {
        index: state.contents.index,
        time: state.contents.time,
        feature_level: state.contents.level,
        executors: state.contents.counters.executors,
        leases: state.contents.counters.leases,
        user_revision: state.contents.user_keys.revision(),
        system_revision: state.contents.records.revision(),
    };

    let history = state.contents.user_keys.history();
    let has_history = state.contents.level >= KEYS_LEVEL;
    let base = if has_history { kind::BASE } else { kind::USER };
    let begin = has_history.then(|| pack(&(history.compacted, history.complete_from)));
    let user_keys = (begin.map(|body| part(kind::HISTORY, &[&body], &[])).into_iter())
        .chain(state.contents.user_keys.base().map(move |item| item_part(base, item)))
        .chain(history.since(Revision(0)).map(|change| item_part(kind::CHANGE, &change.version)));
    let records = state.contents.records.iter().map(|item| item_part(kind::RECORD, item));

    let sessions = state.contents.sessions.iter().flat_map(|(id, session)| {
        let replies =
            session.replies().map(|(sequence, reply)| part(kind::REPLY, &[&sequence.to_le_bytes()], reply));
        core::iter::once(part(kind::SESSION, &[&pack(&(id, session.lease, session.trim))], &[]))
            .chain(replies)
    });

    let hash = state.hash().0.to_le_bytes();
    core::iter::once(part(kind::HEADER, &[&pack_header(state, &header)], &[]))
        .chain(user_keys)
        .chain(records)
        .chain(sessions)
        .chain(core::iter::once(part(kind::END, &[&hash], &[])))
}

#[cfg(feature = "next-format")]
fn pack_header(state: &State, header: &Header) -> Vec<u8> {
    match level::version(state.contents.level) {
        VERSION => pack(header),
        _ => pack(&(header, state.contents.counters.next)),
    }
}

#[cfg(not(feature = "next-format"))]
fn pack_header(_: &State, header: &Header) -> Vec<u8> {
    pack(header)
}

#[cfg(feature = "next-format")]
fn unpack_header(version: u8, body: &[u8]) -> Result<(Header, Counters), CodecError> {
    let (header, next): (Header, u64) = if version == VERSION { (unpack(body)?, 0) } else { unpack(body)? };
    let counters = Counters { executors: header.executors, leases: header.leases, next };
    Ok((header, counters))
}

#[cfg(not(feature = "next-format"))]
fn unpack_header(_: u8, body: &[u8]) -> Result<(Header, Counters), CodecError> {
    let header: Header = unpack(body)?;
    let counters = Counters { executors: header.executors, leases: header.leases };
    Ok((header, counters))
}

/// The length of the lease, which follows the head of an item in parts of some kinds.
const fn lease_bytes(kind: u8) -> usize {
    if matches!(kind, kind::BASE | kind::CHANGE) { 8 } else { 0 }
}

fn item_part(kind: u8, item: &Version) -> Part<'_> {
    let Numbers { created, revision, puts, lease } = item.numbers();
    let numbers = [created.0, revision.0, puts].map(u64::to_le_bytes);
    let key_bytes = u32::try_from(item.key().len()).unwrap_or(u32::MAX).to_le_bytes();
    let lease = &lease.to_le_bytes()[..lease_bytes(kind)];
    part(kind, &[numbers.as_flattened(), &key_bytes, lease, item.key()], item.value())
}

/// Decodes a state from these chunks. Nothing in them is trusted: the tables are rebuilt, and the hash is computed and compared.
pub(super) fn decode(chunks: impl Iterator<Item = Bytes>) -> Result<State, CodecError> {
    let mut reader = Reader { chunks, buffer: BytesMut::new(), offset: 0 };
    let version = reader.take(1)?[0];
    let newest = level::version(FEATURE_LEVEL);
    if !(VERSION..=newest).contains(&version) {
        return Err(CodecError(format!(
            "snapshot of version {version}: this program knows up to version {newest}"
        )));
    }

    let mut building = match reader.part()? {
        (kind::HEADER, body) => Building::new(version, &body)?,
        (kind, _) => {
            return Err(reader.bad(&format!("part of kind {kind}: a snapshot begins with its header")));
        }
    };

    loop {
        let (kind, body) = reader.part()?;
        if kind == kind::END {
            let state = building.state;
            if state.hash().0.to_le_bytes() != *body {
                return Err(reader.bad("the state has another hash than the snapshot says"));
            }
            reader.end()?;
            return Ok(state);
        }

        building.take(kind, &body).map_err(|error| reader.bad(&error.0))?;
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

/// A state that is being filled. Parts come in the order of their kinds.
struct Building {
    state: State,
    /// The kind of the last part; an answer counts as its session.
    kind: u8,
    /// The last session, to which the next answers belong.
    session: SessionId,
}

impl Building {
    fn new(version: u8, body: &[u8]) -> Result<Self, CodecError> {
        let (header, counters) = unpack_header(version, body)?;
        if level::version(header.feature_level) != version {
            let level = header.feature_level;
            return Err(CodecError(format!("snapshot of version {version}: it says feature level {level}")));
        }
        if header.feature_level > FEATURE_LEVEL {
            let level = header.feature_level;
            return Err(CodecError(format!(
                "feature level {level}: this program goes up to {FEATURE_LEVEL}"
            )));
        }

        let mut contents = Contents {
            index: header.index,
            time: header.time,
            level: header.feature_level,
            counters,
            user_keys: Store::at(Space::User, header.user_revision),
            records: Store::at(Space::System, header.system_revision),
            sessions: Sessions::default(),
        };
        contents.user_keys.keep_history(contents.level >= KEYS_LEVEL);
        contents.records.keep_history(contents.level >= KEYS_LEVEL);

        let state = State { contents, tables: AllTables::default() };
        Ok(Self { state, kind: kind::HEADER, session: SessionId(0) })
    }

    /// Restores a record, and adds it to its tables. Records come in the order of their keys.
    fn take_record(&mut self, item: &Version) -> Result<(), CodecError> {
        load_record(&mut self.state.tables, item)?;

        if self.state.contents.records.restore(item.clone()) {
            Ok(())
        } else {
            Err(CodecError(format!("record {} cannot be there", String::from_utf8_lossy(item.key()))))
        }
    }

    /// Adds one part to the state. Refuses a part that is out of order, repeated or impossible.
    fn take(&mut self, kind: u8, body: &Bytes) -> Result<(), CodecError> {
        let rank = if kind == kind::REPLY { kind::SESSION } else { kind };
        let place = |kind| kind::ORDER.iter().position(|other| *other == kind).unwrap_or(usize::MAX);
        if place(rank) < place(self.kind)
            || rank == kind::HEADER
            || (kind == kind::REPLY && self.kind != kind::SESSION)
        {
            return Err(CodecError(format!("part of kind {kind}: it is out of order")));
        }
        self.kind = rank;

        let twice = || CodecError(format!("part of kind {kind}: it is there already, or it cannot be"));
        let user_keys = &mut self.state.contents.user_keys;
        let has_history = self.state.contents.level >= KEYS_LEVEL;
        let taken = |fits: bool| if fits { Ok(()) } else { Err(twice()) };
        match kind {
            kind::USER => taken(!has_history && user_keys.restore(item(kind, body)?)),
            kind::HISTORY => {
                let (compacted, complete_from) = unpack(body)?;
                taken(has_history && user_keys.restore_history(compacted, complete_from))
            }
            kind::BASE => taken(has_history && user_keys.restore(item(kind, body)?)),
            kind::CHANGE => taken(has_history && user_keys.restore_change(item(kind, body)?)),
            kind::RECORD => self.take_record(&item(kind, body)?),
            kind::SESSION => {
                let (id, lease, trim): (SessionId, LeaseId, u64) = unpack(body)?;
                self.session = id;
                taken(self.state.contents.sessions.restore(id, lease, trim))
            }
            kind::REPLY => {
                let sequence = body.first_chunk().ok_or_else(twice)?;
                let sequence = u64::from_le_bytes(*sequence);
                let reply = body.slice(8..);
                taken(self.state.contents.sessions.restore_reply(self.session, sequence, reply))
            }
            _ => Err(CodecError(format!("part of kind {kind}: this program does not know it"))),
        }
    }
}

/// Decodes the body that [`item_part`] has made.
fn item(kind: u8, body: &[u8]) -> Result<Version, CodecError> {
    let short = || CodecError(format!("item of {} bytes: it is cut short", body.len()));
    let (head, rest) = body.split_at_checked(ITEM_HEAD_BYTES).ok_or_else(short)?;
    let (created, revision, puts, length): ItemHead = unpack(head)?;
    let (lease, rest) = rest.split_at_checked(lease_bytes(kind)).ok_or_else(short)?;
    let (key, value) = rest.split_at_checked(length as usize).ok_or_else(short)?;

    let lease = lease.try_into().map_or(0, i64::from_le_bytes);
    Ok(Version::new(key, value, Numbers { created, revision, puts, lease }))
}

/// Reads parts from a sequence of chunks.
struct Reader<I> {
    chunks: I,
    buffer: BytesMut,
    /// How many bytes were taken so far, for error messages.
    offset: usize,
}

impl<I: Iterator<Item = Bytes>> Reader<I> {
    fn bad(&self, why: &str) -> CodecError {
        CodecError(format!("snapshot at byte {}: {why}", self.offset))
    }

    fn take(&mut self, size: usize) -> Result<Bytes, CodecError> {
        while self.buffer.len() < size {
            let Some(chunk) = self.chunks.next() else { return Err(self.bad("it is cut short")) };
            if chunk.len() > SNAPSHOT_CHUNK_BYTES {
                let size = chunk.len();
                return Err(
                    self.bad(&format!("chunk of {size} bytes: at most {SNAPSHOT_CHUNK_BYTES} are allowed"))
                );
            }
            self.buffer.extend_from_slice(&chunk);
        }

        self.offset += size;
        // A copy of its own, so that a small value does not keep a whole chunk alive.
        let taken = Bytes::copy_from_slice(&self.buffer[..size]);
        self.buffer.advance(size);
        Ok(taken)
    }

    fn part(&mut self) -> Result<(u8, Bytes), CodecError> {
        let head = self.take(PART_HEADER_BYTES)?;
        let length = u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if length > ENTRY_BYTES {
            return Err(self.bad(&format!("part of {length} bytes: {ENTRY_BYTES} is the limit")));
        }
        Ok((head[0], self.take(length)?))
    }

    /// Fails if any bytes are left.
    fn end(&mut self) -> Result<(), CodecError> {
        let left = self.buffer.len() + self.chunks.by_ref().map(|chunk| chunk.len()).sum::<usize>();
        if left == 0 { Ok(()) } else { Err(self.bad(&format!("{left} bytes after its end"))) }
    }
}
