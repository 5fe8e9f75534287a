//! The inputs and outputs of a [`Node`](crate::Node).

mod io;

pub use io::{NodeInput, NodeOutput};

// Former names.
#[doc(no_inline)]
pub use self::{NodeInput as FullInput, NodeOutput as FullOutput};

pub use crate::{
    config::{
        Config, ConfigError, FlowControl, FlowControl as Flow, LeaseTimes, LogBytes, MemberAddress, Timing,
    },
    entry::{Entry, HardState, LogPosition, Voters, Write},
};

use crate::{
    state::State,
    trace::TraceEvent,
    types::{CallKey, Index, JobId, NodeId, RequestKey, WriteId},
};
use bytes::Bytes;
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// A state, and the last entry that it includes.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The last entry applied to it.
    pub at: LogPosition,
    /// A handle: cloning it takes constant time.
    pub state: State,
}

/// What a data directory held when the node started. Default: an empty directory.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The newest hard state on disk.
    pub hard_state: HardState,
    /// The newest voters on disk.
    pub voters: Voters,
    /// Where the log begins: the place just before the first of `entries`.
    pub start: LogPosition,
    /// Without gaps, starting at `start.index + 1`.
    pub entries: Vec<Entry>,
    /// The newest complete snapshot.
    pub snapshot: Option<Snapshot>,
}

/// The inputs that every driver knows. Each converts into a [`NodeInput`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The time of [`next_deadline`](crate::Node::next_deadline) has come. Too early is harmless.
    Deadline,
    /// A peer's message, decoded.
    Peer(Box<pb::Envelope>),
    /// A connection to a peer came up.
    PeerConnected(NodeId),
    /// A connection to a peer was reset: its process has probably ended. Only a hint, which may be omitted.
    PeerLost(NodeId),
    /// A peer refuses this node's messages, because of another cluster or a wrong address. An operator has to look.
    PeerRefused {
        /// The peer.
        peer: NodeId,
        /// The reason that the peer gave.
        message: String,
    },
    /// A client asks for something.
    Request {
        /// Comes back with the reply.
        key: RequestKey,
        /// What the client asks.
        request: Box<pb::ClientRequest>,
    },
    /// Like `Request`, from a caller that the driver has identified.
    RequestAs {
        /// Comes back with the reply.
        key: RequestKey,
        /// Who asks.
        caller: std::sync::Arc<pb::Caller>,
        /// What the caller asks.
        request: Box<pb::ClientRequest>,
    },
    /// The client of a request has disconnected, and no longer wants the reply. The request may still be applied.
    RequestGone {
        /// The request.
        key: RequestKey,
    },
    /// This write and all before it are on the disk.
    WriteDone {
        /// The write.
        io: WriteId,
    },
    /// A write or a sync failed. Final: the node stops.
    WriteFailed {
        /// For the operator.
        message: String,
    },
    /// A part of the log or a snapshot that was written earlier is damaged on disk; a damaged snapshot is no longer sent to
    /// anybody. The node holds all of it in memory: it writes a new snapshot, and then starts the log after it.
    DiskDamaged,
    /// The state from `SaveSnapshot` is on the disk, complete.
    SnapshotSaved {
        /// As in the output.
        at: LogPosition,
    },
    /// The chunk from `StoreSnapshotChunk` was stored; if it was the last, the complete snapshot is on the disk.
    SnapshotChunkStored {
        /// As in the output.
        at: LogPosition,
        /// As in the output.
        number: u64,
        /// As in the output.
        last: bool,
    },
    /// There is not enough disk space for the chunk from `StoreSnapshotChunk`: it was not stored, and the chunks before it were
    /// deleted. The node goes on without the snapshot; the leader has to send it again from the first chunk.
    SnapshotChunkRefused {
        /// As in the output.
        at: LogPosition,
        /// As in the output.
        number: u64,
    },
    /// The chunk from `ReadSnapshotChunk`. `None`: that snapshot is no longer there.
    SnapshotChunkRead {
        /// The peer that the chunk is for.
        peer: NodeId,
        /// As in the output.
        at: LogPosition,
        /// As in the output.
        number: u64,
        /// The bytes, and whether they are the last.
        chunk: Option<(Bytes, bool)>,
    },
    /// The state from `LoadSnapshot`. `None`: the received snapshot cannot be decoded.
    SnapshotLoaded {
        /// As in the output.
        at: LogPosition,
        /// The decoded state.
        state: Option<Box<State>>,
    },
    /// The received snapshot has a feature level that this program does not know. The node stops.
    SnapshotTooNew {
        /// The snapshot's level, or a lower one that is unknown as well.
        level: u32,
    },
    /// From now on a [fault point](crate::point) fires once in this many times; 0 = never.
    #[cfg(feature = "fault-points")]
    FaultPoint {
        /// The fault point.
        point: crate::point::Failpoint,
        /// Once in how many times.
        one_in: u32,
    },
    /// How a call to an executor ended. `None`: no answer; the executor may or may not have carried it out.
    CallDone {
        /// As in the output.
        key: CallKey,
        /// The executor's answer.
        reply: Option<Box<pb::ExecutorCallReply>>,
    },
}

