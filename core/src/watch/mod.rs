//! The watches of one master, as etcd's API has them. They need no leader: each master serves what it has applied.
//!
//! No event is ever queued. A change only notes, at the watches of its key, which revisions they have to read; each reads them from
//! the history when its client is ready. So a slow watch takes no memory and holds up nobody, and an idle one costs no time.
//!
//! ```text
//! watches.advance(state)          after the node's steps; names the streams that have something new
//! watches.request(stream, …)      what a client sends; only while `is_listening`
//! watches.poll(stream)            whenever the client can take a response
//! ```

mod callers;
mod index;
mod pieces;
#[cfg(test)]
mod tests;
mod unread;
mod watcher;

pub use pieces::EventPieces;
pub use unread::UnreadValues;

use crate::{
    limits::WATCHES_BYTES,
    mark::{self, CodePath},
    state::{Access, History, Reach, Space, State, Values},
    types::Revision,
};
use callers::Counts;
use index::Index;
use quorate_proto::etcd::{WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion};
use quorate_proto::v1::Caller;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};
use watcher::{Place, Watcher, response};

/// In the place of a watch's id: all watches of the stream, or none.
const NO_WATCH: i64 = -1;

/// Names one stream of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

/// A stream, and the id of a watch in it.
type WatchKey = (StreamId, i64);

/// What a stream has to send.
#[derive(Clone, Debug, PartialEq)]
pub enum Polled {
    /// A response to send.
    Response(WatchResponse),
    /// Nothing so far, but there is more history to read: poll again, after others have had their turn.
    Again,
    /// Nothing, until [`Watches::advance`] names the stream.
    Idle,
}

#[derive(Debug, Default)]
struct Stream {
    caller: Arc<Caller>,
    watchers: BTreeMap<i64, Watcher>,
    /// The watches that have a backlog, in the order of their turns.
    behind: VecDeque<i64>,
    /// The first watch in `behind` is in the middle of a revision: nothing may come between its fragments.
    fragmented: bool,
    /// Responses without events.
    notes: VecDeque<WatchResponse>,
    /// The client waits to hear that all its watches have reached this revision.
    progress_wanted: Option<Revision>,
    /// How many watches must have their turn before it is worth checking again whether all have reached `progress_wanted`.
    turns_to_progress: usize,
    next_id: i64,
}

/// One space, as far as the watches know it.
#[derive(Debug, Default)]
struct Watched {
    history: History,
    /// The values of the same state as the history.
    values: Values,
    index: Index,
}

/// All watches of a master.
#[derive(Debug, Default)]
pub struct Watches {
    /// Indexed by [`Space`].
    spaces: [Watched; 2],
    streams: BTreeMap<StreamId, Stream>,
    /// How many streams were opened; the id of the newest.
    opened: u64,
    /// The memory that all watches take.
    bytes: usize,
    /// The users and rights of the same state as the histories.
    access: Access,
    counts: Counts,
}

impl Watches {
    /// Follows the node to a new state. Returns the streams that have become worth polling.
    pub fn advance(&mut self, state: &State) -> BTreeSet<StreamId> {
        let mut woken = self.follow_rights(state.access());
        for space in [Space::User, Space::System] {
            let Watched { history, values, index } = &mut self.spaces[space as usize];
            values.clone_from(&state.store(space).values);

            // Even an equal history is taken over: after a leader's snapshot, its versions have other serials.
            let new = state.store(space).history();
            let old = core::mem::replace(history, new.clone());
            if old.bounds() == new.bounds() {
                continue;
            }

            let next = old.revision.next();
            let mut changed = BTreeMap::new();
            if next < new.complete_from {
                // Part of the history is missing, so any watched key may have changed.
                mark::reach_if(!index.is_empty(), CodePath::WatchGap);
                changed.extend(index.all().map(|(span, watches)| {
                    (span, (watches, Place::first_of(next), Place::last_of(new.revision)))
                }));
            } else if !index.is_empty() {
                for (place, change) in Place::first_of(next).onwards(new) {
                    for (span, watches) in index.of(change.version.key()) {
                        changed.entry(span).or_insert((watches, place, place)).2 = place;
                    }
                }
            }

            for (watches, first, last) in changed.into_values() {
                for (name, id) in watches {
                    if let Some(stream) = self.streams.get_mut(name)
                        && stream.watchers.get_mut(id).is_some_and(|it| it.falls_behind(first, last))
                    {
                        stream.behind.push_back(*id);
                        woken.insert(*name);
                    }
                }
            }
        }
        woken
    }

    /// The numbers of streams and of watches.
    #[must_use]
    pub fn sizes(&self) -> (usize, usize) {
        (self.streams.len(), self.streams.values().map(|stream| stream.watchers.len()).sum())
    }

    /// Opens a stream for an anonymous client.
    pub fn open(&mut self) -> StreamId {
        self.open_as(Arc::default())
    }

