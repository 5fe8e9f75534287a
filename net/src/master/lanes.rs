//! The three queues in front of a node, served in order of priority.

use crate::{
    errors::refusal,
    master::{
        messages::{Asked, PeerMessage, Tail},
        quotas::Held,
    },
    shared::{
        limits::{CALL_BYTES, CONTROL_QUEUE, KEEP_ALIVE_QUEUE, QUEUE_BYTES, REQUEST_QUEUE},
        rt::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, select},
    },
};
use quorate_core::{
    Input,
    command::request_limit,
    contract::{LogPosition, Snapshot},
    limits::REQUEST_BYTES,
    node::{ColdResult, Refused},
    state::StoredValues,
    types::RequestKey,
};
use quorate_proto::{
    v1::{self as pb, client_reply, client_request, envelope},
    v2,
    wire::Wire,
};
use std::sync::Arc;

/// The queue in which an input waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InputLane {
    /// Finished writes, and messages that keep the cluster together.
    Control,
    /// Messages that keep leases.
    KeepAlive,
    /// Everything else.
    Request,
}

/// One item for the driver.
#[derive(Debug)]
pub(crate) enum Work {
    /// An input for the node.
    Input(Input),
    /// A peer's message of `quorate.v2`.
    PeerV2(Box<v2::Envelope>),
    /// A client's request, and where its reply goes.
    Request { key: RequestKey, caller: Option<Arc<pb::Caller>>, request: Asked, reply: ReplyTo },
    /// The caller of this request has stopped waiting.
    Gone(RequestKey),
    /// From now on this fault point fires once in `one_in` times.
    #[cfg(feature = "fault-points")]
    FaultPoint { point: quorate_core::point::FaultPoint, one_in: u32 },
    /// The result of work that needed values from files.
    Cold(ColdResult),
    /// The checkpoint at this position has stored these values.
    Stored(LogPosition, StoredValues),
    /// The disk had no room for the checkpoint at this position.
    Unsaved(LogPosition),
    /// The value files have work for a checkpoint.
    CheckpointWanted,
    /// A request for what the node holds. One that serves nothing does not answer.
    Describe(oneshot::Sender<v2::CopyDescription>),
    /// A request for the node's history, after it has judged itself against another one, if that is given.
    History(Option<Box<v2::History>>, oneshot::Sender<v2::History>),
    /// A request for a copy of the state.
    Snapshot(oneshot::Sender<Result<Snapshot, pb::Refusal>>),
}

/// Where a reply goes.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// To one caller that waits for this reply.
    Call(oneshot::Sender<(pb::ClientReply, Tail, pb::RefusalReason)>),
    /// To a queue that takes the replies of one client's stream.
    Stream { number: u64, answers: mpsc::UnboundedSender<Answer>, memory: Option<Held> },
}

/// An item for a client's stream.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The reply to one request.
    Reply { key: RequestKey, number: u64, reply: Box<pb::ClientReply>, tail: Tail, _memory: Option<Held> },
    /// The answer to an empty batch, with which a client checks whether the master is alive.
    Here,
}

impl ReplyTo {
    /// Whether the caller is gone.
    pub(crate) fn is_closed(&self) -> bool {
        match self {
            Self::Call(reply) => reply.is_closed(),
            Self::Stream { answers, .. } => answers.is_closed(),
        }
    }

    /// Sends the reply, if the caller still waits.
    pub(crate) fn send(
        self,
        key: RequestKey,
        mut reply: Box<pb::ClientReply>,
        mut tail: Tail,
        reason: pb::RefusalReason,
    ) {
        match self {
            Self::Call(waiting) => drop(waiting.send((*reply, tail, reason))),
            Self::Stream { number, answers, memory } => {
                // The reply counts against the caller's memory. Without room for it, a refusal takes its place.
                if let Some(memory) = &memory {
                    let bytes = reply.encoded_len() + tail.as_ref().map_or(0, Wire::encoded_len);
                    match memory.guest.has_room(bytes, pb::RefusalCode::Unavailable) {
                        Ok(()) => memory.resize(CALL_BYTES.1 + bytes),
                        Err(refused) => {
                            reply.body = Some(client_reply::Body::Refusal(refused.refusal));
                            tail = None;
                        }
                    }
                }
                drop(answers.send(Answer::Reply { key, number, reply, tail, _memory: memory }));
            }
        }
    }
}

