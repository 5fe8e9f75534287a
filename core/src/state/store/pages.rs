//! Reads a range of any size page by page, from a clone of the store.

use super::{
    End, Numbers, Span, Store, ValueError, Version,
    range::{Budget, Selection, is_in_key_order, is_wanted, limit},
};
use crate::{key_error::KeyError, types::Revision};
use bytes::{BufMut as _, Bytes};
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint, encoded_len_varint},
};
use quorate_proto::etcd::{RangeRequest, RangeResponse, ResponseHeader};

/// The answer to a range in parts of a bounded size. Merged, they are the whole answer; only the last has `header`, `more` and
/// `count`. Later changes and compactions do not disturb it.
///
/// As an iterator, it ends without the last page if a value cannot be read: [`next_encoded`](Self::next_encoded) says why.
#[derive(Clone, Debug)]
pub struct Pages {
    store: Store,
    request: RangeRequest,
    revision: Revision,
    /// The keys that were not looked at yet, if they are read in their order.
    unread: Option<Span>,
    /// If the keys had to be sorted: those that were not given out yet.
    sorted: std::vec::IntoIter<Version>,
    /// What is left of the limit.
    wanted: usize,
    /// The last page without its keys; `None` once it was given out.
    last: Option<RangeResponse>,
    /// Why the keys could not be sorted.
    failure: Option<ValueError>,
}

impl Pages {
    /// Counts the keys, and sorts them if that is asked for.
    pub(crate) fn new(store: Store, request: RangeRequest) -> Result<Self, KeyError> {
        let revision = store.readable(request.revision)?;
        let span = Span::of(&request.key, &request.range_end);

        let streams = is_in_key_order(&request) && !request.count_only && span.end != End::Single;
        let at_once = RangeRequest { count_only: request.count_only || streams, ..request.clone() };
        let mut budget = Budget::unlimited();
        let Selection { versions, more, count } = store.select(&at_once, &mut budget);
        let sorted = Vec::from_iter(versions.into_iter().cloned()).into_iter();

        let header = ResponseHeader::at(store.revision().signed());
        let last = RangeResponse { header, more, count: count as i64, kvs: Vec::new() };
        Ok(Self {
            wanted: limit(&request),
            store,
            request,
            revision,
            unread: streams.then_some(span),
            sorted,
            last: Some(last),
            failure: budget.failure,
        })
    }

    /// Whether reading a page may wait for a disk.
    #[must_use]
    pub const fn may_wait(&self) -> bool {
        !self.request.keys_only && self.store.values.files().is_some()
    }

    /// Gives the last page this header, but for the revision.
    pub fn set_header(&mut self, header: ResponseHeader) {
        let revision = self.store.revision().signed();
        self.last.iter_mut().for_each(|last| last.header = Some(ResponseHeader { revision, ..header }));
    }

    /// The length of all pages that are left, encoded. Reads no value.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let mut pages = self.clone();
        let mut length = 0;
        while let Some((versions, rest)) = pages.next_versions() {
            length += versions.iter().map(|version| pages.item(version).field_bytes()).sum::<usize>();
            length += rest.encoded_len();
        }
        length
    }

    /// The next page as the bytes of a `RangeResponse`, which are written straight from the store. `None` after the last.
    ///
    /// # Errors
    /// A value cannot be read.
    pub fn next_encoded(&mut self) -> Result<Option<Vec<u8>>, ValueError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let Some((versions, rest)) = self.next_versions() else { return Ok(None) };

        let items = Vec::from_iter(versions.iter().map(|version| self.item(version)));
        let length = items.iter().map(Item::field_bytes).sum::<usize>() + rest.encoded_len();
        let mut bytes = Vec::with_capacity(length);
        for (item, version) in items.iter().zip(&versions) {
            let value = if self.request.keys_only { Bytes::new() } else { self.store.values.get(version)? };
            item.encode(&value, &mut bytes);
        }

        rest.encode_raw(&mut bytes);
        debug_assert_eq!(bytes.len(), length);
        Ok(Some(bytes))
    }

    /// Whether the last page was given out.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        self.last.is_none()
    }

    fn item<'a>(&self, version: &'a Version) -> Item<'a> {
        Item {
            prefix: self.store.space.prefix(),
            key: version.key(),
            numbers: version.numbers(),
            value_bytes: if self.request.keys_only { 0 } else { version.value_bytes() },
        }
    }

    /// The versions of the next page, and the page without them.
    fn next_versions(&mut self) -> Option<(Vec<Version>, RangeResponse)> {
        let mut versions = self.unread.take().map(|span| self.scan(&span)).unwrap_or_default();

        let mut budget = Budget::reply();
        while budget.takes(1, 0)
            && let Some(version) = self.sorted.next()
        {
            budget.holds(&self.store, &version, self.request.keys_only);
            versions.push(version);
        }

        let ends = self.unread.is_none() && self.sorted.as_slice().is_empty();
        Some((versions, if ends { self.last.take()? } else { RangeResponse::default() }))
    }

    /// Finds one page of a span in key order, and leaves the rest in `unread`.
    fn scan(&mut self, span: &Span) -> Vec<Version> {
        let mut versions = Vec::new();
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
            budget.holds(&self.store, version, self.request.keys_only);
            versions.push(version.clone());
        }
        versions
    }
}

