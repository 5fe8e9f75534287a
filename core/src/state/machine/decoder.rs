//! Makes a state of the bytes of its snapshot, which may come piece by piece. Nothing in them is trusted: the tables are rebuilt,
//! and the hash is computed and compared.

use super::{
    Checkpoint, State, load_record,
    snapshot::{ITEM_HEAD_BYTES, ItemHead, PART_HEADER_BYTES, kind, lease_bytes, unpack_header},
};
use crate::{
    codec::{CodecError, unpack},
    level::{self, FEATURE_LEVEL, KEYS_LEVEL, VALUE_FILES_LEVEL, VERSION},
    limits::{ENTRY_BYTES, SNAPSHOT_CHUNK_BYTES},
    state::{
        AllTables,
        shared::{Contents, sessions::Sessions},
        store::{Numbers, Space, Store, StoredValues, ValueFiles, Version},
    },
    types::{LeaseId, SessionId},
};
use bytes::{Buf, Bytes, BytesMut};
use std::sync::Arc;

/// Reads a snapshot: [`push`](Self::push) each chunk, then [`finish`](Self::finish).
///
/// For a state that is larger than memory, the caller writes a [`checkpoint`](Self::checkpoint) of the values so far from time
/// to time, and reports that with [`values_stored`](Self::values_stored).
#[derive(Debug, Default)]
pub struct Decoder {
    /// The bytes that make no whole part yet.
    buffer: BytesMut,
    /// How many bytes were taken so far, for error messages.
    offset: usize,
    version: Option<u8>,
    building: Option<Building>,
    /// Whether the last part was read.
    has_ended: bool,
}

impl Decoder {
    /// Takes the next chunk.
    ///
    /// # Errors
    /// What does not decode, and where. The decoder is then of no use.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), CodecError> {
        if chunk.len() > SNAPSHOT_CHUNK_BYTES {
            let size = chunk.len();
            return Err(
                self.bad(&format!("chunk of {size} bytes: at most {SNAPSHOT_CHUNK_BYTES} are allowed"))
            );
        }
        self.buffer.extend_from_slice(chunk);

        if self.version.is_none() && !self.buffer.is_empty() {
            self.take_version()?;
        }
        while !self.has_ended
            && let Some((kind, body)) = self.next_part()?
        {
            self.take_part(kind, &body)?;
        }

        if self.has_ended && !self.buffer.is_empty() {
            // How many is not known yet: more chunks may follow.
            return Err(self.bad("there are bytes after its end"));
        }
        Ok(())
    }

    /// Checks that the whole snapshot was read, and has the hash that it names.
    ///
    /// # Errors
    /// The snapshot is cut short.
    pub fn check_end(&self) -> Result<(), CodecError> {
        if self.has_ended { Ok(()) } else { Err(self.bad("it is cut short")) }
    }

    /// The state.
    ///
    /// # Errors
    /// The snapshot is cut short.
    pub fn finish(self) -> Result<State, CodecError> {
        self.check_end()?;
        Ok(self.building.expect("a snapshot that has ended has begun").state)
    }

    /// The versions that were read so far, as a checkpoint. `None`: the snapshot has a feature level without checkpoints, or has
    /// not told its level yet.
    #[must_use]
    pub fn checkpoint(&self) -> Option<Checkpoint<'_>> {
        let state = &self.building.as_ref()?.state;
        (state.contents.level >= VALUE_FILES_LEVEL).then_some(Checkpoint { state })
    }

    /// Takes the values of the last [`checkpoint`](Self::checkpoint) out of memory.
    pub fn values_stored(&mut self, stored: StoredValues) {
        if let Some(building) = &mut self.building {
            let values = &mut building.state.contents.user_keys.values;
            values.seal();
            values.adopt(stored);
        }
    }

    /// Begins to read a checkpoint, with its [`opening`](Checkpoint::opening), its files and its [`end`](Checkpoint::end). Then
    /// come its versions, and at last its [`closing`](Checkpoint::closing).
    ///
    /// # Errors
    /// The opening does not decode.
    pub fn of_checkpoint(opening: &[u8], files: Arc<dyn ValueFiles>, end: u64) -> Result<Self, CodecError> {
        let mut decoder = Self::default();
        decoder.push(opening)?;

        let wrong = decoder.bad("it is not the opening of a checkpoint");
        let is_opened = |building: &&mut Building| building.kind == kind::HISTORY;
        let building = decoder.building.as_mut().filter(is_opened).ok_or(wrong)?;
        building.state.contents.user_keys.values.attach(files, end);
        Ok(decoder)
    }

    /// Takes the next version of a checkpoint. They come in the order of their serials.
    ///
    /// # Errors
    /// The version cannot follow those before it.
    pub fn push_version(&mut self, version: Version, first_change: u64) -> Result<(), CodecError> {
        let serial = version.serial();
        let wrong = || CodecError(format!("the version with the serial {serial} cannot be there"));
        let building = self.building.as_mut().ok_or_else(wrong)?;
        let kind = if serial < first_change { kind::BASE } else { kind::CHANGE };
        building.follow(kind)?;

        let store = &mut building.state.contents.user_keys;
        let fits = serial < store.values.next_serial()
            && if kind == kind::BASE { store.restore(version) } else { store.restore_change(version) };
        fits.then_some(()).ok_or_else(wrong)
    }

    fn bad(&self, why: &str) -> CodecError {
        CodecError(format!("snapshot at byte {}: {why}", self.offset))
    }

    fn take_version(&mut self) -> Result<(), CodecError> {
        let version = self.buffer.get_u8();
        let newest = level::version(FEATURE_LEVEL);
        if !(VERSION..=newest).contains(&version) {
            return Err(CodecError(format!(
                "snapshot of version {version}: this program knows up to version {newest}"
            )));
        }

        self.offset += 1;
        self.version = Some(version);
        Ok(())
    }

    /// Takes the kind and the body of the next part from the buffer, if all of it is there.
    fn next_part(&mut self) -> Result<Option<(u8, BytesMut)>, CodecError> {
        let Some(&[kind, ref length @ ..]) = self.buffer.first_chunk::<PART_HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes(*length) as usize;
        if length > ENTRY_BYTES {
            return Err(self.bad(&format!("part of {length} bytes: {ENTRY_BYTES} is the limit")));
        }
        if self.buffer.len() < PART_HEADER_BYTES + length {
            return Ok(None);
        }

        self.offset += PART_HEADER_BYTES + length;
        self.buffer.advance(PART_HEADER_BYTES);
        Ok(Some((kind, self.buffer.split_to(length))))
    }

    fn take_part(&mut self, kind: u8, body: &[u8]) -> Result<(), CodecError> {
        let taken = match (&mut self.building, kind) {
            (None, kind::HEADER) => {
                self.building = Some(Building::new(self.version.unwrap_or_default(), body)?);
                Ok(())
            }
            (None, kind) => Err(format!("part of kind {kind}: a snapshot begins with its header")),
            (Some(building), kind::END) => {
                self.has_ended = building.state.hash().0.to_le_bytes() == *body;
                let differs = || "the state has another hash than the snapshot says".to_owned();
                self.has_ended.then_some(()).ok_or_else(differs)
            }
            (Some(building), kind) => building.take(kind, body).map_err(|error| error.0),
        };
        taken.map_err(|why| self.bad(&why))
    }
}

