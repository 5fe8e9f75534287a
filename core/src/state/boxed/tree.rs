//! The tree behind all boxed tables. It knows the types of neither keys nor values.

use core::{
    any::Any,
    borrow::Borrow,
    cmp::Ordering,
    ops::{Bound, RangeBounds},
};
use equivalent::{Comparable, Equivalent};
use imbl::{OrdMap, ordmap::RangedIter, shared_ptr::DefaultSharedPtr};
use std::sync::Arc;

/// What a boxed table needs of its keys.
pub(crate) trait Key: Ord + Any + Send + Sync {}
impl<K: Ord + Any + Send + Sync> Key for K {}

/// What a boxed table needs of its values.
pub(crate) trait Value: Clone + Any + Send + Sync {}
impl<V: Clone + Any + Send + Sync> Value for V {}

pub(super) type Shared = Arc<dyn Any + Send + Sync>;

/// A key of any type, with the order of that type.
#[derive(Clone)]
pub(super) struct BoxedKey {
    key: Shared,
    compare: fn(&dyn Any, &dyn Any) -> Ordering,
}

impl BoxedKey {
    pub(super) fn new<K: Key>(key: K) -> Self {
        Self { key: Arc::new(key), compare: |left, right| unboxed::<K>(left).cmp(unboxed(right)) }
    }

    pub(super) fn get<K: Key>(&self) -> &K {
        unboxed(&*self.key)
    }
}

impl Ord for BoxedKey {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.compare)(&*self.key, &*other.key)
    }
}

impl PartialOrd for BoxedKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for BoxedKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for BoxedKey {}

pub(super) const ONE_TYPE: &str = "a table has one type of keys and one type of values";

pub(super) fn unboxed<T: Any>(boxed: &dyn Any) -> &T {
    boxed.downcast_ref().expect(ONE_TYPE)
}

/// A borrowed key to search for. It says how it compares to a key in the tree.
#[derive(Clone, Copy)]
pub(super) struct Probe<'a>(pub(super) &'a dyn Fn(&BoxedKey) -> Ordering);

/// The comparison for a [`Probe`] in a table whose keys are of type `K`.
pub(super) fn comparing<K: Key + Borrow<Q>, Q: Ord + ?Sized>(wanted: &Q) -> impl Fn(&BoxedKey) -> Ordering {
    move |key| wanted.cmp(key.get::<K>().borrow())
}

impl Equivalent<BoxedKey> for Probe<'_> {
    fn equivalent(&self, key: &BoxedKey) -> bool {
        self.compare(key).is_eq()
    }
}

impl Comparable<BoxedKey> for Probe<'_> {
    fn compare(&self, key: &BoxedKey) -> Ordering {
        (self.0)(key)
    }
}

/// The keys of a set have no value.
pub(super) type Tree = OrdMap<BoxedKey, Option<Shared>>;
pub(super) type Entries<'a> = RangedIter<'a, BoxedKey, Option<Shared>, DefaultSharedPtr>;

pub(super) fn all(tree: &Tree) -> Entries<'_> {
    between(tree, Bound::Unbounded, Bound::Unbounded)
}

pub(super) fn range<K, Q>(tree: &Tree, range: impl RangeBounds<Q>) -> Entries<'_>
where
    K: Key + Borrow<Q>,
    Q: Ord + ?Sized,
{
    let (start, end) = (range.start_bound().map(comparing::<K, Q>), range.end_bound().map(comparing::<K, Q>));
    between(tree, start.as_ref().map(|it| Probe(it)), end.as_ref().map(|it| Probe(it)))
}

fn between<'a>(tree: &'a Tree, start: Bound<Probe<'_>>, end: Bound<Probe<'_>>) -> Entries<'a> {
    tree.range((start, end))
}
