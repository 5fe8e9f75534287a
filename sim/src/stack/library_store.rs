//! A vector store whose proxies, writers and query nodes are those of the client library. Each runs as a program.

use super::{
    SECOND, SimulatedClient, Simulation, World, clients::connect, etcd::logins::usual_login, programs,
};
use crate::{oracle::Invariant, plan::StorePart, workloads::segments::Rows};
use bytes::Bytes;
use quorate_client::{
    Client, ClientOptions, Routes,
    client::{Batch, QueryNode, Writer},
    rt::{Duration, Notify, select, timeout},
};
use quorate_core::random::Rng;
use quorate_proto::{message, v1 as pb, v2};
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    sync::{Arc, Weak},
};

const COLLECTION: &str = "library";
const CHANNELS: usize = 3;
const LEASE_MS: u64 = 1_500;
/// After the faults, all rows are stored and served within this time, in nanoseconds.
const SERVED_WITHIN: u64 = 90 * SECOND;

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;
/// The numbers of some batches.
type Numbers = Vec<u64>;
type ById<T> = BTreeMap<u64, Arc<T>>;

#[derive(Default)]
pub(super) struct LibraryStore {
    is_used: bool,
    /// The data of a batch is its number among all batches.
    logs: [Vec<Batch<u64>>; CHANNELS],
    acknowledged: BTreeSet<u64>,
    files: BTreeMap<String, Numbers>,
    writers: Vec<Weak<Writer<u64>>>,
    nodes: Vec<Weak<QueryNode<Numbers>>>,
}

impl World {
    /// Checks that the batches include each acknowledged one of a channel below a tick, and none twice.
    fn check_batches(&mut self, rule: Invariant, channel: usize, tick: u64, found: &[u64]) {
        let (store, distinct) = (&self.library_store, BTreeSet::from_iter(found));
        let mut due = store.logs[channel].iter().filter(|it| it.timestamp < tick);
        let missing = due.find(|it| store.acknowledged.contains(&it.data) && !distinct.contains(&it.data));

        self.ledger.check(rule, missing.is_none(), || format!("{missing:?} is missing below {tick}"));
        self.ledger.check(rule, distinct.len() == found.len(), || format!("a batch is twice in {found:?}"));
    }

    /// Ends a process: it leaves, or is killed.
    pub(super) fn end_library_process(&mut self, client: u8, luck: u32) {
        if luck.is_multiple_of(3) {
            self.stop_program(client.into());
        } else {
            self.kill_program(client.into());
        }
    }
}

/// What one process knows.
#[derive(Clone)]
struct Process {
    simulation: Simulation,
    client: Client,
    place: usize,
}

impl Simulation {
    pub(super) fn start_library_process(&self, place: usize, part: StorePart, luck: u32) {
        self.world().library_store.is_used = true;
        let simulation = self.clone();

        self.start_program(place, |leave| async move {
            let login = usual_login(&simulation.world().plan);
            let request_timeout = Duration::from_millis(simulation.world().plan.clients[place].timeout_ms);
            let options = ClientOptions { request_timeout, seed: Some(luck.into()), ..Default::default() };
            let process = Process { client: connect(&simulation, &options, login), simulation, place };
            let (draws, mut routes) = (&mut Rng::new(luck.into(), 0), Routes::new(COLLECTION.to_owned()));

            // Writers and query nodes outlast the faults, so that they must get over them with what they remember.
            let is_server =
                matches!(part, StorePart::Writer | StorePart::DrowsyWriter | StorePart::QueryNode);
            while is_server || !process.simulation.world().settling {
                let ended = match part {
                    StorePart::Keeper => process.keep(draws).await,
                    StorePart::Reader | StorePart::Auditor => {
                        let channel = draws.range(1, CHANNELS as u64) as usize - 1;
                        process.read(&mut routes, channel, draws.range(0, 1) == 0).await
                    }
                    StorePart::Proxy | StorePart::BlockingProxy => process.run_proxy(draws, &leave).await,
                    StorePart::Writer | StorePart::DrowsyWriter | StorePart::QueryNode => {
                        match process.serve(part, &leave).await {
                            Ok(()) => return,
                            failed => failed,
                        }
                    }
                };
                let text = || format!("{:?}", ended.map_err(|error| error.to_string()));
                process.simulation.world().event(&programs::name(place), "library", text);
                process.simulation.wait_ms(draws.range(10, 100)).await;
            }
        });
    }
}

