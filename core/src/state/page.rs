//! Cuts a list into pages, by the number of items and by their size.

use crate::{
    limits::{PAGE_BYTES, PAGE_ITEMS, PAGE_ITEMS_DEFAULT},
    mark::{self, CodePath},
    refuse::invalid,
};
use quorate_proto::{v1 as pb, wire::Wire};

/// How much more fits on a page.
pub(crate) struct Page {
    pub(crate) items: usize,
    bytes: usize,
    empty: bool,
}

impl Page {
    /// An empty page for at most `limit` items; 0 = the default.
    pub(crate) fn new(limit: u32) -> Result<Self, pb::Refusal> {
        let items = if limit == 0 { PAGE_ITEMS_DEFAULT } else { limit as usize };
        if items > PAGE_ITEMS {
            return Err(invalid(format!("limit is {limit}: it must be at most {PAGE_ITEMS}, or 0")));
        }
        Ok(Self { items, bytes: PAGE_BYTES, empty: true })
    }

    /// Counts one more item, if it fits. The first one always does, whatever its size, so that every page makes progress.
    pub(crate) fn takes(&mut self, item: &impl Wire) -> bool {
        self.takes_bytes(item.encoded_len())
    }

    /// Like [`takes`](Self::takes), for an item of this size.
    pub(crate) fn takes_bytes(&mut self, size: usize) -> bool {
        if self.items == 0 || (size > self.bytes && !self.empty) {
            mark::reach(CodePath::PageFull);
            return false;
        }

        self.items -= 1;
        self.bytes = self.bytes.saturating_sub(size);
        self.empty = false;
        true
    }

    /// The first items that fit, and whether there are more.
    pub(super) fn fill<'a, M: Wire + Clone + 'a>(
        mut self,
        items: impl Iterator<Item = &'a M>,
    ) -> (Vec<M>, bool) {
        let mut taken = Vec::new();
        for item in items {
            if !self.takes(item) {
                return (taken, true);
            }
            taken.push(item.clone());
        }
        (taken, false)
    }
}
