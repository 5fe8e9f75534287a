//! Fills a store with keys and their history, as another store has them.

use super::{History, Numbers, Space, Store, ValueFiles, Version, shown_key as shown};
use crate::{
    limits::{FRAME_PREFIX, LOADED_KEY_BYTES},
    types::Revision,
};
use quorate_proto::etcd::KeyValue;
use std::sync::Arc;

/// The highest revision that is loaded. It leaves room for all that follow.
const HIGHEST: i64 = i64::MAX / 2;

/// Why keys cannot be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages name the fields")]
pub enum KeyLoadError {
    /// A revision is out of range.
    #[error("a revision is {0}: it must be 0 to {HIGHEST}")]
    Revision(i64),
    /// A version contradicts itself, or those before it.
    #[error("the change of the key `{key}` at revision {revision} cannot follow the changes before it")]
    Impossible { key: String, revision: i64 },
    /// One revision changes a key twice, which etcd allows by oversight.
    #[error("two changes of the key `{key}` in the revision {revision}")]
    Twice { key: String, revision: i64 },
    /// A key is among those at which clients read Quorate's records.
    #[error("the key `{key}`, whose prefix Quorate keeps for its own records")]
    Reserved { key: String },
    /// A version would not fit into a snapshot.
    #[error("the key `{key}` with {bytes} bytes, above the limit of {LOADED_KEY_BYTES}")]
    TooLarge { key: String, bytes: usize },
}

/// Collects the versions of the users' keys for [`State::with_keys`](crate::state::State::with_keys).
#[derive(Debug)]
pub struct KeyLoader {
    store: Store,
    compacted: Revision,
}

impl KeyLoader {
    /// `compacted`: the oldest revision that clients may read; 0 = all.
    ///
    /// # Errors
    /// The revision is out of range.
    pub fn new(compacted: i64) -> Result<Self, KeyLoadError> {
        Ok(Self { store: Store::new(Space::User), compacted: revision(compacted)? })
    }

    /// Adds a put, or a deletion, whose `version` is 0. They come in the order of their revisions. Of those before the compacted
    /// revision, any may be missing but the last of each key.
    ///
    /// # Errors
    /// The version cannot be true.
    pub fn add(&mut self, item: &KeyValue) -> Result<(), KeyLoadError> {
        let impossible = || KeyLoadError::Impossible { key: shown(&item.key), revision: item.mod_revision };

        let numbers = Numbers {
            created: revision(item.create_revision)?,
            revision: revision(item.mod_revision)?,
            puts: u64::try_from(item.version).map_err(|_| impossible())?,
            lease: item.lease,
        };
        if item.key.is_empty() || numbers.revision < self.store.revision().max(Revision(1)) {
            return Err(impossible());
        }

        let newest = self.store.keys.get(&item.key).map(|slot| slot.newest.revision());
        if numbers.revision >= self.compacted && newest == Some(numbers.revision) {
            return Err(KeyLoadError::Twice { key: shown(&item.key), revision: item.mod_revision });
        }

        let version = self.store.values.add(&item.key, &item.value, numbers);
        let fits = if numbers.revision < self.compacted {
            self.add_to_base(version)
        } else {
            self.add_change(version)
        };
        fits.then_some(()).ok_or_else(impossible)
    }

    /// The serial that the next version gets, by which [`ValueFiles`] find its value.
    #[must_use]
    pub fn next_serial(&self) -> u64 {
        self.store.values.next_serial()
    }

    /// Takes all values so far out of memory, because these files have them.
    pub fn values_stored(&mut self, files: Arc<dyn ValueFiles>) {
        let values = &mut self.store.values;
        values.seal();
        values.adopt(values.stored_in(files));
    }

    fn add_to_base(&mut self, version: Version) -> bool {
        self.store.history.revision = version.revision();
        let fits = self.store.is_plausible(&version);
        if fits {
            self.store.change(version.key(), |_, _| Some(version.clone()));
        }
        fits
    }

    fn add_change(&mut self, version: Version) -> bool {
        self.begin_history();
        self.store.history.revision = self.store.revision().max(version.revision());

        // A compaction keeps the deletions of its own revision, but not what they have deleted.
        if version.revision() == self.compacted
            && !version.is_live()
            && self.store.get(version.key()).is_none()
            && !self.add_stand_in(version.key())
        {
            self.store.history.complete_from = self.compacted.next();
            self.store.values.release(&version);
            return true;
        }
        self.store.restore_change(version)
    }

    /// Gives a key an empty version just before the compacted revision, where nobody can read: each deletion in a history needs
    /// one. Returns false if the key cannot have any.
    fn add_stand_in(&mut self, key: &[u8]) -> bool {
        if self.compacted < Revision(2) || key.starts_with(FRAME_PREFIX) {
            return false;
        }

        let revision = Revision(self.compacted.0 - 1);
        let numbers = Numbers { created: revision, revision, puts: 1, lease: 0 };
        let version = self.store.values.add(key, &[], numbers);

        let is_added = self.store.restore(version);
        debug_assert!(is_added, "a key without a live version has none up to the compacted revision");
        is_added
    }

    fn begin_history(&mut self) {
        if !self.store.keeps_history {
            let first = self.compacted.max(Revision(1));
            self.store.keeps_history = true;
            self.store.history = History::after(self.compacted);
            self.store.history.revision = first;
            self.store.history.complete_from = first;
        }
    }

    /// Checks what is left after all compactions.
    ///
    /// # Errors
    /// A key that Quorate cannot keep.
    pub(crate) fn finish(mut self) -> Result<Store, KeyLoadError> {
        self.begin_history();

        for version in self.store.versions() {
            let bytes = version.key().len() + version.value_bytes();
            if version.key().starts_with(FRAME_PREFIX) {
                return Err(KeyLoadError::Reserved { key: shown(version.key()) });
            }
            if bytes > LOADED_KEY_BYTES {
                return Err(KeyLoadError::TooLarge { key: shown(version.key()), bytes });
            }
        }
        Ok(self.store)
    }
}

fn revision(number: i64) -> Result<Revision, KeyLoadError> {
    if (0..=HIGHEST).contains(&number) {
        Ok(Revision(number.unsigned_abs()))
    } else {
        Err(KeyLoadError::Revision(number))
    }
}