impl Process {
    fn join_request(&self) -> v2::JoinRequest {
        message!(v2::JoinRequest { name: programs::name(self.place), ttl_ms: LEASE_MS })
    }

    /// Storage that is sometimes slow, and sometimes fails, until the faults are over.
    async fn access(&self, slowest_ms: u64) -> Outcome<()> {
        let luck = if self.simulation.world().settling { 19 } else { quorate_client::rt::random() };
        self.simulation.wait_ms(luck / 20 % if luck % 20 < 3 { slowest_ms } else { 20 }).await;
        if (2..5).contains(&(luck % 20)) { Err("the storage has failed".into()) } else { Ok(()) }
    }

    async fn writer(&self) -> Outcome<Arc<Writer<u64>>> {
        let (reader, storer) = (self.clone(), self.clone());
        let read = move |owned: v2::Ownership, position: Bytes| {
            let process = reader.clone();
            async move {
                let from = position.as_ref().try_into().map_or(0, usize::from_be_bytes);
                let batches =
                    process.simulation.world().library_store.logs[owned.channel as usize][from..].to_vec();
                if !batches.is_empty() && from.is_multiple_of(4) {
                    process.access(300).await?;
                }
                let next = Bytes::copy_from_slice(&(from + batches.len()).to_be_bytes());
                Ok((batches, next))
            }
        };
        let store = move |owned: v2::Ownership, segment, batches: Vec<Arc<Batch<u64>>>| {
            let process = storer.clone();
            async move {
                process.access(2_000).await?;
                let location = format!("{segment}-{}", owned.epoch);
                let file = batches.iter().map(|batch| batch.data).collect();
                process.simulation.world().library_store.files.insert(location.clone(), file);
                Ok(location)
            }
        };

        let writer = Arc::new(Writer::join(&self.client, self.join_request(), read, store).await?);
        self.simulation.world().library_store.writers.push(Arc::downgrade(&writer));
        Ok(writer)
    }

    async fn query_node(&self) -> Outcome<Arc<QueryNode<Numbers>>> {
        let mut request = self.join_request();
        request.memory_bytes = 1 << 40;
        request.labels = vec![pb::Pair { name: "zone".into(), value: (self.place % 2).to_string() }];
        if !self.place.is_multiple_of(4) {
            (request.identity, request.restart_grace_ms) = (request.name.clone(), 2 * LEASE_MS);
        }

        let loader = self.clone();
        let load = move |assignment: v2::CopyAssignment| {
            let process = loader.clone();
            async move {
                process
                    .access(4_000)
                    .await
                    .inspect_err(|_| process.simulation.world().count("a load failed"))?;
                let world = &mut *process.simulation.world();
                let file = world.library_store.files.get(&assignment.location).cloned();
                world
                    .ledger
                    .check(Invariant::FileKept, file.is_some(), || format!("{assignment:?} has no file"));
                Ok((file.unwrap_or_default(), 1_000 * assignment.rows))
            }
        };

        let node = Arc::new(QueryNode::join(&self.client, request, load).await?);
        self.simulation.world().library_store.nodes.push(Arc::downgrade(&node));
        Ok(node)
    }

    async fn serve(&self, part: StorePart, leave: &Notify) -> Outcome<()> {
        let until_stopped = async {
            leave.notified().await;
            if self.simulation.world().settling {
                std::future::pending::<()>().await;
            }
        };

        if part == StorePart::QueryNode {
            let node = self.query_node().await?;
            until_stopped.await;
            let _ = node.leave().await;
        } else {
            let writer = self.writer().await?;
            until_stopped.await;
            let _ = writer.leave().await;
        }
        Ok(())
    }

    async fn collection(&self) -> Outcome<u64> {
        Ok(self.client.call(pb::GetCollectionRequest { name: COLLECTION.into(), id: 0 }).await?.id)
    }

