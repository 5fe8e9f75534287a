//! Reads the buckets of a database, one node at a time. Only meta pages have a checksum, so every other number is checked.

use super::{BUCKET_HEADER_BYTES, ELEMENT_BYTES, IS_BUCKET, Meta, PAGE_HEADER_BYTES, kind};
use crate::{
    error::{Checked, Problem},
    source::{Source, Window},
};
use bytes::{Buf as _, Bytes};
use std::{collections::BTreeMap, fmt};

/// The sizes of pages that bbolt takes from an operating system.
const PAGE_SIZES: [u32; 7] = [1 << 10, 1 << 11, 1 << 12, 1 << 13, 1 << 14, 1 << 15, 1 << 16];
/// The most levels of a tree. Each branch has two children at least, so no real tree comes near it.
const DEPTH: usize = 64;
/// The largest node that is read. A node of etcd's has a few values.
const NODE_BYTES: u64 = 1 << 30;

/// An open database.
pub struct Reader<'source> {
    file: Window<'source>,
    meta: Meta,
    /// The value of each bucket, by its name.
    buckets: BTreeMap<Bytes, Bytes>,
}

/// A leaf or a branch.
struct Node {
    /// The page that holds it, for messages; 0 for a bucket that is stored in place.
    page: u64,
    bytes: Bytes,
}

/// Takes the flags, the key and the value of an element, and the value's offset in the file unless its bucket is stored in place.
type Visit<'visit> = dyn FnMut(u32, Bytes, Bytes, Option<u64>) -> Checked<()> + 'visit;

/// One pass over a tree.
struct Walk<'visit> {
    visit: &'visit mut Visit<'visit>,
    last_key: Option<Bytes>,
    /// No page is in a tree twice, so a pass reads at most as many as there are.
    pages_left: u64,
    page_bytes: u64,
}

impl<'source> Reader<'source> {
    /// Reads the meta pages and the list of buckets.
    ///
    /// # Errors
    /// The source is no database, or is cut short or damaged.
    pub fn open(source: &'source dyn Source) -> Result<Self, Problem> {
        let file = Window::new(source)?;
        let meta = newest_meta(file)?;

        let needed = meta.pages.saturating_mul(meta.page_bytes.into());
        if file.size < needed {
            return Err(Problem::Cut { found: file.size, needed });
        }

        let mut buckets = BTreeMap::new();
        let reader = Self { file, meta, buckets: BTreeMap::new() };
        reader.walk(&reader.node(meta.root)?, &mut |flags, name, value, _| {
            if flags != IS_BUCKET {
                return Err(Problem::damaged(format!("`{}` at its top is no bucket", name.escape_ascii())));
            }
            buckets.insert(name, value);
            Ok(())
        })?;
        Ok(Self { buckets, ..reader })
    }

