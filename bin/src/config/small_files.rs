//! Keeps a copy of the small files that say whose a data directory is. No peer could give those back.

use crate::output;
use prost::Message;
use quorate_net::storage::{
    Disk, DiskError, FileDisk, Identity, OpenError,
    disk::{read_all, remove_if_there},
    identity,
    segment::{self, SEGMENT_HEADER_BYTES, SegmentHeader},
};
use std::{collections::BTreeMap, path::Path};

const COPY: &str = "identity.copy";
const ASIDE: &str = "identity.tmp";
/// None of these changes once its master has known a leader, unless the directory gets a new id.
const FILES: [&str; 5] = [identity::FILE, "lineage", "founded", "joined", "taken-over"];

/// The file has this, and then its CRC-32C.
#[derive(Message)]
struct Copies {
    #[prost(btree_map = "string, bytes", tag = "1")]
    files: BTreeMap<String, Vec<u8>>,
}

fn replace(disk: &dyn Disk, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
    remove_if_there(disk, ASIDE)?;
    disk.create(ASIDE)?;
    disk.append(ASIDE, bytes)?;
    disk.sync(ASIDE)?;

    disk.rename(ASIDE, name)?;
    disk.sync_dir()
}

/// Copies the files of a master that runs, and has known a leader.
pub(crate) fn keep_copy(disk: &dyn Disk) -> Result<(), DiskError> {
    let files =
        FILES.iter().filter_map(|name| Some(((*name).to_owned(), read_all(disk, name).ok()?))).collect();
    let mut bytes = Copies { files }.encode_to_vec();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());

    if read_all(disk, COPY).is_ok_and(|kept| kept == bytes) { Ok(()) } else { replace(disk, COPY, &bytes) }
}

/// The copies, if they are whole and of the directory whose log is here: a recovery makes another one in the same place.
fn copies(disk: &dyn Disk) -> Option<Copies> {
    let bytes = read_all(disk, COPY).ok()?;
    let (body, checksum) = bytes.split_last_chunk()?;
    let copies = Copies::decode(body).ok().filter(|_| crc32c::crc32c(body).to_le_bytes() == *checksum)?;

    let owner = Identity::decode(copies.files.get(identity::FILE)?)?;
    let names = disk.list().ok()?;
    let segments = names.iter().filter(|name| segment::parse_file_name(name).is_some());
    let headers =
        segments.filter_map(|name| SegmentHeader::decode(&disk.read(name, 0, SEGMENT_HEADER_BYTES).ok()?));

    let mut owners = headers.map(|(header, _)| header.identity).peekable();
    (owners.peek().is_some() && owners.all(|it| it == owner)).then_some(copies)
}

/// Whether a file is there, and is not as it was. An identity with a right checksum, or of another format, is not damaged.
fn is_damaged(disk: &dyn Disk, name: &str, copy: &[u8]) -> bool {
    match read_all(disk, name) {
        Ok(_)
            if name == identity::FILE
                && matches!(Identity::load(disk), Err(OpenError::OtherFormat { .. })) =>
        {
            false
        }
        Ok(bytes) => bytes != copy && Identity::decode(&bytes).is_none(),
        Err(error) => error.is_unreadable(),
    }
}

/// Puts damaged files back before a start. What cannot be put back, that start reports.
pub(crate) fn mend(directory: &Path) {
    let damaged = |disk: &dyn Disk| {
        let mut files = copies(disk).map(|copies| copies.files).unwrap_or_default();
        files.retain(|name, copy| FILES.contains(&name.as_str()) && is_damaged(disk, name, copy));
        files
    };
    if damaged(&FileDisk::unlocked(directory)).is_empty() {
        return;
    }

    let Ok(disk) = FileDisk::existing(directory) else { return };
    for (name, copy) in damaged(&disk) {
        let outcome = replace(&disk, &name, &copy)
            .map_or_else(|error| error.to_string(), |()| format!("it is put back from {COPY}"));
        output::note(&format!("{} is damaged: {outcome}; look at the disk", directory.join(name).display()));
    }
}
