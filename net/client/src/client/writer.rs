//! A participant that reads row logs and flushes segments, as `docs/guides/query-nodes.md` describes.

use super::{
    Client, ClientError,
    member::{Duties, LOG, Member, NotServed, Outcome, guarded},
};
use crate::{
    limits::{MEMBER_RETRY, ROW_LOG_READS, SEGMENT_TRANSFERS, TICK_WAIT},
    rt::{self, Semaphore, Tasks, lock, watch},
};
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use quorate_base::limits::{NAME_BYTES, POSITION_BYTES, REPORTED_SEGMENTS};
use quorate_proto::{message, v1 as pb, v2};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex, OnceLock},
};

/// A channel's collection, number and epoch.
type Key = (u64, u32, u64);
type Buffers<T> = Arc<Mutex<BTreeMap<Key, watch::Receiver<Buffer<T>>>>>;
type Pending<T> = BoxFuture<'static, Outcome<T>>;
type Read<T> = dyn Fn(v2::Ownership, Bytes) -> Pending<(Vec<Batch<T>>, Bytes)> + Send + Sync;
type Store<T> = dyn Fn(v2::Ownership, u64, Vec<Arc<Batch<T>>>) -> Pending<String> + Send + Sync;

/// A writer: it keeps the newest rows of the channels that the masters assign to it, and stores their segments.
///
/// It sends heartbeats in the background, and joins again if it is removed. A writer that is dropped without
/// [`leave`](Self::leave) keeps its channels until its lease ends.
///
/// ```no_run
/// # use {bytes::Bytes, quorate_client::{Routes, client::Batch}, std::{io, sync::Arc}};
/// # async fn read_log(_: u64, _: u32, _: Bytes) -> io::Result<(Vec<Batch<String>>, Bytes)> { Ok(Default::default()) }
/// # async fn upload(_: &str, _: &[Arc<Batch<String>>]) -> io::Result<()> { Ok(()) }
/// # async fn example(client: quorate_client::Client, routes: Routes) -> Result<(), Box<dyn std::error::Error>> {
/// use quorate_client::{client::Writer, message, v2};
///
/// let request = message!(v2::JoinRequest { name: "writer-1".into(), address: "10.0.0.8:9000".into() });
/// let writer = Writer::join(
///     &client,
///     request,
///     |owned, position| async move { Ok(read_log(owned.collection, owned.channel, position).await?) },
///     |owned, segment, batches| async move {
///         let location = format!("segments/{segment}-{}", owned.epoch);
///         upload(&location, &batches).await?;
///         Ok(location)
///     },
/// )
/// .await?;
///
/// // For each search, with the timestamp and the routes of the reader:
/// let (timestamp, route) = (client.timestamp().await?, &routes.channels()[0]);
/// let owned = route.status.as_ref().and_then(|status| status.ownership).unwrap_or_default();
/// let rows = writer.rows(owned, routes.version(), timestamp, |id| routes.is_at_writer(route, id)).await?;
///
/// writer.leave().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Writer<T> {
    member: Member,
    buffers: Buffers<T>,
}

/// Rows that a proxy has appended to a row log for one segment, with one timestamp.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Batch<T> {
    /// The segment in which the proxy has reserved the rows.
    pub segment: u64,
    /// The timestamp of the write.
    pub timestamp: u64,
    /// The number of rows in `data`.
    pub rows: u64,
    /// The rows themselves.
    pub data: T,
}

impl<T> Batch<T> {
    /// A batch with these fields.
    #[must_use]
    pub fn new(segment: u64, timestamp: u64, rows: u64, data: T) -> Self {
        Self { segment, timestamp, rows, data }
    }
}

/// The result of [`Writer::rows`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChannelRows<T> {
    /// The channel's tick. The batches have every acknowledged row below this timestamp, and may have later rows.
    pub tick: u64,
    /// The batches, sorted by segment and then in the order of the row log.
    pub batches: Vec<Arc<Batch<T>>>,
}

/// The rows of one channel.
#[derive(Debug)]
struct Buffer<T> {
    tick: u64,
    /// Routes below this version expect rows that were discarded, or that lie before the checkpoint.
    version: u64,
    segments: BTreeMap<u64, Segment<T>>,
    /// The number of segments that are being stored.
    storing: usize,
}

#[derive(Debug)]
struct Segment<T> {
    rows: u64,
    batches: Vec<Arc<Batch<T>>>,
}

