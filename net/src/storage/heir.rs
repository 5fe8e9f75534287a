//! Creates the data directory of a new cluster in one atomic step, in an empty directory or in place of an old one.
//!
//! All files are written under temporary names and synced. Then the file `heir` is renamed into place, which is the decision:
//! from then on the directory is the new one. Whoever opens it renames the new files, removes the old ones, and removes `heir`
//! last. A crash before the decision leaves the old directory; after a later crash, the next start completes the work.
//!
//! A large state is written as a checkpoint. Its value files have their final names at once, and numbers above all old ones.

use super::{
    batch::BatchWriter,
    disk::{Disk, read_all, remove_if_there},
    error::{DiskError, OpenError, StorageError},
    frames::{FrameWriter, SnapshotHeader},
    identity::{self, FORMAT, Identity},
    lineage::{self, ClusterOrigin},
    provenance,
    record::Cursor,
    recycle,
    segment::{self, Checkpoint, Point, SegmentHeader},
    snapshots,
    values::{self, CheckpointFile, Directory, Import, ValueMemory},
};
use bytes::Bytes;
use quorate_core::{
    contract::{HardState, LogPosition, Voters},
    level::VALUE_FILES_LEVEL,
    limits,
    state::State,
    types::{Index, Term},
};
use std::{io, sync::Arc};

/// The file whose existence means that the directory is the new one.
pub const FILE: &str = "heir";
const FILE_ASIDE: &str = "heir.tmp";
const SNAPSHOT: &str = "heir-snapshot.tmp";
const SEGMENT: &str = "heir-wal.tmp";
const LINEAGE: &str = "heir-lineage.tmp";
const IDENTITY: &str = "heir-identity.tmp";
pub(super) const MAGIC: &[u8; 8] = b"QRATHEIR";
const BYTES: usize = 40;
/// The sequence number of the new log's first segment.
const FIRST: u64 = 1;
/// A smaller state is written as one whole snapshot.
const LARGE_BYTES: u64 = if cfg!(test) { 16 * 1024 } else { 4 * 1024 * 1024 };

/// What the file `heir` says.
#[derive(Clone, Copy, Debug)]
struct Decision {
    at: LogPosition,
    /// The number of the first new value file; 0 = there is none. Older programs, which would remove them, refuse any other.
    first_values: u32,
}

/// The content of a restored or recovered cluster's new directory.
#[derive(Clone, Debug)]
pub struct Heir {
    /// The new identity. Its cluster and storage ids differ from those of the old directory.
    pub identity: Identity,
    /// The cluster from which the state comes.
    pub lineage: ClusterOrigin,
    /// The position after which the log starts.
    pub at: LogPosition,
    /// The state at this position.
    pub state: State,
    /// The voters' directories; empty if the cluster is yet to be founded.
    pub voters: Voters,
}

/// Whether a file is a temporary one of an [`install`] that was interrupted before its decision.
#[must_use]
pub fn is_aside(name: &str) -> bool {
    [FILE_ASIDE, SNAPSHOT, SEGMENT, LINEAGE, IDENTITY].contains(&name)
}

