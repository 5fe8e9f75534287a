//! What the service and the supervisors of an executor send to the loop that owns its agent.

use quorate_core::agent::ExecutorInput;
use quorate_proto::{v1 as pb, v2};
use tokio::sync::oneshot;

/// What the loop receives.
pub(super) enum Event {
    Input(ExecutorInput),
    /// The executor is to go on as another program.
    Restart,
    Call {
        call: Call,
        reply: oneshot::Sender<pb::ExecutorCallReply>,
    },
}

/// What a master asks, in either package.
pub(super) enum Call {
    V1(Box<pb::ExecutorCall>),
    PreDispatch(Box<v2::PreDispatchRequest>),
}

impl From<pb::executor_call::Body> for Call {
    fn from(body: pb::executor_call::Body) -> Self {
        Self::V1(Box::new(pb::ExecutorCall { body: Some(body) }))
    }
}
