//! Keeps tables and indexes in step with their records, whichever kind of tree they are.

use super::Delta;
use crate::state::boxed::{BoxedMap, BoxedSet, Key, Value};
use imbl::{OrdMap, OrdSet};

/// Adds an item to an index over records, or removes it.
pub(crate) fn index<T>(index: &mut impl Index<T>, item: T, delta: Delta) {
    index.change(item, delta);
}

/// Puts a record into a table, or removes it.
pub(crate) fn set<K, V>(table: &mut impl Table<K, V>, id: &K, new: Option<V>) {
    table.set(id, new);
}

/// A set that [`index`] can change.
pub(crate) trait Index<T> {
    fn change(&mut self, item: T, delta: Delta);
}

/// A map that [`set`] can change.
pub(crate) trait Table<K, V> {
    fn set(&mut self, id: &K, new: Option<V>);
}

impl<T: Ord + Clone> Index<T> for OrdSet<T> {
    fn change(&mut self, item: T, delta: Delta) {
        match delta {
            Delta::Add => self.insert(item),
            Delta::Remove => self.remove(&item),
        };
    }
}

impl<T: Key> Index<T> for BoxedSet<T> {
    fn change(&mut self, item: T, delta: Delta) {
        match delta {
            Delta::Add => self.insert(item),
            Delta::Remove => self.remove(&item),
        }
    }
}

impl<K: Ord + Clone, V: Clone> Table<K, V> for OrdMap<K, V> {
    fn set(&mut self, id: &K, new: Option<V>) {
        match new {
            Some(new) => self.insert(id.clone(), new),
            None => self.remove(id),
        };
    }
}

impl<K: Key + Clone, V: Value> Table<K, V> for BoxedMap<K, V> {
    fn set(&mut self, id: &K, new: Option<V>) {
        match new {
            Some(new) => self.insert(id.clone(), new),
            None => self.remove(id),
        };
    }
}
