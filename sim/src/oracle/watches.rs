//! Clients that watch, read slowly, and resume at other masters; and the nine checks of etcd's robustness tests on what they get.
//!
//! Each master has the [`Watches`] that its driver would have. They only read its state, so they have no effect on the run.

use super::{
    Invariant, Ledger, Reference,
    keys::{Bounds, Keys, revision_of, within},
    reading::short,
};
use crate::{
    common::{
        etcd_keys::span,
        fixtures::{GUESTS, caller},
    },
    machines::master::Master,
};
use quorate_core::{
    random::Rng,
    state::ROOT,
    types::Index,
    watch::{Polled, StreamId, Watches},
};
use quorate_proto::etcd::{
    Event, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchResponse,
};
use std::collections::BTreeMap;

/// For each client: after one in how many steps of its master it reads, and who it is.
const CLIENTS: [(u64, &str); 3] = [(1, ROOT), (5, GUESTS[0]), (60, ROOT)];
/// Watches of one client.
const WATCHES: usize = 3;

/// All watching clients, and what they talk to.
#[derive(Default)]
pub struct Watchers {
    /// By master, with its run.
    served: BTreeMap<u8, (u64, Watches)>,
    clients: [Client; CLIENTS.len()],
}

#[derive(Default)]
struct Client {
    /// Its master, the run of that, and its stream there.
    stream: Option<(u8, u64, StreamId)>,
    watches: BTreeMap<i64, Watch>,
    ids: i64,
    /// It polls only after it was woken.
    idle: bool,
    fragments: Option<WatchResponse>,
}

struct Watch {
    /// `start_revision` is where it resumes.
    request: WatchCreateRequest,
    /// The compacted revision when its present master took it; `None`: it is not sent yet.
    compacted: Option<i64>,
}

impl Watchers {
    /// A master has made a step.
    pub fn stepped(&mut self, ledger: &mut Ledger, reference: &Reference, masters: &[Master], at: usize) {
        let (master, keys) = (&masters[at], &reference.etcd);
        let Some(node) = master.node.as_ref().filter(|_| keys.used && master.batch.is_none()) else { return };
        let (run, watches) = self.served.entry(master.place).or_default();
        if std::mem::replace(run, master.run) != master.run {
            *watches = Watches::default();
        }
        let (woken, bounds) = (watches.advance(node.state()), keys.bounds_at(node.state().index()));
        let mut draws = Rng::new(ledger.time, ledger.step);
        for (client, (pace, user)) in self.clients.iter_mut().zip(CLIENTS) {
            let is_up = |&(place, run, _): &(u8, u64, _)| {
                masters.get(usize::from(place)).is_some_and(|it| it.run == run && it.node.is_some())
            };
            let (place, _, stream) =
                client.stream.filter(is_up).unwrap_or_else(|| client.connect(master, watches, user));
            if place != master.place {
                continue;
            }
            client.idle &= !woken.contains(&stream);
            if draws.range(1, pace) == 1 {
                client.ask(&mut draws, watches, stream, bounds);
                if !client.idle {
                    let may = |it: &WatchCreateRequest| {
                        reference.rights.may_watch(
                            node.state().index(),
                            &caller(user, 0),
                            &it.key,
                            &it.range_end,
                        )
                    };
                    match watches.poll(stream) {
                        Polled::Response(it)
                            if !it.cancel_reason.is_empty() && it.compact_revision == 0 && user != ROOT =>
                        {
                            // It begins anew, with other keys.
                            watches.close(stream);
                            *client = Client::default();
                        }
                        polled => client.take(ledger, keys, polled, bounds, may),
                    }
                }
            }
            for watch in client.watches.values().filter(|it| client.idle && it.compacted.is_some()) {
                let lost = watch.due(keys, bounds.revision).next();
                ledger.check(Invariant::WatchReliable, lost.is_none(), || {
                    format!("{:?} waits, and lacks {}", watch.request, short(&lost))
                });
            }
            if draws.range(0, 400) == 0 {
                watches.close(stream);
                client.stream = None;
            }
        }
    }
}

