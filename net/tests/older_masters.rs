//! The client and the peers' batches beside a master of version 0.3.0, which has no `quorate.v2`.
#![cfg(not(madsim))]
#![allow(missing_docs, clippy::unwrap_used)]

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future, stream::BoxStream};
use pb::{client_reply::Body as Reply, client_request::Body as Ask, requests_server::RequestsServer};
use prost::Message as _;
use quorate_net::{
    Client, ClientError, ClientOptions,
    ports::ReservedPort,
    rt::{Duration, lock},
};
use quorate_proto::{
    v1 as pb,
    v2::{self, calls_server::CallsServer},
};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};
use tokio::sync::Notify;
use tonic::{Request, Response, Status, Streaming, service::Routes};

const SESSION: u64 = 7;
const PATIENCE: Duration = Duration::from_secs(10);

/// A master that agrees to everything, and notes what it was asked.
#[derive(Clone, Default)]
struct Master(Arc<Notes>);

#[derive(Default)]
struct Notes {
    is_upgraded: AtomicBool,
    /// Ends the stream of `quorate.v1`, as a restart does.
    restart: Notify,
    /// How often a stream of `quorate.v2` was asked for.
    probes: AtomicUsize,
    released: Mutex<Vec<Ask>>,
    added: Mutex<Vec<v2::Request>>,
}

fn numbered(number: u64, body: Reply) -> pb::NumberedReply {
    pb::NumberedReply { number, reply: Some(pb::ClientReply { index: 1, body: Some(body) }) }
}

impl Master {
    async fn start(port: &ReservedPort) -> (Self, Client) {
        let master = Self::default();
        let address = port.address().to_string();
        let listener = quorate_net::rt::Listener::bind(&address).await.unwrap();
        let routes =
            Routes::new(RequestsServer::new(master.clone())).add_service(CallsServer::new(master.clone()));
        let limits = quorate_net::server::PortLimits::MASTERS;
        tokio::spawn(quorate_net::server::serve_grpc(routes, listener, limits, future::pending().boxed()));

        (master, Client::new(&[address], ClientOptions::default()).unwrap())
    }

    fn answer(&self, asked: pb::NumberedRequest) -> pb::NumberedReply {
        let request = asked.request.unwrap().body.unwrap();
        let reply = match &request {
            Ask::OpenSession(_) => {
                Reply::OpenSession(pb::OpenSessionReply { session: SESSION, ttl_ms: 600_000 })
            }
            Ask::ApplyJob(_) => Reply::JobChange(pb::JobChange::default()),
            Ask::Heartbeat(_) => Reply::Heartbeat(pb::HeartbeatReply::default()),
            other => panic!("{other:?}"),
        };

        lock(&self.0.released).push(request);
        numbered(asked.number, reply)
    }
}

#[tonic::async_trait]
impl pb::requests_server::Requests for Master {
    type ExchangeStream = BoxStream<'static, Result<pb::ReplyBatch, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<pb::RequestBatch>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let master = self.clone();
        let replies = request.into_inner().map_ok(move |batch| pb::ReplyBatch {
            replies: batch.requests.into_iter().map(|asked| master.answer(asked)).collect(),
            leader: String::new(),
        });

        let notes = Arc::clone(&self.0);
        Ok(Response::new(replies.take_until(async move { notes.restart.notified().await }).boxed()))
    }
}

#[tonic::async_trait]
impl v2::calls_server::Calls for Master {
    type ExchangeStream = BoxStream<'static, Result<v2::ReplyBatch, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<v2::RequestBatch>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        self.0.probes.fetch_add(1, SeqCst);
        if !self.0.is_upgraded.load(SeqCst) {
            return Err(Status::unimplemented("unknown method /quorate.v2.Calls/Exchange"));
        }

        let notes = Arc::clone(&self.0);
        let replies = request.into_inner().map_ok(move |batch| {
            let mut replies = v2::ReplyBatch::default();
            for asked in batch.added {
                lock(&notes.added).push(v2::Request::decode(asked.request).unwrap());
                replies.replies.push(numbered(asked.number, Reply::Heartbeat(pb::HeartbeatReply::default())));
            }
            replies
        });
        Ok(Response::new(replies.boxed()))
    }
}

