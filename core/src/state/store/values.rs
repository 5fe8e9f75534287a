//! Where the values of a store are: the recent ones in memory, the others in the driver's files.
//!
//! Each version gets the next *serial* of its store. A checkpoint writes the versions that are new since the last one, so the
//! files always have those below one serial, and memory has the rest. Nothing in the tree or the history changes when a value
//! leaves memory, or moves from one file to another.

use super::{Numbers, Space, Version, recent::Recent, version::ValueTag};
use crate::{
    limits::COLD_ANSWER_BYTES,
    refuse::{exhausted, unavailable},
    state::hash::{Kind, digest},
};
use bytes::Bytes;
use core::{any::Any, fmt};
use imbl::Vector;
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, sync::Arc};

/// The values that a checkpoint has stored. A driver implements this; what it returns for a serial never changes. Every clone of
/// a state keeps its files readable. A node calls neither `cached` nor `read`.
pub trait ValueFiles: Any + fmt::Debug + Send + Sync {
    /// The value of a version, if it can be had without waiting.
    fn cached(&self, serial: u64) -> Option<Bytes>;

    /// The value of a version. May wait for a disk.
    ///
    /// # Errors
    /// Why it cannot be read, for an operator.
    fn read(&self, serial: u64) -> Result<Bytes, String>;

    /// Whether another checkpoint is worthwhile even if nothing changes, because it would free space.
    fn wants_checkpoint(&self) -> bool;
}

/// How far a read goes for a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// Only to the memory of the state. A node reads like this.
    Memory,
    /// To the cache of the files as well.
    Cache,
    /// To the disk.
    #[default]
    Disk,
}

/// Why a value was not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ValueError {
    /// It is beyond the [`Reach`] of the read.
    #[error("a value is not in memory")]
    Cold,
    /// Its file is damaged, or the disk has failed.
    #[error("the value of the key `{key}` cannot be read from this master's disk ({why})")]
    Unreadable {
        /// The beginning of the key.
        key: String,
        /// What the driver says.
        why: String,
    },
    /// One answer needs too many values at once.
    #[error(
        "the answer needs more than {COLD_ANSWER_BYTES} bytes of values at once: set a limit, or ask for fewer keys"
    )]
    TooMuch,
}

impl From<ValueError> for pb::Refusal {
    fn from(error: ValueError) -> Self {
        match error {
            ValueError::Cold | ValueError::Unreadable { .. } => unavailable(error.to_string()),
            ValueError::TooMuch => exhausted(error.to_string()),
        }
    }
}

/// A version that the store no longer keeps, and that a file may still have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freed {
    /// Its serial.
    pub serial: u64,
    /// Its [length in a snapshot](Version::snapshot_bytes).
    pub bytes: u64,
}

/// A version whose value an entry needs from the files.
#[derive(Clone, Debug)]
pub(crate) struct Needed {
    pub(crate) version: Version,
    /// What the entry expects the value to be.
    pub(crate) expected: Option<Bytes>,
}

impl Needed {
    /// Reads the value. An entry that expects it has a copy, which stands in for a damaged one.
    pub(crate) fn read(&self, values: &Values) -> Result<Bytes, ValueError> {
        match (values.get(&self.version), &self.expected) {
            (Err(ValueError::Unreadable { .. }), Some(copy)) if self.version.has_value(copy) => {
                Ok(copy.clone())
            }
            (read, _) => read,
        }
    }
}

/// What a checkpoint has stored, for the state that it was made of.
#[derive(Clone, Debug)]
pub struct StoredValues {
    files: Arc<dyn ValueFiles>,
    /// The files have all versions below this serial.
    end: u64,
    /// How many versions the checkpoint has noted as freed.
    freed: usize,
}

/// The values of one store. Cloning them takes constant time.
#[derive(Clone, Debug)]
pub(crate) struct Values {
    space: Space,
    /// The serial of the next version.
    next: u64,
    /// The running total of the bytes of all values that were added.
    added_bytes: u64,
    /// The versions from `stored` on, with their values.
    recent: Recent,
    files: Option<Arc<dyn ValueFiles>>,
    /// The files have the versions below this serial.
    stored: u64,
    /// The versions below this serial are in files, or in a checkpoint that is being written.
    sealed: u64,
    /// The sealed versions that were freed since the last checkpoint, and the sum of their bytes.
    freed: Vector<Freed>,
    freed_bytes: u64,
    /// Values that were read from the files for the next entry.
    lent: Option<Arc<BTreeMap<u64, Bytes>>>,
    pub(crate) reach: Reach,
    /// Whether a value stays a part of the entry that brought it. Only if checkpoints take it out of memory soon, because it
    /// keeps the whole buffer of that entry alive.
    pub(crate) shares_entries: bool,
}