fn key_of(ownership: v2::Ownership) -> Key {
    (ownership.collection, ownership.channel, ownership.epoch)
}

impl<T: Send + Sync + 'static> Writer<T> {
    /// Joins the cluster as a writer, whatever the role in `request`.
    ///
    /// * `read` gets a channel and a position in its row log, which is empty for the beginning. It returns all batches
    ///   from there to the end, each only once, and the position after them, of at most 256 bytes. It is called for each
    ///   channel after each heartbeat, so it must not wait for further rows.
    /// * `store` gets a channel, a segment and its batches. It writes them durably, and returns their location, of 1 to
    ///   256 bytes. The location must include the segment and the channel's epoch.
    ///
    /// Up to 64 calls of `read` and 8 of `store` run at a time. A call that fails is repeated after a second. If the
    /// writer loses the channel during a call, the future is dropped.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn join<R, S>(
        client: &Client,
        mut request: v2::JoinRequest,
        read: impl Fn(v2::Ownership, Bytes) -> R + Send + Sync + 'static,
        store: impl Fn(v2::Ownership, u64, Vec<Arc<Batch<T>>>) -> S + Send + Sync + 'static,
    ) -> Result<Self, ClientError>
    where
        R: Future<Output = Outcome<(Vec<Batch<T>>, Bytes)>> + Send + 'static,
        S: Future<Output = Outcome<String>> + Send + 'static,
    {
        request.set_role(pb::ParticipantRole::Writer);
        let callbacks = Arc::new(Callbacks {
            read: Box::new(move |ownership, position| read(ownership, position).boxed()),
            store: Box::new(move |ownership, segment, batches| store(ownership, segment, batches).boxed()),
            reads: Semaphore::new(ROW_LOG_READS),
            stores: Semaphore::new(SEGMENT_TRANSFERS),
        });

        let buffers = Buffers::default();
        let duties = Channels {
            client: client.clone(),
            callbacks,
            buffers: Arc::clone(&buffers),
            tasks: BTreeMap::new(),
        };
        Ok(Self { member: Member::join(client, request, duties).await?, buffers })
    }

    /// Waits until a channel's tick has reached `timestamp`, and returns the rows of the segments that `is_wanted` selects.
    ///
    /// `ownership`, `version` and the selection come from the reader's [routes](crate::Routes::is_at_writer). For a
    /// collection that is not loaded, pass `u64::MAX` as the version, and select all segments. The channel is locked
    /// while `is_wanted` runs.
    ///
    /// A `timestamp` of 0 requests a stale read at the present tick, which works while no master is reachable.
    ///
    /// # Errors
    /// The writer does not own the channel in this epoch, the routes are too old, or the tick is still too low after 10 s.
    pub async fn rows(
        &self,
        ownership: v2::Ownership,
        version: u64,
        timestamp: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<ChannelRows<T>, NotServed> {
        let key @ (collection, channel, epoch) = key_of(ownership);
        let refusal = |why: &str| NotServed(format!("channel {channel} of collection {collection}: {why}"));
        let not_owned = || refusal(&format!("writer {} does not own it in epoch {epoch}", self.id()));
        let mut buffer = lock(&self.buffers).get(&key).cloned().ok_or_else(not_owned)?;

        // The tick is 0 until the writer has caught up with the row log.
        let reached = rt::timeout(TICK_WAIT, buffer.wait_for(|it| it.tick >= timestamp.max(1))).await;
        let buffer = reached.ok_or_else(|| refusal(&format!("its tick has not reached {timestamp}")))?;
        let buffer = buffer.map_err(|_| not_owned())?;

        // After the wait, during which a segment may have been handed over.
        if version < buffer.version {
            return Err(refusal(&format!("version is {version}: it must be at least {}", buffer.version)));
        }
        let wanted = buffer.segments.iter().filter(|(id, _)| is_wanted(**id));
        Ok(ChannelRows {
            tick: buffer.tick,
            batches: wanted.flat_map(|(_, it)| &it.batches).cloned().collect(),
        })
    }

    /// The writer's id in the cluster. It changes when the writer joins again.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.member.id()
    }

    /// Checks that the writer is in contact with the masters. Reads are safe even if it is not.
    ///
    /// # Errors
    /// The failure of the latest heartbeat or attempt to join again. The writer keeps trying until it leaves.
    pub fn check(&self) -> Result<(), ClientError> {
        self.member.check()
    }

    /// Ends the registration, so that other writers take over the channels at once.
    ///
    /// # Errors
    /// See [`ClientError`]. The writer is then removed when its lease ends.
    pub async fn leave(&self) -> Result<(), ClientError> {
        let left = self.member.leave().await;
        lock(&self.buffers).clear();
        left
    }
}

