//! Rules that must hold after every step. An oracle checks what is really on disks, in messages, in the committed log, and
//! what really runs, not what a master believes. `docs/internals/invariants.md` describes each rule.
//!
//! [`Rule`] is released, so a new rule is a line of [`AddedRule`], and a call of [`Ledger::hold_added`].

mod added_rules;
mod admission;
pub mod agent_rules;
pub mod answers;
pub(crate) mod availability;
mod barriers;
mod compat;
pub mod contact;
pub mod declared;
pub(crate) mod definitions;
mod delays;
pub(crate) mod directories;
pub mod disk_space;
pub mod duties;
pub mod feeds;
mod fleet;
mod flow;
pub(crate) mod health;
mod job_retention;
pub mod jobs;
pub mod keys;
pub mod launches;
pub mod limit_refusals;
pub mod linearizability;
mod listings;
pub mod log;
mod members;
pub mod pages;
pub mod processes;
pub mod promises;
pub mod quorum;
pub mod raft;
pub(crate) mod reading;
pub mod reference;
pub mod register;
pub mod reservations;
pub(crate) mod results;
pub mod retained_log;
pub mod rights;
mod segments;
pub mod sources;
mod stamps;
pub mod timestamps;
mod unrepeated;
pub(crate) mod watches;

pub use added_rules::{AddedRule, FullRule, FullViolation};
pub use agent_rules::AgentRules;
pub use answers::Answers;
pub use contact::Contact;
pub use duties::Duties;
pub use jobs::Jobs;
pub use log::Logs;
pub use processes::ProcessRules;
pub use promises::Promises;
pub use raft::Consensus;
pub use reference::Reference;
pub use register::Register;
pub use retained_log::RetainedLog;
pub use timestamps::Timestamps;

use crate::{metrics::situation::Situation, plan::Plan};
use std::collections::BTreeMap;
use watches::Watchers;