    async fn run_proxy(&self, draws: &mut Rng, leave: &Notify) -> Outcome<()> {
        let (collection, mut request) = (self.collection().await?, self.join_request());
        request.collections.extend(self.place.is_multiple_of(2).then(|| COLLECTION.to_owned()));
        let proxy = self.client.join_as_proxy(request).await?;

        loop {
            select! {
                biased;
                () = leave.notified() => return Ok(proxy.leave().await?),
                () = self.simulation.wait_ms(draws.range(1, 200)) => {}
            }
            let (channel, rows) = (draws.range(1, CHANNELS as u64) as usize - 1, draws.range(1, 30));
            let demands = vec![pb::SegmentDemand { collection, channel: channel as u32, rows, partition: 0 }];
            let assigned = self.client.call(pb::AssignSegmentsRequest { demands }).await?;
            let takes_ms = if draws.range(0, 9) == 0 { draws.range(0, 700) } else { 1 };

            let append = async |timestamp| {
                self.simulation.wait_ms(takes_ms).await;
                let logs = &mut self.simulation.world().library_store.logs;
                let rooms = assigned.assignments[0].rooms.iter().filter(|_| timestamp < assigned.expires);
                Numbers::from_iter(rooms.map(|room| {
                    let number = logs.iter().map(|log| log.len() as u64).sum();
                    logs[channel].push(Batch::new(room.segment, timestamp, room.rows, number));
                    number
                }))
            };
            let written = proxy.write(append).await?;

            let mut world = self.simulation.world();
            if !world.programs[&self.place].has_lost_time {
                world.library_store.acknowledged.extend(written);
            }
        }
    }

    /// Creates, loads and seals the collection.
    async fn prepare(&self) -> Outcome<v2::Description> {
        if self.collection().await.is_err() {
            let pb::client_request::Body::CreateCollection(create) = Rows::create(COLLECTION) else {
                unreachable!("it creates a collection")
            };
            let settings = message!(v2::TickSettings { interval_ms: 100, reservation_ms: 600 });
            self.client.call_v2(message!(v2::ConfigureTicksRequest { settings: Some(settings) })).await?;
            self.client.call(pb::CreateCollectionRequest { channels: CHANNELS as u32, ..create }).await?;
        }

        let (collection, spread) = (|| COLLECTION.to_owned(), "zone".to_owned());
        let load = message!(v2::LoadRequest {
            collection: collection(),
            replicas: 2,
            spread: spread,
            load_timeout_ms: 1_500
        });
        self.client.call_v2(load).await?;
        self.client
            .call(pb::SealSegmentsRequest { collection: collection(), partition: String::new() })
            .await?;
        Ok(self.client.call_v2(message!(v2::DescribePartitionRequest { collection: collection() })).await?)
    }

    /// Sometimes removes a writer or a query node that runs, which must then join again.
    async fn keep(&self, draws: &mut Rng) -> Outcome<()> {
        self.prepare().await?;
        self.simulation.wait_ms(draws.range(0, 1_500)).await;

        let (writers, nodes) = self.servers();
        let id = Vec::from_iter(writers.into_keys().chain(nodes.into_keys()))
            .get(draws.range(0, 15) as usize)
            .copied();
        if let Some(id) = id.filter(|_| !self.simulation.world().settling) {
            self.client.call(pb::RemoveParticipantRequest { request_id: None, id, stopped: false }).await?;
        }
        Ok(())
    }

    /// The processes that a reader can ask, by their ids. Frozen ones answer too, with what they had.
    fn servers(&self) -> (ById<Writer<u64>>, ById<QueryNode<Numbers>>) {
        let store = &self.simulation.world().library_store;
        let writers = store.writers.iter().filter_map(Weak::upgrade).map(|it| (it.id(), it));
        let nodes = store.nodes.iter().filter_map(Weak::upgrade).map(|it| (it.id(), it));
        (writers.collect(), nodes.collect())
    }

