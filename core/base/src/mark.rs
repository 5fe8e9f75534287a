//! Coverage marks: code paths that a good simulation must reach. Each is named here once. A path that no seed
//! has reached is a gap in the simulator, and `cargo sim marks` lists it.
//!
//! To add a mark, append a row to the table, and call [`reach`] on the path. Marks are counted only with the
//! feature `marks`, which no shipped build has: without it, [`reach`] does nothing.

mod released;

#[cfg(feature = "marks")]
pub use released::{Counts, take};
pub use released::{CoverageMark, CoverageMark as Mark, hit, hit_if, hit_when};

/// Declares [`CodePath`] from all rows, and the frozen [`CoverageMark`] from the rows above `[open]`.
macro_rules! marks {
    ($($old:ident = $old_text:literal,)* [open] $($name:ident = $text:literal,)*) => {
        /// A coverage mark: a code path that a good simulation must reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        #[allow(missing_docs, reason = "the text that is printed says it")]
        pub enum CodePath { $($old,)* $($name,)* }

        impl CodePath {
            /// All marks.
            pub const ALL: &'static [Self] = &[$(Self::$old,)* $(Self::$name,)*];

            /// What happens on this path. Reports identify the mark by this text.
            #[must_use]
            pub fn text(self) -> &'static str {
                match self { $(Self::$old => $old_text,)* $(Self::$name => $text,)* }
            }
        }

        mod frozen {
            /// The marks of release 0.4.0. Each converts into the [`CodePath`](super::CodePath) of the same name.
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            #[allow(missing_docs, reason = "the text that is printed says it")]
            pub enum CoverageMark { $($old,)* }

            impl CoverageMark {
                /// All marks of this enum.
                pub const ALL: &'static [Self] = &[$(Self::$old,)*];

                /// What was reached.
                #[must_use]
                pub const fn text(self) -> &'static str {
                    match self { $(Self::$old => $old_text,)* }
                }
            }
        }
    };
}