struct Callbacks<T> {
    read: Box<Read<T>>,
    store: Box<Store<T>>,
    /// Separate limits, so that slow storage holds up no tick.
    reads: Semaphore,
    stores: Semaphore,
}

impl<T> Callbacks<T> {
    async fn read(&self, ownership: v2::Ownership, from: Bytes) -> Outcome<(Vec<Batch<T>>, Bytes)> {
        let _permit = self.reads.acquire().await;
        let (batches, position) = (self.read)(ownership, from).await?;

        if position.len() > POSITION_BYTES {
            return Err(
                format!("the position has {} bytes: {POSITION_BYTES} is the limit", position.len()).into()
            );
        }
        Ok((batches, position))
    }

    async fn store(&self, ownership: v2::Ownership, id: u64, batches: &[Arc<Batch<T>>]) -> Outcome<String> {
        let _permit = self.stores.acquire().await;
        let location = (self.store)(ownership, id, batches.to_vec()).await?;

        if !(1..=NAME_BYTES).contains(&location.len()) {
            return Err(
                format!("the location has {} bytes: it must have 1 to {NAME_BYTES}", location.len()).into()
            );
        }
        Ok(location)
    }
}

/// What the latest heartbeat has said about a channel.
#[derive(Clone, Copy, Default)]
struct Orders {
    tick: u64,
    should_report: bool,
}

/// The state of the task that sends the heartbeats.
struct Channels<T> {
    client: Client,
    callbacks: Arc<Callbacks<T>>,
    buffers: Buffers<T>,
    tasks: BTreeMap<Key, (watch::Sender<Orders>, Tasks)>,
}

impl<T: Send + Sync + 'static> Channels<T> {
    fn take(&mut self, participant: u64, assignment: v2::ChannelAssignment) {
        let ownership = assignment.ownership.unwrap_or_default();
        let empty = Buffer { tick: 0, version: assignment.version, segments: BTreeMap::new(), storing: 0 };
        let (buffer, readers) = watch::channel(empty);
        let channel = Channel {
            client: self.client.clone(),
            callbacks: Arc::clone(&self.callbacks),
            participant,
            ownership,
            position: assignment.checkpoint,
            buffer,
            flushes: BTreeMap::new(),
        };

        let (orders, ordered) = watch::channel(Orders::default());
        let mut task = Tasks::default();
        task.spawn(channel.run(ordered));
        self.tasks.insert(key_of(ownership), (orders, task));
        lock(&self.buffers).insert(key_of(ownership), readers);
    }
}

impl<T: Send + Sync + 'static> Duties for Channels<T> {
    fn progress(&self) -> Vec<v2::ChannelProgress> {
        let progress = |(&(collection, channel, epoch), buffer): (&Key, &watch::Receiver<Buffer<T>>)| {
            let ownership =
                message!(v2::Ownership { collection: collection, channel: channel, epoch: epoch });
            let buffer = buffer.borrow();
            message!(v2::ChannelProgress {
                ownership: Some(ownership),
                tick: buffer.tick,
                segments: u32::try_from(buffer.segments.len()).unwrap_or(u32::MAX),
                storing: u32::try_from(buffer.storing).unwrap_or(u32::MAX),
            })
        };
        lock(&self.buffers).iter().map(progress).collect()
    }

    async fn follow(&mut self, joined: &pb::Participant, mut reply: v2::ParticipantHeartbeatReply) {
        for key in reply.give_up.iter().copied().map(key_of) {
            lock(&self.buffers).remove(&key);
            self.tasks.remove(&key);
        }
        for assignment in mem::take(&mut reply.take) {
            self.take(joined.id, assignment);
        }

        let asked = BTreeSet::from_iter(reply.report.iter().copied().map(key_of));
        for (key, (orders, _)) in &self.tasks {
            orders.send_modify(|it| {
                *it = Orders { tick: it.tick.max(reply.tick_of(key.0)), should_report: asked.contains(key) };
            });
        }
    }

    fn discard(&mut self) {
        lock(&self.buffers).clear();
        self.tasks.clear();
    }
}

