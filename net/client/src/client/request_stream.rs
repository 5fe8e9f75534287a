//! Sends requests to one master over one stream: waiting requests are sent as one batch, and answers arrive in any order.

use super::{Inner, compat, retry::Failure};
use crate::{
    channels::{Channels, StreamConnection},
    dial::Connection,
    limits::{CALLS_RECHECK, CLIENT_CONNECT, REPLY_BYTES, STREAM_BATCH, STREAM_BATCH_BYTES, STREAM_SILENCE},
    rt::{self, Instant, JoinHandle, Notify, lock, oneshot, select, timeout},
};
use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use quorate_proto::{
    v1::{
        self as pb, client_reply::Body as Reply, client_request::Body as Ask, requests_client::RequestsClient,
    },
    v2::{self, calls_client::CallsClient},
    wire::Wire,
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, Weak},
};
use tonic::Status;

/// The service at which a stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    /// `quorate.v1.Requests`: it takes no added requests, and sends no tails.
    Requests,
    /// `quorate.v2.Calls`.
    Calls,
}

/// A request as a stream carries it.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each put and read an allocation")]
pub(super) enum Outgoing {
    V1(pb::ClientRequest),
    /// An encoded [`v2::Request`].
    V2(Bytes),
}

/// A reply with its tail, which is large and rare.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) reply: pb::ClientReply,
    tail: Option<Box<v2::ReplyTail>>,
}

impl From<pb::Refusal> for Answer {
    fn from(refusal: pb::Refusal) -> Self {
        Self { reply: pb::ClientReply { index: 0, body: Some(Reply::Refusal(refusal)) }, tail: None }
    }
}

impl From<Answer> for v2::Reply {
    fn from(Answer { reply, tail }: Answer) -> Self {
        match tail {
            Some(tail) => Self::new(reply, *tail),
            None => reply.into(),
        }
    }
}

type Replies = BoxStream<'static, Result<v2::ReplyBatch, Status>>;

/// The streams that are open to one service.
#[derive(Debug)]
pub(super) struct RequestStreams {
    service: Service,
    /// By the address of their master.
    open: Mutex<BTreeMap<String, Open>>,
}

#[derive(Debug)]
struct Open {
    stream: Arc<RequestStream>,
    task: JoinHandle<()>,
}

impl Drop for RequestStreams {
    fn drop(&mut self) {
        for open in lock(&self.open).values() {
            open.task.abort();
            // The transport waits for the next batch in a task of its own, which would keep the connection open for ever.
            open.stream.end(&Status::unavailable("the client was closed"));
        }
    }
}

impl RequestStreams {
    pub(super) fn new(service: Service) -> Self {
        Self { service, open: Mutex::default() }
    }

    /// Whether this master is known to lack `quorate.v2.Calls`. An upgrade ends its streams, and with them that knowledge.
    pub(super) fn lacks_calls(&self, endpoint: &str) -> bool {
        lock(&self.open).get(endpoint).is_some_and(|open| {
            let state = lock(&open.stream.state);
            state.ended.is_none() && state.lacked_calls.is_some_and(|at| at.elapsed() < CALLS_RECHECK)
        })
    }

    /// When the last answer from this master arrived, if only a late one.
    pub(super) fn answered_at(&self, endpoint: &str) -> Option<Instant> {
        lock(&self.open).get(endpoint).and_then(|open| lock(&open.stream.state).answered_at)
    }

    /// The stream to a master, opened if there is none. Fails if the address is not valid.
    pub(super) fn get(
        &self,
        endpoint: &str,
        channels: &Channels,
        client: &Weak<Inner>,
    ) -> Result<Arc<RequestStream>, String> {
        let mut open = lock(&self.open);
        if let Some(open) = open.get(endpoint)
            && !open.stream.has_ended()
        {
            return Ok(Arc::clone(&open.stream));
        }

        let connection = channels.for_stream(endpoint)?;
        let stream = Arc::new(RequestStream::default());
        let task = rt::spawn(carry(
            Arc::clone(&stream),
            self.service,
            endpoint.to_owned(),
            connection,
            Weak::clone(client),
        ));
        open.insert(endpoint.to_owned(), Open { stream: Arc::clone(&stream), task });
        Ok(stream)
    }