impl Iterator for Pages {
    type Item = RangeResponse;

    fn next(&mut self) -> Option<RangeResponse> {
        let page = self.next_encoded().inspect_err(|error| self.failure = Some(error.clone())).ok()??;
        RangeResponse::decode(Bytes::from(page)).ok()
    }
}

/// A version as an element of `RangeResponse.kvs`.
struct Item<'a> {
    prefix: &'static [u8],
    key: &'a [u8],
    numbers: Numbers,
    value_bytes: usize,
}

/// The numbers of protobuf's fields: `kvs` in a `RangeResponse`, and the others in a `KeyValue`.
mod field {
    pub(super) const KVS: u32 = 2;

    pub(super) const KEY: u32 = 1;
    pub(super) const CREATE_REVISION: u32 = 2;
    pub(super) const MOD_REVISION: u32 = 3;
    pub(super) const VERSION: u32 = 4;
    pub(super) const VALUE: u32 = 5;
    pub(super) const LEASE: u32 = 6;
}

/// The length of a field with a varint, or of the head of one with so many bytes. Protobuf leaves out a field that is 0 or empty.
fn head_bytes(number: u64) -> usize {
    if number == 0 { 0 } else { 1 + encoded_len_varint(number) }
}

fn encode_head(field: u32, kind: WireType, number: u64, bytes: &mut Vec<u8>) {
    if number != 0 {
        encode_key(field, kind, bytes);
        encode_varint(number, bytes);
    }
}

impl Item<'_> {
    const fn key_bytes(&self) -> usize {
        self.prefix.len() + self.key.len()
    }

    fn message_bytes(&self) -> usize {
        let Numbers { created, revision, puts, lease } = self.numbers;
        let heads = [
            self.key_bytes() as u64,
            created.0,
            revision.0,
            puts,
            self.value_bytes as u64,
            lease.cast_unsigned(),
        ];
        heads.into_iter().map(head_bytes).sum::<usize>() + self.key_bytes() + self.value_bytes
    }

    fn field_bytes(&self) -> usize {
        let length = self.message_bytes();
        head_bytes(length as u64) + length
    }

    fn encode(&self, value: &[u8], bytes: &mut Vec<u8>) {
        let Numbers { created, revision, puts, lease } = self.numbers;
        encode_head(field::KVS, WireType::LengthDelimited, self.message_bytes() as u64, bytes);

        encode_head(field::KEY, WireType::LengthDelimited, self.key_bytes() as u64, bytes);
        bytes.put_slice(self.prefix);
        bytes.put_slice(self.key);
        encode_head(field::CREATE_REVISION, WireType::Varint, created.0, bytes);
        encode_head(field::MOD_REVISION, WireType::Varint, revision.0, bytes);
        encode_head(field::VERSION, WireType::Varint, puts, bytes);
        encode_head(field::VALUE, WireType::LengthDelimited, value.len() as u64, bytes);
        bytes.put_slice(value);
        encode_head(field::LEASE, WireType::Varint, lease.cast_unsigned(), bytes);
    }
}