impl Default for Values {
    fn default() -> Self {
        Self::new(Space::User)
    }
}

/// The digest of one version. The revisions of records are left out: each replica compacts their history by itself.
fn digest_of(space: Space, key: &[u8], value: &[u8], numbers: Numbers) -> u128 {
    let Numbers { created, revision, puts, lease } = numbers;
    let numbers = [created.0, revision.0, puts, lease.cast_unsigned()];
    match space {
        // Without the lease, so that programs that know no leases of keys compute the same hash.
        Space::User if lease == 0 => digest(Kind::User, &numbers[..3], &[key, value]),
        Space::User => digest(Kind::User, &numbers, &[key, value]),
        Space::System => digest(Kind::System, &[], &[key, value]),
    }
}

impl Version {
    /// Whether this is the value of this version of a user's key.
    #[must_use]
    pub fn has_value(&self, value: &[u8]) -> bool {
        self.value_bytes() == value.len()
            && self.digest() == digest_of(Space::User, self.key(), value, self.numbers())
    }
}

impl Values {
    pub(super) fn new(space: Space) -> Self {
        Self {
            space,
            next: 0,
            added_bytes: 0,
            recent: Recent::default(),
            files: None,
            stored: 0,
            sealed: 0,
            freed: Vector::new(),
            freed_bytes: 0,
            lent: None,
            reach: Reach::default(),
            shares_entries: false,
        }
    }