    /// Stops using a stream that does not answer, so that the next request opens another. Requests that wait on it may still be
    /// answered.
    pub(super) fn forget(&self, endpoint: &str) {
        if let Some(open) = lock(&self.open).remove(endpoint) {
            lock(&open.stream.state).retired = true;
            open.stream.changed.notify_one();
        }
    }
}

/// One stream, shared by its callers and its task.
#[derive(Debug, Default)]
pub(super) struct RequestStream {
    state: Mutex<StreamState>,
    /// Notified when there is something to send, or the stream has ended.
    filled: Notify,
    /// Notified when nobody waits any more on a stream that is out of use, and when the watch for silence must begin.
    changed: Notify,
}

#[derive(Debug, Default)]
struct StreamState {
    /// The number of the latest request.
    next: u64,
    to_send: VecDeque<(u64, Outgoing)>,
    /// The callers that wait for an answer, by the numbers of their requests.
    open: BTreeMap<u64, Caller>,
    /// The stream gets no new requests, and ends when no caller waits any more.
    retired: bool,
    /// Whether to send a batch even if it is empty: the master answers it, which shows that it is alive.
    asks: bool,
    /// Whether the stream's task checks regularly for silence. It does not while no caller cares.
    is_watched: bool,
    /// When the last batch of answers arrived.
    answered_at: Option<Instant>,
    /// Why the stream has ended.
    ended: Option<Status>,
    /// When its master was last found to lack `quorate.v2.Calls`.
    lacked_calls: Option<Instant>,
}

#[derive(Debug)]
struct Caller {
    reply: oneshot::Sender<Result<Answer, Failure>>,
    /// See [`RequestStream::send`].
    is_patient: bool,
}

/// Removes a request when its caller stops waiting.
struct PendingRequest<'a> {
    stream: &'a RequestStream,
    number: u64,
    answered: bool,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if !self.answered {
            let mut state = lock(&self.stream.state);
            state.open.remove(&self.number);
            if state.retired && state.open.is_empty() {
                self.stream.changed.notify_one();
            }
        }
    }
}

impl RequestStream {
    fn has_ended(&self) -> bool {
        lock(&self.state).ended.is_some()
    }

    /// See [`RequestStreams::lacks_calls`].
    pub(super) fn note_lack_of_calls(&self) {
        lock(&self.state).lacked_calls = Some(Instant::now());
    }

    /// Sends a request and waits for its answer. The error is that of the stream: a request that was already sent may have been
    /// applied.
    ///
    /// `is_patient`: only the caller's own time limit ends the wait. The answer to an executor's heartbeat may be so large that
    /// nothing else arrives for longer than [`STREAM_SILENCE`].
    pub(super) async fn send(&self, request: Outgoing, is_patient: bool) -> Result<Answer, Failure> {
        let (reply, answer) = oneshot::channel();
        let number = {
            let mut state = lock(&self.state);
            if let Some(status) = &state.ended {
                return Err(Failure::NotSent(status.clone()));
            }
            if !is_patient && !std::mem::replace(&mut state.is_watched, true) {
                self.changed.notify_one();
            }
            state.ask(request, Caller { reply, is_patient })
        };
        self.filled.notify_one();

        let mut asked = PendingRequest { stream: self, number, answered: false };
        let answer = answer.await;
        asked.answered = true;
        answer.unwrap_or_else(|_| Err(Failure::Status(Status::unavailable("the client was closed"))))
    }

    /// Waits for requests, and takes as many as fit into a batch. `None`: the stream has ended.
    async fn next_batch(&self) -> Option<v2::RequestBatch> {
        loop {
            {
                let mut state = lock(&self.state);
                if state.ended.is_some() {
                    return None;
                }
                let batch = state.take_batch();
                if std::mem::take(&mut state.asks) || !batch.requests.is_empty() || !batch.added.is_empty() {
                    return Some(batch);
                }
            }
            self.filled.notified().await;
        }
    }

