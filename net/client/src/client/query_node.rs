//! A participant that loads and releases segments, as `docs/guides/query-nodes.md` describes.

use super::{
    Client, ClientError,
    member::{Duties, LOG, Member, NotServed, Outcome, guarded},
};
use crate::{
    limits::{MEMBER_RETRY, REPORTS_PER_LEASE, SEGMENT_TRANSFERS},
    rt::{self, Duration, Instant, Notify, Tasks, lock, oneshot},
};
use futures::{
    FutureExt as _,
    future::{BoxFuture, join3},
};
use quorate_base::limits::{NAME_BYTES, REPORTED_SEGMENTS};
use quorate_proto::{message, v1 as pb, v2};
use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex},
};

/// A replica's segment and epoch. The release of an earlier replica must not drop a later one.
type Key = (u64, u64);
type Replicas<T> = Arc<Mutex<BTreeMap<Key, Replica<T>>>>;
type Loader<T> = dyn Fn(v2::CopyAssignment) -> BoxFuture<'static, Outcome<(T, u64)>> + Send + Sync;

/// A query node: it holds the segments that the masters assign to it, each as a `T`.
///
/// It sends heartbeats in the background, and joins again if it is removed. A node that is dropped without
/// [`leave`](Self::leave) stays registered until its lease ends.
///
/// ```no_run
/// # async fn download(_: &str) -> std::io::Result<Vec<u8>> { Ok(Vec::new()) }
/// # async fn example(client: quorate_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use quorate_client::{client::QueryNode, message, v2};
///
/// let request = message!(v2::JoinRequest {
///     name: "query-1".into(),
///     address: "10.0.0.7:9000".into(),
///     memory_bytes: 8 << 30,
///     identity: "query-1".into(),
/// });
/// let node = QueryNode::join(&client, request, |assignment| async move {
///     let file = download(&assignment.location).await?;
///     let bytes = file.len() as u64;
///     Ok((file, bytes))
/// })
/// .await?;
///
/// // For each search:
/// let file = node.segment(17)?;
///
/// node.leave().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct QueryNode<T> {
    member: Member,
    held: Replicas<T>,
}

#[derive(Debug)]
struct Replica<T> {
    data: Arc<T>,
    bytes: u64,
    location: String,
}

impl<T: Send + Sync + 'static> QueryNode<T> {
    /// Joins the cluster as a query node, whatever the role in `request`.
    ///
    /// `load` returns a segment's data and its size in bytes. Up to 8 calls run at a time, each as a task. If a call
    /// fails, the masters try again, here or on another node. If the segment is released during a call, the future
    /// is dropped. A call has no time limit, so set one in `load`. The data of a released segment is dropped once no search uses it.
    ///
    /// # Errors
    /// See [`ClientError`]. `labels` and `identity` need feature level 11.
    pub async fn join<F>(
        client: &Client,
        mut request: v2::JoinRequest,
        load: impl Fn(v2::CopyAssignment) -> F + Send + Sync + 'static,
    ) -> Result<Self, ClientError>
    where
        F: Future<Output = Outcome<(T, u64)>> + Send + 'static,
    {
        request.set_role(pb::ParticipantRole::QueryNode);
        let held = Replicas::default();
        let duties = Loads {
            client: client.clone(),
            loader: Arc::new(move |assignment| load(assignment).boxed()),
            memory_bytes: request.memory_bytes,
            held: Arc::clone(&held),
            running: BTreeMap::new(),
            failed: BTreeMap::new(),
            paused: BTreeMap::new(),
            cached: BTreeMap::new(),
            unannounced: Vec::new(),
            news: Arc::default(),
        };
        Ok(Self { member: Member::join(client, request, duties).await?, held })
    }

    /// The data of a segment.
    ///
    /// # Errors
    /// The node does not hold the segment. It must then reject the whole search.
    pub fn segment(&self, id: u64) -> Result<Arc<T>, NotServed> {
        let data =
            lock(&self.held).range((id, 0)..=(id, u64::MAX)).next().map(|(_, it)| Arc::clone(&it.data));
        data.ok_or_else(|| NotServed(format!("query node {} does not hold segment {id}", self.id())))
    }

    /// The node's id in the cluster. It changes when the node joins again.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.member.id()
    }

    /// Checks that the node is in contact with the masters. Searches are safe even if it is not.
    ///
    /// # Errors
    /// The failure of the latest heartbeat or attempt to join again. The node keeps trying until it leaves.
    /// `AlreadyExists`: another process has taken over the node's identity.
    pub fn check(&self) -> Result<(), ClientError> {
        self.member.check()
    }

    /// Ends the registration, and drops all segments. It does not wait until other nodes have loaded them.
    ///
    /// # Errors
    /// See [`ClientError`]. The node is then removed when its lease ends.
    pub async fn leave(&self) -> Result<(), ClientError> {
        let left = self.member.leave().await;
        free(Vec::from_iter(mem::take(&mut *lock(&self.held)).into_values()));
        left
    }
}