    /// Reads one channel, because few moments have all channels served. It refreshes its routes only after a rejection.
    async fn read(&self, routes: &mut Routes, channel: usize, is_stale: bool) -> Outcome<()> {
        let timestamp = if is_stale { 0 } else { self.client.timestamp().await? };
        let patience_ms = if self.simulation.world().settling { 10_000 } else { 600 };
        let searched =
            timeout(Duration::from_millis(patience_ms), self.search(routes, channel, timestamp)).await;

        let searched = searched.unwrap_or_else(|| Err("a writer does not answer".into()));
        if searched.is_err() {
            self.client.follow_routes(routes).await?;
        }
        searched
    }

    async fn search(&self, routes: &Routes, channel: usize, timestamp: u64) -> Outcome<()> {
        let route =
            routes.channels().get(channel).filter(|_| routes.is_complete()).ok_or("no complete routes")?;
        let status = route.status.clone().unwrap_or_default();
        let writer = self.servers().0.remove(&status.writer).ok_or("a writer is gone")?;

        let is_wanted = |segment| routes.is_at_writer(route, segment);
        let rows =
            writer.rows(status.ownership.unwrap_or_default(), routes.version(), timestamp, is_wanted).await?;
        let mut found = Numbers::from_iter(rows.batches.iter().map(|batch| batch.data));

        let nodes = self.servers().1;
        let own = BTreeSet::from_iter(
            self.simulation.world().library_store.logs[channel].iter().map(|it| it.segment),
        );
        for route in routes.segments().filter(|route| own.contains(&route.segment)) {
            let data = route.nodes.iter().find_map(|id| nodes.get(id)?.segment(route.segment).ok());
            found.extend(data.ok_or("no query node serves a segment")?.iter());
        }

        let mut world = self.simulation.world();
        world.count(if timestamp == 0 {
            "the library served a stale read"
        } else {
            "the library served a read"
        });
        world.check_batches(Invariant::ReadWhole, channel, rows.tick.max(timestamp), &found);
        Ok(())
    }

    /// Fails until all processes have joined, and all rows are stored and served with all their replicas.
    async fn audit(&self) -> Outcome<()> {
        let sums = self.prepare().await?.statistics.unwrap_or_default();
        let (writers, nodes) = self.servers();
        writers
            .values()
            .map(|it| it.check())
            .chain(nodes.values().map(|it| it.check()))
            .try_for_each(|it| it)?;

        if sums.oldest_unflushed != 0
            || sums.served != sums.flushed
            || (sums.under_replicated > 0 && nodes.len() > 1)
        {
            return Err(format!("the collection has {sums:?}").into());
        }
        let mut routes = Routes::new(COLLECTION.to_owned());
        self.client.follow_routes(&mut routes).await?;

        let mut found = Numbers::new();
        for route in routes.segments() {
            let segment = self.client.call_v2(message!(v2::GetSegmentRequest { id: route.segment })).await?;
            found.extend(
                self.simulation.world().library_store.files.get(&segment.location).into_iter().flatten(),
            );
        }
        for channel in 0..CHANNELS {
            self.read(&mut routes, channel, false).await?;
            self.simulation.world().check_batches(Invariant::RowStored, channel, u64::MAX, &found);
        }
        Ok(())
    }
}

impl SimulatedClient {
    /// If the store was used, checks it after the faults. It adds a writer and a query node, in case none is left.
    pub(super) async fn check_library_store(&self) {
        if !self.simulation.world().library_store.is_used {
            return;
        }
        let process =
            Process { simulation: self.simulation.clone(), client: self.client.clone(), place: self.place };
        let deadline = self.simulation.now() + SERVED_WITHIN;
        let mut servers = None;

        let audited = loop {
            let attempt = async {
                if servers.is_none() {
                    servers = Some((process.writer().await?, process.query_node().await?));
                }
                process.audit().await
            };
            match attempt.await {
                Err(_) if self.simulation.now() < deadline => self.simulation.wait_ms(500).await,
                audited => break audited,
            }
        };

        let mut world = self.simulation.world();
        world
            .ledger
            .check(Invariant::Liveness, audited.is_ok(), || format!("the library's store: {audited:?}"));
    }
}