    /// Hands replies to their callers.
    fn answer(&self, replies: Vec<pb::NumberedReply>, tails: Vec<v2::NumberedTail>) {
        let mut tails: BTreeMap<_, _> =
            tails.into_iter().filter_map(|it| Some((it.number, Box::new(it.tail?)))).collect();

        let mut state = lock(&self.state);
        state.answered_at = Some(Instant::now());
        for answer in replies {
            let reply =
                Answer { reply: answer.reply.unwrap_or_default(), tail: tails.remove(&answer.number) };
            let unclaimed = match state.open.remove(&answer.number) {
                Some(waiting) => waiting.reply.send(Ok(reply)).err().and_then(Result::ok),
                None => Some(reply),
            };

            // The caller that asked for this session is gone and will open another, so the session is closed.
            if let Some(Reply::OpenSession(opened)) = unclaimed.and_then(|answer| answer.reply.body) {
                let close = Ask::CloseSession(pb::CloseSessionRequest { session: opened.session });
                let nobody = Caller { reply: oneshot::channel().0, is_patient: false };
                state.ask(Outgoing::V1(pb::ClientRequest { body: Some(close) }), nobody);
                self.filled.notify_one();
            }
        }
    }

    /// Marks the stream as ended, and fails every request that has no answer.
    fn end(&self, status: &Status) {
        lock(&self.state).ended = Some(status.clone());
        self.filled.notify_one();
        self.fail_requests(status);
    }

    /// Fails every request that has no answer. Those that were not sent yet are never sent.
    fn fail_requests(&self, status: &Status) {
        let (open, waited) = {
            let mut state = lock(&self.state);
            (std::mem::take(&mut state.open), std::mem::take(&mut state.to_send))
        };

        // Requests are sent in the order of their numbers, so those from the first waiting one on were not sent.
        let first_waited = waited.front().map_or(u64::MAX, |(number, _)| *number);
        for (number, waiting) in open {
            let failure = if number < first_waited { Failure::Status } else { Failure::NotSent };
            let _ = waiting.reply.send(Err(failure(status.clone())));
        }
    }

    /// Whether a caller waits who wants to know if the master is silent. If not, the watch ends until the next such caller.
    fn keeps_watch(&self) -> bool {
        let mut state = lock(&self.state);
        state.is_watched = state.open.values().any(|caller| !caller.is_patient);
        state.is_watched
    }

    /// Sends a batch even if it is empty, to learn whether the master is alive.
    fn probe(&self) {
        lock(&self.state).asks = true;
        self.filled.notify_one();
    }

    fn is_done(&self) -> bool {
        let state = lock(&self.state);
        state.retired && state.open.is_empty()
    }
}

impl StreamState {
    /// Queues a request, and returns its number.
    fn ask(&mut self, request: Outgoing, caller: Caller) -> u64 {
        self.next += 1;
        self.to_send.push_back((self.next, request));
        self.open.insert(self.next, caller);
        self.next
    }

    fn take_batch(&mut self) -> v2::RequestBatch {
        let mut batch = v2::RequestBatch::default();
        let mut bytes = 0;
        while batch.requests.len() + batch.added.len() < STREAM_BATCH
            && bytes < STREAM_BATCH_BYTES
            && let Some((number, request)) = self.to_send.pop_front()
        {
            // Skips requests whose callers are gone.
            if !self.open.contains_key(&number) {
                continue;
            }

            match request {
                Outgoing::V1(request) => {
                    let numbered = pb::NumberedRequest { number, request: Some(request) };
                    bytes += numbered.encoded_len();
                    batch.requests.push(numbered);
                }
                Outgoing::V2(request) => {
                    let mut numbered = v2::NumberedRequest::default();
                    numbered.number = number;
                    numbered.request = request;
                    bytes += numbered.encoded_len();
                    batch.added.push(numbered);
                }
            }
        }
        batch
    }
}

/// Runs until the stream breaks, or is out of use and nobody waits on it.
async fn carry(
    stream: Arc<RequestStream>,
    service: Service,
    endpoint: String,
    connection: StreamConnection,
    client: Weak<Inner>,
) {
    // If the master is late, the callers go to another one. The stream may remain for later requests.
    let on_delay = |why| {
        let late = Status::unavailable(why);
        if stream.is_done() || !client.upgrade().is_some_and(|client| client.keeps_late_connection(&endpoint))
        {
            return Err(late);
        }
        stream.fail_requests(&late);
        Ok(())
    };

    let StreamConnection { channel, id } = connection;
    let status = match open(&stream, service, channel, on_delay).await {
        Ok(answers) => {
            if let Some(client) = client.upgrade() {
                client.channels.note_answer(&endpoint, id);
            }
            listen(&stream, answers, &client, on_delay).await
        }
        Err(status) => status,
    };

    // A broken connection is reopened by the transport. A silent one is not recognized as broken, so it is dropped here.
    // That to an older master is sound, and its requests go on in `quorate.v1` without another handshake.
    if let Some(client) = client.upgrade()
        && !compat::lacks_calls(&status)
    {
        client.channels.forget_connection(&endpoint, id);
    }
    stream.end(&status);
}

