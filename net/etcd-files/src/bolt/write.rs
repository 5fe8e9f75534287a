//! Writes a whole database as a stream, from keys that come in order.
//!
//! The meta pages come first, and name the last page. So the content is passed twice: once to count pages, and once to write
//! them. Leaves are written as they fill; only their first keys are kept, for the branches that follow them.

use super::{BUCKET_HEADER_BYTES, ELEMENT_BYTES, IS_BUCKET, Meta, PAGE_HEADER_BYTES, kind};
use bytes::BufMut as _;
use std::{collections::VecDeque, fmt, iter, mem};

const PAGE_BYTES: usize = 4096;
/// A leaf ends before it outgrows this. Several pages waste less of their last one than a single page does.
const LEAF_BYTES: usize = 4 * PAGE_BYTES;
/// The most children of a branch.
const CHILDREN: usize = 100;
/// The least size of a part of the stream, but for the last one.
const PART_BYTES: usize = 256 * 1024;
/// The page of the empty list of free pages, which follows the meta pages.
const FREE_LIST: u64 = 2;

type Pair = (Vec<u8>, Vec<u8>);

/// The name of a bucket, with its keys and values in the order of the keys. No key is empty.
pub type Bucket<'content> = (&'static str, Box<dyn Iterator<Item = Pair> + Send + 'content>);

/// The bytes of a database, in parts.
pub struct Writer<'content> {
    /// The buckets that are not complete yet, the current one first.
    buckets: VecDeque<Bucket<'content>>,
    /// The tree of the current bucket.
    tree: Tree,
    /// The tree of the complete buckets. `None` once it is written.
    top: Option<Tree>,
    pages: Pages,
    root: u64,
    bytes: u64,
}

/// Pages that were made and not handed out yet.
struct Pages {
    unsent: Vec<u8>,
    next: u64,
}

/// A tree that is being written.
#[derive(Default)]
struct Tree {
    /// The flags of each element of its leaves.
    flags: u32,
    leaf: Vec<Pair>,
    leaf_bytes: usize,
    /// The first key and the page of each complete leaf.
    leaves: Vec<(Vec<u8>, u64)>,
    last_key: Vec<u8>,
}

impl<'content> Writer<'content> {
    /// `content` returns the buckets in the order of their names. It is called twice, and must return the same each time.
    pub fn new(content: impl Fn() -> Vec<Bucket<'content>>) -> Self {
        let mut trial = Self::without_head(content());
        trial.by_ref().for_each(drop);

        let pages = trial.pages.next;
        let meta = Meta {
            page_bytes: PAGE_BYTES as u32,
            root: trial.root,
            free_list: FREE_LIST,
            pages,
            transaction: 0,
        };
        let mut head = Pages { unsent: Vec::new(), next: 0 };
        for transaction in 0..2 {
            head.push(kind::META, 0, &Meta { transaction, ..meta }.encode());
        }
        head.push(kind::FREE_LIST, 0, &[]);

        Self { pages: head, bytes: pages * PAGE_BYTES as u64, ..Self::without_head(content()) }
    }

    fn without_head(buckets: Vec<Bucket<'content>>) -> Self {
        Self {
            buckets: buckets.into(),
            tree: Tree::default(),
            top: Some(Tree { flags: IS_BUCKET, ..Tree::default() }),
            pages: Pages { unsent: Vec::new(), next: FREE_LIST + 1 },
            root: 0,
            bytes: 0,
        }
    }

    /// The size of the whole database.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes the next key, or ends a bucket or the database. Returns false if nothing is left to do.
    fn step(&mut self) -> bool {
        let Some(top) = &mut self.top else { return false };
        let Some((name, pairs)) = self.buckets.front_mut() else {
            self.root = mem::take(top).finish(&mut self.pages);
            self.top = None;
            return true;
        };

        if let Some(pair) = pairs.next() {
            self.tree.push(pair, &mut self.pages);
            return true;
        }

        let mut value = mem::take(&mut self.tree).finish(&mut self.pages).to_le_bytes().to_vec();
        value.resize(BUCKET_HEADER_BYTES, 0);
        top.push((name.as_bytes().to_vec(), value), &mut self.pages);
        self.buckets.pop_front();
        true
    }
}

