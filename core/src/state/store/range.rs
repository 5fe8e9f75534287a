//! Reads a range of keys: at once and within a budget, or page by page from a clone of the store.

use super::{End, Span, Store, Version};
use crate::{
    key_error::KeyError,
    limits::{REPLY_KEY_BYTES, REPLY_KEYS, piece},
    types::Revision,
};
use bytes::Bytes;
use core::cmp::Ordering;
use quorate_proto::etcd::{
    KeyValue, RangeRequest, RangeResponse, ResponseHeader,
    range_request::{SortOrder, SortTarget},
};

/// How many more keys an answer may look at, and how many more bytes it may have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    keys: usize,
    bytes: usize,
    /// Whether something did not fit. It stays set.
    pub(crate) exceeded: bool,
}

impl Budget {
    /// For an answer that is made outside the node's loop.
    pub(crate) const UNLIMITED: Self = Self { keys: usize::MAX, bytes: usize::MAX, exceeded: false };

    /// For an answer that the node's loop makes.
    pub(crate) fn reply() -> Self {
        Self { keys: piece(REPLY_KEYS), bytes: REPLY_KEY_BYTES, exceeded: false }
    }

    /// Charges keys and bytes to the budget. Returns whether everything has fitted so far.
    pub(crate) const fn takes(&mut self, keys: usize, bytes: usize) -> bool {
        self.exceeded |= keys > self.keys || bytes > self.bytes;
        self.keys = self.keys.saturating_sub(keys);
        self.bytes = self.bytes.saturating_sub(bytes);
        !self.exceeded
    }

    /// Charges the bytes of an item to the budget. Returns whether everything has fitted so far.
    pub(super) const fn holds(&mut self, item: &KeyValue) -> bool {
        self.takes(0, item.key.len() + item.value.len())
    }
}

/// Whether a version passes the request's filters on its revisions. An upper bound of 0 is none.
fn is_wanted(request: &RangeRequest, version: &Version) -> bool {
    let within = |revision: Revision, least, most| {
        revision.signed() >= least && (most == 0 || revision.signed() <= most)
    };
    within(version.revision(), request.min_mod_revision, request.max_mod_revision)
        && within(version.numbers().created, request.min_create_revision, request.max_create_revision)
}

fn is_in_key_order(request: &RangeRequest) -> bool {
    request.sort_target() == SortTarget::Key && request.sort_order() != SortOrder::Descend
}

/// Compares two versions in the order that the request asks for.
fn order(request: &RangeRequest, one: &Version, other: &Version) -> Ordering {
    let ascending = match request.sort_target() {
        SortTarget::Key => one.key().cmp(other.key()),
        SortTarget::Version => one.numbers().puts.cmp(&other.numbers().puts),
        SortTarget::Create => one.numbers().created.cmp(&other.numbers().created),
        SortTarget::Mod => one.revision().cmp(&other.revision()),
        SortTarget::Value => one.value().cmp(other.value()),
    };
    if request.sort_order() == SortOrder::Descend { ascending.reverse() } else { ascending }
}

