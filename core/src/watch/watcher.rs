//! One watch: which part of the history it has yet to read, and the events that it makes of that part.

use super::unread::{Side, UnreadValues};
use crate::{
    limits::{WATCH_BYTES, WATCH_REPLY_BYTES, WATCH_SCAN, piece},
    state::{Change, History, KeyVersion, Span},
    types::Revision,
};
use bytes::Bytes;
use quorate_proto::etcd::{
    Event, ResponseHeader, UNBOUNDED, WatchCreateRequest, WatchResponse, event::EventType,
    watch_create_request::FilterType,
};

/// Where a change is in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) revision: Revision,
    /// How many changes of the same revision come before this one.
    nth: usize,
}

impl Place {
    pub(super) const fn first_of(revision: Revision) -> Self {
        Self { revision, nth: 0 }
    }

    pub(super) const fn last_of(revision: Revision) -> Self {
        Self { revision, nth: usize::MAX }
    }

    /// The changes from here on, each with its place.
    pub(super) fn onwards(self, history: &History) -> impl Iterator<Item = (Self, &Change)> {
        history.since_change(self.revision, self.nth).scan(self, |next, change| {
            let place = Self::first_of(change.version.revision()).max(*next);
            *next = Self { nth: place.nth + 1, ..place };
            Some((place, change))
        })
    }
}

/// The part of the history in which a watch has events that it has not sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    pub(super) first: Place,
    last: Place,
}

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) span: Span,
    /// The first revision that the client wants.
    pub(super) start: Revision,
    /// The client is told of no progress below this revision.
    pub(super) knows: Revision,
    pub(super) backlog: Option<Backlog>,
    /// Whether the client wants periodic progress notifications.
    pub(super) notifies: bool,
    /// Whether no event was sent since the last period of notifications ended.
    pub(super) quiet: bool,
    /// The memory that the watch takes.
    pub(super) bytes: usize,
    puts: bool,
    deletes: bool,
    fragments: bool,
    /// Events after this revision carry their previous value; `None`: no event does.
    previous_after: Option<Revision>,
}

/// The keys that a request names, in memory of their own: a watch lives long, and the request's buffer may be large.
pub(super) fn span_of(request: &WatchCreateRequest) -> Span {
    let key = if request.key.is_empty() { UNBOUNDED } else { Bytes::copy_from_slice(&request.key) };
    Span::of(&key, &Bytes::copy_from_slice(&request.range_end))
}

/// A response without events.
pub(super) fn response(watch_id: i64, revision: Revision) -> WatchResponse {
    WatchResponse { header: ResponseHeader::at(revision.signed()), watch_id, ..Default::default() }
}

impl Watcher {
    pub(super) fn new(request: &WatchCreateRequest, span: Span, history: &History) -> Self {
        let wants = |filter| request.filters().all(|it| it != filter);
        Self {
            span,
            start: Revision::asked(request.start_revision).unwrap_or_else(|| history.revision.next()),
            knows: Revision::asked(request.start_revision).unwrap_or(history.revision),
            backlog: None,
            notifies: request.progress_notify,
            quiet: true,
            bytes: WATCH_BYTES + request.key.len() + request.range_end.len(),
            puts: wants(FilterType::Noput),
            deletes: wants(FilterType::Nodelete),
            fragments: request.fragment,
            // What came before the compacted revision cannot be read any more.
            previous_after: request.prev_kv.then_some(history.compacted),
        }
    }

    /// Notes that the watched keys may have changed between these places. Returns whether this has begun a new backlog.
    pub(super) fn falls_behind(&mut self, first: Place, last: Place) -> bool {
        if let Some(backlog) = &mut self.backlog {
            backlog.last = last;
            return false;
        }

        let first = first.max(Place::first_of(self.start));
        self.backlog = (first <= last).then_some(Backlog { first, last });
        self.backlog.is_some()
    }

    /// Reads a bounded part of the backlog. A revision is split only if the watch takes fragments. Values that are not in
    /// memory are left empty, and noted in `unread`.
    pub(super) fn read(&mut self, id: i64, history: &History, unread: &mut UnreadValues) -> WatchResponse {
        let mut reply = response(id, history.revision);
        let Some(backlog) = self.backlog.take() else { return reply };

        let mut bytes = 0;
        for (scanned, (at, change)) in
            backlog.first.onwards(history).take_while(|(at, _)| *at <= backlog.last).enumerate()
        {
            let is_wanted = self.wants(&change.version);
            let is_full = bytes >= WATCH_REPLY_BYTES;
            // A revision is split only before an event, so that the last fragment has one.
            reply.fragment = at.nth > 0 && self.fragments && is_full && is_wanted;
            if reply.fragment || (at.nth == 0 && (is_full || scanned >= piece(WATCH_SCAN))) {
                self.backlog = Some(Backlog { first: at, ..backlog });
                break;
            }

            if is_wanted {
                let unread_before = unread.bytes();
                let event = self.event(change, reply.events.len(), unread);
                bytes += prost::Message::encoded_len(&event) + unread.bytes() - unread_before;
                reply.events.push(event);
            }
        }

        self.quiet &= reply.events.is_empty();
        reply
    }

    /// Whether the watch's span and filters let this version through.
    fn wants(&self, version: &KeyVersion) -> bool {
        (if version.is_live() { self.puts } else { self.deletes }) && self.span.contains(version.key())
    }

    /// The event for a change, which has this place in its response.
    fn event(
        &self,
        Change { version, previous, .. }: &Change,
        place: usize,
        unread: &mut UnreadValues,
    ) -> Event {
        let kind = if version.is_live() { EventType::Put } else { EventType::Delete };
        let previous =
            previous.as_ref().filter(|_| self.previous_after.is_some_and(|after| version.revision() > after));

        let mut show = |version: &KeyVersion, side| {
            version.shown(self.span.space.prefix(), unread.value_or_note(version, place, side))
        };
        Event {
            r#type: kind.into(),
            kv: Some(show(version, Side::New)),
            prev_kv: previous.map(|previous| show(previous, Side::Previous)),
        }
    }
}
