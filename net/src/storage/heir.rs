//! Creates the data directory of a new cluster in one atomic step, in an empty directory or in place of an old one.
//!
//! All files are written under temporary names and synced. Then the file `heir` is renamed into place, which is the decision:
//! from then on the directory is the new one. Whoever opens it renames the new files, removes the old ones, and removes `heir`
//! last. A crash before the decision leaves the old directory; after a later crash, the next start completes the work.

use super::{
    batch::BatchWriter,
    disk::{Disk, read_all, remove_if_there},
    error::{DiskError, OpenError, StorageError},
    frames::{FrameWriter, SnapshotHeader},
    identity::{self, FORMAT, Identity},
    lineage::{self, ClusterOrigin},
    record::Cursor,
    recycle,
    segment::{self, Checkpoint, Point, SegmentHeader},
    snapshots, values,
};
use quorate_core::{
    contract::{HardState, LogPosition, Voters},
    limits,
    state::State,
    types::{Index, Term},
};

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

/// Makes the directory the new one. All files of the old master are removed.
///
/// # Errors
/// An error of the disk. The directory is then still the old one, unless [`is_pending`] says that it is the new one.
pub fn install(disk: &dyn Disk, heir: &Heir) -> Result<(), StorageError> {
    for name in disk.list()?.iter().filter(|name| is_aside(name)) {
        disk.remove(name)?;
    }

    write_snapshot(disk, heir)?;
    write(disk, SEGMENT, &first_segment(heir))?;
    write(disk, LINEAGE, &heir.lineage.encode())?;
    write(disk, IDENTITY, &heir.identity.encode())?;
    write(disk, FILE_ASIDE, &encode(heir.at))?;

    // The temporary names must be durable before the decision.
    disk.sync_dir()?;
    disk.rename(FILE_ASIDE, FILE)?;
    disk.sync_dir()?;

    give_names(disk, heir.at)?;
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
    let at = decode(&bytes).ok_or(OpenError::Corrupt { directory, file, offset: 0, what })?;

    give_names(disk, at)?;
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
fn give_names(disk: &dyn Disk, at: LogPosition) -> Result<(), DiskError> {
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
            || values::parse_file_name(&name).is_some()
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

fn write_snapshot(disk: &dyn Disk, heir: &Heir) -> Result<(), StorageError> {
    let (mut writer, bytes) = FrameWriter::begin(&SnapshotHeader { identity: heir.identity, at: heir.at });
    disk.create(SNAPSHOT)?;
    disk.append(SNAPSHOT, &bytes)?;

    for chunk in heir.state.try_encode_in(limits::SNAPSHOT_CHUNK_BYTES) {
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

fn encode(at: LogPosition) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&at.term.0.to_le_bytes());
    bytes.extend_from_slice(&at.index.0.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<LogPosition> {
    let body = bytes.get(..BYTES - 4).filter(|_| bytes.len() == BYTES)?;
    let mut cursor = Cursor::new(bytes);
    let magic = cursor.take(MAGIC.len())?;
    let format = cursor.u32()?;
    let zero = cursor.u32()?;
    let at = LogPosition { term: Term(cursor.u64()?), index: Index(cursor.u64()?) };
    let zero = zero | cursor.u32()?;

    let whole = magic == MAGIC && zero == 0 && format == FORMAT && cursor.u32()? == crc32c::crc32c(body);
    whole.then_some(at)
}