macro_rules! rules {
    ($($name:ident = $text:literal,)*) => {
        /// The rules.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the name that is printed says it")]
        pub enum Rule { $($name,)* }

        impl Rule {
            /// All rules.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// The name in reports: the code of the rule, and what it says.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

rules! {
    OneLeader = "G1 one leader a term",
    OneVote = "G1 one vote a term",
    DirectoryGivenUp = "G1 a directory that was given up is not heard again under its id",
    VoteRemembered = "G1 a restart remembers term and vote",
    VoteDurable = "G1 a vote is durable before it is given",
    LeaderQuorum = "G1 a leader has a quorum of durable votes",
    CaughtUp = "G3 who is promoted has most of the log",
    HandedWhole = "R12 a leader hands over only to who holds all of its log",
    HandsOverStill = "R12 a leader that hands over takes nothing",
    HandsOverSoon = "R12 a leader that hands over goes on after an election timeout",
    HandedStands = "R12 who is told by its leader to lead stands",
    AvoidedStands = "R13 who is not to lead stands only when nobody has led for long",
    HandsOverClose = "R13 who hands over to a preferred voter has sent it all of the log",
    HandsOverToPart = "R13 nobody hands over to who is known to take no part",
    HandsOverRarely = "R13 who hands over to a preferred voter again and again does so less and less often",
    FlappingWaits = "R13 who was elected several times within a short while lets others stand first",
    LeaderVotes = "G1 a leader is one of the voters, or removed just now",
    LevelKnown = "G6 the feature level rises only when the program of every member knows it",
    LevelWritten = "G6 an entry needs no higher level than the cluster is at",
    ChangeKnown = "G1 a change that was answered is on the disks of a majority of the new members",
    ChangeHealthy = "L6 a leader adds a change only if a majority of the members after it has answered lately",
    ChangeInTurn = "G1 a leader adds a change only when the one before is carried out, and an entry of its term is committed",
    RemovedTold = "G5 a master whose directory was given up learns it, and serves nothing",
    CarriedFirst = "G1 who stands for election has carried out all that it knew to be committed",
    NewestVoters = "G1 who decides has the newest members, or those before",
    AckDurable = "G1 what is acknowledged is durable",
    NoVoteWiped = "G1 a wiped node takes no part in votes",
    LogMatching = "G2 log matching",
    StateMachineSafety = "G2 state machine safety",
    LeaderCompleteness = "G2 leader completeness",
    CommitGrows = "G3 commit only grows and is in the log",
    CommitOwnTerm = "G3 commit by count only for the own term",
    AckCounts = "G3 a leader counts only what a follower holds",
    AckOwnTerm = "G3 a leader counts only acknowledgements of its own term",
    CommitDurable = "G3 what is committed is durable on a quorum",
    TermGrows = "G4 terms only grow",
    TermObserved = "G4 a term is taken over or begun",
    MembersFollow = "G1 the members after a change are those before it, and the change",
    FirstEntry = "R6 a leader begins its term with an entry of it",
    PreVoteQuiet = "R8 who hears a leader grants no pre-vote",
    StepsDown = "R8 a leader that no majority answers steps down",
    VoteRepeated = "R10 a vote that is asked for again is given again",
    VotesElect = "R11 a candidate leads as soon as a majority has voted for it",
    ResetStands = "L6 who loses the connection to its leader stands soon",
    StandsSoon = "L6 a voter that hears no leader stands for election soon",
    DoneInTime = "L6 a leader proposes what is due soon after its time",
    Useful = "L6 a leader does not repeat proposals that change nothing",
    StallGivesUp = "L6 a leader whose disk hangs steps down",
    GreetsFirst = "L7 a node that comes up speaks only when a majority has greeted it",
    Answered = "D4 a request is answered within its time",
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
    HeirWhole = "G6 what goes on holds all that its log held",
    HeirComplete = "G2 who has the newest log of a majority goes on with all that was committed",
    SameState = "G6 equal state at equal index",
    StateJudged = "G6 who differs from a majority takes no part, and nobody else",
    DoubterQuiet = "G6 who takes no part because states differ elects and serves nobody",
    LogBounded = "G6 the log is cut from time to time",
    SnapshotDue = "G6 a snapshot is begun as soon as it is due",
    LogReleased = "G6 what a snapshot covers leaves the log as soon as it is durable",
    LogHeld = "G7 a leader keeps what a follower that answers lacks, as long as its log is within its bound",
    SnapshotNotOvertaken = "G7 a snapshot that is being sent is there until it is sent",
    SnapshotThrottled = "G7 snapshots leave no faster than they may",
    UncommittedBounded = "G7 a leader takes no more than it may have uncommitted",
    InflightBounded = "G7 a leader has no more on its way to a follower than it may",
    DamageFound = "G6 what is damaged and not written any more is found when it is read",
    DamageMended = "G6 what a running node is told to be damaged is written anew",
    ValuesStored = "G6 the value files of a checkpoint have exactly the versions of its state",
    NeverWaitsForDisk = "G6 a node reads no value file within a step",
    CompactionCovered = "G6 the log is cut only up to a durable snapshot",
    AppendRepeated = "G7 what a follower lacks is sent until it says that it has it",
    SentOnce = "G7 what is on its way is not sent again before its time",
    SnapshotAhead = "G6 a snapshot is stored only ahead of what is committed",
    HashTells = "G6 a change of the state changes its hash",
    RefusedHeard = "G7 who had no room for a chunk of a snapshot waits for it no more",
    SnapshotOrder = "G6 the chunks of a snapshot are stored one after the other",
    LeaderKnown = "G8 who hears its leader knows it",
    ForwardedOnce = "G8 a request is forwarded at most once",
    Deposed = "L2 no confirmed answer from a deposed leader",
    LeaseTrue = "L2 a leader answers on its own only while a majority has promised to elect nobody else",
    PromiseKept = "L2 a voter keeps its promise to elect nobody else",
    OneAttemptRuns = "ES2 at most one attempt of a task runs",
    OldEndsFirst = "ES2 an attempt starts only when the older ones of its task have ended",
    CallCurrent = "ES3 a call leaves only for what the task is given to",
    CallOfOther = "ES3 a call to another registration is refused",
    StaleCall = "ES3 a call of an older term is refused",
    RefusalTrue = "ES2 a task moves on a refusal only if its executor refused for good",
    ResultTrue = "ES3 a task ends as its own attempt did",
    TaskEdges = "ES4 a task moves only along its edges",
    TerminalStays = "ES5 terminal states stay",
    JobForward = "ES6 a job moves only forward",
    JobKept = "ES7 an accepted job is kept until it is deleted",
    CancelKept = "ES8 a canceled job only ends",
    CancelWaits = "ES8 a cancel waits for what runs, until its time is over",
    CancelForced = "ES8 a cancel is forced soon after its time is over",
    DeleteTaken = "ES9 a delete is refused only of what is not there or has not ended",
    DeleteTerminal = "ES9 only ended jobs are deleted",
    OneCreate = "ES10 one of two creates succeeds",
    ExecutorFresh = "ES11 executor ids are never used again",
    Replaced = "ES11 a registration ends the one that it says has ended, and no other",
    GivenBack = "ES16 a task that one executor gave back twice waits",
    Removing = "ES11 nothing is given to an executor that is to leave",
    Drained = "ES11 what an operator wants of an executor holds until he says otherwise, also when it comes back",
    DrainKind = "ES11 a drained executor gives up one task of a service at a time, until its time is over",
    Unable = "ES12 what an executor cannot do is no failure of its task, and it gets nothing for a while",
    LeaseStaysLost = "ES12 a keep-alive is refused once the end of its lease is proposed",
    SetBounded = "ES13 a set brings no more specifications than it may",
    LeavesIdle = "ES12 an agent leaves the cluster only when its work has ended",
    BeatsOn = "ES12 an executor sends its heartbeats in time",
    OwnLease = "ES12 an agent past its deadline gives its work up",
    GuardFed = "ES12 a guard kills only what has no lease",
    DeadlineKept = "ES12 nothing runs past its executor's deadline",
    DeathLast = "ES12 an executor is declared dead after its work has ended",
    StartedOnce = "ES13 an attempt starts at most once",
    OlderSet = "ES13 a set that is older than one before it changes nothing",
    OldCall = "ES13 a call starts nothing that a newer set no longer names",
    Undesired = "ES13 what is not desired is ended",
    StopObeyed = "EL5 what is to stop is stopped",
    SlotsKept = "ES14 an executor runs no more than it has slots for",
    Backoff = "ES17 a failed task waits its backoff",
    WaitsNoLonger = "ES17 a task waits no longer than it has to before it runs again",
    Tries = "ES17 a task fails for good with its last try",
    TimestampOnce = "T1 no timestamp is given twice",
    TimestampOrder = "T2 a timestamp is higher than all that were given before it was asked for",
    TimestampBound = "T3 a timestamp is below the bound that the log has",
    IdOnce = "T8 no id is given twice",
    SegmentFull = "S1 a segment gets no more rows than fit into it",
    SegmentClosed = "S3 no row comes to a segment that is being flushed",
    SegmentOrder = "S5 the state of a segment only goes forward",
    StatisticsSeal = "S8 statistics seal the growing segments that are too large, and no others",
    TickTrue = "K2 the proxies' tick passes no proxy that holds its lease, and no row comes behind it",
    TickDue = "K3 each barrier puts out exactly the ticks that are due, and they only grow",
    TickTaken = "K4 a tick is refused if it goes back, is ahead of time or has no sender, and nobody is admitted behind a barrier",
    DefinitionTold = "D2 a definition and its message are one entry",
    DefinitionOrder = "D3 no definition comes behind a later one, or behind the proxies' tick",
    FeedWhole = "D2 a reader gets each message of a feed once, in order",
    Configured = "F2 reads and watches of the configuration show what was asked for",
    KeysAnswer = "V1 every answer of etcd's API is that of a plain model",
    KeysCounted = "V2 revisions and compactions count as they do in etcd",
    KeyLeaseKept = "V3 a lease of keys ends once and for all, and not before its time",
    Fenced = "V4 no holder of a lock writes after a later one",
    WatchOrdered = "W1 events come in the order of their revisions",
    WatchUnique = "W2 no event comes twice, or from before the start of its watch",
    WatchReliable = "W3 no event is left out",
    WatchAtomic = "W4 the events of a revision come together",
    WatchResumable = "W5 a watch goes on at any master that has its revision",
    WatchBookmarkable = "W6 progress is neither ahead of events nor behind them",
    WatchPrevKv = "W7 an event has the previous value if that is asked for",
    WatchIsCreate = "W8 an event has the type, revisions and value of its change",
    WatchFilter = "W9 a watch gets only the keys and types that it asks for",
    RightNeeded = "U1 nothing is changed, read or watched without the right to it",
    RightHonoured = "U2 nobody is denied who has the right",
    SessionOwned = "U3 a session serves only its user, while that is logged in",
    Fits = "ES14 a task runs only where its labels, resources and neighbours allow",
    QuotaKept = "P1 no task is placed beyond the quota of its project",
    PlacedSoon = "P2 no task waits that is due and fits somewhere",
    PriorityKept = "P3 no task takes the room that a waiting one of a higher priority fits into",
    Preferred = "P4 a preference and a spread are followed where there is room",
    RollsGently = "C1 a change takes away no more tasks than it may",
    RollsOn = "C2 a change goes on until no other version runs",
    GoesBack = "C3 a change that fails goes back to the last good version, or halts",
    Healthy = "C4 a task is online only after a passed check, and ends after failed ones",
    PausedRests = "C5 what is paused or scaled away is asked to stop, and does not start",
    AfterKept = "A1 a job begins when those before it are reached, and not sooner",
    FamilyKept = "A2 a job ends after its children, as they did, and is deleted with them",
    RunOnce = "A3 a schedule starts each run that is due once, by its rules",
    EngineFenced = "ES3 only the attempt that holds a task changes something, and in order",
    ResourceKept = "ES15 a resource goes when its owner does and not before, and its record after its data",
    OneWriter = "DS1 no two workers run subtasks of one source at once",
    TargetWhole = "DS1 a target has every line once, in order",
    WorkerFenced = "DS10 a worker runs nothing a second after its lease has ended",
    WorkerObeys = "DL3 a worker runs what it was last told, and what has failed after its pause",
    BoundOnce = "DS2 a bound is there on both sides, under a new epoch",
    BoundFits = "DS3 a source is bound to a worker that is online, and tied to no other",
    BoundKept = "DS5 a bound ends when its worker has stopped, and not before",
    BoundSoon = "DL1 no source is unbound while a worker that fits is idle",
    BoundPreferred = "DS12 a source goes to the worker that was named, that relays it, or that had it last",
    WorkerKept = "DS6 a worker is online until it leaves or its lease ends",
    LoadPinned = "DS11 a load stays with the worker that has its dump",
    SourcesWhole = "DS13 a change of sources is whole or nothing, and leaves nothing behind",
    StageFollows = "DL3 a stage changes as it was asked or reported, and not otherwise",
    ActsAlone = "L1 a member acts only within a lease that was confirmed, and beside no other",
    ReignFenced = "L2 a guarded write is applied only in its reign, whose token no other has",
    LeaderKeyKept = "L3 the leader's key is made where none is, and deposed or revoked only as it was read",
    CallbacksInOrder = "L4 work is told to stop in time, and has stopped before its key is given up",
    LeaderNamed = "L5 a member names the leader that it last read, and itself only while it acts",
    SomebodyLeads = "L6 a member campaigns when it can, and a leader renews until it has a reason to stop",
    WatcherWakes = "L7 a member reads again after an event, a doubt, a lost answer and a third of a lease",
    ReignsCalm = "L8 a member rests between its reigns, and has few in a row",
    Tables = "D1 rebuild(records) == tables",
    Liveness = "EL every accepted job ends and all replicas agree once faults stop",
    ChunkWanted = "R14 what is sent of a snapshot is what its follower wants",
    ChunkPaused = "R14 a chunk of a snapshot is read again for an answer, or after a pause",
    Storm = "no message storm",
    DiskContract = "contract: writes follow on each other",
    Contract = "contract: what comes out fits what went in",
    Stopped = "a node stops only when its disk failed",
    Panic = "no panic",
    IdFree = "ES2 no task of a job runs beside one of an earlier job with its id",
    DrainCareful = "ES11 a drained executor gives up a task when the others have been healthy for long enough",
    PlaceKept = "ES17 a failed task of a service keeps its place through its backoff",
    FirstJudged = "C3 the first version of a service is judged like later ones",
    RunsAsSent = "ES19 a process is started with what its user has sent for its version",
    GraceKept = "ES8 a task that is asked to end gets its time for that",
    RowsKept = "S9 a segment counts the rows that its writer has reported, and is not deleted with any",
    BooksKept = "G7 the counters and queues of a node hold nothing for what has ended",
    OwnWrites = "V5 a local read has all that its master has answered before",
    LockHeld = "V6 a lock is given to the oldest contender, whose key then stays",
    LockPasses = "V7 a lock passes over those who have given up",
    LoginTrue = "U4 a call is let in only by a present password, or a token for it that has not ended",
    FilesKept = "G1 in external mode, a successor finds all that was synced, and nothing is written after it",
    AllReleased = "G7 a master holds nothing for clients that have gone",
    OutputTrue = "ES18 the output that is read is what the attempt has printed",
    ResourceData = "ES15 a resource has the files that were written to it, and no others",
    GarbageDeleted = "ES15 the data of deleted jobs leaves the machines and the bucket",
    LockedWork = "V8 work under a lock runs only while its key exists",
    ImportWhole = "V9 an import has the keys and leases of its source, up to the cut-over",
    PodsFollowed = "R15 the members follow the replicas, and a pod ends only after its removal",
    AddedAsAsked = "R15 a member that was added as a learner votes only after its promotion",
    TapeReplays = "G6 a tape replays to the same outputs, keeps its limit, and is complete without one",
    BackupWhole = "V9 a backup can be read, and has the committed keys of a revision that is not older than its call",
    PortsApart = "ES20 no two processes on a machine have the same port",
    Published = "ES20 the published keys are those of the tasks that serve",
    StopDelayed = "ES20 a task that has served goes on for its stop delay",
    Restarted = "ES21 a restart replaces every attempt from before it",
    TimeLimited = "ES22 jobs and attempts end when their time is over, and not before",
    Covered = "ES23 a system job has a task for each executor that matches, and waits for no other",
    RightMachine = "ES23 a process starts only on a machine that suits it and has its resources free",
    PreemptsFairly = "P5 a task is preempted only if its project allows it, and a higher one needs its room",
    PreemptsSoon = "P5 no task keeps waiting for which preemption would make room",
    ClaimKept = "P5 the room of preempted tasks goes to the task that has claimed it",
}

impl Rule {
    /// The rules for code that only the stack level runs.
    pub const OF_THE_STACK: [Self; 15] = [
        Self::TapeReplays,
        Self::BackupWhole,
        Self::OwnWrites,
        Self::LockHeld,
        Self::LockPasses,
        Self::LoginTrue,
        Self::FilesKept,
        Self::AllReleased,
        Self::OutputTrue,
        Self::ResourceData,
        Self::GarbageDeleted,
        Self::LockedWork,
        Self::ImportWhole,
        Self::PodsFollowed,
        Self::AddedAsAsked,
    ];

    /// The name for files and groups. Failures with the same signature are considered the same bug.
    #[must_use]
    pub fn signature(self) -> String {
        signature(self.name())
    }
}

/// The signature of a rule with this name.
#[must_use]
pub fn signature(rule: &str) -> String {
    let words = rule.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect::<Vec<_>>().join("-")
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated rule.
    pub rule: Rule,
    /// What was violated, with the entities and both values.
    pub message: String,
    /// The true time, in nanoseconds.
    pub time: u64,
    /// How many steps masters and agents had made.
    pub step: u64,
}

/// The results of the oracles, and how often each was checked.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The first violation. For an added rule it names the closest released one: see [`full_violation`](Self::full_violation).
    pub violation: Option<Violation>,
    /// The true time, in nanoseconds.
    pub time: u64,
    /// How many steps there were.
    pub step: u64,
    counts: Checks,
    added_counts: BTreeMap<AddedRule, u64>,
    /// The rule of the first violation, if it is an added one.
    added_rule: Option<AddedRule>,
    situations: BTreeMap<Situation, u64>,
}

/// How often each rule was checked.
#[derive(Clone, Debug)]
struct Checks([u64; Rule::ALL.len()]);

impl Default for Checks {
    fn default() -> Self {
        Self([0; Rule::ALL.len()])
    }
}

impl Ledger {
    /// Checks a rule. The message is created only if it is violated.
    #[inline]
    pub fn hold(&mut self, rule: Rule, holds: bool, message: impl FnOnce() -> String) -> bool {
        self.counts.0[rule as usize] += 1;
        if !holds {
            self.violated(rule, message);
        }
        holds
    }

    /// Like [`hold`](Self::hold), for a check that is made in every run. It counts only if the rule has something to judge.
    #[inline]
    pub(crate) fn hold_at_stake(
        &mut self,
        rule: Rule,
        is_at_stake: bool,
        holds: bool,
        message: impl FnOnce() -> String,
    ) {
        if is_at_stake || !holds {
            self.hold(rule, holds, message);
        }
    }

    /// Keeps the first violation. It is out of line, so that the code of the messages does not lie between the checks.
    #[cold]
    #[inline(never)]
    fn violated(&mut self, rule: Rule, message: impl FnOnce() -> String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { rule, message: message(), time: self.time, step: self.step });
        }
    }

    /// Like [`hold`](Self::hold), for an added rule.
    pub fn hold_added(&mut self, rule: AddedRule, holds: bool, message: impl FnOnce() -> String) -> bool {
        *self.added_counts.entry(rule).or_default() += 1;
        if !holds && self.violation.is_none() {
            self.added_rule = Some(rule);
            self.violated(rule.released(), message);
        }
        holds
    }

    /// The first violation, under its own rule.
    #[must_use]
    pub fn full_violation(&self) -> Option<FullViolation> {
        let violation = self.violation.as_ref()?;
        Some(FullViolation::of(self.added_rule.map_or(violation.rule.into(), FullRule::Added), violation))
    }

    /// Reports a violation.
    pub fn fail(&mut self, rule: Rule, message: String) {
        self.hold(rule, false, || message);
    }

    /// Counts a rare situation.
    pub(crate) fn reach(&mut self, situation: Situation) {
        *self.situations.entry(situation).or_default() += 1;
    }

    /// How often each rare situation was reached, by name.
    pub(crate) fn situations(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.situations.iter().map(|(situation, count)| (situation.text(), *count))
    }

    /// How often each rule was checked, by name.
    #[must_use]
    pub fn looked(&self) -> BTreeMap<&'static str, u64> {
        let added = AddedRule::ALL
            .iter()
            .map(|rule| (rule.name(), self.added_counts.get(rule).copied().unwrap_or(0)));
        Rule::ALL.iter().map(|rule| rule.name()).zip(self.counts.0).chain(added).collect()
    }
}

