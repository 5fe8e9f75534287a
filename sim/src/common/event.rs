//! The events in the simulator's queue, and a client's in-flight request.

use crate::common::{endpoint::Endpoint, queue::Queue};
use bytes::Bytes;
use quorate_core::{
    Input, NodeInput,
    agent::{ExecutorInput, ProcessEvent},
    contract::LogPosition,
    types::{CallKey, Index, NodeId, RequestKey, WriteId},
};
use quorate_proto::v1 as pb;

/// The sender of a request to a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client.
    Client {
        /// Its number.
        client: u8,
        /// The number of the try.
        attempt: u64,
    },
    /// An agent.
    Agent {
        /// Its number.
        executor: u8,
        /// The number of its run.
        run: u64,
        /// The key of the request.
        key: RequestKey,
    },
}

impl Origin {
    /// The machine of the sender.
    #[must_use]
    pub const fn endpoint(self) -> Endpoint {
        match self {
            Self::Client { client, .. } => Endpoint::Client(client),
            Self::Agent { executor, .. } => Endpoint::Executor(executor),
        }
    }
}

/// A completed operation of a disk.
#[derive(Clone, Debug)]
pub enum DiskEvent {
    /// All writes up to this one are durable.
    Written(WriteId),
    /// This snapshot was saved.
    Saved(Box<quorate_core::contract::Snapshot>),
    /// A chunk of a peer's snapshot was stored.
    ChunkStored(LogPosition, u64, bool),
    /// A chunk for a peer was read.
    ChunkRead(NodeId, LogPosition, u64),
    /// The state of this snapshot was loaded.
    Loaded(LogPosition),
    /// Work that needed values from files is done.
    ValuesRead(quorate_core::node::ColdResult),
}

/// The events.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are places, runs and keys")]
pub enum Event {
    /// A message arrives at a master.
    Envelope { to: u8, from: u8, bytes: Bytes },
    /// A connection to a peer was opened, or reset.
    Link { at: u8, peer: u8, up: bool },
    /// A request arrives at a master.
    Request { to: u8, origin: Origin, bytes: Bytes },
    /// The client of a request has stopped waiting.
    RequestGone { to: u8, origin: Origin },
    /// An answer arrives. `None`: the connection was reset or refused.
    Answer { origin: Origin, from: u8, recoveries: u32, reply: Option<Bytes> },
    /// The deadline of a master.
    Wake { master: u8 },
    /// A disk has completed an operation.
    Disk { master: u8, run: u64, done: DiskEvent },
    /// A call arrives at an executor.
    Call { to: u8, from: u8, run: u64, key: CallKey, bytes: Bytes },
    /// The answer to a call arrives; `None`: it timed out.
    CallAnswer { to: u8, run: u64, key: CallKey, reply: Option<Bytes> },
    /// The deadline of an agent.
    AgentWake { executor: u8 },
    /// A request of an agent times out.
    AgentTimeout { executor: u8, run: u64, key: RequestKey },
    /// A process begins to run.
    ProcessUp { executor: u8, serial: u64 },
    /// A health check of a process ends.
    Checked { executor: u8, serial: u64 },
    /// A JobMaster or a worker asks for something.
    ProcessAsks { executor: u8, serial: u64 },
    /// A process has ended.
    ProcessEnd { executor: u8, serial: u64, event: ProcessEvent },
    /// The deadline of a guard.
    Guard { executor: u8, serial: u64 },
    /// A client looks for its next operation.
    ClientNext { client: u8 },
    /// A try of a client times out.
    ClientTimeout { client: u8, attempt: u64 },
    /// A client tries again.
    ClientRetry { client: u8, attempt: u64 },
    /// A fault begins.
    FaultBegin { fault: usize },
    /// A fault ends.
    FaultEnd { fault: usize },
    /// The next step of a fault that repeats an action.
    Tick { fault: usize, number: u32 },
    /// A slow processor handles an input.
    Step { master: u8, run: u64, input: Box<Input> },
    /// The time of a batch of inputs is over.
    BatchEnd { master: u8, run: u64, number: u64 },
    /// A master starts, if this run has ended.
    StartMaster { master: u8, run: u64 },
    /// An agent starts, if this run has ended.
    StartAgent { executor: u8, run: u64 },
    /// The operator checks whether changes of the members are complete.
    Operator,
    /// The faults are over.
    Settle,
    /// Checks whether the cluster has recovered.
    SettleCheck,
}

/// Any event. [`Event`] is released, so a new one is a variant here.
#[derive(Clone, Debug)]
pub(crate) enum WorldEvent {
    Released(Event),
    /// Like [`Event::Step`], with any input.
    Step {
        master: u8,
        run: u64,
        input: Box<NodeInput>,
    },
    /// A machine has done what a run of its agent has asked for.
    MachineAnswers {
        executor: u8,
        run: u64,
        input: Box<ExecutorInput>,
    },
}

impl From<Event> for WorldEvent {
    fn from(event: Event) -> Self {
        Self::Released(event)
    }
}

/// The events to come.
#[derive(Default)]
pub(crate) struct Events(pub(crate) Queue<WorldEvent>);

impl Events {
    /// Adds an event at this time, in nanoseconds.
    pub(crate) fn push(&mut self, time: u64, event: impl Into<WorldEvent>) {
        self.0.push(time, event.into());
    }
}

/// The operation in progress.
#[derive(Clone, Debug)]
pub struct Busy {
    /// The request, which is the same in each try. Of one of `quorate.v2`, it is the closest of `quorate.v1`.
    pub request: Box<pb::ClientRequest>,
    /// The highest index of an answer before the first try.
    pub floor: Index,
    /// The time of the first try, in nanoseconds.
    pub call: u64,
    /// The time at which it gives up, in nanoseconds.
    pub until: u64,
    /// The number of tries.
    pub attempts: u32,
}