/// The state of the task that sends the heartbeats.
struct Loads<T> {
    client: Client,
    loader: Arc<Loader<T>>,
    memory_bytes: u64,
    held: Replicas<T>,
    running: BTreeMap<Key, Load<T>>,
    /// The reasons of failures whose reports have no answer yet.
    failed: BTreeMap<Key, String>,
    /// Answered failures. Masters below feature level 11 keep asking for the same epoch, which waits until this time.
    paused: BTreeMap<Key, Instant>,
    /// What the node held before it was removed, by segment.
    cached: BTreeMap<u64, Replica<T>>,
    /// The cached segments that the masters have yet to hear of.
    unannounced: Vec<u64>,
    news: Arc<Notify>,
}

struct Load<T> {
    expected_bytes: u64,
    location: String,
    outcome: oneshot::Receiver<Result<(T, u64), String>>,
    _task: Tasks,
}

fn key_of(copy: v2::CopyKey) -> Key {
    (copy.segment, copy.epoch)
}

/// Drops data on another thread, because that may take longer than a lease.
fn free<T: Send + Sync + 'static>(replicas: Vec<Replica<T>>) {
    if !replicas.is_empty() {
        rt::spawn(rt::blocking(|| drop(replicas)));
    }
}

impl<T: Send + Sync + 'static> Loads<T> {
    fn collect_outcomes(&mut self) {
        self.running.retain(|&key, load| {
            match load.outcome.try_recv() {
                Err(_) => return true,
                Ok(Ok((data, bytes))) => {
                    let location = mem::take(&mut load.location);
                    lock(&self.held).insert(key, Replica { data: data.into(), bytes, location });
                }
                Ok(Err(error)) => {
                    tracing::warn!(target: LOG, segment = key.0, %error, "cannot load a segment");
                    let reason = &error[..error.floor_char_boundary(NAME_BYTES)];
                    self.failed.insert(key, if reason.is_empty() { "unknown" } else { reason }.to_owned());
                }
            }
            false
        });
    }

    fn release(&mut self, copies: &[v2::CopyKey]) {
        let mut released = Vec::new();
        for key in copies.iter().copied().map(key_of) {
            self.running.remove(&key);
            self.failed.remove(&key);
            released.extend(lock(&self.held).remove(&key));
        }
        free(released);
    }

    /// Starts the most urgent loads, and returns those that have finished. The masters repeat the others.
    fn load(&mut self, assignments: Vec<v2::CopyAssignment>) -> Vec<v2::LoadedCopy> {
        let now = Instant::now();
        self.paused.retain(|_, until| *until > now);
        let (mut loaded, mut missing) = (Vec::new(), Vec::new());

        for assignment in assignments {
            let key = key_of(assignment.copy.unwrap_or_default());
            let mut held = lock(&self.held);
            // A restored cluster may have flushed the segment again, with other rows.
            if let Some(replica) = self.cached.remove(&key.0).filter(|it| it.location == assignment.location)
            {
                held.insert(key, replica);
            }

            match held.get(&key) {
                Some(it) => {
                    loaded.push(message!(v2::LoadedCopy { copy: assignment.copy, memory_bytes: it.bytes }));
                }
                None => missing.push((key, assignment)),
            }
        }

        for (key, assignment) in missing {
            let is_known = self.running.contains_key(&key)
                || self.failed.contains_key(&key)
                || self.paused.contains_key(&key);
            if !is_known && self.running.len() < SEGMENT_TRANSFERS {
                self.start(key, assignment);
            }
        }
        loaded
    }

    fn start(&mut self, key: Key, assignment: v2::CopyAssignment) {
        let (expected_bytes, location) = (assignment.memory_bytes, assignment.location.clone());
        self.make_room(expected_bytes);

        let (done, outcome) = oneshot::channel();
        let (loader, news) = (Arc::clone(&self.loader), Arc::clone(&self.news));
        let mut task = Tasks::default();
        task.spawn(async move {
            let _released = done.send(guarded(async { loader(assignment).await }).await);
            news.notify_one();
        });
        self.running.insert(key, Load { expected_bytes, location, outcome, _task: task });
    }

    /// Drops the cached segments that do not fit beside another load. Older masters give no estimate.
    fn make_room(&mut self, expected_bytes: u64) {
        if self.cached.is_empty() {
            return;
        }

        let room = if expected_bytes == 0 { 0 } else { self.memory_bytes.saturating_sub(expected_bytes) };
        let room = self.running.values().map(|it| it.expected_bytes).fold(room, u64::saturating_sub);
        let mut room = lock(&self.held).values().map(|it| it.bytes).fold(room, u64::saturating_sub);

        let excess = self.cached.extract_if(.., |_, it| {
            let fits = it.bytes < room;
            room = room.saturating_sub(it.bytes);
            !fits
        });
        free(excess.map(|(_, replica)| replica).collect());
    }

    /// Returns whether the masters have accepted or refused the report.
    async fn report(&self, joined: &pb::Participant, mut report: v2::ReportCopiesRequest) -> bool {
        if report == v2::ReportCopiesRequest::default() {
            return false;
        }
        report.participant = joined.id;

        // A report without a response must leave time for the next heartbeat.
        let patience = Duration::from_millis(joined.ttl_ms) / REPORTS_PER_LEASE;
        let Some(outcome) = rt::timeout(patience, self.client.call_v2(report)).await else { return false };
        let Err(error) = outcome else { return true };

        tracing::debug!(target: LOG, participant = joined.id, %error, "a query node could not report");
        !error.retryable()
    }
}