/// An item, and the queue memory that it occupies until it is taken.
#[derive(Debug)]
struct Queued {
    work: Work,
    _room: Option<OwnedSemaphorePermit>,
}

/// The sending side. Clones share the queues.
#[derive(Clone, Debug)]
pub(crate) struct Lanes {
    control: mpsc::Sender<Queued>,
    keep_alive: mpsc::Sender<Queued>,
    requests: mpsc::Sender<Queued>,
    /// One permit for each byte that may wait in the queues.
    room: Arc<Semaphore>,
}

/// The receiving side.
#[derive(Debug)]
pub(crate) struct LaneReader {
    control: mpsc::Receiver<Queued>,
    keep_alive: mpsc::Receiver<Queued>,
    requests: mpsc::Receiver<Queued>,
}

/// The queues with their normal limits.
pub(crate) fn lanes() -> (Lanes, LaneReader) {
    lanes_of(CONTROL_QUEUE, KEEP_ALIVE_QUEUE, REQUEST_QUEUE, QUEUE_BYTES)
}

fn lanes_of(control: usize, keep_alive: usize, requests: usize, bytes: usize) -> (Lanes, LaneReader) {
    let (control, control_reader) = mpsc::channel(control);
    let (keep_alive, keep_alive_reader) = mpsc::channel(keep_alive);
    let (requests, requests_reader) = mpsc::channel(requests);
    let room = Arc::new(Semaphore::new(bytes));
    let reader =
        LaneReader { control: control_reader, keep_alive: keep_alive_reader, requests: requests_reader };
    (Lanes { control, keep_alive, requests, room }, reader)
}

impl Lanes {
    /// Whether the driver has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.control.is_closed()
    }

    /// Waits for a free slot: for inputs that must not be lost. Returns false if the driver has ended.
    pub(crate) async fn control(&self, input: Input) -> bool {
        self.urgent(Work::Input(input)).await
    }

    /// Like [`control`](Self::control), for any item.
    #[expect(clippy::manual_async_fn, reason = "the stated `Send` saves each caller from proving it")]
    pub(crate) fn urgent(&self, work: Work) -> impl Future<Output = bool> + Send {
        async move { self.control.send(Queued { work, _room: None }).await.is_ok() }
    }

    /// Reports that a caller stopped waiting. Dropped if the queue is full: the node forgets the request by itself later.
    pub(crate) fn gone(&self, key: RequestKey) {
        let _ = self.control.try_send(Queued { work: Work::Gone(key), _room: None });
    }

    /// Requests a copy of the state. If the driver has ended, `reply` is dropped.
    pub(crate) async fn snapshot(&self, reply: oneshot::Sender<Result<Snapshot, pb::Refusal>>) {
        let _ = self.control.send(Queued { work: Work::Snapshot(reply), _room: None }).await;
    }

    /// Takes in a client's request, or refuses it at once.
    pub(crate) fn request(
        &self,
        key: RequestKey,
        caller: Option<Arc<pb::Caller>>,
        mut request: Asked,
        reply: ReplyTo,
    ) -> Result<(), Refused> {
        if let Asked::V1(request) = &mut request {
            draw_token_key(request)?;
        }

        let size = request.encoded_len();
        let limit = match (&request, &reply) {
            // Calls of etcd's API come one by one, and its services have checked this master's own limit.
            (Asked::V1(request), ReplyTo::Call(_)) => request_limit(request),
            (Asked::V1(request), _) if request.imports_keys() => request_limit(request),
            _ => REQUEST_BYTES,
        };
        if size > limit {
            let message = format!("the request has {size} bytes: REQUEST_BYTES allows {REQUEST_BYTES}");
            return Err(refusal(pb::RefusalCode::Exhausted, message).into());
        }

        let room = self.take_room(size).ok_or_else(|| exhausted("QUEUE_BYTES", QUEUE_BYTES))?;
        let (queue, name, limit) = match request_lane(&request) {
            InputLane::KeepAlive => (&self.keep_alive, "KEEP_ALIVE_QUEUE", KEEP_ALIVE_QUEUE),
            InputLane::Control | InputLane::Request => (&self.requests, "REQUEST_QUEUE", REQUEST_QUEUE),
        };

        let work = Work::Request { key, caller, request, reply };
        queue.try_send(Queued { work, _room: Some(room) }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => exhausted(name, limit),
            mpsc::error::TrySendError::Closed(_) => stopped().into(),
        })
    }

    /// Takes in a peer's message. Control messages wait for a free slot; others are dropped if their queue is full.
    /// Returns false if the driver has ended.
    pub(crate) async fn peer(&self, message: PeerMessage) -> bool {
        let size = message.encoded_len();
        let (lane, work) = match message {
            PeerMessage::V1(envelope) => (peer_lane(&envelope), Work::Input(Input::Peer(Box::new(envelope)))),
            PeerMessage::V2(envelope) => (v2_peer_lane(&envelope), Work::PeerV2(envelope)),
        };
        let queue = match lane {
            InputLane::Control => return self.urgent(work).await,
            InputLane::KeepAlive => &self.keep_alive,
            InputLane::Request => &self.requests,
        };

        let Some(room) = self.take_room(size) else {
            tracing::debug!(limit = "QUEUE_BYTES", "a peer's message is dropped");
            return true;
        };

        match queue.try_send(Queued { work, _room: Some(room) }) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Full(_)) => {
                tracing::debug!(?lane, "a peer's message is dropped: its queue is full");
                true
            }
            Err(mpsc::error::TrySendError::Closed(_)) => false,
        }
    }

    /// Gives the node another master's history, if there is one, and returns its own. `None`: it has stopped.
    pub(crate) fn history(
        &self,
        other: Option<v2::History>,
    ) -> impl Future<Output = Option<v2::History>> + Send {
        let (reply, own) = oneshot::channel();
        async move {
            self.urgent(Work::History(other.map(Box::new), reply)).await;
            own.await.ok()
        }
    }

    /// Resolves when the driver has ended.
    pub(crate) async fn closed(&self) {
        self.control.closed().await;
    }

    /// Reserves queue memory for an item of this size. `None`: the queues hold too much already.
    fn take_room(&self, size: usize) -> Option<OwnedSemaphorePermit> {
        let permits = u32::try_from(size.max(1)).ok()?;
        Arc::clone(&self.room).try_acquire_many_owned(permits).ok()
    }
}