impl Client {
    fn connect(&mut self, master: &Master, watches: &mut Watches, user: &str) -> (u8, u64, StreamId) {
        self.fragments = None;
        self.watches.values_mut().for_each(|watch| watch.compacted = None);
        *self.stream.insert((master.place, master.run, watches.open_as(caller(user, 0))))
    }

    fn ask(&mut self, draws: &mut Rng, watches: &mut Watches, stream: StreamId, bounds: Bounds) {
        if !watches.is_listening(stream) {
            return;
        }
        if self.watches.len() < WATCHES {
            self.ids += 1;
            let ((key, range_end), mut luck) = (span(draws), |most| draws.range(0, most).cast_signed());
            let request = WatchCreateRequest {
                key,
                range_end,
                watch_id: self.ids,
                start_revision: [0, bounds.compacted, (bounds.revision + 3 - luck(12)).max(0)]
                    [luck(2) as usize],
                filters: [luck(5) as i32].into_iter().filter(|filter| *filter < 2).collect(),
                prev_kv: luck(2) > 0,
                progress_notify: luck(1) > 0,
                fragment: luck(1) > 0,
            };
            self.watches.insert(self.ids, Watch { request, compacted: None });
        }
        if let Some(watch) = self.watches.values_mut().find(|watch| watch.compacted.is_none()) {
            watch.compacted = Some(bounds.compacted);
            watches.request(stream, &watch.request.clone().into());
        } else {
            match draws.range(0, 60) {
                0 => watches.request(
                    stream,
                    &WatchCancelRequest { watch_id: self.watches.pop_first().map_or(0, |it| it.0) }.into(),
                ),
                1..5 => watches.request(stream, &WatchProgressRequest {}.into()),
                5..9 => watches.notify(stream),
                _ => return,
            }
        }
        self.idle = false;
    }

    fn take(
        &mut self,
        ledger: &mut Ledger,
        keys: &Keys,
        polled: Polled,
        bounds: Bounds,
        may: impl Fn(&WatchCreateRequest) -> bool,
    ) {
        self.idle = polled == Polled::Idle;
        let Polled::Response(mut response) = polled else { return };
        let (id, revision) = (response.watch_id, response.header.unwrap_or_default().revision);
        if let Some(earlier) = self.fragments.take() {
            ledger.check(Invariant::WatchAtomic, earlier.watch_id == id, || {
                format!("watch {id} comes between the fragments of another")
            });
            response.events.splice(..0, earlier.events);
        }
        if response.fragment {
            return self.fragments = Some(response);
        }
        if response.canceled {
            let Some(Watch { request, .. }) = self.watches.remove(&id) else { return };
            let oldest = bounds.compacted.max(bounds.unrecorded + 1);
            ledger.check(
                Invariant::WatchResumable,
                (request.start_revision + 1..=oldest).contains(&response.compact_revision),
                || {
                    format!(
                        "{request:?} ends as compacted at {}; the history begins with {oldest}",
                        response.compact_revision
                    )
                },
            );
            return;
        }
        for (_, watch) in
            self.watches.iter_mut().filter(|(own, it)| [**own, -1].contains(&id) && it.compacted.is_some())
        {
            let seen = match response.events.last() {
                None if response.created && watch.request.start_revision > 0 => continue,
                None if response.created => revision,
                None => {
                    let holds = revision + 1 >= watch.request.start_revision
                        && watch.due(keys, revision).next().is_none();
                    ledger.check(Invariant::WatchBookmarkable, holds, || {
                        format!("{:?} is told that it has come to {revision}", watch.request)
                    });
                    revision
                }
                Some(last) => {
                    ledger.check(Invariant::RightNeeded, may(&watch.request), || {
                        format!("{:?} gets events", watch.request)
                    });
                    watch.check(ledger, keys, &response.events, revision_of(last));
                    revision_of(last)
                }
            };
            watch.request.start_revision = seen + 1;
        }
    }
}

