//! The faults. Each has a beginning and an end, so that any of them can be removed from a plan. These types are
//! released: a new kind goes into `action`.

use serde::{Deserialize, Serialize};

/// One fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// When it begins, in milliseconds.
    pub at_ms: u64,
    /// How long it lasts, in milliseconds.
    pub for_ms: u64,
    /// The kind and its parameters.
    #[serde(flatten)]
    pub kind: FaultKind,
}

/// The kinds of messages between machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageKind {
    /// Entries for a follower.
    Append,
    /// A follower's answer to entries.
    AppendReply,
    /// A candidate's request for a vote or a pre-vote.
    Vote,
    /// The answer to that.
    VoteReply,
    /// A leader's heartbeat.
    Heartbeat,
    /// The answer to a heartbeat.
    HeartbeatAnswer,
    /// A chunk of a snapshot.
    Snapshot,
    /// The answer to a chunk.
    SnapshotReply,
    /// A forwarded request of a client, and its answer.
    Forward,
    /// The handshake of a master that starts.
    Hello,
    /// An agent's heartbeat with its reports.
    AgentHeartbeat,
    /// Any other message between machines.
    Other,
}

/// The direction in which a machine is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Way {
    /// In both directions.
    Both,
    /// Its messages are lost.
    Out,
    /// Messages to it are lost.
    In,
}