impl<T: Send + Sync + 'static> Duties for Loads<T> {
    async fn follow(&mut self, joined: &pb::Participant, reply: v2::ParticipantHeartbeatReply) {
        if reply.load.is_empty() && !reply.more_loads && self.unannounced.is_empty() {
            free(mem::take(&mut self.cached).into_values().collect());
        }
        self.collect_outcomes();
        self.release(&reply.release);

        let (mut loaded, mut released) = (self.load(reply.load), reply.release);
        loaded.truncate(REPORTED_SEGMENTS);
        released.truncate(REPORTED_SEGMENTS);

        let failed = self.failed.iter().take(REPORTED_SEGMENTS).map(|(&(segment, epoch), reason)| {
            let copy = message!(v2::CopyKey { segment: segment, epoch: epoch });
            message!(v2::FailedCopy { copy: Some(copy), reason: reason.clone() })
        });
        let failed = Vec::from_iter(failed);
        let kept = self.unannounced.len().saturating_sub(REPORTED_SEGMENTS);
        let cached = self.unannounced[kept..].to_vec();

        // Separate reports, because a cluster below feature level 11 refuses the last two.
        let (has_progressed, has_failed, has_announced) = join3(
            self.report(joined, message!(v2::ReportCopiesRequest { loaded: loaded, released: released })),
            self.report(joined, message!(v2::ReportCopiesRequest { failed: failed })),
            self.report(joined, message!(v2::ReportCopiesRequest { cached: cached })),
        )
        .await;

        if has_failed {
            let answered = std::iter::from_fn(|| self.failed.pop_first()).take(REPORTED_SEGMENTS);
            self.paused.extend(answered.map(|(key, _)| (key, Instant::now() + MEMBER_RETRY)));
        }
        if has_announced {
            self.unannounced.truncate(kept);
        }
        if has_announced || (reply.more_loads && (has_progressed || has_failed)) {
            self.news.notify_one();
        }
    }

    async fn news(&mut self) {
        self.news.notified().await;
    }

    fn discard(&mut self) {
        self.collect_outcomes();
        self.running.clear();
        self.failed.clear();

        let held = mem::take(&mut *lock(&self.held));
        free(held.into_iter().filter_map(|((segment, _), it)| self.cached.insert(segment, it)).collect());
        self.unannounced = self.cached.keys().copied().collect();
    }
}