impl Iterator for Writer<'_> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        while self.pages.unsent.len() < PART_BYTES && self.step() {}
        Some(mem::take(&mut self.pages.unsent)).filter(|part| !part.is_empty())
    }
}

impl fmt::Debug for Writer<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Writer").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl Pages {
    /// Adds a page, with as many more as its body needs. Returns its number.
    fn push(&mut self, kind: u16, elements: usize, body: &[u8]) -> u64 {
        let page = self.next;
        let length = (PAGE_HEADER_BYTES + body.len()).div_ceil(PAGE_BYTES);
        let end = self.unsent.len() + length * PAGE_BYTES;

        self.unsent.put_u64_le(page);
        self.unsent.put_u16_le(kind);
        self.unsent.put_u16_le(u16::try_from(elements).expect("a node ends long before 65,536 elements"));
        self.unsent.put_u32_le(narrow(length - 1));
        self.unsent.put_slice(body);
        self.unsent.resize(end, 0);

        self.next += length as u64;
        page
    }

    fn push_leaf(&mut self, flags: u32, pairs: &[Pair]) -> u64 {
        let mut body = Vec::new();
        let mut data_offset = pairs.len() * ELEMENT_BYTES;
        for (key, value) in pairs {
            for number in [flags, narrow(data_offset - body.len()), narrow(key.len()), narrow(value.len())] {
                body.put_u32_le(number);
            }
            data_offset += key.len() + value.len();
        }

        for (key, value) in pairs {
            body.put_slice(key);
            body.put_slice(value);
        }
        self.push(kind::LEAF, pairs.len(), &body)
    }

    fn push_branch(&mut self, children: &[(Vec<u8>, u64)]) -> u64 {
        assert!(children.len() > 1, "bbolt panics when it rebalances an only child");

        let mut body = Vec::new();
        let mut key_offset = children.len() * ELEMENT_BYTES;
        for (key, page) in children {
            body.put_u32_le(narrow(key_offset - body.len()));
            body.put_u32_le(narrow(key.len()));
            body.put_u64_le(*page);
            key_offset += key.len();
        }

        children.iter().for_each(|(key, _)| body.put_slice(key));
        self.push(kind::BRANCH, children.len(), &body)
    }
}

impl Tree {
    fn push(&mut self, (key, value): Pair, pages: &mut Pages) {
        assert!(key > self.last_key, "keys come in order, and none is empty");
        self.last_key.clone_from(&key);

        let bytes = ELEMENT_BYTES + key.len() + value.len();
        if !self.leaf.is_empty() && PAGE_HEADER_BYTES + self.leaf_bytes + bytes > LEAF_BYTES {
            self.end_leaf(pages);
        }
        self.leaf.push((key, value));
        self.leaf_bytes += bytes;
    }

    fn end_leaf(&mut self, pages: &mut Pages) {
        let page = pages.push_leaf(self.flags, &self.leaf);
        let first_key = self.leaf.drain(..).next().map(|(key, _)| key).unwrap_or_default();
        self.leaves.push((first_key, page));
        self.leaf_bytes = 0;
    }

    /// Writes the last leaf, which is empty only in an empty tree, and the branches. Returns the root's page.
    fn finish(mut self, pages: &mut Pages) -> u64 {
        self.end_leaf(pages);

        let mut level = self.leaves;
        while level.len() > 1 {
            level =
                evenly(&level).map(|children| (children[0].0.clone(), pages.push_branch(children))).collect();
        }
        level[0].1
    }
}

/// Cuts nodes into as few groups of at most [`CHILDREN`] as can be, whose sizes differ by one at most.
fn evenly<T>(mut nodes: &[T]) -> impl Iterator<Item = &[T]> {
    iter::from_fn(move || {
        let groups = Some(nodes.len().div_ceil(CHILDREN)).filter(|groups| *groups > 0)?;
        nodes.split_off(..nodes.len() / groups)
    })
}

fn narrow(size: usize) -> u32 {
    u32::try_from(size).expect("no key or value has 4 GiB")
}
