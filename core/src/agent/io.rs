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
    /// Go on with the guard of an attempt that the last program has [handed over](super::Agent::hand_over), as after a start.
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
}

impl From<AgentOutput> for ExecutorOutput {
    fn from(output: AgentOutput) -> Self {
        Self::Released(output)
    }
}
