//! The gRPC of one member of the model etcd: when it answers a call, and with what. Each call has one request and one answer.

use super::etcd::{Etcd, LEARNER, writes};
use crate::stack::Simulation;
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http_body_util::{BodyExt as _, Full};
use quorate_net::{
    rt::{Listener, spawn},
    server::{PortLimits, serve_grpc},
};
use quorate_proto::{
    etcd::{
        AuthenticateResponse, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
        LeaseKeepAliveResponse, LeaseRevokeRequest, RangeRequest, TxnRequest, WatchCreateRequest,
        WatchRequest, WatchResponse, watch_request::RequestUnion,
    },
    wire::Wire as _,
};
use std::{
    convert::Infallible,
    future::{pending, ready},
    task::{Context, Poll},
};
use tonic::{
    Status,
    body::Body,
    codegen::{Service, http},
    server::NamedService,
    service::Routes,
};

const SERVICES: [&str; 4] =
    ["etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Watch", "etcdserverpb.Auth"];
/// The bytes before a message of gRPC: a flag, and its length.
const PREFIX_BYTES: usize = 5;
/// When etcd gives up on a proposal, in milliseconds.
const PROPOSAL_TIMEOUT_MS: u64 = 7_000;
/// How often a watch looks for events, in milliseconds.
const LOOK_MS: u64 = 50;

pub(super) fn address(member: usize) -> String {
    format!("10.0.3.1:{}", 2379 + member)
}

pub(super) async fn serve(simulation: Simulation, number: usize) {
    let listener = Listener::bind(&address(number)).await.expect("the machine has just started");
    let member = Member { simulation, number };

    let routes = Routes::new(Route::<0>(member.clone()))
        .add_service(Route::<1>(member.clone()))
        .add_service(Route::<2>(member.clone()))
        .add_service(Route::<3>(member));
    serve_grpc(routes, listener, PortLimits::MASTERS, pending().boxed()).await;
}

/// A call that needs the leader.
enum Call {
    Range(RangeRequest),
    Txn(TxnRequest),
    Grant(LeaseGrantRequest),
    KeepAlive(LeaseKeepAliveRequest),
    Revoke(LeaseRevokeRequest),
    Authenticate,
}

impl Call {
    fn decode(method: &str, message: Bytes) -> Self {
        let call = match method {
            "Range" => RangeRequest::decode(message).map(Self::Range),
            "Txn" => TxnRequest::decode(message).map(Self::Txn),
            "LeaseGrant" => LeaseGrantRequest::decode(message).map(Self::Grant),
            "LeaseKeepAlive" => LeaseKeepAliveRequest::decode(message).map(Self::KeepAlive),
            "LeaseRevoke" => LeaseRevokeRequest::decode(message).map(Self::Revoke),
            "Authenticate" => Ok(Self::Authenticate),
            other => unreachable!("nobody calls {other}"),
        };
        call.expect("the client encodes its requests")
    }

    /// Whether it is handed to the leader once. A read waits for the next leader instead.
    fn is_forwarded(&self) -> bool {
        match self {
            Self::Range(_) => false,
            Self::Txn(transaction) => writes(transaction),
            Self::Grant(_) | Self::KeepAlive(_) | Self::Revoke(_) | Self::Authenticate => true,
        }
    }

    /// Returns the encoded answer.
    fn apply(self, etcd: &mut Etcd, token: Option<u64>, now: u64) -> Result<Vec<u8>, Status> {
        if !matches!(self, Self::KeepAlive(_) | Self::Authenticate) {
            etcd.admit(token)?;
        }
        etcd.keys.expire(now);

        Ok(match self {
            Self::Range(range) => etcd.keys.range(&range).encode_to_vec(),
            Self::Txn(transaction) => etcd.transact(&transaction)?.encode_to_vec(),
            Self::Grant(LeaseGrantRequest { ttl, .. }) => {
                LeaseGrantResponse { id: etcd.keys.grant(ttl, now), ttl, ..Default::default() }
                    .encode_to_vec()
            }
            Self::KeepAlive(LeaseKeepAliveRequest { id }) => {
                LeaseKeepAliveResponse { header: None, id, ttl: etcd.keys.renew(id, now) }.encode_to_vec()
            }
            Self::Revoke(LeaseRevokeRequest { id }) => {
                etcd.keys.revoke(id);
                Vec::new()
            }
            Self::Authenticate => {
                AuthenticateResponse { header: None, token: etcd.log_in()?.to_string() }.encode_to_vec()
            }
        })
    }
}

#[derive(Clone)]
struct Member {
    simulation: Simulation,
    number: usize,
}

