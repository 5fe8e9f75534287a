//! Counters of what a node has done since it started, for its status and its metrics.

use crate::shared::{
    limits::ACTIVITY_SAMPLES,
    rt::{self, Duration, Instant, lock},
};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use quorate_core::{trace::ClusterEvent, types::NodeId};
use quorate_proto::{message, v1 as pb, v2};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// What has passed between this node and one other member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerTraffic {
    pub(crate) sent_bytes: u64,
    pub(crate) received_bytes: u64,
    /// How many streams to the member broke, or could not be opened.
    pub(crate) failures: u64,
    pub(crate) connected: bool,
}

/// Counters that only grow. Each is exact by itself, but they are not read at one moment.
#[derive(Debug)]
pub(crate) struct WorkDone {
    start: Instant,
    syncs: AtomicU64,
    sync_us: AtomicU64,
    last_sync_us: AtomicU64,
    entries: AtomicU64,
    bytes: AtomicU64,
    turns: AtomicU64,
    inputs: AtomicU64,
    peer_batches: AtomicU64,
    peer_messages: AtomicU64,
    answers: AtomicU64,
    timed_requests: AtomicU64,
    request_us: AtomicU64,
    /// The counters at recent moments, oldest first.
    samples: Mutex<VecDeque<(Instant, v2::ActivitySample)>>,
    /// How many of the answers were refusals, by code.
    pub(crate) refusals: Mutex<BTreeMap<pb::RefusalCode, u64>>,
    pub(crate) peers: Mutex<BTreeMap<NodeId, PeerTraffic>>,
    /// How often each event has happened, in the order of [`WorkDone::EVENTS`].
    pub(crate) events: [AtomicU64; Self::EVENTS.len()],
    pub(crate) damaged_files: AtomicU64,
    pub(crate) sync_seconds: Histogram,
    pub(crate) request_seconds: Histogram,
}

impl Default for WorkDone {
    fn default() -> Self {
        let zero = || AtomicU64::new(0);
        Self {
            start: Instant::now(),
            syncs: zero(),
            sync_us: zero(),
            last_sync_us: zero(),
            entries: zero(),
            bytes: zero(),
            turns: zero(),
            inputs: zero(),
            peer_batches: zero(),
            peer_messages: zero(),
            answers: zero(),
            timed_requests: zero(),
            request_us: zero(),
            samples: Mutex::default(),
            refusals: Mutex::default(),
            peers: Mutex::default(),
            events: Default::default(),
            damaged_files: AtomicU64::new(0),
            sync_seconds: Self::seconds(),
            request_seconds: Self::seconds(),
        }
    }
}

impl WorkDone {
    /// The events that are counted.
    pub(crate) const EVENTS: [&str; 9] = [
        "election_started",
        "snapshot_installed",
        "executor_lost",
        "task_placed",
        "task_moved",
        "job_submitted",
        "job_failed",
        "task_preempted",
        "order_given",
    ];

    /// A histogram for times from a quarter of a millisecond to 8 s.
    pub(crate) fn seconds() -> Histogram {
        Histogram::new(exponential_buckets(0.000_25, 2.0, 16))
    }

    /// How long the last write to the log took.
    pub(crate) fn last_sync(&self) -> Duration {
        Duration::from_micros(self.last_sync_us.load(Relaxed))
    }

    /// Records how long a request on a stream waited for its answer.
    pub(crate) fn streamed(&self, after: Duration) {
        self.request_seconds.observe(after.as_secs_f64());
        self.timed(after);
    }

    /// Adds the latency of a request of any API to the samples.
    pub(crate) fn timed(&self, after: Duration) {
        self.timed_requests.fetch_add(1, Relaxed);
        self.request_us.fetch_add(micros(after), Relaxed);
    }