    /// Opens a stream for a caller that the driver has identified.
    pub fn open_as(&mut self, caller: Arc<Caller>) -> StreamId {
        self.opened += 1;
        self.streams.insert(StreamId(self.opened), Stream { caller, ..Stream::default() });
        StreamId(self.opened)
    }

    /// Closes a stream, and ends its watches.
    pub fn close(&mut self, name: StreamId) {
        for (id, watcher) in
            self.streams.get_mut(&name).map(|it| core::mem::take(&mut it.watchers)).unwrap_or_default()
        {
            self.forget((name, id), &watcher);
        }
        self.streams.remove(&name);
    }

    /// Takes a watch that has left its stream out of the index and the counts.
    fn forget(&mut self, key: WatchKey, watcher: &Watcher) {
        self.bytes -= watcher.bytes;
        self.streams.get(&key.0).inspect(|stream| self.counts.add(&stream.caller, -1));
        self.spaces[watcher.span.space as usize].index.remove(&watcher.span, key);
    }

    /// Whether a stream takes a request now. It does not while responses wait, so a client that never reads fills no queue.
    #[must_use]
    pub fn is_listening(&self, name: StreamId) -> bool {
        self.streams.get(&name).is_some_and(|stream| stream.notes.is_empty() && !stream.fragmented)
    }

    /// Takes a client's request.
    pub fn request(&mut self, name: StreamId, request: &WatchRequest) {
        let Some(stream) = self.streams.get_mut(&name) else { return };
        match &request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(name, create),
            Some(RequestUnion::CancelRequest(cancel)) => {
                let id = cancel.watch_id;
                let canceled =
                    self.cancel(name, id).map(|at| WatchResponse { canceled: true, ..response(id, at) });
                self.streams.entry(name).and_modify(|stream| stream.notes.extend(canceled));
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                stream.progress_wanted = Some(self.spaces[Space::User as usize].history.revision);
            }
            None => {}
        }
    }

    fn create(&mut self, name: StreamId, request: &WatchCreateRequest) {
        let Some(stream) = self.streams.get_mut(&name) else { return };
        let span = watcher::span_of(request);
        let Watched { history, index, .. } = &mut self.spaces[span.space as usize];
        let mut watcher = Watcher::new(request, span, history);
        let created = |id| WatchResponse { created: true, ..response(id, history.revision) };

        let id = if request.start_revision < 0 {
            Err(crate::key_error::KeyError::Compacted.text())
        } else if let Some(why) = callers::objection(&self.access, &stream.caller, &watcher.span) {
            Err(why)
        } else if self.counts.is_full(&self.access, &stream.caller) {
            Err("this user or address has as many watches as its limit allows: see `quorate limit show`")
        } else if !watcher.span.contains(&watcher.span.start) {
            Err("mvcc: watcher range is empty")
        } else if self.bytes + watcher.bytes > WATCHES_BYTES {
            Err("this master has as many watches as WATCHES_BYTES allows: ask another one")
        } else {
            stream.id_for(request.watch_id).ok_or("mvcc: duplicate watch ID provided on the WatchStream")
        };

        let id = match id {
            Ok(id) => id,
            Err(why) => {
                return stream.notes.push_back(WatchResponse {
                    canceled: true,
                    cancel_reason: why.to_owned(),
                    ..created(NO_WATCH)
                });
            }
        };

        stream.notes.push_back(created(id));
        if watcher.start < history.compacted {
            return stream.notes.push_back(compacted(id, history));
        }
        if watcher.falls_behind(Place::first_of(watcher.start), Place::last_of(history.revision)) {
            stream.behind.push_back(id);
        }

        self.bytes += watcher.bytes;
        self.counts.add(&stream.caller, 1);
        index.insert(watcher.span.clone(), (name, id));
        stream.watchers.insert(id, watcher);
    }

    /// Queues the periodic progress notifications of a stream. Call it only while the stream [listens](Self::is_listening).
    pub fn notify(&mut self, name: StreamId) {
        let Some(stream) = self.streams.get_mut(&name) else { return };
        for (id, watcher) in stream.watchers.iter_mut().filter(|(_, it)| it.notifies) {
            if core::mem::replace(&mut watcher.quiet, true) && watcher.backlog.is_none() {
                stream.notes.extend(progress(&self.spaces, watcher).map(|revision| response(*id, revision)));
            }
        }
    }

    /// The next response of a stream. Takes a bounded time, unless a single revision is huge. Waits for the disk if a value is in
    /// a file, and cancels the watch if that cannot be read.
    pub fn poll(&mut self, name: StreamId) -> Polled {
        let (mut reply, mut unread) = match self.poll_without_waiting(name) {
            (Polled::Response(reply), Some(unread)) => (reply, unread),
            (polled, _) => return polled,
        };
        let Err(error) = unread.fill(&mut reply, Reach::Disk) else { return Polled::Response(reply) };

        self.cancel(name, reply.watch_id);
        let cancel_reason = error.to_string();
        Polled::Response(WatchResponse {
            canceled: true,
            cancel_reason,
            events: Vec::new(),
            fragment: false,
            ..reply
        })
    }

    /// Like [`poll`](Self::poll), but a response may lack values that are in files. The caller must fill those in.
    pub fn poll_without_waiting(&mut self, name: StreamId) -> (Polled, Option<UnreadValues>) {
        let mut unread = None;
        let polled = self.poll_noting(name, &mut unread);
        (polled, unread.filter(|unread| unread.bytes() > 0))
    }

    /// Ends a watch without a response. Returns the revision of its space, if there was such a watch.
    fn cancel(&mut self, name: StreamId, id: i64) -> Option<Revision> {
        let stream = self.streams.get_mut(&name)?;
        let watcher = stream.watchers.remove(&id)?;
        if watcher.backlog.is_some() {
            stream.fragmented &= stream.behind.front() != Some(&id);
            stream.behind.retain(|other| *other != id);
        }

        self.forget((name, id), &watcher);
        Some(self.spaces[watcher.span.space as usize].history.revision)
    }

    fn poll_noting(&mut self, name: StreamId, unread: &mut Option<UnreadValues>) -> Polled {
        let Some(stream) = self.streams.get_mut(&name) else { return Polled::Idle };
        if !stream.fragmented {
            stream.answer_progress(&self.spaces);
            if let Some(note) = stream.notes.pop_front() {
                return Polled::Response(note);
            }
        }

        let Some(id) = stream.behind.pop_front() else { return Polled::Idle };
        let Some(watcher) = stream.watchers.get_mut(&id) else { return Polled::Again };
        let Watched { history, values, .. } = &self.spaces[watcher.span.space as usize];
        stream.turns_to_progress = stream.turns_to_progress.saturating_sub(1);

        if watcher.backlog.is_some_and(|backlog| backlog.first.revision < history.complete_from) {
            mark::reach(CodePath::WatchOvertaken);
            let ended = compacted(id, history);
            stream.fragmented = false;
            if let Some(watcher) = stream.watchers.remove(&id) {
                self.forget((name, id), &watcher);
            }
            return Polled::Response(ended);
        }

        let reply = watcher.read(id, history, unread.insert(UnreadValues::new(values.clone())));
        stream.fragmented = reply.fragment;
        if reply.fragment {
            stream.behind.push_front(id);
        } else if watcher.backlog.is_some() {
            stream.behind.push_back(id);
        }
        if reply.events.is_empty() { Polled::Again } else { Polled::Response(reply) }
    }
}