fn limit(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

impl Store {
    /// The revision that a client means with this number, if it can be read.
    pub(crate) fn readable(&self, asked: i64) -> Result<Revision, KeyError> {
        match Revision::asked(asked) {
            None => Ok(self.revision()),
            Some(revision) if revision > self.revision() => Err(KeyError::FutureRevision),
            Some(revision) if revision < self.history.compacted => Err(KeyError::Compacted),
            Some(revision) => Ok(revision),
        }
    }

    /// Answers a request whose revision is [readable](Self::readable). The answer is empty if it exceeds the budget.
    pub(super) fn range(&self, request: &RangeRequest, budget: &mut Budget) -> RangeResponse {
        let span = Span::of(&request.key, &request.range_end);
        let revision = Revision::asked(request.revision).unwrap_or_else(|| self.revision());
        let empty =
            RangeResponse { header: ResponseHeader::at(self.revision().signed()), ..Default::default() };
        let limit = if request.count_only { 0 } else { limit(request) };
        // Unless the keys must be sorted, the scan can stop at the limit.
        let stops = request.count_only || is_in_key_order(request);

        let mut found = Vec::new();
        let mut count = 0;
        for slot in self.slots(&span) {
            if stops && found.len() > limit {
                // The tree counts without a scan, but has to look at what has changed since that revision.
                if budget.takes(self.history.since(revision.next()).len(), 0) {
                    count = self.keys.count(&span, revision);
                }
                break;
            }

            if !budget.takes(1, 0) {
                return empty;
            }
            let version = slot.at(revision);
            count += usize::from(version.is_some());
            found.extend(version.filter(|it| request.count_only || is_wanted(request, it)));
        }

        if !stops {
            found.sort_by(|one, other| order(request, one, other));
        }

        let shown = found.iter().take(limit).map(|it| it.shown(self.space.prefix(), request.keys_only));
        let kvs = shown.take_while(|item| budget.holds(item)).collect();
        let more = found.len() > limit && !request.count_only;
        if budget.exceeded { empty } else { RangeResponse { kvs, more, count: count as i64, ..empty } }
    }
}

/// The answer to a range in parts of a bounded size. Merged, they are the whole answer; only the last has `header`, `more` and
/// `count`. Later changes and compactions do not disturb it.
#[derive(Clone, Debug)]
pub struct Pages {
    store: Store,
    request: RangeRequest,
    revision: Revision,
    /// The keys that were not looked at yet, if they are read in their order.
    unread: Option<Span>,
    /// If the keys had to be sorted: those that were not given out yet.
    sorted: std::vec::IntoIter<KeyValue>,
    /// What is left of the limit.
    wanted: usize,
    /// The last page without its keys; `None` once it was given out.
    last: Option<RangeResponse>,
}

impl Pages {
    /// Counts the keys, and sorts them if that is asked for.
    pub(crate) fn new(store: Store, request: RangeRequest) -> Result<Self, KeyError> {
        let revision = store.readable(request.revision)?;
        let span = Span::of(&request.key, &request.range_end);

        let streams = is_in_key_order(&request) && !request.count_only && span.end != End::Single;
        let at_once = RangeRequest { count_only: request.count_only || streams, ..request.clone() };
        let mut last = store.range(&at_once, &mut { Budget::UNLIMITED });
        let sorted = core::mem::take(&mut last.kvs).into_iter();
        let wanted = limit(&request);

        Ok(Self {
            store,
            request,
            revision,
            unread: streams.then_some(span),
            sorted,
            wanted,
            last: Some(last),
        })
    }

    /// Reads one page of a span in key order, and leaves the rest in `unread`.
    fn read(&mut self, span: &Span) -> Vec<KeyValue> {
        let mut kvs = Vec::new();
        let mut budget = Budget::reply();
        for slot in self.store.slots(span) {
            if !budget.takes(1, 0) {
                self.unread = Some(Span { start: Bytes::copy_from_slice(slot.newest.key()), ..span.clone() });
                break;
            }

            let Some(version) = slot.at(self.revision).filter(|it| is_wanted(&self.request, it)) else {
                continue;
            };
            if self.wanted == 0 {
                self.last.iter_mut().for_each(|last| last.more = true);
                break;
            }

            self.wanted -= 1;
            let item = version.shown(span.space.prefix(), self.request.keys_only);
            budget.holds(&item);
            kvs.push(item);
        }
        kvs
    }
}

impl Iterator for Pages {
    type Item = RangeResponse;

    fn next(&mut self) -> Option<RangeResponse> {
        let mut kvs = self.unread.take().map(|span| self.read(&span)).unwrap_or_default();

        let mut budget = Budget::reply();
        while budget.takes(1, 0)
            && let Some(item) = self.sorted.next()
        {
            budget.holds(&item);
            kvs.push(item);
        }

        let ends = self.unread.is_none() && self.sorted.as_slice().is_empty();
        Some(RangeResponse { kvs, ..if ends { self.last.take()? } else { RangeResponse::default() } })
    }
}
