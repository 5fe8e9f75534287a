//! Clients that follow keys, feeds and an election in the background, through the client library and its changes of master.

use super::{
    SECOND, SimulatedClient, Simulation, World,
    clients::connect,
    etcd::{
        logins::usual_login,
        queue::{LOCK, holder},
    },
};
use crate::{
    common::etcd_keys::span,
    oracle::{Invariant, watches::Subscription},
    plan::{Operation, ServiceStep},
};
use futures::{StreamExt as _, TryStreamExt as _};
use quorate_client::simulated::break_connections;
use quorate_core::random::Rng;
use quorate_net::{
    Client, ClientError, Connection,
    rt::{Duration, Tasks, lock, sleep},
};
use quorate_proto::{
    etcd::{LeaderRequest, RangeRequest, WatchCreateRequest, WatchResponse, election_client::ElectionClient},
    v1::{self as pb, client_reply::Body},
};
use std::sync::{Arc, Mutex, Weak};

/// How many streams one client follows. Another one ends the oldest.
const STREAMS: usize = 3;
/// In a healthy cluster a watch has all its events after this time, in nanoseconds.
const CATCHES_UP_WITHIN: u64 = 40 * SECOND;
/// The most that a connection receives while streams are broken, in bytes: the beginning of HTTP/2, and a few responses.
const BREAKS_WITHIN_BYTES: u64 = 500;
/// How long streams are broken at a time, in nanoseconds.
const BREAKS_FOR: u64 = SECOND;

/// The checks of the watches of keys. Each lives as long as its watch.
pub(super) type Subscriptions = Vec<Weak<Mutex<Subscription>>>;

impl SimulatedClient {
    fn follow(&mut self, stream: impl Future<Output = ()> + Send + 'static) {
        if self.streams.len() == STREAMS {
            self.streams.remove(0);
        }

        let mut task = Tasks::default();
        task.spawn(stream);
        self.streams.push(task);
    }

    /// Begins to watch some keys, from now on or from an earlier revision. Sometimes it streams a backup of all keys as well.
    pub(super) fn watch_keys(&mut self, draws: &mut Rng) {
        if draws.range(0, 2) == 0 {
            self.follow(self.simulation.clone().back_up(self.client.clone(), self.connections.clone()));
        }

        let all = RangeRequest::prefix("etcd/");
        let (key, range_end) = if draws.range(0, 1) == 0 { (all.key, all.range_end) } else { span(draws) };
        let newest = self.simulation.world().commits.reference.revision().cast_signed();
        let start_revision =
            if draws.range(0, 1) == 0 { 0 } else { (newest - draws.range(0, 8).cast_signed()).max(1) };

        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let pause = Duration::from_millis([0, 0, 30][draws.range(0, 2) as usize]);
        self.follow(self.simulation.clone().watch_keys(self.client.clone(), request, pause));
    }

    /// Begins to follow a feed from its oldest message on, or from now on.
    pub(super) fn follow_feed(&mut self, draws: &mut Rng) {
        let feeds =
            [pb::Feed::Definitions, pb::Feed::ProxyTicks, pb::Feed::WriterTicks, pb::Feed::Configuration];
        let feed = feeds[draws.range(0, 3) as usize].into();

        let request = pb::ReadFeedRequest { feed, from_now: draws.range(0, 1) == 0, ..Default::default() };
        self.follow(self.simulation.clone().follow_feed(self.client.clone(), request));
    }

    /// Follows keys and a feed while it changes both. For that time, the connections of these streams break soon after they
    /// have begun: often between the first response and the next.
    pub(super) async fn break_streams(&mut self, draws: &mut Rng) {
        let login = usual_login(&self.simulation.world().plan);
        let watcher = connect(&self.simulation, &self.options, login.clone());
        let reader = connect(&self.simulation, &self.options, login);
        break_connections(Some(BREAKS_WITHIN_BYTES));

        let RangeRequest { key, range_end, .. } = RangeRequest::prefix("etcd/");
        let keys = WatchCreateRequest { key, range_end, ..Default::default() };
        self.follow(self.simulation.clone().watch_keys(watcher, keys, Duration::ZERO));

        let feed =
            pb::ReadFeedRequest { feed: pb::Feed::Definitions.into(), from_now: true, ..Default::default() };
        self.follow(self.simulation.clone().follow_feed(reader, feed));

        let until = self.simulation.now() + BREAKS_FOR;
        while self.simulation.now() < until && !self.simulation.world().settling {
            let name = "broken".to_owned();
            let operation = match draws.range(0, 3) {
                0 => Operation::CreateCollection { name },
                1 => Operation::DropCollection { name },
                _ => Operation::Service { step: ServiceStep::ReadOwnWrite, luck: 0 },
            };
            self.operate(operation).await;
            self.simulation.wait_ms(draws.range(1, 40)).await;
        }
        break_connections(None);
    }

