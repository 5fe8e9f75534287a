//! Takes many requests over one stream: a batch is passed to the driver at once, and replies that are ready are sent back together.

use super::{Api, BoxStream, older_clients, unknown_fields};
use crate::{
    errors::refusal,
    master::{
        lanes::{Answer, InputLane, ReplyTo, request_lane},
        messages::Asked,
    },
    shared::{
        limits::{CALL_BYTES, MEMORY_POLL, STREAM_BATCH, STREAM_BATCH_BYTES, STREAM_REQUESTS},
        rt::{self, Instant, Semaphore, lock, mpsc, select},
    },
};
use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt as _, stream};
use quorate_core::{node::Refused, throttle::Traffic, types::RequestKey};
use quorate_proto::{
    v1::{self as pb, client_reply::Body as Reply, client_request::Body as Ask, requests_server::Requests},
    v2::{self, calls_server::Calls},
    wire::Wire,
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Requests for Api {
    type ExchangeStream = BoxStream<pb::ReplyBatch>;

    async fn exchange(
        &self,
        request: Request<Streaming<pb::RequestBatch>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let api = self.of(&request);
        let batches = request.into_inner().map_ok(|pb::RequestBatch { requests }| {
            let mut batch = v2::RequestBatch::default();
            batch.requests = requests;
            batch
        });

        let replies = api.serve_stream(batches.boxed(), false);
        let without_tails = |v2::ReplyBatch { replies, leader, .. }| pb::ReplyBatch { replies, leader };
        Ok(Response::new(replies.map_ok(without_tails).boxed()))
    }
}

#[tonic::async_trait]
impl Calls for Api {
    type ExchangeStream = BoxStream<v2::ReplyBatch>;

    async fn exchange(
        &self,
        request: Request<Streaming<v2::RequestBatch>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let api = self.of(&request);
        let drops_new_options = older_clients::drops_new_options(request.metadata());
        Ok(Response::new(api.serve_stream(request.into_inner().boxed(), drops_new_options).boxed()))
    }
}

impl Api {
    /// Serves a stream of either package, so that both have the same checks and limits.
    fn serve_stream(
        self,
        batches: BoxStream<v2::RequestBatch>,
        drops_new_options: bool,
    ) -> impl Stream<Item = Result<v2::ReplyBatch, Status>> {
        let (answers, queue) = mpsc::unbounded_channel();
        let open = Arc::new(OpenRequests {
            api: self,
            drops_new_options,
            keys: Mutex::default(),
            permits: Semaphore::new(STREAM_REQUESTS),
            here: AtomicBool::new(false),
        });

        let (failed, failure) = mpsc::channel(1);
        rt::spawn(receive(Arc::clone(&open), batches, answers, failed));

        let outgoing = ReplyStream { open, queue, failure, leader: None, told: false };
        stream::unfold(Some(outgoing), |outgoing| async move {
            let mut outgoing = outgoing?;
            match outgoing.next_batch().await? {
                Ok(batch) => Some((Ok(batch), Some(outgoing))),
                Err(status) => Some((Err(status), None)),
            }
        })
    }
}

/// One request of a batch.
struct Numbered {
    number: u64,
    request: Asked,
    /// The bytes of a request that must have no unknown field.
    to_check: Option<Bytes>,
}

impl Numbered {
    fn v1(pb::NumberedRequest { number, request }: pb::NumberedRequest) -> Self {
        Self { number, request: request.unwrap_or_default().into(), to_check: None }
    }

    fn v2(v2::NumberedRequest { number, request: bytes, .. }: v2::NumberedRequest) -> Result<Self, Status> {
        let request = v2::Request::decode(bytes.clone()).map_err(|error| {
            Status::invalid_argument(format!("request {number} is no AddedRequest: {error}"))
        })?;
        let request = Asked::v2(request);

        // A heartbeat only reports. To refuse that of a newer program would end its lease.
        let to_check = (request_lane(&request) != InputLane::KeepAlive).then_some(bytes);
        Ok(Self { number, request, to_check })
    }

    /// Refuses what no client may ask for, and what this program does not understand.
    fn check(&self) -> Result<(), Refused> {
        if let Asked::V1(request) = &self.request
            && let Some(Ask::RaiseAlarm(_) | Ask::ClearAlarm(_)) = request.body
        {
            return Err(
                refusal(pb::RefusalCode::Invalid, "a master raises and clears its alarms by itself").into()
            );
        }

        if let Some(bytes) = &self.to_check {
            unknown_fields::refuse_v2(bytes)?;
        }
        Ok(())
    }

    /// The memory that the request takes while it waits.
    fn bytes(&self) -> usize {
        self.request.encoded_len() + self.to_check.as_ref().map_or(0, Bytes::len)
    }
}

/// The open requests of a stream.
#[derive(Debug)]
struct OpenRequests {
    api: Api,
    /// Whether the client is one of the [`older_clients`].
    drops_new_options: bool,
    /// The requests that await a reply, each with the time at which it was passed to the driver.
    keys: Mutex<BTreeMap<RequestKey, Instant>>,
    /// One permit for each request that may still begin. A request's permit returns when its reply is sent.
    permits: Semaphore,
    /// Whether the client sent an empty batch that was not answered yet.
    here: AtomicBool,
}

/// Passes batches on to the driver. Ends with the stream, with its sending half, or with the node.
async fn receive(
    open: Arc<OpenRequests>,
    mut batches: BoxStream<v2::RequestBatch>,
    answers: mpsc::UnboundedSender<Answer>,
    failed: mpsc::Sender<Status>,
) {
    let ended = loop {
        let batch = select! {
            biased;
            () = answers.closed() => return,
            () = open.api.node.stopped() => break Status::unavailable("this node has stopped"),
            batch = batches.try_next() => batch,
        };

        let v2::RequestBatch { requests, added, .. } = match batch {
            Ok(Some(batch)) => batch,
            Ok(None) => return,
            Err(status) => break status,
        };

        let sizes = requests.iter().map(Wire::encoded_len).chain(added.iter().map(Wire::encoded_len));
        let _waiting = open.api.quota.as_ref().map(|quota| quota.hold(sizes.sum()));
        let count = requests.len() + added.len();
        if count == 0 {
            open.say_here(&answers);
        }

        if count > STREAM_BATCH {
            break Status::invalid_argument(format!(
                "a batch of {count} requests: STREAM_BATCH allows {STREAM_BATCH}"
            ));
        }

        let added: Vec<_> = match added.into_iter().map(Numbered::v2).collect() {
            Ok(added) => added,
            Err(status) => break status,
        };

        select! {
            biased;
            () = answers.closed() => return,
            permits = open.permits.acquire_many(count as u32) => match permits {
                Ok(permits) => permits.forget(),
                Err(_) => return,
            },
        }

        for request in requests.into_iter().map(Numbered::v1).chain(added) {
            // A caller that is out of memory waits until answers of this stream are read. With no open request here it goes on:
            // it might otherwise wait for other streams that wait as well.
            while open.api.quota.as_ref().is_some_and(|quota| quota.is_full()) && !lock(&open.keys).is_empty()
            {
                // Without a sign of life, the client would take this master for gone.
                open.say_here(&answers);
                if rt::timeout(MEMORY_POLL, answers.closed()).await.is_some() {
                    return;
                }
            }

            if open.drops_new_options
                && let Err(refused) = open.api.protect_new_options(&request.request).await
            {
                open.take(request, Err(refused), &answers);
            } else {
                open.take_in_turn(request, &answers);
            }
        }
    };

    // If the receiver is gone, nobody needs the reason.
    let _ = failed.send(ended).await;
}

impl OpenRequests {
    /// Queues a sign of life, unless one is queued already: one is enough for several empty batches.
    fn say_here(&self, answers: &mpsc::UnboundedSender<Answer>) {
        if !self.here.swap(true, Ordering::AcqRel) {
            let _ = answers.send(Answer::Here);
        }
    }

    /// Passes a request on when the caller's rate allows.
    /// A request that must wait does so in its own task, so that keep-alives pass it.
    fn take_in_turn(self: &Arc<Self>, asked: Numbered, answers: &mpsc::UnboundedSender<Answer>) {
        let Some(quota) = &self.api.quota else { return self.take(asked, Ok(()), answers) };
        let renews = request_lane(&asked.request) == InputLane::KeepAlive;
        match quota.turn(if renews { Traffic::KeepAlive } else { Traffic::Request }) {
            Ok(wait) if !wait.is_zero() && quota.is_full() => {
                self.take(
                    asked,
                    Err(quota.over_limit(pb::RefusalCode::Exhausted, "memory for requests that wait")),
                    answers,
                );
            }
            Ok(wait) if !wait.is_zero() => {
                let open = Arc::clone(self);
                let answers = answers.clone();
                let memory = quota.hold(asked.bytes());
                rt::spawn(async move {
                    if rt::timeout(wait, answers.closed()).await.is_none() {
                        open.take(asked, Ok(()), &answers);
                    }
                    drop(memory);
                });
            }
            turn => self.take(asked, turn.map(drop), answers),
        }
    }

    /// Passes one request on. Refuses it at once if clients may not ask for it, or its queue is full.
    fn take(&self, asked: Numbered, admitted: Result<(), Refused>, answers: &mpsc::UnboundedSender<Answer>) {
        let admitted = admitted.and_then(|()| asked.check());
        let Numbered { number, request, .. } = asked;
        let caller = self.api.caller.as_deref();
        let admitted = admitted.and_then(|()| Ok(self.api.node.view().permit_as_etcd(caller, &request)?));

        let key = self.api.node.next_key();
        let bytes = CALL_BYTES.1 + request.encoded_len();
        let memory = || self.api.quota.as_ref().map(|quota| quota.hold(bytes));

        let refused = if let Err(refused) = admitted {
            refused.refusal
        } else {
            lock(&self.keys).insert(key, Instant::now());
            let reply = ReplyTo::Stream { number, answers: answers.clone(), memory: memory() };
            match self.api.node.lanes().request(key, self.api.caller.clone(), request, reply) {
                Ok(()) => return,
                Err(refused) => refused.refusal,
            }
        };

        let reply = pb::ClientReply { index: 0, body: Some(Reply::Refusal(refused)) };
        let _ = answers.send(Answer::Reply {
            key,
            number,
            reply: Box::new(reply),
            tail: None,
            _memory: memory(),
        });
    }
}

/// The sending half of a stream.
struct ReplyStream {
    open: Arc<OpenRequests>,
    queue: mpsc::UnboundedReceiver<Answer>,
    failure: mpsc::Receiver<Status>,
    /// The leader's address as the client was last told.
    leader: Option<String>,
    /// Whether the stream has begun. Its first batch names the leader without waiting for a reply.
    told: bool,
}

impl ReplyStream {
    /// The replies that are ready, up to the size of a batch. `None`: the client has ended its half, and everything is answered.
    async fn next_batch(&mut self) -> Option<Result<v2::ReplyBatch, Status>> {
        let mut batch = v2::ReplyBatch::default();
        if !self.told {
            self.told = true;
            if self.tell_leader(&mut batch) {
                return Some(Ok(batch));
            }
        }

        let first = select! {
            biased;
            answer = self.queue.recv() => answer,
            Some(status) = self.failure.recv() => return Some(Err(status)),
        };

        let mut next = Some(first?);
        batch.replies.reserve((self.queue.len() + 1).min(STREAM_BATCH));
        let mut bytes = 0;
        {
            let mut keys = lock(&self.open.keys);
            let now = Instant::now();
            while let Some(answer) = next.take() {
                let Answer::Reply { key, number, mut reply, tail, .. } = answer else {
                    self.open.here.store(false, Ordering::Release);
                    break;
                };

                if let Some(asked) = keys.remove(&key) {
                    self.open.api.node.work().streamed(now - asked);
                }
                if let Some(Reply::Status(status)) = &mut reply.body {
                    self.open.api.node.complete(status);
                }
                bytes += reply.encoded_len();
                batch.replies.push(pb::NumberedReply { number, reply: Some(*reply) });
                if let Some(tail) = tail {
                    bytes += tail.encoded_len();
                    let mut numbered = v2::NumberedTail::default();
                    numbered.number = number;
                    numbered.tail = Some(*tail);
                    batch.tails.push(numbered);
                }

                if batch.replies.len() < STREAM_BATCH && bytes < STREAM_BATCH_BYTES {
                    next = self.queue.try_recv().ok();
                }
            }
        }

        self.open.permits.add_permits(batch.replies.len());
        self.tell_leader(&mut batch);
        Some(Ok(batch))
    }

    /// Adds the leader's address to the batch if the leader has changed. Returns whether it added one.
    fn tell_leader(&mut self, batch: &mut v2::ReplyBatch) -> bool {
        let leader = self.open.api.node.leader_elsewhere();
        if leader == self.leader {
            return false;
        }

        self.leader = leader;
        batch.leader = self.leader.clone().unwrap_or_default();
        !batch.leader.is_empty()
    }
}

impl Drop for ReplyStream {
    fn drop(&mut self) {
        for key in std::mem::take(&mut *lock(&self.open.keys)).into_keys() {
            self.open.api.node.lanes().gone(key);
        }
    }
}
