//! Gives space back: copies what is kept of some files into new ones. Only neighbours are merged, so that the serials of all files
//! stay in order.
//!
//! A file is rewritten when half of it is garbage. So the files are at most twice as large as their data, and each byte that is
//! copied frees at least another.

use super::{directory::Directory, set::Listed, writer::Writer};
use crate::storage::error::StorageError;
use quorate_core::state::{Checkpoint, State};
use std::{ops::Range, sync::Arc};

/// A file that keeps less than 1/N of a full one is small. This is N.
const SMALL_PARTS: u64 = 8;
/// So many small files in a row are merged.
const SMALL_RUN: usize = 4;

/// Whether a file is worth a rewrite by itself.
pub(super) fn is_due(listed: &Listed) -> bool {
    !listed.needs_repair()
        && (listed.awaits_purge()
            || listed.kept_bytes <= listed.file.summary.snapshot_bytes / 2
            || listed.is_repaired())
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

/// About how much room must be left for the snapshot file of a checkpoint.
pub(super) fn manifest_bytes(checkpoint: Checkpoint<'_>, files: &[Listed]) -> u64 {
    const LISTED_BYTES: u64 = 48;
    checkpoint.own_bytes() * 9 / 8 + LISTED_BYTES * files.len() as u64
}

/// Rewrites files of this state until about `bytes` are copied. A file that is damaged, or for whose copy there is no room, stays.
pub(super) fn collect(
    directory: &Arc<Directory>,
    checkpoint: Checkpoint<'_>,
    files: &mut Vec<Listed>,
    mut bytes: u64,
) -> Result<(), StorageError> {
    let manifest_bytes = manifest_bytes(checkpoint, files);
    let mut from = 0;
    while bytes > 0
        && let Some(mut run) = next_run(files, from, directory.memory.file_bytes())
    {
        let lacks_room = |files: &[Listed]| {
            directory.lacks_room(manifest_bytes + files.iter().map(Listed::rewritten_bytes).sum::<u64>())
        };
        if lacks_room(&files[run.clone()])?.is_some() {
            // A single file may fit, and make room for the others.
            run.end = run.start + 1;
            if !is_due(&files[run.start]) || lacks_room(&files[run.clone()])?.is_some() {
                from = run.end;
                continue;
            }
        }

        bytes = bytes.saturating_sub(files[run.clone()].iter().map(|listed| listed.kept_bytes).sum());
        match rewrite(directory, checkpoint.state(), &files[run.clone()]) {
            Ok(new) => {
                from = run.start + new.len();
                files.splice(run, new);
            }
            Err(StorageError::Damaged { .. }) => from = run.end,
            Err(error) if error.may_pass() => {
                directory.fail_round(error.to_string());
                break;
            }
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