/// Waits until the master accepts the stream, or `on_delay` gives up.
async fn open(
    stream: &Arc<RequestStream>,
    service: Service,
    channel: Connection,
    on_delay: impl Fn(&'static str) -> Result<(), Status>,
) -> Result<Replies, Status> {
    let batches = stream::unfold(Arc::clone(stream), |stream| async move {
        let batch = stream.next_batch().await?;
        Some((batch, stream))
    });

    let limit = REPLY_BYTES + STREAM_BATCH_BYTES;
    let opening = async {
        match service {
            Service::Calls => {
                let mut client = CallsClient::new(channel).max_decoding_message_size(limit);
                Ok(client.exchange(batches).await?.into_inner().boxed())
            }
            Service::Requests => {
                let mut client = RequestsClient::new(channel).max_decoding_message_size(limit);
                let replies = client.exchange(batches.map(released_batch)).await?.into_inner();
                Ok(replies.map_ok(without_tails).boxed())
            }
        }
    };
    futures::pin_mut!(opening);

    loop {
        match timeout(CLIENT_CONNECT, opening.as_mut()).await {
            Some(opened) => return opened,
            None => on_delay("connecting took too long")?,
        }
    }
}

fn released_batch(batch: v2::RequestBatch) -> pb::RequestBatch {
    assert!(batch.added.is_empty(), "an added request is sent only to `quorate.v2.Calls`");
    pb::RequestBatch { requests: batch.requests }
}

fn without_tails(pb::ReplyBatch { replies, leader }: pb::ReplyBatch) -> v2::ReplyBatch {
    let mut batch = v2::ReplyBatch::default();
    batch.replies = replies;
    batch.leader = leader;
    batch
}

/// Hands answers to their callers, and watches for silence. Returns why the stream ends.
async fn listen(
    stream: &RequestStream,
    mut answers: Replies,
    client: &Weak<Inner>,
    on_delay: impl Fn(&'static str) -> Result<(), Status>,
) -> Status {
    let mut silence = Silence::default();
    let mut is_watching = true;
    // Checks periodically, which costs less than resetting a timer with each answer.
    let look = rt::sleep(STREAM_SILENCE / 2);
    futures::pin_mut!(look);

    loop {
        if stream.is_done() {
            return Status::unavailable("nobody waits on this stream");
        }

        let batch = select! {
            biased;
            batch = answers.try_next() => batch,
            () = stream.changed.notified() => {
                // The time in which nobody has waited does not count as silence.
                if !std::mem::replace(&mut is_watching, true) {
                    silence = Silence::default();
                }
                continue;
            }
            () = look.as_mut(), if is_watching => {
                look.as_mut().reset(Instant::now() + STREAM_SILENCE / 2);
                is_watching = stream.keeps_watch();
                match silence.look(is_watching, Instant::now()) {
                    Silent::No => {}
                    Silent::Ask => stream.probe(),
                    Silent::GiveUp => {
                        if let Err(status) = on_delay("the master is silent") {
                            return status;
                        }
                    }
                }
                continue;
            }
        };

        silence.heard(Instant::now());
        match batch {
            Ok(Some(batch)) => {
                if !batch.leader.is_empty()
                    && let Some(client) = client.upgrade()
                {
                    lock(&client.endpoints).leads(&batch.leader);
                }
                stream.answer(batch.replies, batch.tails);
            }
            Ok(None) => return Status::unavailable("the master ended the stream"),
            Err(status) => return status,
        }
    }
}

/// Detects a master that is gone without closing the connection. Otherwise its callers would wait until their requests
/// time out.
#[derive(Debug, Default)]
struct Silence {
    /// When the last batch arrived, or since when a caller waits.
    since: Option<Instant>,
    /// Whether the master was probed during this silence.
    asked: bool,
}

/// What to do about the silence.
#[derive(Debug, PartialEq, Eq)]
enum Silent {
    No,
    Ask,
    GiveUp,
}

impl Silence {
    fn heard(&mut self, now: Instant) {
        self.since = Some(now);
        self.asked = false;
    }

    /// Decides at a periodic check: after one period of silence it probes, after the second it gives up.
    fn look(&mut self, waits: bool, now: Instant) -> Silent {
        if !waits {
            self.since = None;
            self.asked = false;
            return Silent::No;
        }

        let since = *self.since.get_or_insert(now);
        if now.saturating_duration_since(since) < STREAM_SILENCE {
            return Silent::No;
        }

        self.since = Some(now);
        if std::mem::replace(&mut self.asked, true) { Silent::GiveUp } else { Silent::Ask }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn put(bytes: usize) -> Outgoing {
        let put = pb::PutRequest { value: vec![7; bytes].into(), ..Default::default() };
        Outgoing::V1(pb::ClientRequest { body: Some(pb::client_request::Body::Put(put)) })
    }

    fn numbers(stream: &RequestStream) -> Vec<u64> {
        let batch = stream.next_batch().now_or_never().flatten().unwrap_or_default();
        batch.requests.iter().map(|request| request.number).collect()
    }

    #[test]
    fn waiting_requests_share_a_batch_and_get_their_own_answers() {
        let stream = RequestStream::default();
        let mut first = Box::pin(stream.send(put(1), false));
        let mut second = Box::pin(stream.send(put(1), false));
        assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
        assert_eq!(numbers(&stream), [1, 2]);
        let answer = |number| pb::NumberedReply {
            number,
            reply: Some(pb::ClientReply { index: number * 10, body: None }),
        };
        stream.answer(vec![answer(2), answer(9), answer(1)], Vec::new());
        let index = |reply: Option<Result<Answer, Failure>>| reply.map(|it| it.unwrap().reply.index);
        assert_eq!(index(first.now_or_never()), Some(10));
        assert_eq!(index(second.now_or_never()), Some(20));
    }

    #[test]
    fn a_tail_reaches_the_caller_of_its_reply() {
        let stream = RequestStream::default();
        let mut released = Box::pin(stream.send(put(1), false));
        let mut added = Box::pin(stream.send(Outgoing::V2(Bytes::new()), false));
        assert!(released.as_mut().now_or_never().is_none() && added.as_mut().now_or_never().is_none());
        let batch = stream.next_batch().now_or_never().flatten().unwrap();
        assert_eq!((batch.requests[0].number, batch.added[0].number), (1, 2));

        let mut tail = v2::NumberedTail::default();
        tail.number = 2;
        tail.tail = Some(v2::ReplyTail::default());
        stream.answer([1, 2].map(|number| pb::NumberedReply { number, reply: None }).into(), vec![tail]);

        assert!(released.now_or_never().unwrap().unwrap().tail.is_none());
        assert!(added.now_or_never().unwrap().unwrap().tail.is_some());
    }

    #[test]
    fn silence_is_not_watched_for_a_patient_caller() {
        let stream = RequestStream::default();
        let mut patient = Box::pin(stream.send(Outgoing::V2(Bytes::new()), true));
        assert!(patient.as_mut().now_or_never().is_none() && !stream.keeps_watch());

        let mut other = Box::pin(stream.send(put(1), false));
        assert!(other.as_mut().now_or_never().is_none() && stream.keeps_watch());
    }

    #[test]
    fn a_batch_ends_with_the_request_that_fills_it() {
        let stream = RequestStream::default();
        let mut waiting: Vec<_> =
            (0..3).map(|_| Box::pin(stream.send(put(STREAM_BATCH_BYTES), false))).collect();
        waiting.iter_mut().for_each(|it| assert!(it.as_mut().now_or_never().is_none()));
        assert_eq!((numbers(&stream), numbers(&stream)), (vec![1], vec![2]));
    }

    #[test]
    fn a_request_dropped_before_it_was_sent_is_never_sent() {
        let stream = RequestStream::default();
        assert!(stream.send(put(1), false).now_or_never().is_none());
        assert!(numbers(&stream).is_empty() && lock(&stream.state).open.is_empty());
    }

    #[test]
    fn an_ended_stream_fails_all_that_wait_and_all_that_come() {
        let stream = RequestStream::default();
        let mut waits = Box::pin(stream.send(put(1), false));
        assert!(waits.as_mut().now_or_never().is_none());
        stream.end(&Status::unavailable("broken"));
        assert!(matches!(waits.now_or_never().unwrap(), Err(Failure::NotSent(_))));
        assert!(matches!(stream.send(put(1), false).now_or_never().unwrap(), Err(Failure::NotSent(_))));
        assert!(stream.next_batch().now_or_never().unwrap().is_none());
    }

    #[test]
    fn a_request_that_was_sent_on_an_ended_stream_may_have_been_applied() {
        let stream = RequestStream::default();
        let mut sent = Box::pin(stream.send(put(1), false));
        assert!(sent.as_mut().now_or_never().is_none());
        assert_eq!(numbers(&stream), [1]);
        let mut waits = Box::pin(stream.send(put(1), false));
        assert!(waits.as_mut().now_or_never().is_none());
        assert_eq!(numbers(&stream), [2]);
        stream.end(&Status::unavailable("broken"));
        assert!(matches!(sent.now_or_never().unwrap(), Err(Failure::Status(_))));
        assert!(matches!(waits.now_or_never().unwrap(), Err(Failure::Status(_))));
    }

    #[test]
    fn a_session_whose_requester_has_gone_is_closed() {
        let stream = RequestStream::default();
        let open = pb::ClientRequest { body: Some(Ask::OpenSession(pb::OpenSessionRequest::default())) };
        let mut asked = Box::pin(stream.send(Outgoing::V1(open), false));
        assert!(asked.as_mut().now_or_never().is_none());
        assert_eq!(numbers(&stream), [1]);
        drop(asked);
        let opened = Reply::OpenSession(pb::OpenSessionReply { session: 7, ttl_ms: 60_000 });
        stream.answer(
            vec![pb::NumberedReply {
                number: 1,
                reply: Some(pb::ClientReply { index: 3, body: Some(opened) }),
            }],
            Vec::new(),
        );
        let batch = stream.next_batch().now_or_never().flatten().unwrap_or_default();
        let closed = batch.requests.into_iter().filter_map(|it| it.request?.body).collect::<Vec<_>>();
        assert_eq!(closed, [Ask::CloseSession(pb::CloseSessionRequest { session: 7 })]);
    }

    #[test]
    fn a_broken_stream_leaves_only_sent_requests_in_doubt() {
        let stream = RequestStream::default();
        let mut left = Box::pin(stream.send(put(1), false));
        assert!(left.as_mut().now_or_never().is_none());
        assert_eq!(numbers(&stream), [1]);
        let mut waits = Box::pin(stream.send(put(1), false));
        assert!(waits.as_mut().now_or_never().is_none());
        stream.end(&Status::unavailable("broken"));
        assert!(matches!(left.now_or_never().unwrap(), Err(Failure::Status(_))));
        assert!(matches!(waits.now_or_never().unwrap(), Err(Failure::NotSent(_))));
    }

    #[test]
    fn a_master_that_is_silent_is_asked_and_then_given_up() {
        let mut silence = Silence::default();
        let start = Instant::now();
        let look =
            |silence: &mut Silence, waits, periods| silence.look(waits, start + STREAM_SILENCE * periods);
        assert_eq!(look(&mut silence, true, 0), Silent::No);
        assert_eq!(look(&mut silence, true, 1), Silent::Ask);
        silence.heard(start + STREAM_SILENCE);
        assert_eq!(look(&mut silence, true, 2), Silent::Ask);
        assert_eq!(look(&mut silence, true, 3), Silent::GiveUp);
        assert_eq!(look(&mut silence, false, 9), Silent::No, "nobody waits");
        assert_eq!(look(&mut silence, true, 10), Silent::No, "somebody begins to");
    }

    #[test]
    fn a_silent_master_is_probed_with_an_empty_batch() {
        let stream = RequestStream::default();
        stream.probe();
        let batch = stream.next_batch().now_or_never().flatten();
        assert!(batch.is_some_and(|batch| batch.requests.is_empty()));
        assert!(stream.next_batch().now_or_never().is_none());
    }

    #[test]
    fn a_retired_stream_is_done_after_its_last_request() {
        let stream = RequestStream::default();
        let mut waits = Box::pin(stream.send(put(1), false));
        assert!(waits.as_mut().now_or_never().is_none());
        lock(&stream.state).retired = true;
        assert!(!stream.is_done());
        drop(waits);
        assert!(stream.is_done() && stream.changed.notified().now_or_never().is_some());
    }
}