    /// Remembers the present counters, and forgets the oldest ones.
    pub(crate) fn sample(&self) {
        let sample = message!(v2::ActivitySample {
            requests: self.answers.load(Relaxed),
            timed_requests: self.timed_requests.load(Relaxed),
            request_us: self.request_us.load(Relaxed),
            syncs: self.syncs.load(Relaxed),
            sync_us: self.sync_us.load(Relaxed)
        });

        let mut samples = lock(&self.samples);
        samples.push_back((Instant::now(), sample));
        if samples.len() > ACTIVITY_SAMPLES {
            samples.pop_front();
        }
    }

    pub(crate) fn samples(&self) -> Vec<v2::ActivitySample> {
        let with_age = |&(at, mut sample): &(Instant, v2::ActivitySample)| {
            sample.age_ms = micros(at.elapsed()) / 1_000;
            sample
        };
        lock(&self.samples).iter().map(with_age).collect()
    }

    /// Counts an event, if it is one of [`WorkDone::EVENTS`].
    pub(crate) fn happened(&self, event: &ClusterEvent) {
        let place = match event {
            ClusterEvent::ElectionStarted { .. } => 0,
            ClusterEvent::SnapshotInstalled { .. } => 1,
            ClusterEvent::ExecutorGone { lost: true, .. } => 2,
            ClusterEvent::TaskPlaced { .. } => 3,
            ClusterEvent::TaskMoved { .. } => 4,
            ClusterEvent::JobSubmitted { .. } => 5,
            ClusterEvent::JobEnded { state: pb::JobState::Failed, .. } => 6,
            ClusterEvent::TaskPreempted { .. } => 7,
            ClusterEvent::OrderGiven(_) => 8,
            _ => return,
        };
        self.events[place].fetch_add(1, Relaxed);
    }

    /// Updates the traffic of a peer, if it is a member.
    pub(crate) fn peer(&self, peer: NodeId, count: impl FnOnce(&mut PeerTraffic)) {
        lock(&self.peers).get_mut(&peer).map(count);
    }

    /// Follows a change of the members: keeps the traffic of those that stay, and starts new ones at zero.
    pub(crate) fn follow(&self, others: impl Iterator<Item = NodeId>) {
        let mut peers = lock(&self.peers);
        *peers = others.map(|peer| (peer, peers.get(&peer).copied().unwrap_or_default())).collect();
    }

    /// Counts one batch that the log wrote and synced.
    pub(crate) fn synced(&self, took: Duration, entries: usize, bytes: usize) {
        self.syncs.fetch_add(1, Relaxed);
        self.sync_seconds.observe(took.as_secs_f64());
        self.sync_us.fetch_add(micros(took), Relaxed);
        self.last_sync_us.store(micros(took), Relaxed);
        self.entries.fetch_add(entries as u64, Relaxed);
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Counts the inputs of one turn of the driver.
    pub(crate) fn turn(&self, inputs: u64) {
        self.turns.fetch_add(1, Relaxed);
        self.inputs.fetch_add(inputs, Relaxed);
    }

    /// Counts a batch of messages sent to a peer.
    pub(crate) fn peer_batch(&self, messages: usize) {
        self.peer_batches.fetch_add(1, Relaxed);
        self.peer_messages.fetch_add(messages as u64, Relaxed);
    }

    /// Counts a reply to a client.
    pub(crate) fn answered(&self, reply: &pb::ClientReply) {
        if let Some(pb::client_reply::Body::Refusal(refusal)) = &reply.body {
            *lock(&self.refusals).entry(refusal.code()).or_default() += 1;
        }
        self.answers.fetch_add(1, Relaxed);
    }

    /// All counters, as a message.
    pub(crate) fn told(&self) -> pb::Work {
        pb::Work {
            syncs: self.syncs.load(Relaxed),
            sync_us: self.sync_us.load(Relaxed),
            entries: self.entries.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
            turns: self.turns.load(Relaxed),
            inputs: self.inputs.load(Relaxed),
            peer_batches: self.peer_batches.load(Relaxed),
            peer_messages: self.peer_messages.load(Relaxed),
            answers: self.answers.load(Relaxed),
            cpu_us: micros(rt::processor_time()),
            uptime_us: micros(self.start.elapsed()),
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