impl Watch {
    fn wants(&self, event: &Event) -> bool {
        // A filter has the number of the type that it leaves out.
        let WatchCreateRequest { key, range_end, filters, .. } = &self.request;
        event.kv.as_ref().is_some_and(|it| within(&it.key, key, range_end))
            && !filters.contains(&event.r#type)
    }

    /// The events that it has yet to get, up to a revision.
    fn due<'a>(&self, keys: &'a Keys, last: i64) -> impl Iterator<Item = &'a Event> {
        let events = &keys.model.events;
        let later = &events[events.partition_point(|it| revision_of(it) < self.request.start_revision)..];
        later.iter().take_while(move |it| revision_of(it) <= last).filter(|it| self.wants(it))
    }

    fn check(&self, ledger: &mut Ledger, keys: &Keys, got: &[Event], last: i64) {
        let due: Vec<_> = self.due(keys, last).collect();
        let mut hold = |rule, holds| {
            ledger.check(rule, holds, || {
                format!("{:?} gets {}; due is {}", self.request, short(&got), short(&due))
            })
        };
        let name = |event: &Event| event.kv.clone().map(|it| (it.mod_revision, it.key));
        let pairs = || got.iter().zip(&due);
        hold(Invariant::WatchFilter, got.iter().all(|it| self.wants(it)));
        hold(Invariant::WatchOrdered, got.is_sorted_by_key(revision_of));
        hold(
            Invariant::WatchUnique,
            got.len() <= due.len() && got.iter().all(|it| revision_of(it) >= self.request.start_revision),
        );
        hold(Invariant::WatchReliable, pairs().all(|(got, due)| name(got) == name(due)));
        hold(Invariant::WatchAtomic, got.len() == due.len());
        hold(
            Invariant::WatchIsCreate,
            pairs().all(|(got, due)| (got.r#type, &got.kv) == (due.r#type, &due.kv)),
        );
        let has_previous = |event: &Event| self.request.prev_kv && self.compacted < Some(revision_of(event));
        let is_freed =
            |event: &Event| event.prev_kv.is_none() && revision_of(event) <= keys.model.defragmented;
        hold(
            Invariant::WatchPrevKv,
            pairs()
                .filter(|(got, _)| !is_freed(got))
                .all(|(got, due)| got.prev_kv.as_ref() == due.prev_kv.as_ref().filter(|_| has_previous(due))),
        );
    }
}

/// A watch of the client library, which shows only its beginning and its events.
pub struct Subscription(Watch);

impl Subscription {
    /// A watch that is about to begin.
    #[must_use]
    pub const fn new(request: WatchCreateRequest) -> Self {
        Self(Watch { request, compacted: None })
    }

    /// Checks a response.
    pub fn got(&mut self, ledger: &mut Ledger, keys: &Keys, response: &WatchResponse) {
        let seen = match response.events.last() {
            Some(last) => {
                self.0.check(ledger, keys, &response.events, revision_of(last));
                revision_of(last)
            }
            None if self.0.request.start_revision > 0 => return,
            None => response.header.unwrap_or_default().revision,
        };
        self.0.request.start_revision = seen + 1;
    }

    /// Checks that the revision which the watch needs next is really gone from the history.
    pub fn ends_as_compacted(&self, ledger: &mut Ledger, keys: &Keys) {
        let bounds = keys.bounds_at(Index(u64::MAX));
        let oldest = bounds.compacted.max(bounds.unrecorded + 1);

        ledger.check(Invariant::WatchResumable, self.0.request.start_revision < oldest, || {
            format!("{:?} ends as compacted; the history begins with {oldest}", self.0.request)
        });
    }

    /// Describes the first event that it has not got yet, if it has begun.
    #[must_use]
    pub fn missing(&self, keys: &Keys) -> Option<String> {
        let event = self.0.due(keys, i64::MAX).next().filter(|_| self.0.request.start_revision > 0)?;
        Some(format!("{:?} lacks {}", self.0.request, short(event)))
    }
}