    /// A number that differs after each change of the database.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        super::fnv1a(&self.meta.encode())
    }

    /// The names of the buckets, in order.
    pub fn buckets(&self) -> impl Iterator<Item = &[u8]> {
        self.buckets.keys().map(AsRef::as_ref)
    }

    /// Calls `visit` with each key and value of a bucket, in the order of the keys. A bucket that does not exist is empty.
    ///
    /// # Errors
    /// Damage, or the error of `visit`.
    pub fn each(
        &self,
        bucket: &str,
        mut visit: impl FnMut(Bytes, Bytes) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        self.each_with_offset(bucket, |key, value, _| visit(key, value))
    }

    pub(crate) fn source(&self) -> &dyn Source {
        self.file.source
    }

    /// Like [`each`](Self::each), with the offset of each value in the source. A very small bucket has none.
    pub(crate) fn each_with_offset(
        &self,
        bucket: &str,
        mut visit: impl FnMut(Bytes, Bytes, Option<u64>) -> Checked<()>,
    ) -> Checked<()> {
        let Some(value) = self.buckets.get(bucket.as_bytes()) else { return Ok(()) };
        if value.len() < BUCKET_HEADER_BYTES {
            return Err(Problem::damaged(format!("the bucket `{bucket}` has no header")));
        }

        let root = match value.clone().get_u64_le() {
            0 => Node { page: 0, bytes: value.slice(BUCKET_HEADER_BYTES..) },
            page => self.node(page)?,
        };
        self.walk(&root, &mut |flags, key, value, offset| match flags {
            0 => visit(key, value, offset),
            _ => Err(Problem::damaged(format!(
                "the bucket `{bucket}` has an element with the flags {flags:#x}"
            ))),
        })
    }

    /// All of a small bucket.
    ///
    /// # Errors
    /// Damage.
    pub fn all(&self, bucket: &str) -> Result<BTreeMap<Bytes, Bytes>, Problem> {
        let mut all = BTreeMap::new();
        self.each(bucket, |key, value| {
            all.insert(key, value);
            Ok(())
        })?;
        Ok(all)
    }

    fn walk(&self, root: &Node, visit: &mut Visit<'_>) -> Checked<()> {
        self.descend(
            root,
            0,
            &mut Walk {
                visit,
                last_key: None,
                pages_left: self.meta.pages,
                page_bytes: self.meta.page_bytes.into(),
            },
        )
    }

    fn descend(&self, node: &Node, depth: usize, walk: &mut Walk<'_>) -> Checked<()> {
        let pages = node.bytes.len() as u64 / u64::from(self.meta.page_bytes);
        let pages_left = walk.pages_left.checked_sub(pages).filter(|_| depth < DEPTH);
        walk.pages_left = pages_left.ok_or_else(|| node.damaged("its tree leads in a circle"))?;

        let mut header = node.slice(0, PAGE_HEADER_BYTES)?;
        let _page = header.get_u64_le();
        let kind = header.get_u16_le();
        let count = usize::from(header.get_u16_le());
        let elements = (0..count).map(|number| PAGE_HEADER_BYTES + number * ELEMENT_BYTES);

        match kind {
            kind::LEAF => elements.into_iter().try_for_each(|offset| node.visit(offset, walk)),
            kind::BRANCH if count > 0 => elements.into_iter().try_for_each(|offset| {
                let child = node.slice(offset + 8, 8)?.get_u64_le();
                self.descend(&self.node(child)?, depth + 1, walk)
            }),
            _ => Err(node.damaged(format!(
                "it is of the kind {kind:#x} with {count} elements, and no node of a tree"
            ))),
        }
    }

    /// Reads the node that begins at a page.
    fn node(&self, page: u64) -> Checked<Node> {
        let Meta { pages, page_bytes, .. } = self.meta;
        if !(2..pages).contains(&page) {
            return Err(Problem::damaged(format!("a tree names the page {page}, but there are {pages}")));
        }

        let offset = page * u64::from(page_bytes);
        let first = Node { page, bytes: self.file.read(offset, page_bytes as usize)? };
        let own_number = first.slice(0, 8)?.get_u64_le();
        if own_number != page {
            return Err(first.damaged(format!("it calls itself page {own_number}")));
        }

        let length = u64::from(first.slice(12, 4)?.get_u32_le()) + 1;
        let bytes = length * u64::from(page_bytes);
        match length {
            1 => Ok(first),
            _ if length > pages - page || bytes > NODE_BYTES => {
                Err(first.damaged(format!("it claims {length} pages")))
            }
            _ => Ok(Node { page, bytes: self.file.read(offset, bytes as usize)? }),
        }
    }
}

impl fmt::Debug for Reader<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Reader").field("meta", &self.meta).finish_non_exhaustive()
    }
}

impl Node {
    fn damaged(&self, what: impl fmt::Display) -> Problem {
        match self.page {
            0 => Problem::damaged(format!("a small bucket: {what}")),
            page => Problem::damaged(format!("page {page}: {what}")),
        }
    }

    fn slice(&self, offset: usize, length: usize) -> Checked<Bytes> {
        let end = offset.checked_add(length).filter(|end| *end <= self.bytes.len());
        end.map(|end| self.bytes.slice(offset..end)).ok_or_else(|| self.damaged("an element ends behind it"))
    }

    /// Hands the element of a leaf to the walk.
    fn visit(&self, offset: usize, walk: &mut Walk<'_>) -> Checked<()> {
        let mut element = self.slice(offset, ELEMENT_BYTES)?;
        let flags = element.get_u32_le();
        let key_offset = offset.saturating_add(element.get_u32_le() as usize);
        let key = self.slice(key_offset, element.get_u32_le() as usize)?;
        let value = self.slice(key_offset + key.len(), element.get_u32_le() as usize)?;

        if walk.last_key.replace(key.clone()).is_some_and(|last| last >= key) {
            return Err(self.damaged("its keys are out of order"));
        }

        let offset = (self.page > 0).then(|| self.page * walk.page_bytes + (key_offset + key.len()) as u64);
        (walk.visit)(flags, key, value, offset)
    }
}

/// The valid meta page with the higher transaction id. The other one may be torn: they are written in turns.
fn newest_meta(file: Window<'_>) -> Checked<Meta> {
    let read = |page_offset: u32| {
        let bytes = file.read(u64::from(page_offset) + PAGE_HEADER_BYTES as u64, Meta::BYTES)?;
        Ok(Meta::decode(&bytes).filter(|meta| PAGE_SIZES.contains(&meta.page_bytes)))
    };

    let mut metas = Vec::from_iter(read(0)?);
    for size in PAGE_SIZES {
        match read(size) {
            Ok(second) => metas.extend(second.filter(|meta| meta.page_bytes == size)),
            Err(Problem::Cut { .. }) => break,
            Err(problem) => return Err(problem),
        }
    }

    // Only a page of the size that the first one names is a meta page; a value may look like one.
    metas.truncate(2);
    let page_bytes = metas.first().map(|meta| meta.page_bytes);
    let newest =
        metas.into_iter().filter(|meta| Some(meta.page_bytes) == page_bytes).max_by_key(|it| it.transaction);
    newest
        .ok_or_else(|| Problem::damaged("neither of its first two pages is a meta page of bbolt's version 2"))
}
