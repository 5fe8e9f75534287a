//! Tells by their exact names which files in a directory belong to a master. All others are left alone.

use super::{begun, differs, disk::Disk, error::OpenError, heir, identity, lineage, segment, snapshots};

/// Temporary files of the command line, for `joined` and `founded`.
const KNOWN_ASIDE: [&str; 2] = ["joined.tmp", "founded.tmp"];

/// Whether a file has a name that a master, or a command for it, gives only to unfinished files.
#[must_use]
pub fn is_aside(name: &str) -> bool {
    [identity::FILE_ASIDE, differs::FILE_ASIDE].contains(&name)
        || KNOWN_ASIDE.contains(&name)
        || heir::is_aside(name)
        || snapshots::is_aside(name)
}

/// Refuses a directory that no master has used, but in which some other program's file has a name that a master uses.
///
/// # Errors
/// `Occupied` with that file, or an error of the disk.
pub fn check(disk: &dyn Disk) -> Result<(), OpenError> {
    let names = disk.list()?;
    let is_there = |name: &str| names.iter().any(|other| other == name);
    let is_masters = |name: &String| {
        segment::parse_file_name(name).is_some() || snapshots::SnapshotStore::is_snapshot(name)
    };
    // A master has been here, so a file with wrong content is damage.
    if names.iter().any(is_masters) {
        return Ok(());
    }
    let occupied = |file: &str| OpenError::Occupied { directory: disk.location(), file: file.to_owned() };
    let marked = [
        (identity::FILE, identity::MAGIC),
        (lineage::FILE, lineage::MAGIC),
        (heir::FILE, heir::MAGIC),
        (begun::FILE, begun::MAGIC),
    ];
    for (file, magic) in marked.into_iter().filter(|(file, _)| is_there(file)) {
        if !is_marked(&disk.read(file, 0, magic.len())?, magic) {
            return Err(occupied(file));
        }
    }
    if is_there(differs::FILE) && !is_there(identity::FILE) {
        return Err(occupied(differs::FILE));
    }
    Ok(())
}

/// Whether a file with this beginning is a master's: it has the magic bytes, or its creation was interrupted. If that happened twice,
/// zeros may follow a part of them.
pub(super) fn is_marked(begin: &[u8], magic: &[u8; 8]) -> bool {
    let written = begin.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
    magic.starts_with(&begin[..written])
}
