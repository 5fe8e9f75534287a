//! The closed enum of invariants, which released structs such as `Ledger` and `Outcome` hold in public fields.
//! A new invariant needs no change here.

use super::table::{Invariant, InvariantViolation};

macro_rules! rules {
    ($($name:ident,)*) => {
        /// The invariants of release 0.3.0. New code uses [`Invariant`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the name that is printed says it")]
        pub enum Rule { $($name,)* }

        impl Rule {
            /// All rules.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            pub(crate) const fn widen(self) -> Invariant {
                match self { $(Self::$name => Invariant::$name,)* }
            }

            pub(crate) const fn narrow(invariant: Invariant) -> Option<Self> {
                match invariant {
                    $(Invariant::$name => Some(Self::$name),)*
                    _ => None,
                }
            }
        }
    };
}

rules! {
    OneLeader, OneVote, DirectoryGivenUp, VoteRemembered, VoteDurable, LeaderQuorum, CaughtUp, HandedWhole,
    HandsOverStill, HandsOverSoon, HandedStands, AvoidedStands, HandsOverClose, HandsOverToPart,
    HandsOverRarely, FlappingWaits, LeaderVotes, LevelKnown, LevelWritten, ChangeKnown, ChangeHealthy,
    ChangeInTurn, RemovedTold, CarriedFirst, NewestVoters, AckDurable, NoVoteWiped, LogMatching,
    StateMachineSafety, LeaderCompleteness, CommitGrows, CommitOwnTerm, AckCounts, AckOwnTerm, CommitDurable,
    TermGrows, TermObserved, MembersFollow, FirstEntry, PreVoteQuiet, StepsDown, VoteRepeated, VotesElect,
    ResetStands, StandsSoon, DoneInTime, Useful, StallGivesUp, GreetsFirst, Answered, RealTime, AnswerValue,
    ListTrue, AnswerCommitted, AppliedOnce, WrongRefused, ValidTaken, SessionKept, SessionOver, RoomShort,
    FullTrue, RoomKept, RevisionGrows, Linearizable, SearchEnds, HeirWhole, HeirComplete, SameState,
    StateJudged, DoubterQuiet, LogBounded, SnapshotDue, LogReleased, LogHeld, SnapshotNotOvertaken,
    SnapshotThrottled, UncommittedBounded, InflightBounded, DamageFound, DamageMended, ValuesStored,
    NeverWaitsForDisk, CompactionCovered, AppendRepeated, SentOnce, SnapshotAhead, HashTells, RefusedHeard,
    SnapshotOrder, LeaderKnown, ForwardedOnce, Deposed, LeaseTrue, PromiseKept, OneAttemptRuns, OldEndsFirst,
    CallCurrent, CallOfOther, StaleCall, RefusalTrue, ResultTrue, TaskEdges, TerminalStays, JobForward,
    JobKept, CancelKept, CancelWaits, CancelForced, DeleteTaken, DeleteTerminal, OneCreate, ExecutorFresh,
    Replaced, GivenBack, Removing, Drained, DrainKind, Unable, LeaseStaysLost, SetBounded, LeavesIdle,
    BeatsOn, OwnLease, GuardFed, DeadlineKept, DeathLast, StartedOnce, OlderSet, OldCall, Undesired,
    StopObeyed, SlotsKept, Backoff, WaitsNoLonger, Tries, TimestampOnce, TimestampOrder, TimestampBound,
    IdOnce, SegmentFull, SegmentClosed, SegmentOrder, StatisticsSeal, TickTrue, TickDue, TickTaken,
    DefinitionTold, DefinitionOrder, FeedWhole, Configured, KeysAnswer, KeysCounted, KeyLeaseKept, Fenced,
    WatchOrdered, WatchUnique, WatchReliable, WatchAtomic, WatchResumable, WatchBookmarkable, WatchPrevKv,
    WatchIsCreate, WatchFilter, RightNeeded, RightHonoured, SessionOwned, Fits, QuotaKept, PlacedSoon,
    PriorityKept, Preferred, RollsGently, RollsOn, GoesBack, Healthy, PausedRests, AfterKept, FamilyKept,
    RunOnce, EngineFenced, ResourceKept, OneWriter, TargetWhole, WorkerFenced, WorkerObeys, BoundOnce,
    BoundFits, BoundKept, BoundSoon, BoundPreferred, WorkerKept, LoadPinned, SourcesWhole, StageFollows,
    ActsAlone, ReignFenced, LeaderKeyKept, CallbacksInOrder, LeaderNamed, SomebodyLeads, WatcherWakes,
    ReignsCalm, Tables, Liveness, ChunkWanted, ChunkPaused, Storm, DiskContract, Contract, Stopped, Panic,
    IdFree, DrainCareful, PlaceKept, FirstJudged, RunsAsSent, GraceKept, RowsKept, BooksKept, OwnWrites,
    LockHeld, LockPasses, LoginTrue, FilesKept, AllReleased, OutputTrue, ResourceData, GarbageDeleted,
    LockedWork, ImportWhole, PodsFollowed, AddedAsAsked, TapeReplays, BackupWhole, PortsApart, Published,
    StopDelayed, Restarted, TimeLimited, Covered, RightMachine, PreemptsFairly, PreemptsSoon, ClaimKept,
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

    /// See [`Invariant::name`].
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.widen().text()
    }

    /// See [`Invariant::signature`].
    #[must_use]
    pub fn signature(self) -> String {
        self.widen().signature()
    }
}

