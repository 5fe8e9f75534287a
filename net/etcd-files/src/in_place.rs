//! Leaves the values of a large database in its file, so that reading it takes only the memory of its keys.

use crate::{error::Checked, schema, source::Source};
use bytes::Bytes;
use quorate_core::state::{KeyLoader, ValueFiles};
use quorate_proto::etcd::KeyValue;
use std::{
    fs::File,
    sync::{Arc, PoisonError, RwLock},
};

/// The most bytes of values that are in memory.
const MEMORY_BYTES: usize = 16 * 1024 * 1024;

/// Where a put is in the file.
#[derive(Clone, Copy, Debug)]
struct Place {
    serial: u64,
    offset: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Values {
    file: File,
    /// In the order of the serials.
    places: RwLock<Vec<Place>>,
}

impl ValueFiles for Values {
    fn cached(&self, _: u64) -> Option<Bytes> {
        None
    }

    fn read(&self, serial: u64) -> Result<Bytes, String> {
        let places = self.places.read().unwrap_or_else(PoisonError::into_inner);
        let found = places.binary_search_by_key(&serial, |place| place.serial);
        let place = places[found.map_err(|_| "the database has no such value")?];

        let mut bytes = vec![0; place.bytes];
        self.file.fill(place.offset, &mut bytes).map_err(|error| error.to_string())?;
        let put: KeyValue =
            schema::decode("a version of a key", bytes.into()).map_err(|problem| problem.to_string())?;
        Ok(put.value)
    }

    fn wants_checkpoint(&self) -> bool {
        false
    }
}

/// Notes where the puts are that a loader gets.
pub(crate) struct InPlace {
    values: Arc<Values>,
    in_memory: usize,
}

impl InPlace {
    /// `None`: the source is no file.
    pub(crate) fn of(source: &dyn Source) -> Checked<Option<Self>> {
        let file = source.file().map(File::try_clone).transpose()?;
        Ok(file
            .map(|file| Self { values: Arc::new(Values { file, places: RwLock::default() }), in_memory: 0 }))
    }

    /// The loader's next version is the put in these bytes of the file.
    pub(crate) fn note_next(&mut self, keys: &mut KeyLoader, offset: u64, bytes: usize) {
        if self.in_memory >= MEMORY_BYTES {
            keys.values_stored(Arc::<Values>::clone(&self.values));
            self.in_memory = 0;
        }

        let place = Place { serial: keys.next_serial(), offset, bytes };
        self.values.places.write().unwrap_or_else(PoisonError::into_inner).push(place);
        self.in_memory += bytes;
    }
}
