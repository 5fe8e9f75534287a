//! The inputs and outputs of a node.
//!
//! New ones go here, because [`Input`] and [`Output`] cannot grow.

use super::{Input, Lane, Output};
use crate::{
    trace::ClusterEvent,
    types::{CallKey, NodeId, RequestKey},
};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// What a driver hands to [`Node::process`](crate::Node::process).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum NodeInput {
    /// An input that every driver knows.
    Released(Input),
    /// Like [`Input::Peer`].
    Peer(Box<v2::Envelope>),
    /// Like [`Input::RequestAs`]: the key that comes back with the reply, who asks if that is known, and what.
    Request(RequestKey, Option<Arc<pb::Caller>>, Box<v2::Request>),
    /// The [history](crate::Node::history) of a master of another cluster.
    History(Box<v2::History>),
    /// What the driver has [stored](crate::Node::poll_provenance). It comes before all other inputs.
    Provenance(Box<v2::Provenance>),
    /// The log may have lost acknowledged entries at its end. It comes before any message: see
    /// [`Raft::distrust_tail`](crate::raft::Raft::distrust_tail).
    UncertainTail,
    /// Like [`Input::FaultPoint`], for any fault point. [`NodeInput::fault_point`] creates it.
    #[cfg(feature = "fault-points")]
    #[non_exhaustive]
    FaultPoint {
        /// The fault point.
        point: crate::point::FaultPoint,
        /// Once in how many times it fires; 0 = never.
        one_in: u32,
    },
}

impl From<Input> for NodeInput {
    fn from(input: Input) -> Self {
        Self::Released(input)
    }
}

/// What a driver takes from [`Node::next_output`](crate::Node::next_output), in this order.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum NodeOutput {
    /// An output that every driver knows. A request of either package is answered so, unless its reply has a tail.
    Released(Output),
    /// Like [`Output::Send`].
    #[non_exhaustive]
    Send {
        /// The peer.
        to: NodeId,
        /// Its queue.
        lane: Lane,
        /// The message.
        envelope: Box<v2::Envelope>,
    },
    /// Like [`Output::Reply`], with a tail.
    #[non_exhaustive]
    Reply {
        /// The request.
        key: RequestKey,
        /// Its answer.
        reply: Box<pb::ClientReply>,
        /// What the answer has no field for. A client of `quorate.v1` does not get it.
        tail: Box<v2::ReplyTail>,
    },
    /// Like an [`Output::Call`] that hands an attempt over, for a job with a tail.
    #[non_exhaustive]
    PreDispatch {
        /// Comes back with the answer.
        key: CallKey,
        /// `host:port`.
        address: String,
        /// What to ask.
        request: Box<v2::PreDispatchRequest>,
    },
    /// An event that [`Output::Trace`] cannot hold. It is not repeated when a restart applies the log again.
    Event(ClusterEvent),
}

impl From<Output> for NodeOutput {
    fn from(output: Output) -> Self {
        Self::Released(output)
    }
}
