//! Tells by their exact names which files in a directory belong to a master. All others are left alone.

use super::{
    begun, differs,
    disk::{Disk, remove_if_there},
    error::{DiskError, OpenError},
    heir,
    identity::{self, Identity, is_marked},
    lineage, provenance, segment,
    snapshots::{self, SnapshotStore},
};
use std::io;

/// Temporary files of the command line, for `joined` and `founded`.
const KNOWN_ASIDE: [&str; 2] = ["joined.tmp", "founded.tmp"];

/// Whether a file has a name that a master, or a command for it, gives only to unfinished files.
#[must_use]
pub fn is_aside(name: &str) -> bool {
    [identity::FILE_ASIDE, differs::FILE_ASIDE, provenance::ANCESTRY_ASIDE].contains(&name)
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
    let is_masters =
        |name: &String| segment::parse_file_name(name).is_some() || SnapshotStore::is_snapshot(name);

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

    for file in [differs::FILE, provenance::FENCED, provenance::ANCESTRY] {
        if is_there(file) && !is_there(identity::FILE) {
            return Err(occupied(file));
        }
    }
    Ok(())
}

/// The identity of a master's directory. Fails for other directories.
pub(super) fn identity(disk: &dyn Disk) -> Result<Identity, OpenError> {
    if heir::is_pending(disk)? {
        return Err(OpenError::Unfinished { directory: disk.location() });
    }
    Identity::load(disk)?.ok_or_else(|| missing(disk.location()))
}

fn missing(directory: String) -> OpenError {
    let error = io::Error::new(
        io::ErrorKind::NotFound,
        "there is no such file: this is no data directory of a master",
    );
    OpenError::Disk(DiskError::new("read", &format!("{directory}/{}", identity::FILE), &error))
}

impl SnapshotStore {
    /// Removes the temporary files that a master left when its process ended, and nothing else.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn clean(&self) -> Result<(), DiskError> {
        let (disk, _) = self.directory();

        for name in disk.list()?.iter().filter(|name| is_aside(name)) {
            remove_if_there(&*disk, name)?;
        }
        Ok(())
    }
}
