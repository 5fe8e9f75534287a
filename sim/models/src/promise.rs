//! The promises that the models check.

/// Something that the manual promises. `docs/internals/invariants.md` describes each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the simulator has an invariant of the same name for each")]
#[non_exhaustive]
pub enum Promise {
    // Elections.
    LeaderKept,
    LeaderElected,

    // Failover.
    LeaseRenewed,
    ExpiryJustified,
    ExpiryPrompt,

    // Jobs.
    StopJustified,
    StopPrompt,
    GraceKept,
    Healthy,
    ResultTrue,
    StatusPrompt,
    MoveJustified,
    StartPrompt,
    Tries,
    Backoff,
    OutcomeJustified,
    OutcomePrompt,
    TimeLimited,
    RollbackJustified,
    RolloutPrompt,
    AfterKept,
    CancelWaits,
    CancelForced,
    DeleteTerminal,
    PlaceKept,
    Published,
    RunOnce,
    DrainKind,
    VersionJustified,
    CanariesKept,
    RetryComplete,
    ResourceKept,
    ResultKept,
    ServesOn,
    VolumeKept,
    VolumePrompt,
    ReadinessTrue,

    // Segments.
    SealJustified,
    SegmentFull,
    SegmentClosed,
    ReplicaKept,
    ReplicaPlaced,
    ChannelKept,
    ChannelOwned,

    // The API.
    RequestAnswered,
    RequestEffective,
    RejectionJustified,
    SummaryTrue,
    ExplanationTrue,
    AdmissionTrue,
    RotationInStep,
}