/// Which queue a message to a peer goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Votes, heartbeats, handshakes: before everything else.
    Control,
    /// Appends and forwarded requests.
    Data,
    /// Chunks of snapshots: after everything else.
    Bulk,
}

/// The outputs that every driver knows. They arrive in [`NodeOutput::Released`].
#[derive(Clone, Debug)]
pub enum Output {
    /// A message to a peer. It may be lost, delayed, repeated and reordered.
    Send {
        /// The peer.
        to: NodeId,
        /// Its queue.
        lane: Lane,
        /// The message.
        envelope: Box<pb::Envelope>,
    },
    /// Make this durable, then report `WriteDone`.
    Write(Write),
    /// Write this state to a temporary file, sync and rename it, then report `SnapshotSaved`. Do it off the event loop.
    SaveSnapshot(Box<Snapshot>),
    /// Append this chunk to a peer's snapshot in a temporary file; after the last one, sync and rename it. Then report
    /// `SnapshotChunkStored`, or `SnapshotChunkRefused`.
    StoreSnapshotChunk {
        /// The last entry that the snapshot covers.
        at: LogPosition,
        /// Starting at 0. Chunk 0 deletes an unfinished temporary file.
        number: u64,
        /// The bytes.
        data: Bytes,
        /// Whether this chunk completes the snapshot.
        last: bool,
    },
    /// Read a chunk of the snapshot on the disk, then report `SnapshotChunkRead`. Do it off the event loop.
    ReadSnapshotChunk {
        /// The peer that the chunk is for.
        peer: NodeId,
        /// The last entry that the snapshot covers.
        at: LogPosition,
        /// Starting at 0.
        number: u64,
    },
    /// Read and decode the snapshot on the disk, then report `SnapshotLoaded`. Do it off the event loop.
    LoadSnapshot {
        /// The last entry that the snapshot covers.
        at: LogPosition,
    },
    /// This state is no longer needed. Drop it off the event loop: that takes longer the larger it is.
    DropState(Box<State>),
    /// The answer to a client's request.
    Reply {
        /// The request.
        key: RequestKey,
        /// Its answer.
        reply: Box<pb::ClientReply>,
    },
    /// Call an executor, then report `CallDone`. The call may be lost.
    Call {
        /// Comes back with the answer.
        key: CallKey,
        /// `host:port`.
        address: String,
        /// What to ask.
        call: Box<pb::ExecutorCall>,
    },
    /// These jobs have changed: whoever watches one should read it again. Without jobs: a feed has new messages.
    Changed {
        /// The state in which they have changed.
        index: Index,
        /// Without duplicates.
        jobs: Vec<JobId>,
    },
    /// The addresses of the members from now on; when a node starts, those of its configuration. Close the connections to all
    /// others.
    Members(BTreeMap<NodeId, MemberAddress>),
    /// An event for the log that operators read.
    Trace(TraceEvent),
    /// The node cannot go on. Its driver ends the process; open requests stay unanswered.
    Stop(StopReason),
}

/// Why a node stopped for good.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// After a failed write, the content of the disk is unknown.
    #[error(
        "a write to the log failed ({message}): nothing after it can be trusted; repair or replace what holds the log, then start again"
    )]
    WriteFailed {
        /// What the disk said.
        message: String,
    },
    /// The cluster has a feature level that this program does not know.
    #[error(
        "the cluster is at feature level {level}, and this program knows up to level {known}: run the version that the other masters run"
    )]
    TooOld {
        /// The cluster's level.
        level: u32,
        /// The highest level that this program knows.
        known: u32,
    },
    /// A newer version wrote an entry that this program cannot read.
    #[error("the entry at {index} cannot be read ({message}): run a version that knows it")]
    UnknownEntry {
        /// The entry's index.
        index: Index,
        /// What is unknown about the entry.
        message: String,
    },
}

/// Why a node wants to be stepped at [`next_deadline`](crate::Node::next_deadline).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// A follower has not heard from a leader, or a candidate tries again.
    Election,
    /// A leader's heartbeat, and everything else that is done in the same rhythm.
    Heartbeat,
    /// A lease expires, a backoff ends, or a cancel is forced.
    Lead,
    /// Committed entries wait to be applied.
    Apply,
    /// A request has timed out, or heartbeats are due to be forwarded.
    Request,
    /// A node without a vote asks its peers again.
    Hello,
}
