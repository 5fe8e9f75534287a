//! The table of all invariants. `docs/internals/invariants.md` describes each one.

macro_rules! invariants {
    ($($name:ident = $text:literal,)*) => {
        /// A property that every run must have.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the name that is printed says it")]
        #[non_exhaustive]
        pub enum Invariant { $($name,)* }

        impl Invariant {
            /// All invariants.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            pub(super) const fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

invariants! {
    // Consensus, storage and responses.
    OneLeader = "G1 one leader a term",
    OneVote = "G1 one vote a term",
    DirectoryGivenUp = "G1 a directory that was given up is not heard again under its id",
    VoteRemembered = "G1 a restart remembers term and vote",
    VoteDurable = "G1 a vote is durable before it is given",
    LeaderQuorum = "G1 a leader has a quorum of durable votes",
    LeaderVotes = "G1 a leader is one of the voters, or removed just now",
    ChangeKnown = "G1 a change that was answered is on the disks of a majority of the new members",
    ChangeInTurn = "G1 a leader adds a change only when the one before is carried out, and an entry of its term is committed",
    CarriedFirst = "G1 who stands for election has carried out all that it knew to be committed",
    NewestVoters = "G1 who decides has the newest members, or those before",
    AckDurable = "G1 what is acknowledged is durable",
    NoVoteWiped = "G1 a wiped node takes no part in votes",
    MembersFollow = "G1 the members after a change are those before it, and the change",
    FilesKept = "G1 in external mode, a successor finds all that was synced, and nothing is written after it",
    OldFenced = "G1 old masters are fenced after a recovery, and the new cluster is not",
    LogMatching = "G2 log matching",
    StateMachineSafety = "G2 state machine safety",
    LeaderCompleteness = "G2 leader completeness",
    HeirComplete = "G2 who has the newest log of a majority goes on with all that was committed",
    CaughtUp = "G3 who is promoted has most of the log",
    CommitGrows = "G3 commit only grows and is in the log",
    CommitOwnTerm = "G3 commit by count only for the own term",
    AckCounts = "G3 a leader counts only what a follower holds",
    AckOwnTerm = "G3 a leader counts only acknowledgements of its own term",
    CommitDurable = "G3 what is committed is durable on a quorum",
    TermGrows = "G4 terms only grow",
    TermObserved = "G4 a term is taken over or begun",
    RemovedTold = "G5 a master whose directory was given up learns it, and serves nothing",
    RealTime = "G5 an answer is no older than what was answered before it was asked",
    AnswerValue = "G5 an answer is what the committed log says",
    ListTrue = "G5 a list is what the records say",
    AnswerCommitted = "G5 what is answered is committed",
    AppliedOnce = "G5 a request is applied once",
    WrongRefused = "G5 a request that is not valid is refused and never applied",
    ValidTaken = "G5 a request that is valid is not refused as invalid",
    SessionKept = "G5 a request of an open session is not refused as expired",
    SessionOver = "G5 a request of a session that is over is not applied",
    RoomShort = "G5 what takes room is refused while a member has none, and nothing else is",
    FullTrue = "G5 a limit is the reason of a refusal only if it is reached",
    RoomKept = "G5 a leader that knows of a member without room takes nothing into its log that takes room",
    RevisionGrows = "G5 a change raises the revision",
    Linearizable = "G5 keys are linearizable",
    SearchEnds = "G5 the search for an order ends",
    ReuseRefused = "G5 a different change with a used request id is refused",
    LevelKnown = "G6 the feature level rises only when the program of every member knows it",
    LevelWritten = "G6 an entry needs no higher level than the cluster is at",
    HeirWhole = "G6 what goes on holds all that its log held",
    SameState = "G6 equal state at equal index",
    StateJudged = "G6 who differs from a majority takes no part, and nobody else",
    DoubterQuiet = "G6 who takes no part because states differ elects and serves nobody",
    LogBounded = "G6 the log is cut from time to time",
    SnapshotDue = "G6 a snapshot is begun as soon as it is due",
    LogReleased = "G6 what a snapshot covers leaves the log as soon as it is durable",
    DamageFound = "G6 what is damaged and not written any more is found when it is read",
    DamageMended = "G6 what a running node is told to be damaged is written anew",
    ValuesStored = "G6 the value files of a checkpoint have exactly the versions of its state",
    NeverWaitsForDisk = "G6 a node reads no value file within a step",
    CompactionCovered = "G6 the log is cut only up to a durable snapshot",
    SnapshotAhead = "G6 a snapshot is stored only ahead of what is committed",
    HashTells = "G6 a change of the state changes its hash",
    SnapshotOrder = "G6 the chunks of a snapshot are stored one after the other",
    TapeReplays = "G6 a tape replays to the same outputs, keeps its limit, and is complete without one",
    PromisesRebuilt = "G6 a rebuilt log keeps the votes and acknowledgements of the damaged one",
    ValuesPurged = "G6 no value file keeps a compacted value after a defragmentation",
    LogHeld = "G7 a leader keeps what a follower that answers lacks, as long as its log is within its bound",
    SnapshotNotOvertaken = "G7 a snapshot that is being sent is there until it is sent",
    SnapshotThrottled = "G7 snapshots leave no faster than they may",
    UncommittedBounded = "G7 a leader takes no more than it may have uncommitted",
    InflightBounded = "G7 a leader has no more on its way to a follower than it may",
    AppendRepeated = "G7 what a follower lacks is sent until it says that it has it",
    SentOnce = "G7 what is on its way is not sent again before its time",
    RefusedHeard = "G7 who had no room for a chunk of a snapshot waits for it no more",
    BooksKept = "G7 the counters and queues of a node hold nothing for what has ended",
    AllReleased = "G7 a master holds nothing for clients that have gone",
    LeaderKnown = "G8 who hears its leader knows it",
    ForwardedOnce = "G8 a request is forwarded at most once",

    // Elections, snapshots and membership changes.
    FirstEntry = "R6 a leader begins its term with an entry of it",
    PreVoteQuiet = "R8 who hears a leader grants no pre-vote",
    StepsDown = "R8 a leader that no majority answers steps down",
    VoteRepeated = "R10 a vote that is asked for again is given again",
    VotesElect = "R11 a candidate leads as soon as a majority has voted for it",
    HandedWhole = "R12 a leader hands over only to who holds all of its log",
    HandsOverStill = "R12 a leader that hands over takes nothing",
    HandsOverSoon = "R12 a leader that hands over goes on after an election timeout",
    HandedStands = "R12 who is told by its leader to lead stands",
    AvoidedStands = "R13 who is not to lead stands only when nobody has led for long",
    HandsOverClose = "R13 who hands over to a preferred voter has sent it all of the log",
    HandsOverToPart = "R13 nobody hands over to who is known to take no part",
    HandsOverRarely = "R13 who hands over to a preferred voter again and again does so less and less often",
    FlappingWaits = "R13 who was elected several times within a short while lets others stand first",
    ChunkWanted = "R14 what is sent of a snapshot is what its follower wants",
    ChunkPaused = "R14 a chunk of a snapshot is read again for an answer, or after a pause",
    PodsFollowed = "R15 the members follow the replicas, and a pod ends only after its removal",
    AddedAsAsked = "R15 a member that was added as a learner votes only after its promotion",

    // Liveness, leases, and the election library.
    ActsAlone = "L1 a member acts only within a lease that was confirmed, and beside no other",
    Deposed = "L2 no confirmed answer from a deposed leader",
    LeaseTrue = "L2 a leader answers on its own only while a majority has promised to elect nobody else",
    PromiseKept = "L2 a voter keeps its promise to elect nobody else",
    ReignFenced = "L2 a guarded write is applied only in its reign, whose token no other has",
    LeaderKeyKept = "L3 the leader's key is made where none is, and deposed or revoked only as it was read",
    CallbacksInOrder = "L4 work is told to stop in time, and has stopped before its key is given up",
    LeaderNamed = "L5 a member names the leader that it last read, and itself only while it acts",
    ChangeHealthy = "L6 a leader adds a change only if a majority of the members after it has answered lately",
    ResetStands = "L6 who loses the connection to its leader stands soon",
    StandsSoon = "L6 a voter that hears no leader stands for election soon",
    DoneInTime = "L6 a leader proposes what is due soon after its time",
    Useful = "L6 a leader does not repeat proposals that change nothing",
    StallGivesUp = "L6 a leader whose disk hangs steps down",
    SomebodyLeads = "L6 a member campaigns when it can, and a leader renews until it has a reason to stop",
    GreetsFirst = "L7 a node that comes up speaks only when a majority has greeted it",
    WatcherWakes = "L7 a member reads again after an event, a doubt, a lost answer and a third of a lease",
    ReignsCalm = "L8 a member rests between its reigns, and has few in a row",
    NothingLost = "L9 no task, lock or reign is lost while the masters and their etcd have majorities",
    HangPassed = "L10 a hung member of an etcd costs less than a second",
    ReadHangPassed = "L11 a leader whose read hangs is replaced within two election timeouts",
    DirectoryHealed = "L12 a damaged directory heals at its start while the other masters are well",
    SlowButSteady = "L13 slow disks and links cost no leader and no lease",

    // Jobs, tasks and executors.
    OneAttemptRuns = "ES2 at most one attempt of a task runs",
    OldEndsFirst = "ES2 an attempt starts only when the older ones of its task have ended",
    RefusalTrue = "ES2 a task moves on a refusal only if its executor refused for good",
    IdFree = "ES2 no task of a job runs beside one of an earlier job with its id",
    CallCurrent = "ES3 a call leaves only for what the task is given to",
    CallOfOther = "ES3 a call to another registration is refused",
    StaleCall = "ES3 a call of an older term is refused",
    ResultTrue = "ES3 a task ends as its own attempt did",
    EngineFenced = "ES3 only the attempt that holds a task changes something, and in order",
    TaskEdges = "ES4 a task moves only along its edges",
    TerminalStays = "ES5 terminal states stay",
    JobForward = "ES6 a job moves only forward",
    JobKept = "ES7 an accepted job is kept until it is deleted",
    CancelKept = "ES8 a canceled job only ends",
    CancelWaits = "ES8 a cancel waits for what runs, until its time is over",
    CancelForced = "ES8 a cancel is forced soon after its time is over",
    GraceKept = "ES8 a task that is asked to end gets its time for that",
    DeleteTaken = "ES9 a delete is refused only of what is not there or has not ended",
    DeleteTerminal = "ES9 only ended jobs are deleted",
    OneCreate = "ES10 one of two creates succeeds",
    ExecutorFresh = "ES11 executor ids are never used again",
    Replaced = "ES11 a registration ends the one that it says has ended, and no other",
    Removing = "ES11 nothing is given to an executor that is to leave",
    Drained = "ES11 what an operator wants of an executor holds until he says otherwise, also when it comes back",
    DrainKind = "ES11 a drained executor gives up one task of a service at a time, until its time is over",
    DrainCareful = "ES11 a drained executor gives up a task when the others have been healthy for long enough",
    Unable = "ES12 what an executor cannot do is no failure of its task, and it gets nothing for a while",
    LeaseStaysLost = "ES12 a keep-alive is refused once the end of its lease is proposed",
    LeavesIdle = "ES12 an agent leaves the cluster only when its work has ended",
    BeatsOn = "ES12 an executor sends its heartbeats in time",
    OwnLease = "ES12 an agent past its deadline gives its work up",
    GuardFed = "ES12 a guard kills only what has no lease",
    DeadlineKept = "ES12 nothing runs past its executor's deadline",
    DeathLast = "ES12 an executor is declared dead after its work has ended",
    SetBounded = "ES13 a set brings no more specifications than it may",
    StartedOnce = "ES13 an attempt starts at most once",
    OlderSet = "ES13 a set that is older than one before it changes nothing",
    OldCall = "ES13 a call starts nothing that a newer set no longer names",
    Undesired = "ES13 what is not desired is ended",
    SlotsKept = "ES14 an executor runs no more than it has slots for",
    Fits = "ES14 a task runs only where its labels, resources and neighbours allow",
    ResourceKept = "ES15 a resource goes when its owner does and not before, and its record after its data",
    ResourceData = "ES15 a resource has the files that were written to it, and no others",
    GarbageDeleted = "ES15 the data of deleted jobs leaves the machines and the bucket",
    GivenBack = "ES16 a task that one executor gave back twice waits",
    Backoff = "ES17 a failed task waits its backoff",
    WaitsNoLonger = "ES17 a task waits no longer than it has to before it runs again",
    Tries = "ES17 a task fails for good with its last try",
    PlaceKept = "ES17 a failed task of a service keeps its place through its backoff",
    OutputTrue = "ES18 the output that is read is what the attempt has printed",
    RunsAsSent = "ES19 a process is started with what its user has sent for its version",
    PortsApart = "ES20 no two processes on a machine have the same port",
    Published = "ES20 the published keys are those of the tasks that serve",
    StopDelayed = "ES20 a task that has served goes on for its stop delay",
    Restarted = "ES21 a restart replaces every attempt from before it",
    TimeLimited = "ES22 jobs and attempts end when their time is over, and not before",
    Covered = "ES23 a system job has a task for each executor that matches, and waits for no other",
    RightMachine = "ES23 a process starts only on a machine that suits it and has its resources free",
    Liveness = "EL every accepted job ends and all replicas agree once faults stop",
    StopObeyed = "EL5 what is to stop is stopped",

    // Placement.
    QuotaKept = "P1 no task is placed beyond the quota of its project",
    PlacedSoon = "P2 no task waits that is due and fits somewhere",
    PriorityKept = "P3 no task takes the room that a waiting one of a higher priority fits into",
    Preferred = "P4 a preference and a spread are followed where there is room",
    PreemptsFairly = "P5 a task is preempted only if its project allows it, and a higher one needs its room",
    PreemptsSoon = "P5 no task keeps waiting for which preemption would make room",
    ClaimKept = "P5 the room of preempted tasks goes to the task that has claimed it",

    // Rolling updates.
    RollsGently = "C1 a change takes away no more tasks than it may",
    RollsOn = "C2 a change goes on until no other version runs",
    GoesBack = "C3 a change that fails goes back to the last good version, or halts",
    FirstJudged = "C3 the first version of a service is judged like later ones",
    Healthy = "C4 a task is online only after a passed check, and ends after failed ones",
    PausedRests = "C5 what is paused or scaled away is asked to stop, and does not start",

    // Dependencies and schedules.
    AfterKept = "A1 a job begins when those before it are reached, and not sooner",
    FamilyKept = "A2 a job ends after its children, as they did, and is deleted with them",
    RunOnce = "A3 a schedule starts each run that is due once, by its rules",

    // Job definitions.
    ReadsBack = "J1 a job is read back as it was last applied",
    NothingDropped = "J2 a request of quorate.v1 drops nothing that it cannot say",
    LabelAbsent = "J3 no task runs on an executor with a label that it must lack",
    TailExact = "J4 an attempt starts with the tail of its version",
    TailKnown = "J5 a job with a tail runs only on executors that read tails",
    ZeroRests = "J6 a service without tasks runs nothing, and does not end by itself",
    LevelLeft = "J7 below feature level 10 the state has nothing of that level",
    StaysUp = "J8 a service lacks no more healthy processes than its user allows",
    RoomFirst = "J9 a service gets its processes back before waiting work starts",
    RunsOn = "J10 a process outlives the masters and its executor's upgrade as promised",
    LossListed = "J11 a machine is listed as lost from the end of its last lease until it is back",

    // Timestamps and ids.
    TimestampOnce = "T1 no timestamp is given twice",
    TimestampOrder = "T2 a timestamp is higher than all that were given before it was asked for",
    TimestampBound = "T3 a timestamp is below the bound that the log has",
    IdOnce = "T8 no id is given twice",

    // Segments.
    SegmentFull = "S1 a segment gets no more rows than fit into it",
    SegmentClosed = "S3 no row comes to a segment that is being flushed",
    SegmentOrder = "S5 the state of a segment only goes forward",
    StatisticsSeal = "S8 statistics seal the growing segments that are too large, and no others",
    RowsKept = "S9 a segment counts the rows that its writer has reported, and is not deleted with any",
    RowStored = "S10 every acknowledged row is stored exactly once",
    ReadWhole = "S11 a read sees each row once that was acknowledged before it, or waits",
    FileKept = "S12 no file is called garbage while it is needed",
    LoadedFirst = "S13 a segment is loaded elsewhere before it is released",
    MemoryKept = "S14 segments stay within the memory of a query node, and the nodes of a tenant",

    // Ticks, feeds and the shared configuration.
    TickTrue = "K2 the proxies' tick passes no proxy that holds its lease, and no row comes behind it",
    TickDue = "K3 each barrier puts out exactly the ticks that are due, and they only grow",
    TickTaken = "K4 a tick is refused if it goes back, is ahead of time or has no sender, and nobody is admitted behind a barrier",
    DefinitionTold = "D2 a definition and its message are one entry",
    FeedWhole = "D2 a reader gets each message of a feed once, in order",
    DefinitionOrder = "D3 no definition comes behind a later one, or behind the proxies' tick",
    Configured = "F2 reads and watches of the configuration show what was asked for",

    // The etcd API.
    KeysAnswer = "V1 every answer of etcd's API is that of a plain model",
    KeysCounted = "V2 revisions and compactions count as they do in etcd",
    KeyLeaseKept = "V3 a lease of keys ends once and for all, and not before its time",
    Fenced = "V4 no holder of a lock writes after a later one",
    OwnWrites = "V5 a local read has all that its master has answered before",
    LockHeld = "V6 a lock is given to the oldest contender, whose key then stays",
    LockPasses = "V7 a lock passes over those who have given up",
    LockedWork = "V8 work under a lock runs only while its key exists",
    ImportWhole = "V9 an import has the keys and leases of its source, up to the cut-over",
    BackupWhole = "V9 a backup can be read, and has the committed keys of a revision that is not older than its call",
    UnproposedTrue = "V10 a transaction that is said to be unproposed is not committed",
    HistoryKept = "V11 a leader compacts no history that the setting keeps",
    WatchOrdered = "W1 events come in the order of their revisions",
    WatchUnique = "W2 no event comes twice, or from before the start of its watch",
    WatchReliable = "W3 no event is left out",
    WatchAtomic = "W4 the events of a revision come together",
    WatchResumable = "W5 a watch goes on at any master that has its revision",
    WatchBookmarkable = "W6 progress is neither ahead of events nor behind them",
    WatchPrevKv = "W7 an event has the previous value if that is asked for",
    WatchIsCreate = "W8 an event has the type, revisions and value of its change",
    WatchFilter = "W9 a watch gets only the keys and types that it asks for",

    // Users and TLS.
    RightNeeded = "U1 nothing is changed, read or watched without the right to it",
    RightHonoured = "U2 nobody is denied who has the right",
    SessionOwned = "U3 a session serves only its user, while that is logged in",
    LoginTrue = "U4 a call is let in only by a present password, or a token for it that has not ended",
    CertificateChecked = "U5 TLS lets nobody in whose certificate is bad",
    CertificateTaken = "U6 a good certificate is taken, also while the files change",

    // Migrations.
    OneWriter = "DS1 no two workers run subtasks of one source at once",
    TargetWhole = "DS1 a target has every line once, in order",
    BoundOnce = "DS2 a bound is there on both sides, under a new epoch",
    BoundFits = "DS3 a source is bound to a worker that is online, and tied to no other",
    BoundKept = "DS5 a bound ends when its worker has stopped, and not before",
    WorkerKept = "DS6 a worker is online until it leaves or its lease ends",
    WorkerFenced = "DS10 a worker runs nothing a second after its lease has ended",
    LoadPinned = "DS11 a load stays with the worker that has its dump",
    BoundPreferred = "DS12 a source goes to the worker that was named, that relays it, or that had it last",
    SourcesWhole = "DS13 a change of sources is whole or nothing, and leaves nothing behind",
    SkipOrdered = "DS14 a worker skips only what an order names, and once",
    OrderKept = "DS15 one pause takes one order, which stays and reaches its worker",
    SkipAlone = "DS16 a skip changes no other subtask",
    DatabaseFree = "DS17 a load into a database is tied to no worker",
    BoundSoon = "DL1 no source is unbound while a worker that fits is idle",
    WorkerObeys = "DL3 a worker runs what it was last told, and what has failed after its pause",
    StageFollows = "DL3 a stage changes as it was asked or reported, and not otherwise",

    // The black-box models. They also check some of the invariants above.
    LeaderKept = "M1 a leader is replaced only for a cause",
    LeaderElected = "M1 a healthy quorum soon has a leader",
    LeaseRenewed = "M2 a healthy executor keeps its lease",
    ExpiryJustified = "M2 an executor is declared lost only after its lease and the grace period",
    ExpiryPrompt = "M2 a silent executor is declared lost in time",
    StopJustified = "M3 a process is stopped only for a cause",
    StopPrompt = "M3 a process that must stop is stopped in time",
    StatusPrompt = "M3 the status of a task follows its process in time",
    MoveJustified = "M3 a task leaves a healthy executor only for a cause",
    StartPrompt = "M3 a task that can start is started in time",
    OutcomeJustified = "M3 a job ends only for a cause",
    OutcomePrompt = "M3 a job ends and is deleted in time",
    RollbackJustified = "M3 an update fails or succeeds only for a cause",
    RolloutPrompt = "M3 an update makes progress or fails in time",
    SealJustified = "M4 a segment is sealed when it is full, and otherwise only for a cause",
    ReplicaKept = "M4 a replica is released only for a cause",
    ReplicaPlaced = "M4 a segment gets its replicas in time",
    ChannelKept = "M4 a channel changes its writer only for a cause",
    ChannelOwned = "M4 a channel gets a writer in time",
    RequestAnswered = "M5 healthy masters answer every request in time",
    RequestEffective = "M5 an accepted request has its effect",
    RejectionJustified = "M5 a request is rejected only for a cause",
    SummaryTrue = "M5 lists and totals agree with the records",
    ExplanationTrue = "M5 the history, the reasons to wait and the warnings of a job agree with its tasks",
    AdmissionTrue = "M5 a node joins only with a valid token, and renews only with its own key",
    RotationInStep = "M5 a CA rotation takes each step exactly when all nodes have taken the one before",
    VersionJustified = "M3 a service gets a new version exactly when its tasks have to be replaced",
    CanariesKept = "M3 a new version runs only on its canaries until it is promoted, when they are healthy",
    RetryComplete = "M3 a retry opens all failed and canceled tasks and steps",
    ResultKept = "M3 a task does not run again if its executor has returned with the result, or if its job forbids that",
    ServesOn = "M3 the end of a fault, or a shutdown, stops a serving task only when it is replaced",
    VolumeKept = "M3 a task returns to its volumes, whose data is deleted only on request",
    VolumePrompt = "M3 a volume is deleted or abandoned in time",
    ReadinessTrue = "M3 the status of a task follows its readiness checks",

    // The contract between the core and its driver.
    Answered = "D4 a request is answered within its time",
    ApplicationHolds = "H1 the invariants of the application's workload hold",
    ApplicationDeterministic = "H2 the application is deterministic",
    ApplicationHandles = "H3 the application handles every request and event",
    Tables = "D1 rebuild(records) == tables",
    Storm = "no message storm",
    DiskContract = "contract: writes follow on each other",
    Contract = "contract: what comes out fits what went in",
    Stopped = "a node stops only when its disk failed",
    Panic = "no panic",
}

impl Invariant {
    /// The name in reports: the code of the invariant, and what it says.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.text()
    }

    /// The name for files and groups. Failures with the same signature are considered the same bug.
    #[must_use]
    pub fn signature(self) -> String {
        signature(self.name())
    }

    /// Whether it is about code that only the stack level runs.
    pub(crate) const fn is_of_the_stack(self) -> bool {
        matches!(
            self,
            Self::DamageFound
                | Self::OwnWrites
                | Self::LockHeld
                | Self::LockPasses
                | Self::LoginTrue
                | Self::FilesKept
                | Self::AllReleased
                | Self::OutputTrue
                | Self::ResourceData
                | Self::GarbageDeleted
                | Self::LockedWork
                | Self::ImportWhole
                | Self::PodsFollowed
                | Self::AddedAsAsked
                | Self::TapeReplays
                | Self::BackupWhole
                | Self::CertificateChecked
                | Self::CertificateTaken
                | Self::NothingLost
                | Self::HangPassed
                | Self::DirectoryHealed
                | Self::PromisesRebuilt
                | Self::ValuesPurged
        )
    }

    /// Whether the ledger also counts the checks that it passes.
    pub(crate) const fn counts_its_checks(self) -> bool {
        !matches!(self, Self::Panic | Self::Storm)
    }
}

/// The signature of an invariant with this name.
#[must_use]
pub fn signature(rule: &str) -> String {
    let words = rule.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect::<Vec<_>>().join("-")
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvariantViolation {
    /// The violated invariant.
    pub rule: Invariant,
    /// What was violated, with the entities and both values.
    pub message: String,
    /// The true time, in nanoseconds.
    pub time: u64,
    /// How many steps masters and agents had made.
    pub step: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_two_invariants_have_the_same_signature() {
        let signatures = BTreeSet::from_iter(Invariant::ALL.iter().map(|invariant| invariant.signature()));
        assert_eq!(signatures.len(), Invariant::ALL.len());
    }
}
