//! Receives the messages of peers.

use super::BoxStream;
use crate::{
    master::{
        driver::{Identity, NodeHandle},
        messages::PeerMessage,
        peers::{BatchCodec, Directory, EXCHANGE, IncomingPeer, Known},
    },
    shared::{
        limits::{BATCH_BYTES, PEER_ALIVE, STREAM_QUEUE, VISITORS},
        rt::{self, Instant, mpsc, select},
    },
};
use futures::{StreamExt, future::BoxFuture};
use quorate_core::{
    identity::HISTORIES_RUNBOOK,
    limits::PEER_MESSAGE_BYTES,
    types::{ClusterId, NodeId},
};
use quorate_proto::{v1::peer_server, v2};
use std::{
    convert::Infallible,
    future::{Ready, pending, ready},
    task::{Context, Poll},
};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codegen::{Service, http},
    server::{Grpc, NamedService, StreamingService},
};

/// The service on the peer port.
#[derive(Clone, Debug)]
pub(crate) struct PeerService {
    node: NodeHandle,
}

impl PeerService {
    pub(crate) const fn new(node: NodeHandle) -> Self {
        Self { node }
    }

    /// Forwards all messages to the driver, and regularly sends a sign of life. Ends with the stream or the driver.
    async fn receive(
        self,
        mut batches: Streaming<v2::PeerBatch>,
        answers: mpsc::Sender<Result<v2::PeerBatch, Status>>,
    ) {
        let mut remote = RemotePeer::default();
        let alive = rt::sleep_until(Instant::now());
        futures::pin_mut!(alive);

        let ended = loop {
            let batch = select! {
                biased;
                () = self.node.stopped() => break Err(Status::unavailable("this node has stopped")),
                () = answers.closed() => break Ok(()),
                batch = batches.message() => batch,
                batch = remote.answers() => {
                    let _ = answers.send(Ok(batch)).await;
                    continue;
                }
                () = alive.as_mut() => {
                    alive.as_mut().reset(Instant::now() + PEER_ALIVE);
                    // If the queue is full, it already contains a sign of life.
                    let _ = answers.try_send(Ok(v2::PeerBatch::default()));
                    continue;
                }
            };

            let batch = match batch {
                Ok(Some(batch)) => batch,
                Ok(None) => break Ok(()),
                Err(status) => break Err(status),
            };
            if let Err(status) = self.take(batch, &mut remote).await {
                break Err(status);
            }
        };

        if let Err(status) = ended {
            let _ = answers.send(Err(status)).await;
        }
    }

    async fn take(&self, batch: v2::PeerBatch, remote: &mut RemotePeer) -> Result<(), Status> {
        let others = self.node.directory().known();
        for message in PeerMessage::all_in(batch) {
            let from = check(&message, self.node.identity(), self.node.former()).inspect_err(|status| {
                // The peer gets the reason and logs it for its operator.
                tracing::debug!(node = %self.node.identity().node, why = status.message(), "a peer is refused");
            })?;
            remote.identify(from, &others, self.node.directory())?;

            self.node.work().peer(from, |it| it.received_bytes += message.encoded_len() as u64);
            if !self.node.lanes().peer(message).await {
                return Err(Status::unavailable("this node has stopped"));
            }
        }
        Ok(())
    }
}

/// The node at the other end of a stream.
#[derive(Debug, Default)]
struct RemotePeer {
    from: Option<NodeId>,
    /// The peer's registration, through which it is answered on its own stream.
    visit: Option<IncomingPeer>,
}

impl RemotePeer {
    /// Records which node sends on the stream. If that node is a member, connects to it at once.
    fn identify(&mut self, from: NodeId, others: &Known, directory: &Directory) -> Result<(), Status> {
        if self.from != Some(from) {
            self.from = Some(from);
            self.visit = None;
            others.kick(from);
        }

        if self.visit.is_none() {
            let visit = directory.visit(from);
            self.visit = Some(visit.ok_or_else(|| {
                Status::resource_exhausted(format!(
                    "VISITORS: {VISITORS} masters that are no members are connected already"
                ))
            })?);
        }
        Ok(())
    }

    /// Waits for the next messages that go to the peer on its own stream.
    async fn answers(&self) -> v2::PeerBatch {
        match &self.visit {
            Some(visit) => visit.outbox.next_batch().await,
            None => pending().await,
        }
    }
}

impl StreamingService<v2::PeerBatch> for PeerService {
    type Response = v2::PeerBatch;
    type ResponseStream = BoxStream<v2::PeerBatch>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<v2::PeerBatch>>) -> Self::Future {
        let (answers, stream) = mpsc::channel(STREAM_QUEUE);
        rt::spawn(self.clone().receive(request.into_inner(), answers));
        ready(Ok(Response::new(rt::stream_of(stream).boxed())))
    }
}

impl NamedService for PeerService {
    const NAME: &'static str = peer_server::SERVICE_NAME;
}

