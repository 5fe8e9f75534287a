//! The file format of bbolt, etcd's database: a reader, and a writer of whole files.
//!
//! A file consists of pages. The first two are meta pages, of which the valid one with the higher transaction id counts. It names
//! the root of a B+ tree of buckets, and each bucket is a B+ tree of keys and values. A node of a tree takes one page or several
//! in a row; a small bucket is stored in its value instead. All numbers are little-endian, as on amd64 and arm64.

mod read;
#[cfg(test)]
mod tests;
mod write;

pub use read::Reader;
pub use write::{Bucket, Writer};

use bytes::{Buf as _, BufMut as _};

/// The id of the page (u64), its kind (u16), the number of its elements (u16), and the number of pages that continue it (u32).
const PAGE_HEADER_BYTES: usize = 16;
/// In a leaf: flags, the distance to the key, and the sizes of key and value (all u32). In a branch: the distance to the key, its
/// size (both u32), and the child's page (u64).
const ELEMENT_BYTES: usize = 16;
/// What the value of a bucket begins with: its root page, or 0 if the node follows in place, and a counter (both u64).
const BUCKET_HEADER_BYTES: usize = 16;
/// The flag of a leaf's element whose value is a bucket.
const IS_BUCKET: u32 = 1;

/// Kinds of pages.
mod kind {
    pub(super) const BRANCH: u16 = 0x01;
    pub(super) const LEAF: u16 = 0x02;
    pub(super) const META: u16 = 0x04;
    pub(super) const FREE_LIST: u16 = 0x10;
}

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// How many bytes of a file [`begins_as_database`] needs.
pub const SIGNATURE_BYTES: usize = PAGE_HEADER_BYTES + 4;

/// Whether these are the first bytes of a database.
#[must_use]
pub fn begins_as_database(bytes: &[u8]) -> bool {
    bytes.get(PAGE_HEADER_BYTES..SIGNATURE_BYTES) == Some(&MAGIC.to_le_bytes())
}

/// What follows the header of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Meta {
    page_bytes: u32,
    root: u64,
    free_list: u64,
    /// The number of pages in use; the file may be longer.
    pages: u64,
    transaction: u64,
}

impl Meta {
    const BYTES: usize = 64;

    fn encode(self) -> Vec<u8> {
        let flags = 0;
        let root_counter = 0;

        let mut bytes = Vec::with_capacity(Self::BYTES);
        for number in [MAGIC, VERSION, self.page_bytes, flags] {
            bytes.put_u32_le(number);
        }
        for number in [self.root, root_counter, self.free_list, self.pages, self.transaction] {
            bytes.put_u64_le(number);
        }
        bytes.put_u64_le(fnv1a(&bytes));
        bytes
    }

    /// `None`: the magic number, the version or the checksum is wrong.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut fields, checksum) = bytes.get(..Self::BYTES)?.split_last_chunk()?;
        if fnv1a(fields) != u64::from_le_bytes(*checksum) {
            return None;
        }

        let is_known = fields.get_u32_le() == MAGIC && fields.get_u32_le() == VERSION;
        let page_bytes = fields.get_u32_le();
        let _flags = fields.get_u32_le();
        let root = fields.get_u64_le();
        let _root_counter = fields.get_u64_le();
        let free_list = fields.get_u64_le();
        let pages = fields.get_u64_le();
        let transaction = fields.get_u64_le();
        is_known.then_some(Self { page_bytes, root, free_list, pages, transaction })
    }
}

/// The 64-bit FNV-1a hash.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
