//! A data directory that does not open, and what it needs from a peer to open again.

use super::{
    Storage, StorageOptions, ValueMemory,
    begun::{self, TailRecords},
    disk::Disk,
    error::{OpenError, StorageError},
    own,
    recovery::{LogContent, Recovery, recover},
    segment::{self, Point},
    shape::LogMetadata,
    snapshots::SnapshotStore,
    values,
};
use quorate_core::{
    contract::{HardState, LogPosition, Voters},
    types::Index,
};
use std::sync::Arc;

/// What a directory has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lost {
    /// Its snapshot. Its log has all votes and acknowledgements, and starts after this entry.
    State(Index),
    /// A part of its log, and with it perhaps a vote or an acknowledgement.
    Log,
}

#[derive(Clone, Debug)]
pub(crate) struct Damaged {
    pub(crate) lost: Lost,
    pub(crate) identity: super::Identity,
    pub(crate) snapshots: SnapshotStore,
}

/// Whether an error is about the content of the log, a snapshot or a value file.
fn is_damage(error: &OpenError) -> bool {
    let file = match error {
        OpenError::Corrupt { file, .. } | OpenError::Lost { file, .. } => file,
        // The identity names the format of all files.
        OpenError::OtherFormat { file, .. } => file,
        OpenError::Disk(error) if error.is_unreadable() => &error.file,
        _ => return false,
    };
    segment::parse_file_name(file).or_else(|| values::parse_file_name(file)).is_some()
        || SnapshotStore::is_snapshot(file)
}

impl Damaged {
    /// Examines a directory that has not opened for this reason. `None`: no peer can help.
    pub(crate) fn of(disk: Arc<dyn Disk>, error: &OpenError, memory: Option<ValueMemory>) -> Option<Self> {
        let identity = own::identity(&*disk).ok().filter(|_| is_damage(error))?;

        let start = recover(&*disk, identity).and_then(|log| {
            begun::check(&*disk, identity.storage, log.as_ref().map(|log| (log.end, &log.content.shape)))?;
            Ok(log.map(|log| log.content.shape.start.index))
        });
        let lost = match start {
            Ok(Some(start)) => Lost::State(start),
            Ok(None) => Lost::Log,
            Err(error) => is_damage(&error).then_some(Lost::Log)?,
        };

        let snapshots = SnapshotStore::with_values(disk, identity, memory);
        snapshots.value_directory().pin_all().ok()?;
        Some(Self { lost, identity, snapshots })
    }

    /// Says what is lacking, if a state of this size cannot be stored. Only for that room are files removed before it has arrived:
    /// those of a damaged checkpoint, and of a rebuild that was killed.
    pub(crate) fn make_room(&self, bytes: u64) -> Result<Option<String>, StorageError> {
        let values = self.snapshots.value_directory();
        if values.lacks_room(bytes)?.is_some() {
            values.unpin_all();
            self.snapshots.clean()?;
            self.snapshots.sweep()?;
        }
        Ok(values.lacks_room(bytes)?)
    }

    /// Replaces the log by an empty one that starts after a stored snapshot. The first batch of a segment without a predecessor
    /// decides that, so after a crash the log is the damaged one or the new one.
    pub(crate) fn restart_log(
        &self,
        at: LogPosition,
        hard_state: HardState,
        voters: Voters,
        options: StorageOptions,
    ) -> Result<(), OpenError> {
        let (disk, identity) = self.snapshots.directory();
        let dead = Vec::from_iter(disk.list()?.iter().filter_map(|name| segment::parse_file_name(name)));
        let highest = dead.iter().copied().chain(begun::noted(&*disk, identity.storage)?).max().unwrap_or(0);
        dead.iter().for_each(|sequence| self.snapshots.shun(*sequence));

        let mut content = LogContent::default();
        content.hard_state = hard_state;
        content.voters = voters;
        content.shape = LogMetadata::new(at, at);

        let nowhere = Point::default();
        let empty = Recovery {
            content,
            segments: Vec::new(),
            dead,
            end: nowhere,
            durable: nowhere,
            unsure: None,
            highest,
            torn: Vec::new(),
        };
        Storage::resume(&self.snapshots, options, empty)?;
        Ok(TailRecords { disk: &*disk, storage: identity.storage }.trust()?)
    }
}
