//! A *purge* rewrites every file that has any garbage, and removes the old one. It takes several checkpoints.
//!
//! A rewrite needs room before it gives any back. So a directory keeps a *ballast*, an empty file that a purge removes first.

pub(crate) use super::directory::{Purge, Stage};

use super::{collect::manifest_bytes, directory::Directory, set::Listed};
use crate::{
    shared::rt::lock,
    storage::{disk::remove_if_there, error::DiskError},
};
use quorate_core::{state::Checkpoint, types::Index};

pub(crate) const BALLAST: &str = "values.ballast";

impl Listed {
    pub(super) fn awaits_purge(&self) -> bool {
        !self.freed.is_empty()
            && matches!(lock(&self.file.directory.purge).stage, Stage::Rewriting(last) if self.number() <= last)
    }
}

impl Directory {
    pub(crate) fn purge(&self) -> Purge {
        lock(&self.purge).clone()
    }

    /// Asks for a purge of all that was freed up to an entry.
    pub(crate) fn want_purge(&self, index: Index) {
        let mut purge = lock(&self.purge);
        let index = if let Stage::Wanted(other) = purge.stage { other.max(index) } else { index };
        *purge = Purge { stage: Stage::Wanted(index), ..Purge::default() };
    }

    /// A checkpoint of the node's own state begins. Returns whether it is one of a purge.
    pub(crate) fn begin_round(&self, index: Index) -> Result<bool, DiskError> {
        let last = self.highest_number();
        let stage = {
            let stage = &mut lock(&self.purge).stage;
            if matches!(*stage, Stage::Wanted(wanted) if wanted <= index) {
                *stage = Stage::Rewriting(last);
            }
            *stage
        };

        let purges = matches!(stage, Stage::Rewriting(_));
        if purges {
            remove_if_there(&*self.disk, BALLAST)?;
        }
        Ok(purges)
    }

    /// Such a checkpoint lists these files, and the older ones are gone.
    pub(crate) fn end_round(&self, checkpoint: Checkpoint<'_>, files: &[Listed]) -> Result<(), DiskError> {
        let left = Vec::from_iter(files.iter().filter(|listed| listed.awaits_purge()));
        let smallest = left.iter().filter(|it| !it.needs_repair()).map(|it| it.rewritten_bytes()).min();
        let obstacle = match smallest {
            Some(bytes) => self
                .lacks_room(bytes + manifest_bytes(checkpoint, files))?
                .map(|lack| format!("rewriting a value file {lack}")),
            None => left.iter().find_map(|listed| listed.damage()).map(|damage| damage.to_string()),
        };

        let mut purge = lock(&self.purge);
        let Stage::Rewriting(last) = purge.stage else { return Ok(()) };
        if !core::mem::take(&mut purge.was_refused) || left.is_empty() {
            purge.obstacle = obstacle;
        }
        purge.files_left = left.len();
        if left.is_empty() {
            purge.stage = Stage::Sweeping(last);
        }
        Ok(())
    }

    pub(crate) fn fail_round(&self, why: String) {
        let mut purge = lock(&self.purge);
        purge.obstacle = Some(why);
        purge.was_refused = true;
    }

    pub(crate) fn give_up_purge(&self, why: String) {
        *lock(&self.purge) = Purge { stage: Stage::GivenUp, obstacle: Some(why), ..Purge::default() };
    }

    /// A sweep that began in this stage has left these unlisted files to their readers.
    pub(super) fn swept(&self, begun_in: Stage, left: &[u64]) {
        let stage = &mut lock(&self.purge).stage;
        if *stage == begun_in
            && matches!(begun_in, Stage::Sweeping(last) if left.iter().all(|number| *number > last))
        {
            *stage = Stage::Idle;
        }
    }

    /// Makes the ballast, if the values are worth it and the disk has more than `reserve` to spare.
    pub(crate) fn keep_ballast(&self, value_bytes: u64, reserve: u64) -> Result<(), DiskError> {
        // Enough for the newest values and one rewrite, and too little for a segment of the log.
        let bytes = self.memory.file_bytes() * 15 / 8;
        let has_room = self.disk.space()?.is_some_and(|space| space.free > reserve.saturating_add(2 * bytes));
        let is_wanted = has_room
            && value_bytes > self.memory.checkpoint_bytes()
            && matches!(self.purge().stage, Stage::Idle | Stage::GivenUp);

        match self.disk.size(BALLAST) {
            _ if !is_wanted => return Ok(()),
            Ok(size) if size >= bytes => return Ok(()),
            Ok(_) => {}
            Err(error) if error.is_missing() => self.disk.create(BALLAST)?,
            Err(error) => return Err(error),
        }

        let allocated = self.disk.allocate(BALLAST, bytes);
        self.disk.close(BALLAST);
        allocated
    }
}
