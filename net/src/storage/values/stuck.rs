//! The note that a master leaves when its log needs a lost value. The peers may have compacted that value away, so that only their
//! whole state gets it past the entry.

use super::directory::Directory;
use crate::storage::{disk::remove_if_there, error::DiskError};

const STUCK: &str = "values.stuck";

impl Directory {
    /// The note is not synced: a master that loses it gets stuck again, and leaves another.
    pub(crate) fn note_stuck(&self) -> Result<(), DiskError> {
        self.disk.create(STUCK)?;
        self.disk.close(STUCK);
        Ok(())
    }

    /// Removes the note, and returns whether there was one.
    pub(crate) fn take_stuck_note(&self) -> Result<bool, DiskError> {
        Ok(self.disk.list()?.iter().any(|name| name == STUCK) && remove_if_there(&*self.disk, STUCK)?)
    }
}