impl LaneReader {
    /// The next item by priority, if there is one.
    pub(crate) fn try_next(&mut self) -> Option<Work> {
        let queued = self.control.try_recv();
        let queued = queued.or_else(|_| self.keep_alive.try_recv());
        queued.or_else(|_| self.requests.try_recv()).ok().map(|queued| queued.work)
    }

    /// Waits for an item. `None`: all senders are gone.
    pub(crate) async fn next(&mut self) -> Option<Work> {
        let queued = select! {
            biased;
            queued = self.control.recv() => queued,
            queued = self.keep_alive.recv() => queued,
            queued = self.requests.recv() => queued,
        };
        queued.map(|queued| queued.work)
    }

    /// How many items wait in the queues for control and keep-alives.
    pub(crate) fn urgent(&self) -> usize {
        self.control.len() + self.keep_alive.len()
    }
}

/// Puts a fresh secret into a request that enables users. The core has no random numbers that are good for a secret, and a
/// client's are not trusted.
fn draw_token_key(request: &mut pb::ClientRequest) -> Result<(), pb::Refusal> {
    if let Some(client_request::Body::ChangeUsers(users)) = &mut request.body
        && let Some(pb::change_users_request::Change::Enable(key)) = &mut users.change
    {
        *key = crate::shared::rt::secret()
            .map_err(|why| refusal(pb::RefusalCode::Unavailable, why))?
            .to_vec()
            .into();
    }
    Ok(())
}

/// The reply after the driver has ended.
pub(crate) fn stopped() -> pb::Refusal {
    refusal(pb::RefusalCode::Unavailable, "this node has stopped: ask another one")
}

fn exhausted(name: &str, limit: usize) -> Refused {
    Refused::busy(format!("too much waits for this node: {name} is {limit}; try later"))
}