/// Whether the directory is a new one whose files are not all renamed yet.
///
/// # Errors
/// An error of the disk.
pub fn is_pending(disk: &dyn Disk) -> Result<bool, DiskError> {
    match disk.size(FILE) {
        Ok(_) => Ok(true),
        Err(error) if error.is_missing() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether a file is one that an [`install`] into an empty directory has left before its decision. `all`: the files there.
pub(super) fn is_left_over(name: &str, all: &[String]) -> bool {
    let has = |file: &str| all.iter().any(|other| other == file);
    is_aside(name) || (values::parse_file_name(name).is_some() && has(SNAPSHOT) && !has(identity::FILE))
}

fn has_checkpoint(state: &State) -> bool {
    state.feature_level() >= VALUE_FILES_LEVEL && state.bytes() >= LARGE_BYTES
}

/// Refuses a large state for which the disk has no room beside what is there.
pub(super) fn check_room(disk: &dyn Disk, state: &State) -> Result<(), DiskError> {
    let Some(space) = disk.space()?.filter(|_| state.bytes() >= LARGE_BYTES) else { return Ok(()) };

    let needed = values::bytes_in_files(state) + limits::WAL_SEGMENT_BYTES;
    if space.free >= needed {
        return Ok(());
    }
    let why = format!("the new files need {needed} bytes of disk space, and {} are free", space.free);
    Err(DiskError::new("write", &disk.location(), &io::Error::new(io::ErrorKind::StorageFull, why)))
}

/// Removes what an interrupted [`install`] has left.
fn clean(disk: &dyn Disk) -> Result<(), StorageError> {
    let all = disk.list()?;
    // The temporary snapshot goes last, because it shows whose the value files are.
    for name in all.iter().filter(|name| *name != SNAPSHOT && is_left_over(name, &all)) {
        disk.remove(name)?;
    }
    if all.iter().any(|name| name == SNAPSHOT) {
        if let (Some(shared), Ok(Some(old))) = (disk.shared(), Identity::load(disk)) {
            snapshots::SnapshotStore::new(shared, old).sweep()?;
        }
        disk.sync_dir()?;
        disk.remove(SNAPSHOT)?;
    }
    Ok(())
}

/// Makes the directory the new one. All files of the old master are removed.
///
/// # Errors
/// Too little disk space, or an error of the disk. The directory is then still the old one, unless [`is_pending`] says that it is
/// the new one.
pub fn install(disk: &dyn Disk, heir: &Heir) -> Result<(), StorageError> {
    clean(disk)?;
    check_room(disk, &heir.state)?;

    let decision = write_state(disk, heir)?;
    write(disk, SEGMENT, &first_segment(heir))?;
    write(disk, LINEAGE, &heir.lineage.encode())?;
    write(disk, IDENTITY, &heir.identity.encode())?;
    write(disk, FILE_ASIDE, &encode(decision))?;

    // The temporary names must be durable before the decision.
    disk.sync_dir()?;
    disk.rename(FILE_ASIDE, FILE)?;
    disk.sync_dir()?;

    give_names(disk, decision)?;
    Ok(())
}

/// Completes an interrupted [`install`] that had reached its decision. Returns false if there is none.
///
/// # Errors
/// `Corrupt`, or an error of the disk.
pub fn finish(disk: &dyn Disk) -> Result<bool, OpenError> {
    if !is_pending(disk)? {
        return Ok(false);
    }

    let bytes = read_all(disk, FILE)?;
    let directory = disk.location();
    let file = FILE.to_owned();
    if let Some(found) = identity::other_format(&bytes, MAGIC) {
        return Err(OpenError::OtherFormat { directory, file, found, known: FORMAT });
    }
    let what = "magic, length or checksum are wrong".to_owned();
    let decision = decode(&bytes).ok_or(OpenError::Corrupt { directory, file, offset: 0, what })?;

    give_names(disk, decision)?;
    Ok(true)
}

/// Completes an interrupted restore or recovery, and returns the identity of this directory's master. That is
/// `configured`, except that the cluster id is the directory's own if it replaced the configured one.
///
/// # Errors
/// Damage, or an error of the disk.
pub fn adopt(disk: &dyn Disk, configured: Identity) -> Result<Identity, OpenError> {
    finish(disk)?;
    let lineage = ClusterOrigin::load(disk)?.filter(|lineage| lineage.configured == configured.cluster);
    let own = lineage.map(|_| Identity::load(disk)).transpose()?.flatten();
    Ok(own.map_or(configured, |own| Identity { cluster: own.cluster, ..configured }))
}

/// Renames the new files into place, and removes the old ones and the file `heir`. Can be interrupted and repeated at any point.
fn give_names(disk: &dyn Disk, Decision { at, first_values }: Decision) -> Result<(), DiskError> {
    let snapshot = snapshots::file_name(at);
    let segment = segment::file_name(FIRST);
    let names =
        [(SNAPSHOT, &*snapshot), (SEGMENT, &*segment), (LINEAGE, lineage::FILE), (IDENTITY, identity::FILE)];
    for (from, to) in names {
        match disk.rename(from, to) {
            Err(error) if !error.is_missing() => return Err(error),
            // It was renamed before.
            Ok(()) | Err(_) => {}
        }
    }

    for name in disk.list()? {
        let old = segment::parse_file_name(&name).is_some()
            || snapshots::SnapshotStore::is_snapshot(&name)
            || values::parse_file_name(&name)
                .is_some_and(|number| first_values == 0 || number < first_values.into())
            || name == provenance::FENCED
            || recycle::is_spare(&name);
        if old && name != snapshot && name != segment {
            remove_if_there(disk, &name)?;
        }
    }

    disk.sync_dir()?;
    disk.remove(FILE)?;
    disk.sync_dir()
}

fn write(disk: &dyn Disk, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
    disk.create(name)?;
    disk.append(name, bytes)?;
    disk.sync(name)
}

fn write_state(disk: &dyn Disk, heir: &Heir) -> Result<Decision, StorageError> {
    disk.create(SNAPSHOT)?;

    let Some(shared) = disk.shared().filter(|_| has_checkpoint(&heir.state)) else {
        let chunks = heir.state.try_encode_in(limits::SNAPSHOT_CHUNK_BYTES);
        write_snapshot(disk, heir, chunks.map(|chunk| Ok(chunk?)))?;
        return Ok(Decision { at: heir.at, first_values: 0 });
    };

    disk.sync_dir()?;
    let old = disk.list()?.iter().filter_map(|name| values::parse_file_name(name)).max().unwrap_or(0);
    let first_values = u32::try_from(old + 1)
        .map_err(|_| StorageError::Refused(format!("a value file has the number {old}")))?;

    write_snapshot(disk, heir, write_values(shared, heir)?.encode().map(Ok))?;
    Ok(Decision { at: heir.at, first_values })
}

/// Passes the state through a decoder into value files, which checks each value against the state's hash.
fn write_values(disk: Arc<dyn Disk>, heir: &Heir) -> Result<CheckpointFile, StorageError> {
    let changed =
        |error| StorageError::Damaged { file: "the source".to_owned(), offset: 0, what: format!("{error}") };
    let directory = Directory::new(disk, heir.identity.storage, ValueMemory::default());

    let mut import = Import::new(&directory);
    for chunk in heir.state.try_encode_in(limits::SNAPSHOT_CHUNK_BYTES) {
        import.push(&chunk?).map_err(changed)?;
        import.spill()?;
    }
    import.decoder.check_end().map_err(changed)?;

    let checkpoint = import.decoder.checkpoint().expect("the state's level has checkpoints");
    let files = values::write_values(&directory, checkpoint, || true)?.expect("they are wanted");
    Ok(CheckpointFile::new(checkpoint, files, limits::SNAPSHOT_CHUNK_BYTES))
}

fn write_snapshot(
    disk: &dyn Disk,
    heir: &Heir,
    chunks: impl Iterator<Item = Result<Bytes, StorageError>>,
) -> Result<(), StorageError> {
    let (mut writer, bytes) = FrameWriter::begin(&SnapshotHeader { identity: heir.identity, at: heir.at });
    disk.append(SNAPSHOT, &bytes)?;

    for chunk in chunks {
        let chunk = chunk?;
        let size = chunk.len();
        let limit = limits::SNAPSHOT_CHUNK_BYTES;
        let too_large = StorageError::TooLarge { what: "a chunk of a snapshot", size, limit };
        disk.append(SNAPSHOT, &writer.chunk(&chunk).ok_or(too_large)?)?;
    }

    disk.append(SNAPSHOT, &writer.finish())?;
    Ok(disk.sync(SNAPSHOT)?)
}

/// An empty log that starts after the snapshot.
fn first_segment(heir: &Heir) -> Vec<u8> {
    let LogPosition { term, index } = heir.at;
    let header = SegmentHeader {
        identity: heir.identity,
        sequence: FIRST,
        first: index.next(),
        previous: Point::default(),
        recycled: false,
    };
    let checkpoint = Checkpoint {
        hard_state: HardState { term, vote: None, commit: index },
        start: heir.at,
        end: heir.at,
        voters: heir.voters.clone(),
    };

    let (mut bytes, checksum) = header.encode();
    let mut batch = BatchWriter::new(header.place(), bytes.len() as u64, Vec::new());
    batch.checkpoint(&checkpoint);
    let (batch, _) = batch.finish(checksum, None);
    bytes.extend_from_slice(&batch);
    bytes
}

fn encode(Decision { at, first_values }: Decision) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&at.term.0.to_le_bytes());
    bytes.extend_from_slice(&at.index.0.to_le_bytes());
    bytes.extend_from_slice(&first_values.to_le_bytes());
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<Decision> {
    let body = bytes.get(..BYTES - 4).filter(|_| bytes.len() == BYTES)?;
    let mut cursor = Cursor::new(bytes);
    let magic = cursor.take(MAGIC.len())?;
    let format = cursor.u32()?;
    let zero = cursor.u32()?;
    let at = LogPosition { term: Term(cursor.u64()?), index: Index(cursor.u64()?) };
    let first_values = cursor.u32()?;

    let whole = magic == MAGIC && zero == 0 && format == FORMAT && cursor.u32()? == crc32c::crc32c(body);
    whole.then_some(Decision { at, first_values })
}