fn apply_service(tasks: u32) -> v2::Request {
    let mut request = v2::ApplyJobRequest::default();
    request.id = "web".into();

    let definition = request.definition.insert(v2::JobDefinition::default());
    definition.set_type(v2::JobType::Service);
    definition.argv = vec!["true".into()];
    definition.tasks = Some(tasks);
    request.into()
}

fn heartbeat() -> v2::Request {
    let mut request = v2::HeartbeatRequest::default();
    request.released = Some(pb::HeartbeatRequest { executor: 3, ..Default::default() });
    request.level = 10;
    request.into()
}

#[tokio::test]
async fn a_change_reaches_an_older_master_once_and_with_its_request_id() {
    let port = ReservedPort::new().unwrap();
    let (master, client) = Master::start(&port).await;

    let reply = client.call_with_tail(apply_service(2)).await.unwrap();
    assert_eq!(reply.tail, None);
    assert!(matches!(reply.released.unwrap().body, Some(Reply::JobChange(_))));

    let asked = lock(&master.0.released).clone();
    let [Ask::OpenSession(_), Ask::ApplyJob(applied)] = &asked[..] else { panic!("{asked:?}") };
    assert_eq!(applied.request_id, Some(pb::RequestId { session: SESSION, sequence: 1, lowest_open: 1 }));
    assert_eq!(applied.specification.as_ref().unwrap().tasks, 2);
}

#[tokio::test]
async fn what_an_older_master_cannot_be_told_is_refused_with_the_level_that_it_needs() {
    let port = ReservedPort::new().unwrap();
    let (master, client) = Master::start(&port).await;

    for request in [apply_service(0), v2::SkipRequest::default().into()] {
        let error = client.call_with_tail(request).await.unwrap_err();
        let ClientError::Refused { code, message } = error else { panic!("{error:?}") };
        assert_eq!(code, pb::RefusalCode::Invalid);
        assert!(message.contains("needs feature level 10"), "{message}");
    }
    assert!(matches!(lock(&master.0.released)[..], [Ask::OpenSession(_)]));
}

#[tokio::test]
async fn heartbeats_fall_back_without_a_loss_and_return_after_an_upgrade() {
    let port = ReservedPort::new().unwrap();
    let (master, client) = Master::start(&port).await;
    let beat = || client.request_with_tail(heartbeat().into(), PATIENCE);

    for _ in 0..3 {
        assert!(matches!(beat().await.unwrap().released.unwrap().body, Some(Reply::Heartbeat(_))));
    }
    assert_eq!(lock(&master.0.released).len(), 3);
    assert_eq!(master.0.probes.load(SeqCst), 1, "the client remembers what the master lacks");

    master.0.is_upgraded.store(true, SeqCst);
    master.0.restart.notify_one();
    // This one may be on its way when the stream ends.
    beat().await;

    assert!(beat().await.is_some());
    assert_eq!(lock(&master.0.added).last(), Some(&heartbeat()));
}

#[test]
fn a_batch_of_peers_without_added_messages_has_the_released_bytes() {
    let vote = pb::envelope::Body::Vote(pb::VoteRequest::default());
    let envelope =
        pb::Envelope { cluster: 7, from: 2, to: 1, term: 5, body: Some(vote), ..Default::default() };
    let released = pb::PeerBatch { envelopes: vec![envelope.clone(), envelope] };

    let mut batch = v2::PeerBatch::default();
    assert_eq!(batch.encoded_len(), 0, "a sign of life is empty");
    batch.envelopes.clone_from(&released.envelopes);
    assert_eq!(batch.encode_to_vec(), released.encode_to_vec());
    assert_eq!(v2::PeerBatch::decode(&released.encode_to_vec()[..]).unwrap(), batch);

    batch.added.push(v2::Envelope::default());
    assert_eq!(
        pb::PeerBatch::decode(&batch.encode_to_vec()[..]).unwrap(),
        released,
        "an older master skips the rest"
    );
}