    /// Begins to observe who holds the lock.
    pub(super) fn observe_lock(&mut self) {
        self.follow(self.simulation.clone().observe_lock(self.connections.connection()));
    }
}

impl Simulation {
    /// Watches keys until the client library gives up. `pause`: how long it takes for each response.
    async fn watch_keys(self, client: Client, request: WatchCreateRequest, pause: Duration) {
        let subscription = Arc::new(Mutex::new(Subscription::new(request.clone())));
        self.world().subscriptions.push(Arc::downgrade(&subscription));

        let mut responses = client.watch(request);
        while let Some(response) = responses.next().await {
            self.world().watch_answered(&mut lock(&subscription), response);
            sleep(pause).await;
        }
    }

    async fn follow_feed(self, client: Client, mut request: pb::ReadFeedRequest) {
        let mut replies = client.watch_feed(request);

        while let Ok(Some(reply)) = replies.try_next().await {
            let asked = pb::ClientRequest { body: Some(request.into()) };
            request.after = reply.position;

            let mut world = self.world();
            let world = &mut *world;
            if !reply.messages.is_empty() {
                world.count("a feed brought messages");
            }
            world.commits.reference.feeds.answered(&mut world.ledger, &asked, &Body::ReadFeed(reply));
        }
    }

    /// Checks that each leader that `Observe` names is the oldest contender at the revision of the answer, and is news.
    async fn observe_lock(self, connection: Connection) {
        let observed = ElectionClient::new(connection).observe(LeaderRequest { name: LOCK.into() }).await;
        let Ok(mut leaders) = observed.map(tonic::Response::into_inner) else { return };

        let mut last = 0;
        while let Some(Ok(told)) = leaders.next().await {
            let revision = told.header.unwrap_or_default().revision;
            let mut world = self.world();
            let known = holder(&world.commits.reference.etcd, revision);

            world.ledger.check(Invariant::LockHeld, told.kv == known && revision > last, || {
                format!(
                    "after revision {last}, an observer is told {told:?}; the oldest contender is {known:?}"
                )
            });
            last = revision;
        }
    }

    /// Waits until every watch that still runs has all its events.
    pub(super) async fn watches_catch_up(&self) {
        let deadline = self.now() + CATCHES_UP_WITHIN;
        while self.now() < deadline && self.world().missing_event().is_some() {
            self.wait_ms(100).await;
        }

        let mut world = self.world();
        let missing = world.missing_event();
        world
            .ledger
            .check(Invariant::WatchReliable, missing.is_none(), || missing.clone().unwrap_or_default());
    }
}

impl World {
    fn watch_answered(
        &mut self,
        subscription: &mut Subscription,
        response: Result<WatchResponse, ClientError>,
    ) {
        self.event("", "watch", || format!("{:?}", response.as_ref().map(|it| (it.header, it.events.len()))));

        let keys = &self.commits.reference.etcd;
        match response {
            Ok(response) => subscription.got(&mut self.ledger, keys, &response),
            Err(ClientError::Refused { code: pb::RefusalCode::Stale, .. }) => {
                subscription.ends_as_compacted(&mut self.ledger, keys);
            }
            Err(ClientError::Refused { code: pb::RefusalCode::Invalid, message }) => {
                self.fail(Invariant::WatchResumable, format!("a valid watch is refused: {message}"));
            }
            Err(_) => self.count("a watch found no master"),
        }
    }

    fn missing_event(&self) -> Option<String> {
        let mut running = self.subscriptions.iter().filter_map(Weak::upgrade);
        running.find_map(|it| lock(&it).missing(&self.commits.reference.etcd))
    }
}