/// The queue for a request. Keep-alives have priority over other requests.
pub(crate) fn request_lane(request: &Asked) -> InputLane {
    match request {
        Asked::V1(request) => v1_lane(request),
        Asked::V2(request) => v2_lane(request),
    }
}

fn v2_lane(request: &v2::Request) -> InputLane {
    use v2::request::Body;
    let renews = matches!(
        request.body,
        Some(Body::Heartbeat(_) | Body::WorkerHeartbeat(_) | Body::ParticipantHeartbeat(_))
    );
    if renews { InputLane::KeepAlive } else { InputLane::Request }
}

fn v1_lane(request: &pb::ClientRequest) -> InputLane {
    use client_request::Body;
    match &request.body {
        Some(Body::Heartbeat(_) | Body::KeepSession(_) | Body::Tick(_) | Body::WorkerHeartbeat(_)) => {
            InputLane::KeepAlive
        }
        Some(Body::Keys(call)) if call.is_keep_alive() => InputLane::KeepAlive,
        _ => InputLane::Request,
    }
}

/// The queue for a peer's message. Votes, heartbeats and acknowledgements have priority over large or frequent messages.
fn peer_lane(envelope: &pb::Envelope) -> InputLane {
    use envelope::Body;
    match &envelope.body {
        Some(Body::Append(_) | Body::SnapshotChunk(_) | Body::ForwardRefusal(_)) => InputLane::Request,
        Some(Body::Forward(forward)) => forward.request.as_ref().map_or(InputLane::Request, v1_lane),
        Some(Body::ForwardReply(forward)) => reply_lane(forward.reply.as_ref()),
        _ => InputLane::Control,
    }
}

/// Like [`peer_lane`].
fn v2_peer_lane(envelope: &v2::Envelope) -> InputLane {
    use v2::envelope::Body;
    match &envelope.body {
        Some(Body::History(_) | Body::ApplicationProbe(_)) => InputLane::Control,
        Some(Body::Forward(forward)) => forward.request.as_ref().map_or(InputLane::Request, v2_lane),
        Some(Body::ForwardReply(forward)) => {
            reply_lane(forward.reply.as_ref().and_then(|it| it.released.as_ref()))
        }
        _ => InputLane::Request,
    }
}