    /// Makes the next version, and keeps a copy of its value.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8], numbers: Numbers) -> Version {
        self.add_with(key, value, numbers, || Bytes::copy_from_slice(value))
    }

    /// Like [`add`](Self::add), for a value that need not be copied.
    pub(super) fn add_shared(&mut self, key: &[u8], value: &Bytes, numbers: Numbers) -> Version {
        if self.shares_entries {
            self.add_with(key, value, numbers, || value.clone())
        } else {
            self.add(key, value, numbers)
        }
    }

    fn add_with(
        &mut self,
        key: &[u8],
        value: &[u8],
        numbers: Numbers,
        keep: impl FnOnce() -> Bytes,
    ) -> Version {
        let digest = digest_of(self.space, key, value, numbers);
        let tag = ValueTag { serial: self.next, bytes: value.len(), digest };
        if self.space == Space::System {
            return Version::new(key, numbers, tag, value);
        }

        let version = Version::new(key, numbers, tag, &[]);
        self.recent.push(self.next, version.clone(), keep());
        self.next += 1;
        self.added_bytes += value.len() as u64;
        version
    }

    /// Gives up the value of a version that the store no longer keeps.
    pub(super) fn release(&mut self, version: &Version) {
        if self.space == Space::System {
            return;
        }

        let serial = version.serial();
        if serial >= self.stored {
            self.recent.remove(serial);
        }
        if serial < self.sealed {
            let bytes = version.snapshot_bytes();
            self.freed.push_back(Freed { serial, bytes });
            self.freed_bytes += bytes;
        }
    }

    /// The value of a version, if the state has it in memory.
    pub(crate) fn in_memory(&self, version: &Version) -> Option<Bytes> {
        if version.value_bytes() == 0 {
            return Some(Bytes::new());
        }
        if self.space == Space::System {
            return Some(version.share(version.record()));
        }

        let serial = version.serial();
        if serial < self.stored {
            return self.lent.as_ref()?.get(&serial).cloned();
        }
        let value = self.recent.get(serial).expect("a version that is kept has its value");
        Some(value.clone())
    }

    /// The value of a version, from as far away as the reach allows.
    pub(crate) fn get(&self, version: &Version) -> Result<Bytes, ValueError> {
        if let Some(value) = self.in_memory(version) {
            return Ok(value);
        }

        let files = self.files.as_ref().expect("a value that is not in memory is in the files");
        let unreadable = |why| ValueError::Unreadable { key: super::shown_key(version.key()), why };
        let value = match self.reach {
            Reach::Memory => return Err(ValueError::Cold),
            Reach::Cache => files.cached(version.serial()).ok_or(ValueError::Cold)?,
            Reach::Disk => files.read(version.serial()).map_err(unreadable)?,
        };

        if value.len() != version.value_bytes() {
            return Err(unreadable(format!("it has {} bytes, not {}", value.len(), version.value_bytes())));
        }
        Ok(value)
    }

    /// Whether only the files have the value of a version, and its digest shows that it is not this one.
    pub(crate) fn rules_out(&self, version: &Version, value: &[u8]) -> bool {
        self.is_cold(version) && !version.has_value(value)
    }

    /// Whether a version has this value. If its file is damaged, its digest decides, as it does for a peer's copy.
    pub(crate) fn equals(&self, version: &Version, value: &[u8]) -> Result<bool, ValueError> {
        if self.rules_out(version, value) {
            return Ok(false);
        }

        match self.get(version) {
            Ok(own) => Ok(own == value),
            Err(ValueError::Unreadable { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Whether only the files have the value of this version.
    pub(crate) fn is_cold(&self, version: &Version) -> bool {
        let serial = version.serial();
        serial < self.stored
            && version.value_bytes() > 0
            && self.lent.as_ref().is_none_or(|lent| !lent.contains_key(&serial))
    }

    /// Keeps values from the files in memory, until [`return_lent`](Self::return_lent).
    pub(crate) fn lend(&mut self, values: Vec<(u64, Bytes)>) {
        Arc::make_mut(self.lent.get_or_insert_default()).extend(values);
    }

    /// Returns whether any were lent.
    pub(crate) fn return_lent(&mut self) -> bool {
        self.lent.take().is_some()
    }

    pub(crate) const fn files(&self) -> Option<&Arc<dyn ValueFiles>> {
        self.files.as_ref()
    }

    /// The serial of the next version.
    pub(crate) const fn next_serial(&self) -> u64 {
        self.next
    }

    pub(crate) const fn added_bytes(&self) -> u64 {
        self.added_bytes
    }

    /// The versions that no file has yet, with their values, in order.
    pub(crate) fn recent(&self) -> impl Iterator<Item = &(Version, Bytes)> {
        self.recent.from(0).map(|(_, recent)| recent)
    }

    pub(crate) fn freed(&self) -> impl Iterator<Item = Freed> {
        self.freed.iter().copied()
    }

    pub(crate) const fn freed_bytes(&self) -> u64 {
        self.freed_bytes
    }

    /// A checkpoint of all versions so far begins: from now on it is noted when one of them is freed.
    pub(crate) const fn seal(&mut self) {
        self.sealed = self.next;
    }

    /// Says that these files have all versions so far.
    pub(crate) fn stored_in(&self, files: Arc<dyn ValueFiles>) -> StoredValues {
        StoredValues { files, end: self.next, freed: self.freed.len() }
    }

    /// Takes the values that a checkpoint has stored out of memory.
    pub(crate) fn adopt(&mut self, StoredValues { files, end, freed }: StoredValues) {
        assert!(
            (self.stored..=self.sealed).contains(&end),
            "a checkpoint is of this store, and is its newest"
        );

        self.recent.remove_below(end);
        self.freed = self.freed.skip(freed);
        self.freed_bytes = self.freed.iter().map(|freed| freed.bytes).sum();
        self.files = Some(files);
        self.stored = end;
    }

    /// Gives a store without any version the files of a checkpoint, which has the serials below `end`.
    pub(crate) fn attach(&mut self, files: Arc<dyn ValueFiles>, end: u64) {
        assert_eq!(self.next, 0, "files are attached before any version is added");

        self.files = Some(files);
        self.next = end;
        self.stored = end;
        self.sealed = end;
    }

    /// Whether memory has the values of exactly those of these versions that no file has. For oracles: takes time.
    pub(super) fn matches<'a>(&self, kept: impl Iterator<Item = &'a Version>) -> bool {
        if self.space == Space::System {
            return self.recent().next().is_none();
        }

        let mut unstored = Vec::from_iter(kept.map(Version::serial).filter(|serial| *serial >= self.stored));
        unstored.sort_unstable();
        unstored.iter().eq(self.recent.from(0).map(|(serial, _)| serial))
    }
}