/// The state of a channel's task. One task keeps the channel's reads and reports in order.
struct Channel<T> {
    client: Client,
    callbacks: Arc<Callbacks<T>>,
    participant: u64,
    ownership: v2::Ownership,
    position: Bytes,
    buffer: watch::Sender<Buffer<T>>,
    /// The segments to store, until the masters have accepted their locations.
    flushes: BTreeMap<u64, Flush>,
}

struct Flush {
    location: Arc<OnceLock<String>>,
    _task: Tasks,
}

impl<T: Send + Sync + 'static> Channel<T> {
    async fn run(mut self, mut ordered: watch::Receiver<Orders>) {
        while ordered.changed().await.is_ok() {
            // The tick must be known before the row log is read: only then are all rows below it in the log.
            let orders = *ordered.borrow_and_update();

            if let Err(error) = self.advance(orders).await {
                tracing::warn!(target: LOG, ownership = ?self.ownership, %error, "cannot read or report a channel");
                rt::sleep(MEMBER_RETRY).await;
            }
        }
    }

    async fn advance(&mut self, orders: Orders) -> Result<(), String> {
        let (batches, position) = guarded(self.callbacks.read(self.ownership, self.position.clone())).await?;
        self.position = position;

        self.buffer.send_modify(|buffer| {
            // No proxy has acknowledged rows that arrive after their tick.
            for batch in batches.into_iter().filter(|it| it.timestamp >= buffer.tick && it.rows > 0) {
                let segment =
                    buffer.segments.entry(batch.segment).or_insert(Segment { rows: 0, batches: Vec::new() });
                segment.rows = segment.rows.saturating_add(batch.rows);
                segment.batches.push(Arc::new(batch));
            }
            buffer.tick = orders.tick;
        });

        if !orders.should_report && self.flushes.values().all(|it| it.location.get().is_none()) {
            return Ok(());
        }
        let report = self.report();
        match self.client.call_v2(report.clone()).await {
            Ok(reply) => self.obey(&report, &reply),
            // The next heartbeat takes the channel away, or asks again.
            Err(ClientError::Refused {
                code: pb::RefusalCode::Stale | pb::RefusalCode::NotFound, ..
            }) => {}
            Err(error) if error.retryable() => {}
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    fn report(&self) -> v2::ReportChannelRequest {
        let buffer = self.buffer.borrow();
        let listed = buffer.segments.iter().take(REPORTED_SEGMENTS);
        let stored = listed.clone().filter_map(|(id, _)| {
            let location = self.flushes.get(id)?.location.get()?.clone();
            Some(message!(v2::StoredSegment { segment: *id, location: location }))
        });

        message!(v2::ReportChannelRequest {
            participant: self.participant,
            ownership: Some(self.ownership),
            tick: buffer.tick,
            position: self.position.clone(),
            stored: stored.collect(),
            segments: listed.map(|(&segment, it)| pb::SegmentRows { segment, rows: it.rows }).collect(),
        })
    }

    fn obey(&mut self, report: &v2::ReportChannelRequest, reply: &v2::ReportChannelReply) {
        let to_store = BTreeSet::from_iter(&reply.store);
        for id in report.segments.iter().map(|it| it.segment) {
            if !to_store.contains(&id) {
                self.flushes.remove(&id);
            } else if !self.flushes.contains_key(&id) {
                self.flushes.insert(id, self.flush(id));
            }
        }

        // The rows are dropped after the lock, which heartbeats and reads need.
        let mut forgotten = Vec::new();
        self.buffer.send_modify(|buffer| {
            buffer.storing = self.flushes.len();
            forgotten.extend(reply.forget.iter().filter_map(|id| buffer.segments.remove(id)));
            if !forgotten.is_empty() {
                buffer.version = buffer.version.max(reply.version);
            }
        });
    }

    fn flush(&self, id: u64) -> Flush {
        let batches = self.buffer.borrow().segments[&id].batches.clone();
        let (callbacks, ownership) = (Arc::clone(&self.callbacks), self.ownership);
        let location = Arc::new(OnceLock::new());
        let stored = Arc::clone(&location);

        let mut task = Tasks::default();
        task.spawn(async move {
            loop {
                match guarded(callbacks.store(ownership, id, &batches)).await {
                    Ok(location) => return drop(stored.set(location)),
                    Err(error) => tracing::warn!(target: LOG, segment = id, %error, "cannot store a segment"),
                }
                rt::sleep(MEMBER_RETRY).await;
            }
        });
        Flush { location, _task: task }
    }
}
