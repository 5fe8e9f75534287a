//! A set with boxed items.

use super::tree::{self, BoxedKey, Entries, Key, Probe, Tree, comparing};
use core::{
    borrow::Borrow,
    fmt,
    marker::PhantomData,
    ops::RangeBounds,
    panic::{RefUnwindSafe, UnwindSafe},
};

/// An ordered set. Cloning it takes constant time.
#[derive(Clone)]
pub(crate) struct BoxedSet<T>(Tree, PhantomData<T>);

// See the same lines for `BoxedMap`.
impl<T: RefUnwindSafe> UnwindSafe for BoxedSet<T> {}
impl<T: RefUnwindSafe> RefUnwindSafe for BoxedSet<T> {}

impl<T: Key> BoxedSet<T> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains<Q: Ord + ?Sized>(&self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.contains_key(&Probe(&comparing::<T, Q>(item)))
    }

    pub(crate) fn insert(&mut self, item: T) {
        self.0.insert(BoxedKey::new(item), None);
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, item: &Q)
    where
        T: Borrow<Q>,
    {
        self.0.remove(&Probe(&comparing::<T, Q>(item)));
    }

    pub(crate) fn get_min(&self) -> Option<&T> {
        Some(self.0.get_min()?.0.get())
    }

    pub(crate) fn get_max(&self) -> Option<&T> {
        Some(self.0.get_max()?.0.get())
    }

    /// The least item that is not less than this one.
    pub(crate) fn get_next(&self, item: &T) -> Option<&T> {
        Some(self.0.get_next(&Probe(&comparing::<T, T>(item)))?.0.get())
    }

    pub(crate) fn iter(&self) -> Iter<'_, T> {
        Iter(tree::all(&self.0), PhantomData)
    }

    pub(crate) fn range<R: RangeBounds<Q>, Q: Ord + ?Sized>(&self, range: R) -> Iter<'_, T>
    where
        T: Borrow<Q>,
    {
        Iter(tree::range::<T, Q>(&self.0, range), PhantomData)
    }
}

impl<T> Default for BoxedSet<T> {
    fn default() -> Self {
        Self(Tree::new(), PhantomData)
    }
}

impl<T: Key> PartialEq for BoxedSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys())
    }
}

impl<T: Key + fmt::Debug> fmt::Debug for BoxedSet<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self).finish()
    }
}

impl<'a, T: Key> IntoIterator for &'a BoxedSet<T> {
    type Item = &'a T;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: Key + Clone> IntoIterator for BoxedSet<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        Vec::from_iter(self.iter().cloned()).into_iter()
    }
}

/// Items of a [`BoxedSet`], in order.
pub(crate) struct Iter<'a, T>(Entries<'a>, PhantomData<T>);

impl<'a, T: Key> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        Some(self.0.next()?.0.get())
    }
}

impl<T: Key> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(self.0.next_back()?.0.get())
    }
}
