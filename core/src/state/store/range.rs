//! Reads a range of keys: at once, and within a budget.

use super::{Span, Store, ValueError, Version};
use crate::{
    key_error::KeyError,
    level::VALUE_FILES_LEVEL,
    limits::{COLD_ANSWER_BYTES, COMPARED_VALUE_BYTES, REPLY_KEY_BYTES, REPLY_KEYS, piece},
    types::Revision,
};
use bytes::Bytes;
use core::cmp::Reverse;
use quorate_proto::etcd::{
    KeyValue, RangeRequest, RangeResponse, ResponseHeader,
    range_request::{SortOrder, SortTarget},
};

/// How many more keys an answer may look at, and how many more bytes it may have. It also notes the values that the answer
/// lacks.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    keys: usize,
    bytes: usize,
    /// The bytes of values that may still be sorted.
    sorted_bytes: usize,
    /// Whether something did not fit. It stays set.
    pub(crate) exceeded: bool,
    /// The bytes of values that were read from files.
    cold_bytes: usize,
    /// The versions that the answer has without their values, because those are beyond the store's reach.
    pub(crate) missing: Vec<Version>,
    /// Why the first value is missing.
    pub(crate) failure: Option<ValueError>,
}

impl Budget {
    /// For an answer that is made outside the node's loop.
    pub(crate) const fn unlimited() -> Self {
        Self {
            keys: usize::MAX,
            bytes: usize::MAX,
            sorted_bytes: usize::MAX,
            exceeded: false,
            cold_bytes: 0,
            missing: Vec::new(),
            failure: None,
        }
    }

    /// For an answer that the node's loop makes.
    pub(crate) fn reply() -> Self {
        Self { keys: piece(REPLY_KEYS), bytes: REPLY_KEY_BYTES, ..Self::unlimited() }
    }

    /// For the answer to an entry at this feature level. Every master may have to read the values that it sorts.
    pub(crate) fn entry(level: u32) -> Self {
        let sorted_bytes = if level >= VALUE_FILES_LEVEL { COMPARED_VALUE_BYTES } else { usize::MAX };
        Self { sorted_bytes, ..Self::reply() }
    }

    /// Charges the values of versions that are to be sorted by them. Returns whether they fit.
    fn sorts(&mut self, versions: &[&Version]) -> bool {
        let bytes = versions.iter().map(|version| version.value_bytes()).sum();
        let left = self.sorted_bytes.checked_sub(bytes);

        self.sorted_bytes = left.unwrap_or(0);
        self.exceeded |= left.is_none();
        left.is_some()
    }

    /// Charges keys and bytes to the budget. Returns whether everything has fitted so far.
    pub(crate) const fn takes(&mut self, keys: usize, bytes: usize) -> bool {
        self.exceeded |= keys > self.keys || bytes > self.bytes;
        self.keys = self.keys.saturating_sub(keys);
        self.bytes = self.bytes.saturating_sub(bytes);
        !self.exceeded
    }

    /// Charges the bytes that a version has in an answer. Returns whether everything has fitted so far.
    pub(super) fn holds(&mut self, store: &Store, version: &Version, keys_only: bool) -> bool {
        let value_bytes = if keys_only { 0 } else { version.value_bytes() };
        self.takes(0, store.space.prefix().len() + version.key().len() + value_bytes)
    }

    /// The value of a version. If it cannot be had, that is noted, and it is empty.
    fn value(&mut self, store: &Store, version: &Version) -> Bytes {
        if let Some(value) = store.values.in_memory(version) {
            return value;
        }

        let read = match &self.failure {
            Some(failure) => Err(failure.clone()),
            None if self.cold_bytes > COLD_ANSWER_BYTES => Err(ValueError::TooMuch),
            None => store.values.get(version),
        };
        match read {
            Ok(value) => {
                self.cold_bytes += value.len();
                value
            }
            Err(error) => {
                self.missing.extend((error == ValueError::Cold).then(|| version.clone()));
                self.failure = Some(error);
                Bytes::new()
            }
        }
    }