impl Member {
    fn look<T>(&self, at: impl FnOnce(&mut Etcd, u64) -> T) -> T {
        at(self.simulation.world().etcd(), self.simulation.now())
    }

    /// Waits for a time that may move on meanwhile.
    async fn until(&self, time_of: impl Fn(&Etcd) -> u64) {
        while let Some(time) = self.look(|etcd, now| Some(time_of(etcd)).filter(|time| *time > now)) {
            self.simulation.until(time).await;
        }
    }

    /// Takes half the time of a call, and as long as the member hangs.
    async fn work(&self) {
        let half_ms = self.look(|etcd, now| if now < etcd.slow_until { etcd.slowest_ms / 2 } else { 1 });
        self.simulation.wait_ms(half_ms).await;
        self.until(|etcd| etcd.hung_until[self.number]).await;
    }

    async fn answer(self, request: http::Request<Body>) -> Result<Vec<u8>, Status> {
        let (head, mut body) = request.into_parts();
        let method = head.uri.path().rsplit('/').next().unwrap_or_default();
        let token = head.headers.get("token").and_then(|token| token.to_str().ok()?.parse().ok());
        let message = first_message(&mut body).await.ok_or_else(|| Status::cancelled("context canceled"))?;

        if self.number == LEARNER {
            return Err(Status::failed_precondition("etcdserver: rpc not supported for learner"));
        }
        if method == "Watch" {
            let Ok(WatchRequest { request_union: Some(RequestUnion::CreateRequest(watch)) }) =
                WatchRequest::decode(message)
            else {
                unreachable!("a watch begins with its creation")
            };
            return self.watch(&watch, token).await;
        }

        // In a task of its own, because a call that its client has given up is still applied.
        let answer = spawn(self.carry_out(Call::decode(method, message), token)).await;

        // As etcd's proxy does, it answers no stream whose client has closed its side.
        while method == "LeaseKeepAlive"
            && let Some(frame) = body.frame().now_or_never()
        {
            frame.ok_or_else(|| Status::cancelled("context canceled"))??;
        }
        answer.expect("the machine never fails")
    }

    async fn carry_out(self, call: Call, token: Option<u64>) -> Result<Vec<u8>, Status> {
        self.work().await;

        if self.look(|etcd, now| etcd.is_ahead(token) || (now < etcd.leaderless_until && call.is_forwarded()))
        {
            self.simulation.world().count("the etcd has lost a call");
            self.simulation.wait_ms(PROPOSAL_TIMEOUT_MS).await;
            return Err(Status::unavailable("etcdserver: request timed out"));
        }
        self.until(|etcd| etcd.leaderless_until).await;

        let answer = self.look(|etcd, now| call.apply(etcd, token, now));
        self.work().await;
        answer
    }

    /// Waits for the first events.
    async fn watch(&self, watch: &WatchCreateRequest, token: Option<u64>) -> Result<Vec<u8>, Status> {
        self.look(|etcd, _| etcd.admit(token))?;

        loop {
            self.simulation.wait_ms(LOOK_MS).await;
            let events = self.look(|etcd, now| {
                etcd.keys.expire(now);
                etcd.keys.events(&watch.key, watch.start_revision)
            });

            if !events.is_empty() {
                self.work().await;
                return Ok(WatchResponse { events, ..Default::default() }.encode_to_vec());
            }
        }
    }
}

/// `None`: the call was canceled.
async fn first_message(body: &mut Body) -> Option<Bytes> {
    let mut bytes = Vec::new();

    loop {
        bytes.extend_from_slice(body.frame().await?.ok()?.data_ref()?);
        if let Some(([_, length @ ..], message)) = bytes.split_first_chunk::<PREFIX_BYTES>()
            && message.len() == u32::from_be_bytes(*length) as usize
        {
            return Some(Bytes::copy_from_slice(message));
        }
    }
}

fn response_with(message: &[u8]) -> http::Response<Body> {
    let framed = Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), message].concat());
    let trailers = Status::ok("").into_http::<Body>().into_parts().0.headers;
    http::Response::new(Body::new(Full::new(framed).with_trailers(ready(Some(Ok(trailers))))))
}

/// One of the [`SERVICES`] of a member.
#[derive(Clone)]
struct Route<const SERVICE: usize>(Member);

impl<const SERVICE: usize> NamedService for Route<SERVICE> {
    const NAME: &'static str = SERVICES[SERVICE];
}

impl<const SERVICE: usize> Service<http::Request<Body>> for Route<SERVICE> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let answer = self.0.clone().answer(request);
        answer
            .map(|answer| Ok(answer.map_or_else(Status::into_http, |message| response_with(&message))))
            .boxed()
    }
}