impl Invariant {
    /// The rule under which a program that knows only [`Rule`] learns of a violation.
    pub(crate) fn closest_rule(self) -> Rule {
        match self {
            Self::ReadsBack => Rule::AnswerValue,
            Self::NothingDropped => Rule::JobKept,
            Self::LabelAbsent => Rule::Fits,
            Self::TailExact => Rule::RunsAsSent,
            Self::TailKnown => Rule::RightMachine,
            Self::ZeroRests => Rule::PausedRests,
            Self::LevelLeft => Rule::LevelWritten,
            Self::StaysUp => Rule::RollsGently,
            Self::RoomFirst => Rule::PriorityKept,
            Self::RunsOn => Rule::GuardFed,
            Self::LossListed => Rule::Drained,
            Self::SkipOrdered => Rule::TargetWhole,
            Self::OrderKept => Rule::StageFollows,
            Self::SkipAlone => Rule::SourcesWhole,
            Self::DatabaseFree => Rule::LoadPinned,
            Self::UnproposedTrue | Self::ReuseRefused => Rule::AppliedOnce,
            Self::HistoryKept => Rule::KeysCounted,
            Self::RowStored | Self::FileKept | Self::LoadedFirst => Rule::RowsKept,
            Self::ReadWhole => Rule::TickTrue,
            Self::MemoryKept => Rule::SegmentFull,
            Self::CertificateChecked | Self::CertificateTaken => Rule::LoginTrue,
            Self::NothingLost => Rule::LockedWork,
            Self::HangPassed => Rule::LockPasses,
            Self::ReadHangPassed
            | Self::SlowButSteady
            | Self::LeaderKept
            | Self::LeaderElected
            | Self::RequestAnswered
            | Self::LeaseRenewed => Rule::Liveness,
            Self::RequestEffective => Rule::AnswerCommitted,
            Self::RejectionJustified => Rule::ValidTaken,
            Self::SummaryTrue | Self::ExplanationTrue => Rule::ListTrue,
            Self::CanariesKept => Rule::RollsGently,
            Self::RetryComplete => Rule::FamilyKept,
            Self::AdmissionTrue | Self::RotationInStep => Rule::RightNeeded,
            Self::VersionJustified => Rule::RollsGently,
            Self::ExpiryJustified => Rule::DeathLast,
            Self::ResultKept => Rule::ResultTrue,
            Self::ServesOn => Rule::GuardFed,
            Self::VolumeKept => Rule::ResourceKept,
            Self::VolumePrompt => Rule::DoneInTime,
            Self::ReadinessTrue => Rule::Healthy,
            Self::ExpiryPrompt
            | Self::StatusPrompt
            | Self::OutcomePrompt
            | Self::ReplicaPlaced
            | Self::ChannelOwned => Rule::DoneInTime,
            Self::StopJustified => Rule::DrainKind,
            Self::StopPrompt => Rule::StopObeyed,
            Self::MoveJustified => Rule::TaskEdges,
            Self::StartPrompt => Rule::PlacedSoon,
            Self::OutcomeJustified => Rule::JobForward,
            Self::RollbackJustified => Rule::GoesBack,
            Self::RolloutPrompt => Rule::RollsOn,
            Self::SealJustified => Rule::SegmentOrder,
            Self::ReplicaKept | Self::ChannelKept => Rule::RowsKept,
            Self::DirectoryHealed | Self::PromisesRebuilt | Self::ValuesPurged => Rule::DamageFound,
            Self::OldFenced => Rule::NoVoteWiped,
            other => Rule::narrow(other).unwrap_or(Rule::Contract),
        }
    }
}

/// A violation of a [`Rule`]. New code uses [`InvariantViolation`].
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

impl Violation {
    /// The violation of `rule` for which this one stands.
    pub(crate) fn widen_to(&self, rule: Invariant) -> InvariantViolation {
        debug_assert_eq!(rule.closest_rule(), self.rule);
        InvariantViolation { rule, ..self.clone().into() }
    }
}

impl From<Violation> for InvariantViolation {
    fn from(Violation { rule, message, time, step }: Violation) -> Self {
        Self { rule: rule.widen(), message, time, step }
    }
}

impl InvariantViolation {
    /// This violation under the closest [`Rule`].
    pub(crate) fn narrow(&self) -> Violation {
        let Self { rule, message, time, step } = self.clone();
        Violation { rule: rule.closest_rule(), message, time, step }
    }
}