/// A state that is being filled. Parts come in the order of their kinds.
#[derive(Debug)]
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
            application: None,
        };
        contents.user_keys.keep_history(contents.level >= KEYS_LEVEL);
        contents.records.keep_history(contents.level >= KEYS_LEVEL);

        let state = State { contents, tables: AllTables::default(), is_sealed: false };
        Ok(Self { state, kind: kind::HEADER, session: SessionId(0) })
    }

    /// Restores a record, and adds it to its tables. Records come in the order of their keys.
    fn take_record(&mut self, body: &[u8]) -> Result<(), CodecError> {
        let item = &add_item(&mut self.state.contents.records, kind::RECORD, body)?;
        load_record(&mut self.state.tables, item)?;

        if self.state.contents.records.restore(item.clone()) {
            Ok(())
        } else {
            Err(CodecError(format!("record {} cannot be there", String::from_utf8_lossy(item.key()))))
        }
    }

    /// Notes the kind of the next part. Refuses one that is out of order.
    fn follow(&mut self, kind: u8) -> Result<(), CodecError> {
        let rank = if kind == kind::REPLY { kind::SESSION } else { kind };
        let place = |kind| kind::ORDER.iter().position(|other| *other == kind).unwrap_or(usize::MAX);
        if place(rank) < place(self.kind)
            || rank == kind::HEADER
            || (kind == kind::REPLY && self.kind != kind::SESSION)
        {
            return Err(CodecError(format!("part of kind {kind}: it is out of order")));
        }

        self.kind = rank;
        Ok(())
    }

    /// Adds one part to the state. Refuses a part that is out of order, repeated or impossible.
    fn take(&mut self, kind: u8, body: &[u8]) -> Result<(), CodecError> {
        self.follow(kind)?;

        let twice = || CodecError(format!("part of kind {kind}: it is there already, or it cannot be"));
        let user_keys = &mut self.state.contents.user_keys;
        let has_history = self.state.contents.level >= KEYS_LEVEL;
        let taken = |fits: bool| if fits { Ok(()) } else { Err(twice()) };
        match kind {
            kind::USER | kind::BASE => {
                let item = add_item(user_keys, kind, body)?;
                taken(has_history == (kind == kind::BASE) && user_keys.restore(item))
            }
            kind::HISTORY => {
                let (compacted, complete_from) = unpack(body)?;
                taken(has_history && user_keys.restore_history(compacted, complete_from))
            }
            kind::CHANGE => {
                let item = add_item(user_keys, kind, body)?;
                taken(has_history && user_keys.restore_change(item))
            }
            kind::RECORD => self.take_record(body),
            kind::SESSION => {
                let (id, lease, trim): (SessionId, LeaseId, u64) = unpack(body)?;
                self.session = id;
                taken(self.state.contents.sessions.restore(id, lease, trim))
            }
            kind::REPLY => {
                let sequence = body.first_chunk().ok_or_else(twice)?;
                let sequence = u64::from_le_bytes(*sequence);
                let reply = Bytes::copy_from_slice(&body[8..]);
                taken(self.state.contents.sessions.restore_reply(self.session, sequence, reply))
            }
            _ => Err(CodecError(format!("part of kind {kind}: this program does not know it"))),
        }
    }
}

/// Decodes the body of an item, and makes it the next version of a store. The caller restores that.
fn add_item(store: &mut Store, kind: u8, body: &[u8]) -> Result<Version, CodecError> {
    let short = || CodecError(format!("item of {} bytes: it is cut short", body.len()));
    let (head, rest) = body.split_at_checked(ITEM_HEAD_BYTES).ok_or_else(short)?;
    let (created, revision, puts, length): ItemHead = unpack(head)?;
    let (lease, rest) = rest.split_at_checked(lease_bytes(kind)).ok_or_else(short)?;
    let (key, value) = rest.split_at_checked(length as usize).ok_or_else(short)?;

    let lease = lease.try_into().map_or(0, i64::from_le_bytes);
    Ok(store.values.add(key, value, Numbers { created, revision, puts, lease }))
}
