//! Keys in order, each with its versions: a B+ tree whose clones share their nodes.
//!
//! Each node knows how many live keys are below it, and when one of them last changed. So a range is counted without a scan, at
//! an old revision too: only what has changed since then is looked at. No persistent map of a library has such sums.

use super::{Span, Version};
use crate::types::Revision;
use imbl::Vector;
use std::sync::Arc;

/// The most items of a node. Tests take few, so that they get deep trees.
const FANOUT: usize = if cfg!(test) { 4 } else { 31 };

/// The versions of one key that are kept.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) newest: Version,
    /// The earlier versions, the oldest first. Most keys have none.
    older: Option<Arc<Vector<Version>>>,
}

impl Slot {
    /// Adds a newer version.
    pub(super) fn push(slot: &mut Option<Self>, newest: Version) {
        let Some(slot) = slot else { return *slot = Some(Self { newest, older: None }) };
        let replaced = core::mem::replace(&mut slot.newest, newest);
        Arc::make_mut(slot.older.get_or_insert_default()).push_back(replaced);
    }

    /// Removes the oldest version.
    pub(super) fn pop_oldest(slot: &mut Option<Self>) -> Option<Version> {
        let older = slot.as_mut()?.take_older(Vector::pop_front);
        older.or_else(|| slot.take().map(|slot| slot.newest))
    }

    /// Removes the newest version.
    pub(super) fn pop_newest(slot: &mut Option<Self>) {
        *slot = slot.take().and_then(|mut it| Some(Self { newest: it.take_older(Vector::pop_back)?, ..it }));
    }

    fn take_older(&mut self, pop: fn(&mut Vector<Version>) -> Option<Version>) -> Option<Version> {
        let taken = pop(Arc::make_mut(self.older.as_mut()?));
        self.older.take_if(|older| older.is_empty());
        taken
    }

    /// All versions, the oldest first.
    pub(super) fn versions(&self) -> impl Iterator<Item = &Version> {
        self.older.iter().flat_map(|older| older.iter()).chain([&self.newest])
    }

    /// What the key held at a revision.
    pub(super) fn at(&self, revision: Revision) -> Option<&Version> {
        let version = if self.newest.revision() <= revision {
            &self.newest
        } else {
            let older = self.older.as_ref()?;
            let found = older.binary_search_by_key(&revision, Version::revision);
            &older[found.map_or_else(|later| later.checked_sub(1), Some)?]
        };
        version.is_live().then_some(version)
    }
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Vec<Slot>),
    Branch(Vec<Tree>),
}

/// A tree, or a part of one.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    /// A lower bound of this tree's keys. All keys of the trees to its left are below it.
    floor: Arc<[u8]>,
    /// The number of keys that are not deleted.
    live: usize,
    /// No key of this tree has a version later than this revision.
    changed: Revision,
    /// The position in the node of the last edit. The keys of one entry are mostly neighbours, so a search begins there.
    last_edit: usize,
    node: Arc<Node>,
}

impl Default for Tree {
    fn default() -> Self {
        Self::of(Arc::default(), Node::Leaf(Vec::new()))
    }
}

/// The position of the child that has this key, or would get it.
fn child_for(children: &[Tree], key: &[u8]) -> usize {
    children[1..].partition_point(|child| *child.floor <= *key)
}

/// Like [`slice::partition_point`], but takes at most three comparisons if the result is `guess` or follows it.
fn partition_near<T>(items: &[T], guess: usize, is_before: impl Fn(&T) -> bool) -> usize {
    let (front, back) = items.split_at(guess.min(items.len()));
    if let [earlier @ .., last] = front
        && !is_before(last)
    {
        return earlier.partition_point(is_before);
    }

    let near = back.iter().take(2).take_while(|item| is_before(item)).count();
    let far = if near == 2 { back[near..].partition_point(is_before) } else { 0 };
    front.len() + near + far
}

impl Tree {
    /// A tree of one node, with its sums computed.
    fn of(floor: Arc<[u8]>, node: Node) -> Self {
        let add = |all: (usize, Revision), one: (usize, Revision)| (all.0 + one.0, all.1.max(one.1));
        let sums = match &node {
            Node::Leaf(slots) => {
                slots.iter().map(|it| (it.newest.is_live().into(), it.newest.revision())).reduce(add)
            }
            Node::Branch(children) => children.iter().map(|it| (it.live, it.changed)).reduce(add),
        };

        let (live, changed) = sums.unwrap_or_default();
        Self { floor, live, changed, last_edit: 0, node: Arc::new(node) }
    }