/// All oracles of a run.
#[derive(Default)]
pub struct Oracles {
    /// Elections, logs, commits.
    pub consensus: Consensus,
    /// Messages and the reactions to them.
    pub contact: Contact,
    /// The length of each node's log.
    pub logs: Logs,
    /// Entries and snapshots for slow followers.
    pub retained_log: RetainedLog,
    /// What leaders have to do by themselves.
    pub duties: Duties,
    /// Who has promised to elect nobody.
    pub promises: Promises,
    /// The state after applying the committed log once more.
    pub reference: Reference,
    /// Answers to clients and executors.
    pub answers: Answers,
    /// Timestamps that clients got.
    pub timestamps: Timestamps,
    /// Clients that watch keys.
    pub watchers: Watchers,
    /// The tasks that really run.
    pub process_rules: ProcessRules,
    /// The reactions of agents.
    pub agent_rules: AgentRules,
}

impl Oracles {
    /// The oracles for a run of this plan.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        let mut oracles = Self::default();
        oracles.consensus.crowded =
            plan.masters.flow.iter().any(|flow| jobs::CROWDED_BYTES.contains(&flow.flow().uncommitted_bytes));
        oracles.contact.limits = (0..plan.masters.clocks.len()).map(|at| plan.masters.flow(at)).collect();
        oracles
    }
}