impl Stream {
    /// The id that a client asks for, if it is free; for 0, the next free one.
    fn id_for(&mut self, asked: i64) -> Option<i64> {
        let is_free = |id: &i64| *id != NO_WATCH && !self.watchers.contains_key(id);
        if asked != 0 {
            return Some(asked).filter(is_free);
        }
        (self.next_id..).find(is_free).inspect(|id| self.next_id = id + 1)
    }

    /// Answers a request for progress once no watch lags behind it. Clients resume after the revision in the answer, so that must
    /// be exactly how far each watch has come.
    fn answer_progress(&mut self, spaces: &[Watched; 2]) {
        let due = self.turns_to_progress == 0 || self.behind.is_empty();
        let Some(wanted) = self.progress_wanted.filter(|_| due) else { return };

        let of_keys = |it: &Watcher| it.span.space == Space::User;
        let lags =
            |it: &Watcher| of_keys(it) && it.backlog.is_some_and(|backlog| backlog.first.revision <= wanted);
        if self.watchers.values().any(lags) {
            self.turns_to_progress = self.behind.len();
            return;
        }

        self.progress_wanted = None;
        let newest = spaces[Space::User as usize].history.revision;
        if self.watchers.values().all(|it| of_keys(it) && progress(spaces, it) == Some(newest)) {
            return self.notes.push_back(response(NO_WATCH, newest));
        }
        self.notes
            .extend(self.watchers.iter().filter_map(|(id, it)| Some(response(*id, progress(spaces, it)?))));
    }
}

/// The revision up to which a watch has sent everything. `None`: its client is ahead of that.
fn progress(spaces: &[Watched; 2], watcher: &Watcher) -> Option<Revision> {
    let newest = spaces[watcher.span.space as usize].history.revision;
    let sent = watcher.backlog.map_or(newest, |backlog| Revision(backlog.first.revision.0.saturating_sub(1)));
    (sent >= watcher.knows).then_some(sent)
}

/// The response that ends a watch whose revisions were compacted away.
fn compacted(id: i64, history: &History) -> WatchResponse {
    let compact_revision = history.compacted.max(history.complete_from).signed();
    WatchResponse { canceled: true, compact_revision, ..response(id, history.revision) }
}