marks! {
    ElectionPreVote = "raft: a node asks whether it could win",
    ElectionWon = "raft: a node wins an election",
    StartBehindSnapshot = "raft: a node starts behind a snapshot that is ahead of its log",
    StartInSnapshotTerm = "raft: a node starts in the term of a snapshot that is ahead of its own",
    GapForgiven = "raft: a node did not run for longer than a heartbeat",
    GapForgivenLeader = "raft: a leader did not run for longer than a heartbeat",
    StalePreVote = "raft: a pre-vote of an older term is refused",
    StaleVote = "raft: a candidate of an older term is refused",
    StaleAppend = "raft: an append of a deposed leader is refused",
    StaleHeartbeat = "raft: a heartbeat of a deposed leader is answered with the newer term",
    StaleAnswer = "raft: an answer of an older term is passed over",
    JointEntered = "members: a joint configuration is entered",
    LearnerForgets = "raft: a node without a vote hears its leader no more",
    CampaignAvoided = "raft: a node that is not to lead does not stand",
    CampaignLastResort = "raft: a node that is not to lead stands, because nobody else does",
    Flapping = "raft: a node that led several times lately waits longer",
    PreferredLeads = "raft: a leader hands over to a voter of higher priority",
    PreferredWaits = "raft: a leader does not hand over so soon again",
    TransferOver = "node: a transfer is asked for that was made already",
    TransferBegins = "raft: a leader hands over",
    TransferGivenUp = "raft: a transfer of leadership is given up",
    TransferTaken = "raft: a node stands because its leader wants it to lead",
    TransferRefused = "raft: a node is told to lead by who does not lead it, or when it may not stand",
    ChangeUnhealthy = "raft: a change of the membership is refused that would leave too few who answer",
    ChangeTooSoon = "node: a leader that was just elected does not know yet whether a change can be made",
    ChangeAskedAgain = "node: a change of the members is asked for that was answered",
    ChangeTooEarly = "raft: a learner is to vote that lacks much of the log",
    ProgressOfAnother = "raft: the directory of a peer is another one from now on",
    ChangeWaits = "raft: a change of the membership waits for the one before",
    MembershipConfirmed = "raft: a majority of the new members knows that they are",
    DeposedRemoved = "raft: a leader that votes no more steps down",
    CommitByVote = "raft: a candidate learns from a voter what is committed",
    ElectionUnapplied = "raft: a node that has not carried out all that is committed waits",
    ElectionStalled = "raft: a node whose disk stalls does not stand for election",
    PreVoteRepeated = "raft: a pre-vote that nobody decided is asked again",
    ElectionUndecided = "raft: a candidacy ends without a winner",
    PreVoteRefusedHeard = "raft: a pre-vote is refused because a leader was heard lately",
    PreVoteRefusedLeader = "raft: a leader refuses a pre-vote",
    PreVoteRefusedLog = "raft: a pre-vote is refused because the log is behind",
    PreVoteAnswerLate = "raft: an answer to a pre-vote comes when it is decided",
    VoteRefusedTaken = "raft: a vote is refused because another has it",
    VoteRefusedRival = "raft: two candidates meet in one term",
    VoteRefusedLog = "raft: a vote is refused because the log is behind",
    VoteRepeated = "raft: a vote is given again to the same candidate",
    VoteAnswerLate = "raft: an answer to a candidacy comes when it is decided",
    ElectionLost = "raft: a candidacy is lost to refusals",
    DeposedHigherTerm = "raft: a leader steps down because of a higher term",
    DeposedUncommitted = "raft: a leader steps down while proposals wait to be committed",
    DeposedReading = "raft: a leader steps down while reads wait to be confirmed",
    CandidateYields = "raft: a candidate hears that another has won its term",
    ElectionHastened = "raft: an election begins sooner because the connection to the leader was reset",
    AppendBehindCommit = "raft: an append holds nothing that is not committed already",
    AppendAcrossCommit = "raft: an append begins before what is committed and ends behind it",
    AppendRefusedShort = "raft: an append is refused because entries before it are missing",
    AppendRefusedTerm = "raft: an append is refused because the entry before it is of another term",
    AppendRepeated = "raft: an append holds an entry that is there already",
    AppendCuts = "raft: an append cuts entries of a deposed leader",
    AppendCutsDurable = "raft: an append cuts entries that were durable",
    AppendCutsUnwritten = "raft: an append cuts entries whose write is on its way",
    HeartbeatVouchesNothing = "raft: a follower vouches for nothing before its term is durable",
    CommitHeldBack = "raft: a follower follows a commit index only as far as its log is verified",
    DeposedStall = "raft: a leader steps down because its disk stalls",
    DeposedNoQuorum = "raft: a leader steps down because no majority answers",
    ProbeRepeated = "raft: a probe that nobody answered is sent again",
    AppendsLost = "raft: appends that nobody acknowledged are sent again",
    InflightFull = "raft: an append waits because too much is on its way",
    ProbeEmpty = "raft: a follower that does not answer is probed with empty hands",
    AppendSplit = "raft: what a follower lacks is more than one append takes",
    RefusalStale = "raft: a refusal of an append that is long settled is passed over",
    RefusalSkips = "raft: a refused append goes back by more than one entry",
    HeartbeatAcknowledges = "raft: a heartbeat's answer acknowledges what a lost answer did not",
    FollowerForgot = "raft: a follower that restarted in the term is probed again",
    SnapshotNeeded = "raft: a follower lacks entries that are gone, and gets a snapshot",
    ChunkThrottled = "raft: a chunk of a snapshot waits because others left just before",
    SnapshotResumed = "raft: a chunk of a snapshot that nobody answered is sent again",
    ChunkNotNeeded = "raft: a chunk of a snapshot comes that is not needed any more",
    ChunkOfAnother = "raft: a snapshot takes the place of another on its way in",
    ChunkRepeated = "raft: a chunk comes again while it is being stored",
    ChunkOutOfOrder = "raft: a chunk comes that is not the one wanted next",
    ChunkWithoutBegin = "raft: a chunk comes of a snapshot whose begin never came",
    ChunkRefused = "raft: a chunk could not be stored, for want of room",
    ChunkStoredLate = "raft: a chunk is stored that nobody wants any more",
    ChunkFollows = "raft: a snapshot comes in more than one chunk",
    SnapshotLoadedLate = "raft: a snapshot is loaded that nobody wants any more",
    SnapshotDamaged = "raft: a snapshot that came is not whole",
    SnapshotOvertakenLoading = "raft: entries overtake a snapshot while it is loaded",
    SnapshotUnreadable = "raft: the newest snapshot cannot be read, and another is written",
    SnapshotKeepsLog = "raft: a snapshot is installed and the log behind it stays",
    SnapshotDropsLog = "raft: a snapshot is installed and the log begins anew behind it",
    SnapshotAnswerOld = "raft: an answer speaks of another snapshot than the one on its way",
    SnapshotAgain = "raft: a follower wants a part of a snapshot again",
    SnapshotCatchesUp = "raft: a follower holds more of a snapshot than an old answer made its leader believe",
    SnapshotGone = "raft: a snapshot is gone while it is being sent",
    ChunkReadLate = "raft: a chunk is read for a follower that needs it no more",
    SnapshotOvertaken = "raft: a node's own snapshot is saved when it has installed a newer one",
    LeasePromised = "raft: a follower promises its leader to vote for nobody",
    LeaseKept = "raft: a vote is not given because of that promise",
    LeaseRead = "raft: a leader reads by its lease",
    LeaseOver = "raft: a leader's lease is over when it reads",
    ReadEarly = "raft: a read comes before the term's first entry is committed",
    ReadShares = "raft: a read shares the round of another",
    ReadWaitsForRound = "raft: a read waits behind a round that is on its way",
    CompactTooSoon = "raft: the log is not cut because its own write is not done",
    WritesOverlap = "raft: a write begins before the one before it is done",
    PromiseOutdated = "raft: a promise is dropped because its term passed while it was written",
    OwnVoteLate = "raft: a candidacy is over before its own vote is durable",
    CommitNotByCount = "raft: a majority holds an entry of an old term, and it is not committed by count",
    CommitOldTerm = "raft: an entry of an old term is committed with one of the own term",
    CommitWithoutLeader = "raft: a majority without the leader's own disk commits",
    LevelRaised = "level: the feature level rises",
    LevelLowered = "level: the feature level is lowered",
    LevelWaits = "level: the feature level waits for a member's program",
    LevelLogCut = "level: the log is cut up to where the feature level was lowered",
    LevelTooOld = "level: a program is too old for its cluster",
    IdentityBegins = "identity: all members are empty, and the cluster begins",
    IdentityReturns = "identity: a majority has confirmed that a node lost nothing",
    IdentityOtherStorage = "identity: a peer with another directory is told so",
    IdentityEmptyPeer = "identity: a node that knows the voters hears one that is still empty",
    IdentityLate = "identity: an empty directory learns that the cluster counts on it",
    IdentityLost = "identity: a node learns that its directory was lost",
    IdentityWentBack = "identity: a directory that went back in time is found out",
    IdentityDeniedAgain = "identity: a denial comes to a node that is denied already",
    IdentityDenied = "identity: a peer denies a node its part",
    IdentityUnknownHeard = "identity: a node hears one that it does not know",
    IdentityUnknownAsked = "identity: a node that was away asks one that it does not know",
    IdentityMustJoin = "identity: an empty directory is of a cluster whose members have changed",
    IdentityCorrects = "identity: a node tells a peer that denies it of newer members",
    IdentityDoesNotCount = "identity: what a directory says counts for nothing, because it came in place of another",
    IdentityGivenUp = "identity: a directory that was given up speaks",
    IdentityJoinerEmpty = "identity: an empty directory that joins speaks to one that founds",
    IdentityTold = "identity: a peer tells who the members are",
    IdentityFarewell = "identity: a directory that was given up is told so",
    IdentityToldNewer = "identity: a node was told of newer members than it carries out",
    IdentityOlder = "identity: a directory carries out who took part before it did",
    IdentityWaits = "identity: a directory that joins is not known yet",
    IdentityDeaf = "identity: a node that is not confirmed yet passes over a message",
    ClientLeft = "node: a client leaves while its request waits",
    ErrandNotTaken = "node: too much is uncommitted for an errand of the leader, which is put off",
    ProposalNotTaken = "node: too much is uncommitted for a client's proposal",
    RequestTooLarge = "node: a request is over its size",
    RoomRefused = "node: what takes room is not proposed while a member has none",
    RoomAnswered = "node: a request that was carried out is answered again while there is no room for it",
    RoomAgain = "node: there is room again before a change is refused",
    ReadAlarmed = "node: a stale read is refused by a node that takes no part",
    ForwardedTwice = "node: a forwarded request meets a node that does not lead",
    LeaderUnknown = "node: a request comes while no leader is known",
    SessionUnclaimed = "node: a session was opened for a client that has left, and is closed",
    ForwardAnswerLate = "node: a forwarded request is answered when nobody waits for it",
    ForwardAnswerOfFallen = "node: a forwarded request is answered after its leader fell",
    ForwardLost = "node: the connection to a leader is lost while it is to answer forwarded requests",
    ForwardOutlived = "node: another node leads while forwarded requests wait",
    HeartbeatUnknown = "node: a keep-alive comes from an executor that is gone",
    HeartbeatRemoving = "node: a keep-alive comes from an executor that is being removed",
    HeartbeatBehindExpiry = "node: a keep-alive waits behind the proposal that ends its lease",
    SessionEnded = "node: a session is renewed that has ended",
    SessionBehindExpiry = "node: a session is renewed behind the proposal that ends it",
    DeposedWithProposals = "node: a leader is deposed while clients wait for proposals",
    DeposedWithReads = "node: a leader is deposed while clients wait for reads",
    DeposedWithConfirmed = "node: a leader is deposed while confirmed reads wait for the state",
    RequestTimedOut = "node: a request is answered that nobody answered in time",
    ApplyGoesOn = "node: more is committed than one step applies",
    CheckpointCompared = "node: a leader compares a member's state with the others'",
    SaveWaits = "node: a snapshot is due while one is being saved",
    SaveForBytes = "node: a snapshot is due because few entries are large",
    SaveInTheWay = "node: a snapshot is not taken because an older one is being sent",
    LogHeld = "node: a leader keeps its log for a follower that lacks it",
    LogOverBound = "node: a log is cut though a follower lacks it, because it is over its bound",
    InstalledWhileSaving = "node: a snapshot is installed while one is being saved",
    ClockCatchesUp = "lead: cluster time that was applied is ahead of the new leader's",
    LeasesInherited = "lead: a new leader gives every lease its full time",
    ExpiryWaits = "lead: a lease runs out while the expiry of others is on its way",
    ExpirySeveral = "lead: several leases run out at once",
    CancelOverdue = "lead: a cancel has taken too long and is forced",
    PlaceProposed = "lead: a task may run because time has passed",
    ReportWaits = "lead: reports wait behind those of the same executor that are on their way",
    RenewedLate = "lead: a keep-alive that is overtaken shortens no lease",
    LeasesForgiven = "lead: the time that a leader did not run is given back to leases",
    CallsFull = "lead: a call is left to heartbeats because too many wait",
    CallOutdated = "lead: a call is not made because its attempt is not the task's any more",
    CallOfEarlierReign = "lead: a call of an earlier reign ends",
    CallUnanswered = "lead: a call ends without an answer",
    CallRefusedForGood = "lead: an executor refuses an attempt for good",
    CallRefused = "lead: an executor refuses a call and decides nothing by it",
    RequestOfNoSession = "session: a change comes of a session that is gone",
    RequestAnswered = "session: a repeated request is answered from the table",
    RequestForgotten = "session: a request comes whose answer is forgotten",
    RepliesOverLimit = "session: an answer is forgotten because too many are kept",
    SessionGone = "session: a session is closed that is gone already",
    LeaseGone = "lease: the end of a lease comes that is gone already",
    SessionExpired = "session: a session ends with its lease",
    RegisterReplaces = "fleet: an executor registers anew and ends its former registration",
    RegisterAfterExpiry = "fleet: an executor registers anew after its former registration ran out",
    Deregistered = "fleet: an executor leaves by itself",
    RemovedTwice = "fleet: an executor is removed that is being removed",
    ExecutorLostHolding = "fleet: an executor is lost while it holds tasks",
    ExecutorLeftHolding = "fleet: an executor leaves while it holds tasks",
    ExecutorUnknown = "fleet: a change names an executor that is gone",
    DeleteNothing = "key: a key is deleted that is not there",
    CompareFailed = "key: a compare-and-set finds something else",
    CompareRevision = "key: a compare-and-set succeeds by a revision",
    PageFull = "query: a page is full and another follows",
    RecordsRead = "query: Quorate's own records are read",
    JobExists = "job: a job is submitted whose id is taken",
    CancelMeetsFinished = "job: a cancel meets a finished job",
    CancelMeetsFailed = "job: a cancel meets a failed job",
    CancelLater = "job: a second cancel would end later than the first",
    CancelSooner = "job: a second cancel shortens the first",
    ForceLate = "job: a cancel is to be forced that is over or has more time",
    DeleteTooSoon = "job: a job is to be deleted that has not ended",
    JobFailsWhole = "job: a job fails while other tasks of it run",
    CancelWhole = "job: a job is canceled whose other tasks had finished",
    JobUnknown = "job: a job is asked for that is not there",
    JobIdTaken = "job: a made id is taken and the next is tried",
    BackoffWaited = "task: a task that failed has waited and runs again",
    MovedPlaced = "task: a task that moved runs elsewhere",
    EndedUnseen = "task: an attempt has ended before its executor could say that it runs",
    CancelMeetsSuccess = "task: an attempt ends well while its job is being canceled",
    GivenBack = "task: an executor gives a task back",
    NotStarted = "task: an attempt could not be started",
    EndedBySignal = "task: an attempt is ended by a signal",
    ServiceEndedWell = "task: a service's command ends well and is started again",
    RefusedLate = "task: a refusal comes of an attempt that is settled",
    RefusedMoves = "task: a task moves because its executor refused it",
    GoneCanceling = "task: an executor is gone while it stops a task",
    MovedAfterLease = "task: a task moves after lease and grace",
    CanceledHeld = "task: a task is ended while its executor still holds it",
    BackoffReset = "task: a task that ran for long begins with the first wait again",
    FailedForGood = "task: a task has failed as often as it may",
    BackoffLongest = "task: a task waits as long as it may after a failure",
    ReportOutdated = "task: a report is settled when its entry is applied",
    ReportNotHeld = "task: an executor reports an attempt that it holds no more",
    ReportOldAttempt = "task: an executor reports an older attempt of a task that it holds anew",
    DrainedAway = "fleet: an operator's word for an executor that is away is changed",
    DrainMoves = "fleet: a task of a drained executor is asked to move",
    DrainOver = "fleet: a drained executor gives up what it still holds",
    DrainBackBefore = "fleet: a drained executor is back before its former life ran out",
    DrainComesBack = "fleet: a drained executor registers anew",
    DrainKeptOut = "fleet: an executor that was removed is kept out",
    DrainLeft = "fleet: a removed executor holds nothing any more, and goes",
    ExecutorAside = "fleet: an executor is set aside that could not do its part",
    ExecutorBack = "fleet: an executor is set aside no more",
    ExecutorMended = "fleet: an executor that was set aside does its part again",
    AlarmCleared = "node: a master has room again",
    AlarmOfFew = "node: a master without room is no matter of the cluster",
    AgentKeptOut = "agent: it is kept out by an operator",
    JobForgotten = "job: an ended job is not kept any longer",
    PlacedBack = "task: a task goes back to the executor that gave it back",
    SmallPassesLarge = "task: a small task passes a large one that there is no room for",
    SpecificationWaits = "task: a specification waits for the next heartbeat",
    PointAppendOne = "point: an append carries one entry",
    PointAppendNoCommit = "point: an append does not tell what is committed",
    PointAppendPassedOver = "point: a follower passes over an append that it could take",
    PointRefusalFromStart = "point: a follower that refuses an append asks for all of the log",
    PointHeartbeatSkipped = "point: a leader leaves a round of heartbeats out",
    PointHeartbeatVouchesNothing = "point: the answer to a heartbeat vouches for nothing",
    PointProgressForgotten = "point: a leader forgets what it has sent, and probes again",
    PointLeaderStepsDown = "point: a leader steps down for no reason",
    PointVoteRefused = "point: a vote is refused that could be given",
    PointPreVoteRefused = "point: a pre-vote is refused that could be given",
    PointElectionEarly = "point: an election timer is as short as may be",
    PointReadAlone = "point: a read does not share the round of another",
    PointSnapshotAnew = "point: a follower wants a snapshot from its begin again",
    PointSnapshotAtOnce = "point: the state is written aside though that is not due",
    PointApplyOne = "point: a step applies one entry of several",
    PointProposalRefused = "point: a leader takes a proposal for too much",
    PointRequestRefused = "point: a request is answered with unavailable at once",
    PointCallUnmade = "point: a call is left to heartbeats",
    PointWriteOne = "point: a write takes one entry of several",
    PointHashWrong = "point: a node takes another hash of its state than it has",
    InvalidBody = "command: a request without a body is refused",
    InvalidSpecification = "command: a specification is refused",
    InvalidSession = "command: a change without a session is refused",
    InvalidLowestOpen = "command: a change that waits for a later one is refused",
    InvalidNumber = "command: a number out of its range is refused",
    InvalidKey = "command: a key over its size is refused",
    InvalidOwner = "command: a change of Quorate's own records is refused",
    InvalidValue = "command: a value over its size is refused",
    InvalidJobId = "command: a job id with a wrong letter or size is refused",
    AgentEndsFenced = "agent: an agent that ends loses its lease before its work has stopped",
    AgentEndsUnregistered = "agent: an agent ends before it is registered",
    AgentAnswerLate = "agent: an answer comes to a question that was asked again",
    AgentAsksAgain = "agent: an agent asks again because it got no answer",
    AgentRefused = "agent: a registration is refused and begins anew",
    AgentRegisteredLate = "agent: a registration took longer than its lease",
    AgentLeavesUnheard = "agent: an agent leaves though the cluster has not heard how its tasks ended",
    AgentGivesUp = "agent: an agent ends though the cluster did not let it go",
    AgentOutAlready = "agent: an agent that leaves is out already",
    HeartbeatsFull = "agent: a heartbeat waits because too many are not answered",
    AcknowledgedLate = "agent: an overtaken acknowledgement renews nothing",
    FencedByTime = "agent: a lease runs out and all work is killed",
    FencedByRefusal = "agent: the cluster refuses a heartbeat and all work is killed",
    FencedWorking = "agent: a lease is lost while processes run",
    CallToFormer = "agent: a call for a former registration is refused for good",
    CallWithoutLease = "agent: a call comes while there is no lease",
    CallToOther = "agent: a call for another incarnation is refused",
    CallOldTerm = "agent: a call of a deposed leader is refused",
    CallOldEpoch = "agent: a call for a replaced attempt is refused for good",
    CallUndesired = "agent: a call for an attempt that is not desired any more is refused for good",
    CallKnown = "agent: a call comes for an attempt that a desired set has brought already",
    CallWhileLeaving = "agent: a call comes to an agent that ends",
    CallNoRoom = "agent: a call comes for an attempt that there is no room for",
    SetOld = "agent: a desired set that is older than one seen before is ignored",
    SetOlderThanCall = "agent: a desired set is older than the call that brought an attempt",
    SetSuperseded = "agent: a desired set names an older attempt than is known",
    SetNoRoom = "agent: a desired attempt waits for room",
    SetWhileLeaving = "agent: a desired set brings an attempt to an agent that ends",
    StoppedUnknown = "agent: an attempt is stopped before it was known",
    MessageCut = "agent: a message is cut to its limit",
    OlderKilled = "agent: a newer attempt kills an older one that runs",
    OlderUnparked = "agent: a newer attempt takes the place of one that was parked",
    StartWaits = "agent: an attempt waits until an older one has ended",
    StartWithoutLease = "agent: nothing starts before the first acknowledgement of a late registration",
    StoppedParked = "agent: an attempt is stopped before it is started",
    StoppedStarting = "agent: an attempt is stopped while it is being started",
    ParkedTooLong = "agent: a parked attempt that nobody confirmed is forgotten",
    StopTooLong = "agent: an attempt does not end in time and is killed",
    StartedLate = "agent: a process runs that is being ended already",
    EndedUnnamed = "agent: an attempt that is not desired any more has ended",
    TimestampsWait = "node: a request for timestamps waits for a higher bound",
    SegmentShared = "state: rows get room in a segment that others write to",
    SegmentWaits = "state: a sealed segment waits for rows that may still come",
    SegmentOutgrown = "state: a segment is sealed by the memory that it takes at a query node",
    KeysCut = "state: an answer has too many keys for the loop",
    KeyLeaseExpired = "state: a lease of keys expires",
    KeyLeaseRescued = "state: an overdue lease of keys is renewed",
    WatchGap = "key: a master with watches skips revisions whose changes it never sees",
    WatchOvertaken = "key: compaction overtakes a watch that is behind",
    TickGoesBack = "state: a tick is below the last one of its sender",
    TickBehindExpiry = "node: a tick is applied while the end of its sender's lease is in the log",
    BarrierJumps = "state: the slowest writer is gone, and several ticks pass the barrier",
    DefinitionLate = "state: a definition comes behind a later one, or behind the proxies' tick",
    ReadAtFollower = "node: a follower answers a linearizable read from its own state",
    ReadIndexShared = "node: several reads at a follower share one question to the leader",
    ReadLeftToLeader = "node: a follower that is behind leaves a read to the leader",
    Preempted = "state: a running task is preempted",
    PreemptedSeveral = "state: one task preempts several",
    ClaimNeedless = "state: a task that has preempted others finds room elsewhere first",

    // The rows above are released, and must not change. Add new rows at the end.
    [open]

    // Channels
    ChannelFailsOver = "channel: a channel fails over from a lost writer to another",
    ChannelRebalanced = "channel: a channel moves from a live writer to a less loaded one",
    ChannelOrphaned = "channel: a channel loses its writer and no other can take it",
    ChannelRevoked = "channel: a writer is told to give up a channel that it no longer owns",
    ChannelResumed = "channel: a new owner resumes a channel from a checkpoint",
    ChannelReportFenced = "channel: a former owner's report is rejected",
    EmptySegmentDeleted = "channel: a sealed segment without rows is deleted instead of flushed",
    ChannelAbandoned = "channel: a channel with reservations has had no report since a writer was lost",

    // Replicas and compactions
    ReplicaEvictedLoading = "replica: a replica is evicted while it is loading",
    ReplicaSurplusLoading = "replica: a replica becomes surplus while it is loading",
    ReplicaLost = "replica: a serving replica is lost with its query node",
    ReplicaReinstated = "replica: a leaving replica is reinstated on its query node",
    ReplicaUnplaced = "replica: no query node can take a missing replica",
    ReplicaRebalanced = "replica: a replica moves from a full query node to an emptier one",
    ReplicaShed = "replica: a query node that is over its memory gives up a replica",
    ReplicaPreempts = "replica: an unserved segment takes the memory of other segments' spare replicas",
    ReplicaSpread = "replica: a replica moves to another failure domain",
    ReplicaRelieved = "replica: a replica leaves a suspect or overfull query node",
    ReplicaReturned = "replica: a query node gets a replica back within its restart grace",
    ReplicaReclaimed = "replica: a query node is assigned a segment that it has cached",
    LoadFailed = "replica: a query node reports a failed load",
    LoadOverdue = "replica: a load misses its deadline",
    QueryNodeStalled = "replica: a query node finishes no load in time",
    RestartGraceEnded = "replica: a query node does not return within its restart grace",
    SegmentRegistered = "replica: an existing file is registered as a segment",
    CollectionTickAhead = "replica: a collection's tick is ahead of that of all proxies",
    ReplicaReportIgnored = "replica: a query node's late or repeated report is ignored",
    LoadedWhileReleasing = "replica: a collection is loaded again while it is being released",
    TenantNodesChanged = "replica: a tenant's set of query nodes changes",
    QueryNodeUndrained = "replica: a query node's drain is undone",
    CompactionDeleteRejected = "replica: deleting a compacted segment is rejected because it is not loaded yet",
    CompactionCorrected = "replica: a compacted segment is replaced before it has ever served",
    CompactionTooEarly = "replica: a compaction is rejected because one of its inputs is not loaded yet",
    CompactionVerified = "replica: a verified compaction takes effect without a load",
    LocationTaken = "replica: a segment's location is rejected because another segment has it",

    // Start-first
    StandInForUpdate = "job: a start-first service needs stand-ins for an update or a restart",
    StandInForDrain = "job: a start-first service needs a stand-in for a drain",
    StandInKept = "job: a stand-in keeps serving until the service's own tasks are healthy",
    StandInFailed = "job: the record of a failed stand-in is kept",

    // Disconnect
    AbsenceEndedByRestart = "fleet: tasks with disconnect fail over because their executor has restarted",
    AbsenceEndedByDrain = "fleet: tasks with disconnect fail over because their executor is drained",
    AbsentTaskReplaced = "task: an absent executor's task is replaced when replace_after has passed",
    AbsenceExtended = "fleet: an absent executor's lease expires again and its tasks keep running",
    AbsenceLosesTasks = "fleet: an absent executor keeps some tasks and loses others",
    AbsentReturns = "fleet: an absent executor returns",
    HeartbeatDuringExpiry = "node: an executor with disconnect tasks sends a heartbeat while its expiry is being committed",
    AgentCutOff = "agent: a lease expires and tasks with disconnect keep running",
    LocalRestartStopped = "agent: a task that failed while cut off is stopped on reconnection because it is not healthy",

    // The durable identity of executors
    ResultOfHeldAttempt = "fleet: a returning executor reports the result of an attempt that still holds its task",
    ResultOfLostAttempt = "fleet: a returning executor reports the result of an attempt that was given up",
    ResultTooLate = "fleet: a returning executor reports a result whose task has moved on",
    RegistrationTakenOver = "fleet: a restarted executor takes over the registration that holds its surviving tasks",
    TakeoverRefused = "fleet: the surviving tasks of a restarted executor are no longer wanted",
    DirectoryCopied = "fleet: a copy of a data directory gets a new id",
    ResourceInherited = "fleet: a returning executor gets its persisted files back",
    HoldoverResumed = "task: an attempt that was given up gets its task back when its executor returns",
    HoldoverServes = "task: an attempt keeps running on a returned executor until its replacement serves",
    TaskInterrupted = "task: an interrupted task fails because its job forbids a rerun",
    ShutdownAwaitsSurge = "fleet: a task on an executor that shuts down is stopped when its surge task serves",
    TaskUnready = "task: an online task fails its readiness check",
    VolumeAbandoned = "volume: a task stops waiting for its volumes",
    VolumeDeleted = "volume: an executor has deleted a volume",

    // Values in files
    HeartbeatNeedsSecret = "node: a heartbeat response needs a secret from a value file",
    PrefetchUsed = "node: an entry uses values that were prefetched",
    FetchObsolete = "node: a read for the log completes after a snapshot has replaced the state",
    ColdReadAbandoned = "node: a read from a value file completes when its request no longer waits",
    ValuesProbed = "node: a single master reads the values of a write before it proposes the write",
    TransferForHungRead = "node: a leader transfers its leadership because a read hangs",

    // Adaptive timeouts and early renewals
    ElectionBackOff = "raft: a node with a slow disk delays its next election",
    PreCandidateYields = "raft: a pre-candidate yields to a rival",
    SlowLeaderStays = "raft: a leader with a slow disk stays because its peers are not much faster",
    RenewedEarly = "lease: a keep-alive is acknowledged before it is committed",
    EarlyRenewalsInherited = "lease: a new leader renews all key leases because of its predecessor's early renewals",
    ApplicationRejects = "application: a command is rejected",
    ApplicationUpgraded = "application: the cluster switches to a higher version",
    ApplicationCallRefused = "application: a command fails the leader's trial",
    ApplicationEventPostponed = "application: an event fails the leader's trial, and is postponed",
    ApplicationTimerOvertaken = "application: a timer or lease is changed after the leader has found it due",
    ApplicationLeaseSpared = "application: the leader holds back the expiry of a lease",
    NodeEnrolled = "enrollment: a node joins with a token",
    NodeNameTaken = "enrollment: a node asks for the name of another",
    RotationWaits = "enrollment: a CA rotation waits for a node",
    RotationEnds = "enrollment: a CA rotation ends in a cluster that has nodes",
    JobAdopted = "job: a submitted job gets versions, because a user changes it",
    RetryKeepsWork = "job: a retry leaves finished tasks or steps as they are",
    RetryAwaitsStop = "job: a retried task waits for an attempt that is still stopping",
    UpdateAwaitsJob = "job: a rolling update waits for a job in `after`",
    UpdateLosesJob = "job: a rolling update fails because a job in `after` will not finish",
    PreviousVersionPlaced = "job: a task starts in the previous version during a rolling update",
    CanariesPromoted = "job: a user promotes the canaries of a rolling update",
    CanariesPromotedByTime = "job: the canaries of a rolling update have been healthy for `promote_after`",
    ReadPaced = "raft: a paced read waits briefly to share a round with others",
    HeartbeatHeld = "node: a follower holds an executor's heartbeat back, to forward it with others",
}

