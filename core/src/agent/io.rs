//! The inputs and outputs of an agent.
//!
//! New ones go here, because [`AgentInput`] and [`AgentOutput`] cannot grow.

use super::{AgentInput, AgentOutput};
use crate::types::{AttemptId, CallKey, RequestKey, Time};
use core::time::Duration;
use quorate_proto::{v1 as pb, v2};

/// What a driver hands to [`Agent::process`](super::Agent::process).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ExecutorInput {
    /// An input that every driver knows.
    Released(AgentInput),
    /// Like [`AgentInput::Reply`], with the answer's tail. It may answer a request of either package.
    Reply {
        /// The key of the request.
        key: RequestKey,
        /// The answer.
        reply: Option<Box<v2::Reply>>,
    },
    /// Like an [`AgentInput::Call`] that hands an attempt over, with the tail of its job.
    PreDispatch {
        /// Comes back with the [`AgentOutput::CallReply`].
        key: CallKey,
        /// What the master asks.
        request: Box<v2::PreDispatchRequest>,
    },
    /// What the machine and the attempts use. The next heartbeat carries it.
    Measured(Box<v2::Measurement>),
    /// A [`ExecutorOutput::Fetch`] has ended, or an attempt has got its own image.
    Fetched {
        /// The attempt.
        attempt: AttemptId,
        /// That of the output; 0 for the attempt's own image.
        order: u64,
        /// Empty unless the image was pulled from its registry. The error says why it is missing.
        digest: Result<String, String>,
    },
    /// An [`ExecutorOutput::CheckReadiness`] has ended.
    ReadinessChecked {
        /// The attempt.
        attempt: AttemptId,
        /// Why the check has failed; `None` if it has passed.
        failure: Option<String>,
    },
    /// An [`ExecutorOutput::DeleteVolume`] has ended.
    VolumeDeleted {
        /// The volume.
        volume: v2::VolumeName,
        /// The error says why some data is left.
        outcome: Result<(), String>,
    },
    /// Like [`AgentInput::Shutdown`], but the executor is about to start again. Attempts with `disconnect` keep running,
    /// and the executor then stays registered.
    ShutdownForRestart,
}

impl From<AgentInput> for ExecutorInput {
    fn from(input: AgentInput) -> Self {
        Self::Released(input)
    }
}

/// What a driver takes from [`Agent::next_output`](super::Agent::next_output).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ExecutorOutput {
    /// An output that every driver knows. An attempt is started so, unless its job has a tail.
    Released(AgentOutput),
    /// Like [`AgentOutput::Request`]. An answer that has a tail must come back with it, in
    /// [`ExecutorInput::Reply`].
    #[non_exhaustive]
    Request {
        /// Comes back with the reply.
        key: RequestKey,
        /// What to ask.
        request: Box<v2::Request>,
        /// How long to wait.
        timeout: Duration,
    },
    /// Go on with the guard of an attempt that the last program has [handed over](super::Agent::hand_over), or that has
    /// [survived](super::Survivor) it, as after a start.
    #[non_exhaustive]
    Adopt {
        /// The attempt.
        attempt: AttemptId,
        /// What it runs.
        specification: Box<pb::JobSpecification>,
        /// The tail of its job.
        tail: Option<Box<v2::JobDefinition>>,
        /// As in [`Start`](Self::Start).
        deadline: Time,
    },
    /// Fetch the image that is to replace an attempt, and report [`ExecutorInput::Fetched`].
    #[non_exhaustive]
    Fetch {
        /// The attempt.
        attempt: AttemptId,
        /// Comes back with the result.
        order: u64,
        /// The image, and when it is pulled.
        container: Box<v2::Container>,
    },
    /// Like [`AgentOutput::Start`], for a job with a tail.
    #[non_exhaustive]
    Start {
        /// The attempt.
        attempt: AttemptId,
        /// What to run, as far as `quorate.v1` can say it.
        specification: Box<pb::JobSpecification>,
        /// The rest. [`JobDefinition::joined`](v2::JobDefinition::joined) makes one definition of both.
        tail: Box<v2::JobDefinition>,
        /// By the agent's clock. [`Time::FAR`]: the attempt needs no lease, no [`AgentOutput::Extend`] is meant for it, and it may be
        /// started again after its end.
        deadline: Time,
    },
    /// Run the readiness check of an attempt once, and report [`ExecutorInput::ReadinessChecked`] within its timeout.
    ///
    /// Only an agent with a [durable identity](super::Agent::recover) has this output and the following ones.
    #[non_exhaustive]
    CheckReadiness {
        /// The attempt.
        attempt: AttemptId,
    },
    /// Replace the results on the disk by these, for the [`Inventory`](super::Inventory) of the executor's next process.
    /// Nothing waits for the write, but it should be complete before the process ends.
    #[non_exhaustive]
    StoreResults {
        /// How batch attempts have ended.
        results: Vec<pb::AttemptReport>,
    },
    /// Delete the local resources that earlier registrations have created, except these.
    #[non_exhaustive]
    KeepFiles {
        /// The serials of the resources.
        serials: Vec<u64>,
    },
    /// Delete the data of a volume, and report [`ExecutorInput::VolumeDeleted`].
    #[non_exhaustive]
    DeleteVolume {
        /// The volume.
        volume: v2::VolumeName,
    },
    /// The data directory is a copy of another executor's. Store its new id.
    #[non_exhaustive]
    ChangeDirectory {
        /// The [`AgentConfig::directory`](super::AgentConfig::directory) of the executor's next process.
        directory: u64,
    },
}

impl From<AgentOutput> for ExecutorOutput {
    fn from(output: AgentOutput) -> Self {
        Self::Released(output)
    }
}
