//! A map with boxed keys and values.

use super::tree::{self, BoxedKey, Entries, Key, ONE_TYPE, Probe, Shared, Tree, Value, comparing, unboxed};
use core::{
    borrow::Borrow,
    fmt,
    marker::PhantomData,
    mem,
    ops::RangeBounds,
    panic::{RefUnwindSafe, UnwindSafe},
};
use std::sync::Arc;

/// An ordered map. Cloning it takes constant time.
#[derive(Clone)]
pub(crate) struct BoxedMap<K, V>(Tree, PhantomData<(K, V)>);

// The tree's `dyn Any` hides that it holds only these types. Released types that contain a table have both traits.
impl<K: RefUnwindSafe, V: RefUnwindSafe> UnwindSafe for BoxedMap<K, V> {}
impl<K: RefUnwindSafe, V: RefUnwindSafe> RefUnwindSafe for BoxedMap<K, V> {}

impl<K: Key, V: Value> BoxedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(value(self.0.get(&Probe(&comparing::<K, Q>(key)))?))
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let boxed = self.0.get_mut(&Probe(&comparing::<K, Q>(key)))?.as_mut()?;
        // A clone of the map must keep the old value.
        if Arc::get_mut(boxed).is_none() {
            *boxed = Arc::new(unboxed::<V>(&**boxed).clone());
        }
        Some(Arc::get_mut(boxed).and_then(|it| it.downcast_mut()).expect(ONE_TYPE))
    }

    /// The value of a key. If there is none, the default value is inserted first.
    pub(crate) fn get_or_default<Q: Ord + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q) -> &mut V
    where
        K: Borrow<Q>,
        V: Default,
    {
        if !self.contains_key(key) {
            self.insert(key.to_owned(), V::default());
        }
        self.get_mut(key).expect("the key is there now")
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(old) = self.get_mut(&key) {
            return Some(mem::replace(old, value));
        }
        self.0.insert(BoxedKey::new(key), Some(Arc::new(value)));
        None
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let removed = self.0.remove(&Probe(&comparing::<K, Q>(key)))?;
        Some(value::<V>(&removed).clone())
    }

    pub(crate) fn get_min(&self) -> Option<(&K, &V)> {
        self.0.get_min().map(|(key, boxed)| (key.get(), value(boxed)))
    }

    pub(crate) fn get_max(&self) -> Option<(&K, &V)> {
        self.0.get_max().map(|(key, boxed)| (key.get(), value(boxed)))
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        Iter(tree::all(&self.0), PhantomData)
    }

    pub(crate) fn range<R: RangeBounds<Q>, Q: Ord + ?Sized>(&self, range: R) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        Iter(tree::range::<K, Q>(&self.0, range), PhantomData)
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

fn value<V: Value>(boxed: &Option<Shared>) -> &V {
    unboxed(boxed.as_deref().expect("every key of a map has a value"))
}

impl<K, V> Default for BoxedMap<K, V> {
    fn default() -> Self {
        Self(Tree::new(), PhantomData)
    }
}

impl<K: Key, V: Value + PartialEq> PartialEq for BoxedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

impl<K: Key + fmt::Debug, V: Value + fmt::Debug> fmt::Debug for BoxedMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self).finish()
    }
}

impl<'a, K: Key, V: Value> IntoIterator for &'a BoxedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Entries of a [`BoxedMap`], in the order of their keys.
pub(crate) struct Iter<'a, K, V>(Entries<'a>, PhantomData<(K, V)>);

impl<'a, K: Key, V: Value> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let (key, boxed) = self.0.next()?;
        Some((key.get(), value(boxed)))
    }
}

impl<K: Key, V: Value> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (key, boxed) = self.0.next_back()?;
        Some((key.get(), value(boxed)))
    }
}