#[cfg(feature = "marks")]
mod counting {
    use super::CodePath;
    use core::cell::{Cell, RefCell};
    use std::collections::BTreeMap;

    // A run of the simulator stays on one thread, so that its counts are its own.
    thread_local! {
        static COUNTS: [Cell<u64>; CodePath::ALL.len()] = const { [const { Cell::new(0) }; CodePath::ALL.len()] };
        static BY_TEXT: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
    }

    /// Counts that a code path was reached.
    #[inline]
    pub fn reach(path: CodePath) {
        COUNTS.with(|counts| {
            let count = &counts[path as usize];
            count.set(count.get() + 1);
        });
    }

    /// Counts a mark that has no row in this table, because the row of a fault point declares it.
    #[allow(dead_code, reason = "only the open rows of the fault points call it")]
    pub(crate) fn reach_text(text: &'static str) {
        BY_TEXT.with_borrow_mut(|counts| *counts.entry(text).or_default() += 1);
    }

    /// Returns this thread's count of one mark, and resets it.
    pub(super) fn take_count(path: CodePath) -> u64 {
        COUNTS.with(|counts| counts[path as usize].take())
    }

    /// Returns how often this thread has reached each mark, by its text, and resets the counts. Marks that
    /// were not reached are left out.
    #[must_use]
    pub fn take_reached() -> BTreeMap<&'static str, u64> {
        let counts = CodePath::ALL.iter().map(|path| (path.text(), take_count(*path)));
        let mut reached = BY_TEXT.take();
        reached.extend(counts.filter(|(_, count)| *count > 0));
        reached
    }
}

#[cfg(feature = "marks")]
#[allow(unused_imports, reason = "only the open rows of the fault points call it")]
pub(crate) use counting::reach_text;
#[cfg(feature = "marks")]
pub use counting::{reach, take_reached};

/// Does nothing, because marks are counted only with the feature `marks`.
#[cfg(not(feature = "marks"))]
#[inline(always)]
pub fn reach(_: CodePath) {}

#[cfg(not(feature = "marks"))]
#[allow(dead_code, reason = "only the open rows of the fault points call it")]
pub(crate) const fn reach_text(_: &'static str) {}

/// Counts a mark if the condition holds.
#[inline(always)]
pub fn reach_if(condition: bool, path: CodePath) {
    if condition {
        reach(path);
    }
}

/// Like [`reach_if`], for conditions that take work: without the feature `marks`, they are not computed.
#[inline(always)]
pub fn reach_when(condition: impl FnOnce() -> bool, path: CodePath) {
    #[cfg(feature = "marks")]
    reach_if(condition(), path);
    #[cfg(not(feature = "marks"))]
    let _ = (condition, path);
}
