//! Rare situations in which an invariant was once violated. A run counts them, so that `sim/tests/plans.rs`
//! can check that each regression plan still reaches its situation. Unlike a coverage mark, a situation need
//! not be reached by any generated seed.

/// A rare situation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Situation {
    LevelWaitsForChange,
    ParentEndsWithForcedChild,
    GarbageWaitsForCreator,
    RenewalBehindRead,
    FollowerOutrun,
    LoneVoterMisjudges,
    RemovedCannotBeTold,
    PreferredRoomFreedLater,
    ClaimEndsWithQuota,
    RemovedTellsRemoved,
    SnapshotSkipped,
    RemovedAsksLearner,
    DefinedDuringDowngrade,
    ElectedWhileReading,
    SessionOwnedByLimit,
    NamelessUnderLimit,
    CompactedAfterRecovery,
    HashOfReplaced,
    ReplacedAfterItsHash,
    SpareRoomBesideClaim,
    RelayedAsLeader,
    VoteRightBehindMessage,
    FrozenWhileSaving,
    BehindAtTimeout,
    SavingAtEnd,
    ReadStalledAtEnd,
    HandsOverAgain,
    HandedUnderEndedPoint,
    TwoSuccessors,
}

impl Situation {
    /// Its name among the counts of a run.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::LevelWaitsForChange => "the level could rise, but for a change of the members",
            Self::ParentEndsWithForcedChild => "a canceled job ends early, with a child that is forced",
            Self::GarbageWaitsForCreator => "garbage is due while its creator runs",
            Self::RenewalBehindRead => "a lease is renewed as of an older entry than a read before it",
            Self::FollowerOutrun => "a follower needs another snapshot before it has caught up",
            Self::LoneVoterMisjudges => "a leader with a wrong hash is a majority by itself",
            Self::RemovedCannotBeTold => "a removed master knows no master that could tell it",
            Self::PreferredRoomFreedLater => "a preferred executor is freed in the entry that passes it over",
            Self::RemovedTellsRemoved => "a removed master tells another one that both were removed",
            Self::RemovedAsksLearner => "a removed voter that no voter answers asks a learner",
            Self::DefinedDuringDowngrade => "a job of quorate.v2 is applied after a downgrade was asked for",
            Self::ElectedWhileReading => "a leader answers a read that it has taken as a follower",
            Self::SessionOwnedByLimit => "a limit gives a session its owner before authentication is enabled",
            Self::NamelessUnderLimit => "a caller without a name opens a session under a limit",
            Self::CompactedAfterRecovery => "the leader of a recovered cluster compacts its history",
            Self::HashOfReplaced => "a leader gets the hash of a directory that was replaced since",
            Self::ReplacedAfterItsHash => {
                "a leader compares hashes after a directory that told one was replaced"
            }
            Self::ClaimEndsWithQuota => "a task passes claimed room, and ends that claim by taking its quota",
            Self::SpareRoomBesideClaim => "a task takes room that a reservation has left beside a claim",
            Self::RelayedAsLeader => "a leader passes on the answer of the leader before it",
            Self::VoteRightBehindMessage => "a restarted master takes part just after its leader's message",
            Self::FrozenWhileSaving => "a master stays frozen while its snapshot is saved",
            Self::BehindAtTimeout => "a master waits for a value through two election timeouts",
            Self::SavingAtEnd => "a run ends while a snapshot is saved",
            Self::HandsOverAgain => "a leader whose read hangs gives up a hand-over and begins the next",
            Self::HandedUnderEndedPoint => {
                "a node is told to lead before it hears that its fault point is off"
            }
            Self::TwoSuccessors => "a voter under a promise is asked by two successors in one term",
            Self::ReadStalledAtEnd => "a run ends with the alarm of a read on a disk that stays stalled",
            Self::SnapshotSkipped => "a late acknowledgement spares a follower its snapshot",
        }
    }
}
