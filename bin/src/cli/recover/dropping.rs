//! `quorate recover --before`: drops the end of the log, and keeps the files that hold it.

use crate::{
    cluster::storage::{Disk, SnapshotStore, make_directory, salvage::Salvage, segment, survivor::Survivor},
    failure::Failure,
};
use quorate_core::{contract::Entry, limits::LOST_REVISIONS, survivor::command_kind, types::Index};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::{Path, PathBuf},
    sync::Arc,
};

/// What a master needs for a start, besides its log, snapshots and values.
const SMALL_FILES: [&str; 9] = [
    "identity",
    "identity.copy",
    "begun",
    "founded",
    "joined",
    "lineage",
    "ancestry",
    "fenced",
    "taken-over",
];

/// Reads a directory, and applies its log up to the entry `before`, or all of it.
pub(super) fn examine(disk: &Arc<dyn Disk>, before: Option<Index>) -> Result<Salvage, Failure> {
    let salvage = match catch_unwind(AssertUnwindSafe(|| Salvage::before(disk, before))) {
        Ok(salvage) => salvage?,
        // The message of a poison entry names it, and says what to do.
        Err(panic) => {
            return Err(Failure::refused(*panic.downcast::<String>().unwrap_or_else(|it| resume_unwind(it))));
        }
    };

    let survivor = &salvage.survivor;
    let dropped = survivor.dropped();
    let Some(before) = before.filter(|it| dropped.first().is_none_or(|first| first.index != *it)) else {
        return Ok(salvage);
    };

    let last = dropped.last().map_or(survivor.held.last.index, |it| it.index);
    Err(match survivor.snapshot.filter(|at| before <= at.index) {
        Some(at) => Failure::refused(format!(
            "--before is {before}, but the snapshot includes the entries up to {}",
            at.index
        ))
        .with_next(format!("give a later index, at most {last}, or restore a backup")),
        None => Failure::refused(format!("--before is {before}, but the log ends at index {last}"))
            .with_next("give the index that the crash names, and the directory of a master that has crashed"),
    })
}

/// The subdirectory for the old files. Each recovery changes the storage id, so none replaces those of another.
fn old_files(directory: &Path, survivor: &Survivor) -> PathBuf {
    directory.join(format!("before-recovery-{:016x}", survivor.identity.storage.0))
}

/// Makes a durable data directory of the present files. The large ones are hard links, which need no space: a
/// recovery only unlinks them.
pub(super) fn keep_old_files(directory: &Path, disk: &dyn Disk, survivor: &Survivor) -> Result<(), Failure> {
    let kept = old_files(directory, survivor);
    let names = disk.list().map_err(|error| Failure::refused(error.to_string()))?;

    let keep = || -> io::Result<()> {
        // An interrupted recovery has left it, and the master may have run since.
        if kept.try_exists()? {
            fs::remove_dir_all(&kept)?;
        }
        make_directory(&kept)?;

        for name in &names {
            let is_large = segment::parse_file_name(name).is_some()
                || SnapshotStore::is_snapshot(name)
                || name.starts_with("values-");
            if !is_large && !SMALL_FILES.contains(&name.as_str()) {
                continue;
            }

            let from = directory.join(name);
            let to = kept.join(name);
            if !is_large || fs::hard_link(&from, &to).is_err() {
                fs::copy(&from, &to)?;
            }
            File::open(&to)?.sync_all()?;
        }
        File::open(&kept)?.sync_all()?;
        File::open(directory)?.sync_all()
    };
    keep().map_err(|error| {
        Failure::refused(format!(
            "cannot keep the old files in {}: {error}; nothing was dropped",
            kept.display()
        ))
    })
}

/// What is dropped, as lines of text.
pub(super) fn describe(directory: &Path, survivor: &Survivor) -> Vec<String> {
    let line = |it: &Entry| {
        format!("drops entry {}: term {}, {}, {} bytes", it.index, it.term, command_kind(it), it.data.len())
    };
    let mut lines = Vec::from_iter(survivor.dropped().iter().map(line));

    if !lines.is_empty() {
        lines.push(format!(
            "drops: all sessions, and the history of all keys; the revision jumps by {LOST_REVISIONS}"
        ));
        lines.push(format!("keeps the old files in {}", old_files(directory, survivor).display()));
    }
    lines
}

/// The same as JSON; `null` if nothing is dropped.
pub(super) fn as_json(directory: &Path, survivor: &Survivor) -> Value {
    let entry = |it: &Entry| json!({ "index": it.index.0, "term": it.term.0, "kind": command_kind(it), "bytes": it.data.len() });
    match survivor.dropped() {
        [] => Value::Null,
        entries => json!({
            "entries": Vec::from_iter(entries.iter().map(entry)),
            "old_files": old_files(directory, survivor).display().to_string(),
        }),
    }
}
