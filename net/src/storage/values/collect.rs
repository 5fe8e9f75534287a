//! Gives space back: copies what is kept of some files into new ones. Only neighbours are merged, so that the serials of all files
//! stay in order.
//!
//! A file is rewritten when half of it is garbage. So the files are at most twice as large as their data, and each byte that is
//! copied frees at least another.

use super::{directory::Directory, set::Listed, writer::Writer};
use crate::storage::error::StorageError;
use quorate_core::state::State;
use std::{ops::Range, sync::Arc};

/// A file that keeps less than 1/N of a full one is small. This is N.
const SMALL_PARTS: u64 = 8;
/// So many small files in a row are merged.
const SMALL_RUN: usize = 4;

/// Whether a file is worth a rewrite by itself.
pub(super) fn is_due(listed: &Listed) -> bool {
    !listed.needs_repair()
        && (listed.kept_bytes <= listed.file.summary.snapshot_bytes / 2 || listed.is_repaired())
}

/// The first files from `from` on that are to be merged into new ones. Together they keep about one full file at most.
fn next_run(files: &[Listed], from: usize, file_bytes: u64) -> Option<Range<usize>> {
    let joins = |listed: &Listed| {
        is_due(listed) || (listed.kept_bytes < file_bytes / SMALL_PARTS && !listed.needs_repair())
    };

    let mut start = from;
    while start < files.len() {
        let mut bytes = 0;
        let fits = |listed: &&Listed| {
            let has_room = bytes < file_bytes;
            bytes += listed.kept_bytes;
            has_room && joins(listed)
        };

        let run = start..start + files[start..].iter().take_while(fits).count();
        if run.len() >= SMALL_RUN || files[run.clone()].iter().any(is_due) {
            return Some(run);
        }
        start = run.end.max(start + 1);
    }
    None
}

/// Rewrites files of this state until about `bytes` are copied. A file that is damaged, or for whose copy there is no room, stays.
pub(super) fn collect(
    directory: &Arc<Directory>,
    state: &State,
    files: &mut Vec<Listed>,
    mut bytes: u64,
) -> Result<(), StorageError> {
    let mut from = 0;
    while bytes > 0
        && let Some(run) = next_run(files, from, directory.memory.file_bytes())
    {
        let copied: u64 = files[run.clone()].iter().map(|listed| listed.kept_bytes).sum();
        bytes = bytes.saturating_sub(copied);
        // The log and the checkpoint itself need room too.
        if directory.disk.space()?.is_some_and(|space| space.free / 2 < copied) {
            break;
        }

        match rewrite(directory, state, &files[run.clone()]) {
            Ok(new) => {
                from = run.start + new.len();
                files.splice(run, new);
            }
            Err(StorageError::Damaged { .. }) => from = run.end,
            Err(error) if error.may_pass() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn rewrite(directory: &Arc<Directory>, state: &State, files: &[Listed]) -> Result<Vec<Listed>, StorageError> {
    let mut writer = Writer::new(directory);
    for listed in files {
        // The index may be the part that is damaged.
        let versions =
            if listed.is_repaired() { state.versions_in(listed.serials()) } else { listed.read_kept()? };

        let mut scanner = listed.file.scanner();
        for version in &versions {
            writer.push(version, &scanner.value(version)?)?;
        }
    }
    Ok(writer.finish()?.into_iter().map(Listed::whole).collect())
}
