//! What the service and the supervisors of an executor send to the loop that owns its agent.

use quorate_core::agent::AgentInput;
use quorate_proto::v1 as pb;
use tokio::sync::oneshot;

/// What the loop receives.
pub(super) enum Event {
    Input(AgentInput),
    Call { call: Box<pb::ExecutorCall>, reply: oneshot::Sender<pb::ExecutorCallReply> },
}