/// Does what a generated server would: see [`EXCHANGE`].
impl Service<http::Request<Body>> for PeerService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            let path = request.uri().path();
            if path != EXCHANGE {
                return Ok(Status::unimplemented(format!("unknown method {path}")).into_http());
            }

            let mut grpc = Grpc::new(BatchCodec).max_decoding_message_size(BATCH_BYTES);
            Ok(grpc.streaming(service, request).await)
        })
    }
}

/// Checks that a message is for this node and cluster, comes from another node, and is not too large. The sender need not
/// be a known member: it may have been added while this node was down.
fn check(message: &PeerMessage, me: &Identity, former: Option<ClusterId>) -> Result<NodeId, Status> {
    let wrong = |message: String| Err(Status::failed_precondition(message));
    let Some(envelope) = message.head() else {
        return Err(Status::invalid_argument(
            "head is missing: a message must name its cluster, sender and receiver",
        ));
    };

    if envelope.cluster != me.cluster.0 {
        let theirs = envelope.cluster;
        let from = envelope.from;
        if former == Some(ClusterId(theirs)) {
            // Which side continues is decided by the comparison of histories that follows this refusal.
            return wrong(format!(
                "node {} is of cluster {}, which was restored or recovered from cluster {theirs:016x} of node {from}; \
                 {HISTORIES_RUNBOOK}",
                me.node, me.cluster
            ));
        }
        return wrong(format!(
            "node {} is of cluster {}, but node {from} is of cluster {theirs:016x}: correct the members or the token of one of them",
            me.node, me.cluster
        ));
    }

    if envelope.to != me.node.0 {
        return wrong(format!(
            "a message for node {} came to node {}: correct its address in the list of members of node {}",
            envelope.to, me.node, envelope.from
        ));
    }

    let from = NodeId(envelope.from);
    if from == me.node || from == NodeId(0) {
        return wrong(format!(
            "node {from} is no peer of node {}: each master has an id of its own",
            me.node
        ));
    }

    let size = message.encoded_len();
    if size > PEER_MESSAGE_BYTES {
        let message = format!("a message has {size} bytes: PEER_MESSAGE_BYTES allows {PEER_MESSAGE_BYTES}");
        return Err(Status::resource_exhausted(message));
    }
    Ok(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::StorageId;
    use quorate_proto::v1 as pb;

    /// Checks the envelope by itself and as the head of an added one, which must make no difference.
    fn checked(envelope: &pb::Envelope) -> Result<NodeId, Status> {
        let me = Identity { cluster: ClusterId(7), node: NodeId(1), storage: StorageId(3) };
        let mut added = Box::<v2::Envelope>::default();
        added.head = Some(envelope.clone());

        let [released, added] =
            [envelope.clone().into(), PeerMessage::V2(added)].map(|it| check(&it, &me, Some(ClusterId(6))));
        assert_eq!(released.as_ref().map_err(Status::code), added.as_ref().map_err(Status::code));
        released
    }

    fn envelope() -> pb::Envelope {
        pb::Envelope { cluster: 7, from: 2, to: 1, storage: 9, ..Default::default() }
    }

    #[test]
    fn a_message_of_a_member_is_accepted() {
        assert_eq!(checked(&envelope()).unwrap(), NodeId(2));
    }

    #[test]
    fn a_message_of_another_cluster_is_refused_with_both_ids() {
        let status = checked(&pb::Envelope { cluster: 8, ..envelope() }).unwrap_err();
        assert_eq!(status.code(), tonic::Code::FailedPrecondition);
        assert!(status.message().contains("0007") && status.message().contains("0008"), "{status}");
    }

    #[test]
    fn a_member_of_the_cluster_before_a_recovery_is_pointed_to_the_runbook() {
        let status = checked(&pb::Envelope { cluster: 6, ..envelope() }).unwrap_err();
        assert_eq!(status.code(), tonic::Code::FailedPrecondition);
        assert!(status.message().ends_with(HISTORIES_RUNBOOK), "{status}");
    }

    #[test]
    fn messages_with_a_wrong_sender_or_receiver_are_refused() {
        for wrong in [
            pb::Envelope { to: 2, ..envelope() },
            pb::Envelope { from: 1, ..envelope() },
            pb::Envelope { from: 0, ..envelope() },
        ] {
            let status = checked(&wrong).unwrap_err();
            assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status}");
        }
    }

    #[test]
    fn a_message_over_its_limit_is_refused_by_name() {
        let entry = pb::LogEntry { data: vec![0; PEER_MESSAGE_BYTES].into(), ..Default::default() };
        let append = pb::AppendRequest { entries: vec![entry], ..Default::default() };
        let large = pb::Envelope { body: Some(pb::envelope::Body::Append(append)), ..envelope() };
        let status = checked(&large).unwrap_err();
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        assert!(status.message().contains("PEER_MESSAGE_BYTES"), "{status}");
    }
}