fn reply_lane(reply: Option<&pb::ClientReply>) -> InputLane {
    use client_reply::Body;
    match reply.and_then(|reply| reply.body.as_ref()) {
        Some(Body::Heartbeat(_) | Body::KeepSession(_) | Body::Tick(_)) => InputLane::KeepAlive,
        _ => InputLane::Request,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::WriteId;

    fn put(bytes: usize) -> pb::ClientRequest {
        let put = pb::PutRequest { value: vec![7; bytes].into(), ..Default::default() };
        pb::ClientRequest { body: Some(client_request::Body::Put(put)) }
    }

    fn heartbeat() -> pb::ClientRequest {
        pb::ClientRequest { body: Some(client_request::Body::Heartbeat(pb::HeartbeatRequest::default())) }
    }

    fn envelope(body: envelope::Body) -> pb::Envelope {
        pb::Envelope { body: Some(body), ..Default::default() }
    }

    fn name(work: &Work) -> &'static str {
        match work {
            Work::Input(Input::WriteDone { .. }) => "write done",
            Work::Input(Input::Peer(envelope)) => match envelope.body {
                Some(envelope::Body::Vote(_)) => "vote",
                Some(envelope::Body::Append(_)) => "append",
                _ => "other message",
            },
            Work::Request { request, .. } if request_lane(request) == InputLane::KeepAlive => "keep-alive",
            Work::Request { .. } => "request",
            _ => "other",
        }
    }

    #[test]
    fn lanes_are_served_in_their_order() {
        futures_block(async {
            let (lanes, mut reader) = lanes();
            let (reply, _answer) = oneshot::channel();
            lanes.request(RequestKey(1), None, put(10).into(), ReplyTo::Call(reply)).unwrap();
            assert!(lanes.peer(envelope(envelope::Body::Append(pb::AppendRequest::default())).into()).await);
            let (reply, _answer) = oneshot::channel();
            lanes.request(RequestKey(2), None, heartbeat().into(), ReplyTo::Call(reply)).unwrap();
            assert!(lanes.peer(envelope(envelope::Body::Vote(pb::VoteRequest::default())).into()).await);
            assert!(lanes.control(Input::WriteDone { io: WriteId(1) }).await);
            assert_eq!(reader.urgent(), 3);
            let mut order = Vec::new();
            while let Some(work) = reader.try_next() {
                order.push(name(&work));
            }
            assert_eq!(order, ["vote", "write done", "keep-alive", "request", "append"]);
        });
    }

    #[test]
    fn a_full_queue_refuses_clients_and_drops_peers_data_but_no_finished_write() {
        futures_block(async {
            let (lanes, mut reader) = lanes_of(8, 1, 1, 1_000);
            let (reply, _first) = oneshot::channel();
            lanes.request(RequestKey(1), None, put(10).into(), ReplyTo::Call(reply)).unwrap();
            let (reply, _second) = oneshot::channel();
            let refused =
                lanes.request(RequestKey(2), None, put(10).into(), ReplyTo::Call(reply)).unwrap_err().refusal;
            assert_eq!(refused.code(), pb::RefusalCode::Exhausted);
            assert!(refused.message.contains("REQUEST_QUEUE"), "{}", refused.message);
            assert!(lanes.peer(envelope(envelope::Body::Append(pb::AppendRequest::default())).into()).await);
            assert!(lanes.control(Input::WriteDone { io: WriteId(1) }).await);
            let order: Vec<_> = std::iter::from_fn(|| reader.try_next()).map(|work| name(&work)).collect();
            assert_eq!(order, ["write done", "request"]);
        });
    }

    #[test]
    fn queued_bytes_are_limited_and_released_when_taken() {
        let (lanes, mut reader) = lanes_of(8, 8, 8, 1_000);
        let (reply, _first) = oneshot::channel();
        lanes.request(RequestKey(1), None, put(900).into(), ReplyTo::Call(reply)).unwrap();
        let (reply, _second) = oneshot::channel();
        let refused =
            lanes.request(RequestKey(2), None, put(900).into(), ReplyTo::Call(reply)).unwrap_err().refusal;
        assert!(refused.message.contains("QUEUE_BYTES"), "{}", refused.message);
        drop(reader.try_next());
        let (reply, _third) = oneshot::channel();
        lanes.request(RequestKey(3), None, put(900).into(), ReplyTo::Call(reply)).unwrap();
    }

    #[test]
    fn without_a_driver_requests_are_unavailable() {
        let (lanes, reader) = lanes();
        drop(reader);
        let (reply, _answer) = oneshot::channel();
        let refused =
            lanes.request(RequestKey(1), None, put(1).into(), ReplyTo::Call(reply)).unwrap_err().refusal;
        assert_eq!(refused.code(), pb::RefusalCode::Unavailable);
    }

    #[test]
    fn forwarded_keep_alives_stay_keep_alives() {
        let forward = pb::ForwardRequest { id: 1, caller: None, request: Some(heartbeat()) };
        assert_eq!(peer_lane(&envelope(envelope::Body::Forward(forward))), InputLane::KeepAlive);
        let forward = pb::ForwardRequest { id: 1, caller: None, request: Some(put(1)) };
        assert_eq!(peer_lane(&envelope(envelope::Body::Forward(forward))), InputLane::Request);
    }

    #[test]
    fn v2_heartbeats_are_keep_alives_also_when_they_are_forwarded() {
        for (request, lane) in [
            (v2::Request::from(v2::HeartbeatRequest::default()), InputLane::KeepAlive),
            (v2::WorkerHeartbeatRequest::default().into(), InputLane::KeepAlive),
            (v2::SkipRequest::default().into(), InputLane::Request),
        ] {
            assert_eq!(request_lane(&Asked::v2(request.clone())), lane);

            let mut forward = v2::ForwardRequest::default();
            forward.request = Some(request);
            let mut envelope = v2::Envelope::default();
            envelope.body = Some(v2::envelope::Body::Forward(forward));
            assert_eq!(v2_peer_lane(&envelope), lane);
        }
    }

    /// These futures are ready at the first poll.
    fn futures_block(future: impl Future<Output = ()>) {
        use futures::FutureExt;
        future.now_or_never().expect("waits for nothing");
    }
}
