//! Checks the invariants of a state, for oracles.

use super::{State, load_record};
use crate::state::{AllTables, RecordId, shared::Contents, store::Version};

impl State {
    /// Checks these records against their tables, and against the invariants of their features. For oracles.
    ///
    /// # Errors
    /// The first difference.
    pub fn check_records(&self, touched: &[RecordId]) -> Result<(), String> {
        for key in touched {
            self.check_stored(key)?;
            self.check_record(key)?;
        }
        Ok(())
    }

    fn check_stored(&self, key: &RecordId) -> Result<(), String> {
        let stored = self.contents.records.get(&key.bytes()).map_or(&[][..], Version::record);
        if !self.tables.agree(key, stored).map_err(|why| format!("record {key:?}: {why}"))? {
            return Err(format!("{key:?}: the table holds another record than the store"));
        }
        Ok(())
    }

    /// Whether the tables, the counts and the hash match all records. For oracles: takes time.
    ///
    /// # Errors
    /// The first difference.
    pub fn check(&self) -> Result<(), String> {
        let Contents { user_keys, records, .. } = &self.contents;

        let mut rebuilt = AllTables::default();
        records.iter().try_for_each(|item| load_record(&mut rebuilt, item)).map_err(|error| error.0)?;
        if rebuilt != self.tables {
            return Err("the tables are not what the records say".to_owned());
        }

        let sessions = self.contents.sessions.rebuild();
        if sessions != self.contents.sessions {
            return Err("the sessions' sizes or digests are not what their answers say".to_owned());
        }
        if !user_keys.is_consistent() || !records.is_consistent() {
            return Err("the versions of the keys, their history and their leases do not agree".to_owned());
        }
        if user_keys.len() != user_keys.iter().count() {
            return Err(format!(
                "{} keys are counted: there are {}",
                user_keys.len(),
                user_keys.iter().count()
            ));
        }

        let sums =
            [user_keys.sum_at(user_keys.revision()), records.sum_at(records.revision()), sessions.sum()];
        if self.hash_of(sums) != self.hash() {
            return Err(format!("the hash is {:x}, counted again {:x}", self.hash().0, self.hash_of(sums).0));
        }

        // The rebuild has parsed every key.
        records
            .iter()
            .filter_map(|item| RecordId::parse(item.key()))
            .try_for_each(|key| self.check_record(&key))?;
        self.tables.features().iter().try_for_each(|feature| feature.check(&self.view()))
    }

    fn check_record(&self, key: &RecordId) -> Result<(), String> {
        if let RecordId::Lease(id) = *key
            && self.lease(id).is_some_and(|lease| lease.holder.is_none())
        {
            return Err(format!("lease {id} has no holder"));
        }

        let view = self.view();
        self.tables.features().iter().try_for_each(|feature| feature.check_record(&view, key))
    }
}
