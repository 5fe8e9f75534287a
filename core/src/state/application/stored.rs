//! Shows an application its records.

use super::Tables;
use crate::state::store::Store;
use quorate_base::host::Records;

/// Begins the keys of the application's own records in the system store.
const PREFIX: &str = "application/";

/// The state that an application reads.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub(super) tables: &'a Tables,
    pub(super) records: &'a Store,
}

impl Records for Stored<'_> {
    fn get(&self, path: &str) -> Option<&[u8]> {
        self.records.get([PREFIX, path].concat().as_bytes()).map(|version| version.record())
    }

    fn from<'a>(&'a self, path: &str) -> Box<dyn Iterator<Item = (&'a str, &'a [u8])> + 'a> {
        Box::new(self.records.from([PREFIX, path].concat().as_bytes()).map_while(|version| {
            let key = core::str::from_utf8(version.key()).expect("the keys of records are text");
            Some((key.strip_prefix(PREFIX)?, version.record()))
        }))
    }

    fn has_timer(&self, key: &str) -> bool {
        self.tables.timers.contains_key(key)
    }

    fn digest(&self) -> u128 {
        self.records.sum().0
    }
}