/// The kinds of faults. Masters, executors and clients are given by their number, from 0 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum FaultKind {
    /// The process is killed and restarted later. A prefix of its pending writes reaches the disk.
    Crash {
        /// The master.
        master: u8,
    },
    /// Like a crash, but of the whole machine: pending writes are lost from some point on, one may be torn, and connections are not reset.
    PowerLoss {
        /// The master.
        master: u8,
    },
    /// Every master loses power at once.
    PowerLossAll {},
    /// The process is stopped and continued later.
    Pause {
        /// The master.
        master: u8,
    },
    /// A crash. When the master restarts, its directory is empty and has another storage id.
    Wipe {
        /// The master.
        master: u8,
    },
    /// The next sync fails, so the node must stop. It restarts from the durable data, or never.
    SyncError {
        /// The master.
        master: u8,
        /// Whether it restarts.
        restart: bool,
    },
    /// Each sync takes this long.
    SlowDisk {
        /// The master.
        master: u8,
        /// The time in milliseconds.
        sync_ms: u64,
    },
    /// The masters are divided into two sides that cannot reach each other.
    Cut {
        /// One side.
        side: Vec<u8>,
    },
    /// Messages from one side to the other masters are lost, but not those in the other direction.
    CutOneWay {
        /// The side whose messages are lost.
        side: Vec<u8>,
    },
    /// Each master reaches only its two neighbors on a ring.
    Ring {},
    /// The master that leads when the fault begins is cut off from the other masters, but not from clients.
    IsolateLeader {
        /// Only its messages to the others are lost.
        one_way: bool,
        /// Only the others' messages to it are lost.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        deaf: bool,
    },
    /// The masters are divided and reunited repeatedly.
    Flap {
        /// One side.
        side: Vec<u8>,
        /// The period in milliseconds.
        period_ms: u64,
    },
    /// An executor and the masters cannot reach each other.
    CutExecutor {
        /// The executor.
        executor: u8,
    },
    /// Clients can reach only one master.
    CutClients {
        /// The master that they reach.
        master: u8,
    },
    /// More messages are delayed.
    Delay {
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay in milliseconds.
        most_ms: u64,
    },
    /// More messages are lost.
    Loss {
        /// The chance in parts per million.
        ppm: u64,
    },
    /// The wall clock of a master jumps, and jumps back at the end.
    WallStep {
        /// The master.
        master: u8,
        /// The distance in milliseconds.
        by_ms: i64,
    },
    /// The agent is killed, and its guards kill its processes.
    AgentCrash {
        /// The executor.
        executor: u8,
    },
    /// The agent is stopped (`SIGSTOP`), while its guards and processes continue.
    AgentPause {
        /// The executor.
        executor: u8,
    },
    /// The agent is asked to end, and is restarted afterwards.
    AgentShutdown {
        /// The executor.
        executor: u8,
    },
    /// The whole machine is frozen: agent, guards and processes.
    MachineFreeze {
        /// The executor.
        executor: u8,
    },
    /// More messages are duplicated.
    Duplicate {
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay of the duplicate, in milliseconds.
        most_ms: u64,
    },
    /// More messages are overtaken by later ones.
    Reorder {
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay in milliseconds.
        most_ms: u64,
    },
    /// One master is cut off from the other masters, but not from clients.
    Isolate {
        /// The master.
        master: u8,
        /// The direction.
        way: Way,
    },
    /// Each master receives messages from a majority, and no two from the same one.
    RingMajorities {},
    /// Two halves that are connected only through one master.
    Bridge {
        /// The master.
        master: u8,
    },
    /// Messages on these links are held back until the fault ends, and then delivered.
    Clog {
        /// The sending masters.
        from: Vec<u8>,
        /// The receiving masters.
        to: Vec<u8>,
    },
    /// The messages of masters are held back one master after the other, and released one after the other in another order.
    SwizzleClog {
        /// The order in which this begins.
        order: Vec<u8>,
        /// The order in which it ends.
        back: Vec<u8>,
        /// The time between two masters, in milliseconds.
        step_ms: u64,
    },
    /// One link is slow in one direction.
    SlowLink {
        /// The sending master.
        from: u8,
        /// The receiving master.
        to: u8,
        /// The delay in milliseconds.
        by_ms: u64,
    },
    /// Messages of one kind from these masters to others are lost.
    Filter {
        /// The sending masters.
        from: Vec<u8>,
        /// The receiving masters; all, if there are none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        to: Vec<u8>,
        /// The kind of messages.
        what: MessageKind,
    },
    /// Messages of one kind from these masters to others are delayed, and overtaken by later ones.
    LateKind {
        /// The sending masters.
        from: Vec<u8>,
        /// The kind of messages.
        what: MessageKind,
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay in milliseconds.
        most_ms: u64,
    },
    /// A crash, after which the master runs a program with this feature level. Skipped in situations in which no operator would do that.
    NewProgram {
        /// The master.
        master: u8,
        /// The highest level that the program knows.
        level: u32,
    },
    /// All masters are killed at once.
    CrashAll {},
    /// The process is killed repeatedly, each time shortly after its start.
    RestartLoop {
        /// The master.
        master: u8,
        /// How often.
        times: u32,
        /// How long it runs each time, in milliseconds.
        up_ms: u64,
    },
    /// All connections between a master and the other masters are reset. They are restored where no link is cut.
    ResetPeers {
        /// The master.
        master: u8,
    },
    /// Each step of a master takes long, and new inputs wait meanwhile.
    SlowProcessor {
        /// The master.
        master: u8,
        /// The time of a step in microseconds.
        step_us: u64,
    },
    /// The machine of a master is suspended: its process, its disk and its monotonic clock stop.
    Suspend {
        /// The master.
        master: u8,
    },
    /// The directory is copied when the fault begins. When it ends, the machine loses power and restarts from the copy.
    Restore {
        /// The master.
        master: u8,
    },
    /// The disk reports syncs as done without making data durable. After a power loss before the end of the fault, those writes are lost.
    LyingSync {
        /// The master.
        master: u8,
    },
    /// The disk cannot be read: a start fails, and no snapshot can be sent or loaded.
    ReadError {
        /// The master.
        master: u8,
    },
    /// A bit of the stored data flips.
    Rot {
        /// The master.
        master: u8,
        /// Whether it is in the snapshot rather than in the log.
        snapshot: bool,
    },
    /// All stored data of a master is checked in the background, and the master is told about damage.
    Scrub {
        /// The master.
        master: u8,
    },
    /// A write goes to another place of the log: the data at both places is then wrong.
    Misdirect {
        /// The master.
        master: u8,
    },
    /// The disk is full: the next write fails, and so does each start.
    FullDisk {
        /// The master.
        master: u8,
    },
    /// The disk hangs: it completes nothing before the end of the fault.
    StallDisk {
        /// The master.
        master: u8,
    },
    /// One sync is for two writes, wherever another one waits: both are done at once.
    JoinedSyncs {
        /// Which.
        master: u8,
    },
    /// The wall clock of a master is moved forward and back repeatedly.
    WallResync {
        /// The master.
        master: u8,
        /// The distance in milliseconds.
        by_ms: i64,
        /// The period in milliseconds.
        period_ms: u64,
    },
    /// The monotonic clock of a master has another drift, within the allowed range.
    MasterDrift {
        /// The master.
        master: u8,
        /// The drift in parts per billion.
        ppb: i64,
    },
    /// The monotonic clock of an executor has another drift, within the allowed range.
    ExecutorDrift {
        /// The executor.
        executor: u8,
        /// The drift in parts per billion.
        ppb: i64,
    },
    /// The wall clock of an executor jumps, and jumps back at the end.
    ExecutorWallStep {
        /// The executor.
        executor: u8,
        /// The distance in milliseconds.
        by_ms: i64,
    },
    /// An executor and the masters can communicate in only one direction.
    CutExecutorOneWay {
        /// The executor.
        executor: u8,
        /// Messages to it are lost; otherwise, messages from it.
        deaf: bool,
    },
    /// An executor and some masters cannot reach each other.
    CutExecutorFrom {
        /// The executor.
        executor: u8,
        /// These masters.
        masters: Vec<u8>,
    },
    /// An executor is cut off from the masters and reconnected repeatedly.
    FlapExecutor {
        /// The executor.
        executor: u8,
        /// The period in milliseconds.
        period_ms: u64,
    },
    /// Only the heartbeats of an executor are lost.
    HeartbeatLoss {
        /// The executor.
        executor: u8,
        /// The chance in parts per million.
        ppm: u64,
    },
    /// Heartbeats of an executor, with their reports, are duplicated.
    RepeatReports {
        /// The executor.
        executor: u8,
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay of the duplicate, in milliseconds.
        most_ms: u64,
    },
    /// Heartbeats of an executor, with their reports, are delayed.
    LateReports {
        /// The executor.
        executor: u8,
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay in milliseconds.
        most_ms: u64,
    },
    /// Calls and desired sets arrive late at an executor, and are overtaken by later ones; so are its answers.
    LateOrders {
        /// The executor.
        executor: u8,
        /// The chance in parts per million.
        ppm: u64,
        /// The longest delay in milliseconds.
        most_ms: u64,
    },
    /// The heartbeats of an executor are held back until the leader proposes the end of its lease, and arrive just then.
    LastWord {
        /// The executor.
        executor: u8,
    },
    /// An agent, or its whole machine, is frozen until the cluster has declared the executor lost, and then continues.
    Zombie {
        /// The executor.
        executor: u8,
        /// Whether the whole machine is frozen.
        machine: bool,
    },
    /// An agent is killed and restarted repeatedly.
    AgentFlap {
        /// The executor.
        executor: u8,
        /// The period in milliseconds.
        period_ms: u64,
    },
    /// Processes take longer to end when asked to, and as long as allowed when killed.
    SlowDrain {
        /// The executor.
        executor: u8,
        /// The additional time in milliseconds.
        by_ms: u64,
    },
    /// An executor cannot start any process, for instance because its disk is full or it lacks memory.
    Unable {
        /// The executor.
        executor: u8,
    },
    /// A client and the masters can communicate in only one direction.
    CutClientOneWay {
        /// The client.
        client: u8,
        /// Messages to it are lost; otherwise, messages from it.
        deaf: bool,
    },
    /// Answers to a client are delayed, possibly beyond its timeout.
    LateAnswers {
        /// The client.
        client: u8,
        /// The delay in milliseconds.
        by_ms: u64,
    },
    /// Requests of a client are sent to two masters at once.
    DoubleRequests {
        /// The client.
        client: u8,
        /// The chance in parts per million.
        ppm: u64,
    },
    /// The connection of a client is reset repeatedly.
    Disconnect {
        /// The client.
        client: u8,
        /// The period in milliseconds.
        period_ms: u64,
    },
    /// A fault point of a master fires: the master takes a rare but permitted branch.
    Point {
        /// The master.
        master: u8,
        /// The name of the point.
        point: String,
        /// It fires once in this many times.
        one_in: u32,
    },
    /// A master computes a wrong hash of its state at each index where states are compared, so that its state seems to differ.
    WrongState {
        /// The master.
        master: u8,
    },
    /// A client stops for a while, so that its session may expire without its knowledge.
    ClientStall {
        /// The client.
        client: u8,
    },
}