    /// A version as the answer has it.
    pub(super) fn show(&mut self, store: &Store, version: &Version, keys_only: bool) -> KeyValue {
        let value = if keys_only { Bytes::new() } else { self.value(store, version) };
        version.shown(store.space.prefix(), value)
    }

    /// Fails if the answer lacks a value.
    pub(crate) fn has_all_values(&self) -> Result<(), ValueError> {
        self.failure.clone().map_or(Ok(()), Err)
    }
}

/// The versions that a range has found, in the order of its answer.
#[derive(Debug, Default)]
pub(super) struct Selection<'a> {
    pub(super) versions: Vec<&'a Version>,
    /// Whether the limit has left some out.
    pub(super) more: bool,
    /// The keys in the range, whatever the limit and the filters are.
    pub(super) count: usize,
}

/// Whether a version passes the request's filters on its revisions. An upper bound of 0 is none.
pub(super) fn is_wanted(request: &RangeRequest, version: &Version) -> bool {
    let within = |revision: Revision, least, most| {
        revision.signed() >= least && (most == 0 || revision.signed() <= most)
    };
    within(version.revision(), request.min_mod_revision, request.max_mod_revision)
        && within(version.numbers().created, request.min_create_revision, request.max_create_revision)
}

pub(super) fn is_in_key_order(request: &RangeRequest) -> bool {
    request.sort_target() == SortTarget::Key && request.sort_order() != SortOrder::Descend
}

/// Sorts versions by what `target` returns for each, in the direction that the request asks for. Equal ones keep their order.
fn sort_by<'a, T: Ord>(
    request: &RangeRequest,
    versions: &mut [&'a Version],
    mut target: impl FnMut(&'a Version) -> T,
) {
    if request.sort_order() == SortOrder::Descend {
        versions.sort_by_cached_key(|version| Reverse(target(version)));
    } else {
        versions.sort_by_cached_key(|version| target(version));
    }
}

pub(super) fn limit(request: &RangeRequest) -> usize {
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
        let empty =
            RangeResponse { header: ResponseHeader::at(self.revision().signed()), ..Default::default() };
        let Selection { versions, more, count } = self.select(request, budget);

        // No value is read for an answer that does not fit.
        let fits = versions.iter().all(|version| budget.holds(self, version, request.keys_only));
        if !fits || budget.exceeded {
            return empty;
        }

        let kvs = versions.iter().map(|version| budget.show(self, version, request.keys_only)).collect();
        RangeResponse { kvs, more, count: count as i64, ..empty }
    }

    /// Finds the versions for the answer to a request. Finds none if there are more keys to look at than the budget allows.
    pub(super) fn select(&self, request: &RangeRequest, budget: &mut Budget) -> Selection<'_> {
        let span = Span::of(&request.key, &request.range_end);
        let revision = Revision::asked(request.revision).unwrap_or_else(|| self.revision());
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
                return Selection::default();
            }
            let version = slot.at(revision);
            count += usize::from(version.is_some());
            found.extend(version.filter(|it| request.count_only || is_wanted(request, it)));
        }

        if !stops {
            if request.sort_target() == SortTarget::Value && !budget.sorts(&found) {
                return Selection::default();
            }
            self.sort(request, &mut found, budget);
        }

        let more = found.len() > limit && !request.count_only;
        found.truncate(limit);
        Selection { versions: found, more, count }
    }

    fn sort(&self, request: &RangeRequest, versions: &mut [&Version], budget: &mut Budget) {
        match request.sort_target() {
            SortTarget::Key => sort_by(request, versions, Version::key),
            SortTarget::Version => sort_by(request, versions, |it| it.numbers().puts),
            SortTarget::Create => sort_by(request, versions, |it| it.numbers().created),
            SortTarget::Mod => sort_by(request, versions, Version::revision),
            SortTarget::Value => sort_by(request, versions, |it| budget.value(self, it)),
        }
    }
}