    /// The number of keys that are not deleted.
    pub(super) const fn live(&self) -> usize {
        self.live
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Slot> {
        match &*self.node {
            Node::Leaf(slots) => slots.get(slots.binary_search_by(|slot| slot.newest.key().cmp(key)).ok()?),
            Node::Branch(children) => children[child_for(children, key)].get(key),
        }
    }

    /// Adds, changes or removes the slot of a key.
    pub(super) fn edit<T>(&mut self, key: &[u8], edit: impl FnOnce(&mut Option<Slot>) -> T) -> T {
        let result = self.edit_below(key, edit);

        // The tree grows and shrinks at its root.
        if let Some(right) = self.split() {
            *self = Self::of(Arc::default(), Node::Branch(vec![self.clone(), right]));
        } else if let Node::Branch(children) = &*self.node
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
        result
    }

    /// Like [`edit`](Self::edit), but may leave this node too wide or too narrow, for its parent to mend.
    fn edit_below<T>(&mut self, key: &[u8], edit: impl FnOnce(&mut Option<Slot>) -> T) -> T {
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(slots) => {
                let place = partition_near(slots, self.last_edit, |slot| slot.newest.key() < key);
                self.last_edit = place;
                let is_found = slots.get(place).is_some_and(|slot| slot.newest.key() == key);
                let mut slot = is_found.then(|| slots.remove(place));
                self.live -= usize::from(slot.as_ref().is_some_and(|slot| slot.newest.is_live()));
                let result = edit(&mut slot);

                if let Some(slot) = slot {
                    self.live += usize::from(slot.newest.is_live());
                    self.changed = self.changed.max(slot.newest.revision());
                    slots.insert(place, slot);
                }
                result
            }
            Node::Branch(children) => {
                let place = partition_near(&children[1..], self.last_edit, |child| *child.floor <= *key);
                self.last_edit = place;
                let child = &mut children[place];
                self.live -= child.live;
                let result = child.edit_below(key, edit);
                self.live += child.live;
                self.changed = self.changed.max(child.changed);

                balance(children, place);
                result
            }
        }
    }

    fn width(&self) -> usize {
        match &*self.node {
            Node::Leaf(slots) => slots.len(),
            Node::Branch(children) => children.len(),
        }
    }

    /// Takes the right half out of a node that is too wide.
    fn split(&mut self) -> Option<Self> {
        let half = Some(self.width()).filter(|width| *width > FANOUT)? / 2;
        let right = match Arc::make_mut(&mut self.node) {
            Node::Leaf(slots) => Self::of(slots[half].newest.key().into(), Node::Leaf(slots.split_off(half))),
            Node::Branch(children) => {
                Self::of(Arc::clone(&children[half].floor), Node::Branch(children.split_off(half)))
            }
        };

        self.live -= right.live;
        Some(right)
    }

    /// The number of keys in a span at a revision.
    pub(super) fn count(&self, span: &Span, revision: Revision) -> usize {
        self.count_within(span, revision, false)
    }

    /// Like [`count`](Self::count). `inside`: no key of this tree is beyond the end of the span.
    fn count_within(&self, span: &Span, revision: Revision, inside: bool) -> usize {
        if inside && span.start <= *self.floor && self.changed <= revision {
            return self.live;
        }

        match &*self.node {
            Node::Leaf(slots) => {
                slots.iter().filter(|it| span.contains(it.newest.key()) && it.at(revision).is_some()).count()
            }
            Node::Branch(children) => {
                let end = children.partition_point(|child| span.reaches(&child.floor));
                let count =
                    |place: usize| children[place].count_within(span, revision, inside || place + 1 < end);
                (child_for(children, &span.start)..end).map(count).sum()
            }
        }
    }

    /// The slots from a key on, in order.
    pub(super) fn from(&self, key: &[u8]) -> Slots<'_> {
        let mut slots = Slots::default();
        slots.descend(self, key);
        slots
    }
}

/// Merges a child that has become too narrow with a neighbour, and splits one that is too wide.
fn balance(children: &mut Vec<Tree>, mut place: usize) {
    debug_assert!(children.len() > 1, "every child of a branch has a neighbour");

    if children[place].width() <= FANOUT / 4 {
        place = place.saturating_sub(1);
        let right = children.remove(place + 1);
        let left = &mut children[place];
        left.live += right.live;
        left.changed = left.changed.max(right.changed);
        match (Arc::make_mut(&mut left.node), Arc::unwrap_or_clone(right.node)) {
            (Node::Leaf(left), Node::Leaf(right)) => left.extend(right),
            (Node::Branch(left), Node::Branch(right)) => left.extend(right),
            _ => unreachable!("all leaves are equally deep"),
        }
    }

    if let Some(right) = children[place].split() {
        children.insert(place + 1, right);
    }
}

/// See [`Tree::from`].
#[derive(Default)]
pub(super) struct Slots<'a> {
    /// The subtrees that are still to come, at each depth.
    path: Vec<core::slice::Iter<'a, Tree>>,
    leaf: core::slice::Iter<'a, Slot>,
}

impl<'a> Slots<'a> {
    fn descend(&mut self, tree: &'a Tree, key: &[u8]) {
        match &*tree.node {
            Node::Leaf(slots) => {
                self.leaf = slots[slots.partition_point(|it| it.newest.key() < key)..].iter();
            }
            Node::Branch(children) => {
                let place = child_for(children, key);
                self.path.push(children[place + 1..].iter());
                self.descend(&children[place], key);
            }
        }
    }
}

impl<'a> Iterator for Slots<'a> {
    type Item = &'a Slot;

    fn next(&mut self) -> Option<&'a Slot> {
        while self.leaf.as_slice().is_empty() {
            match self.path.last_mut()?.next() {
                Some(tree) => self.descend(tree, &[]),
                None => _ = self.path.pop(),
            }
        }
        self.leaf.next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_finds_the_same_position_from_every_guess() {
        for length in 0..8 {
            let items = Vec::from_iter(0..length);
            for (guess, position) in (0..10).flat_map(|guess| (0..=length).map(move |it| (guess, it))) {
                assert_eq!(partition_near(&items, guess, |item| *item < position), position, "from {guess}");
            }
        }
    }
}
