//! The services on the client port: each call becomes a request to the node, or a few.

mod application;
mod backup;
mod catalog;
mod cluster;
mod collections;
mod copies;
mod doctor;
mod enrollment;
mod etcd;
mod feeds;
mod fleet;
mod health;
mod histories;
mod job_definitions;
mod jobs;
mod kv;
mod link;
mod logins;
mod logs;
mod metrics;
mod older_clients;
mod operations;
mod overview;
mod participants;
mod peer;
pub(crate) mod port;
mod requests;
mod route;
mod sessions;
mod simulations;
mod sources;
mod timestamps;
mod unknown_fields;
mod users;
mod values;
mod watch;

pub use backup::{Backups, Encryption, Encryptor};
pub(crate) use copies::CopiesService;
pub use etcd::{ETCD_VERSION, Etcd, address_of_url, unknown_address};
pub(crate) use health::HealthService;
pub use health::is_ready;
pub(crate) use histories::HistoriesService;
pub(crate) use link::Link;
pub(crate) use overview::OverviewService;
pub(crate) use peer::PeerService;
pub(crate) use values::ValuesService;

use crate::{
    errors::{refusal_of, status_of},
    master::{
        driver::{Channels, NodeHandle},
        messages::{Asked, Tail},
        quotas::CallerQuota,
    },
    shared::{
        limits::{BACKUPS, SIMULATION_READS},
        rt::Semaphore,
    },
};
use futures::{Stream, future::BoxFuture};
use quorate_core::{node::Refused, state::NOBODY, throttle::Traffic};
use quorate_proto::{
    calls::{Call, CallV2},
    v1 as pb, v2,
};
use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
};
use tonic::{Request, Response, Status};

/// The result type of a call that replies with a stream.
pub(crate) type BoxStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send + 'static>>;

/// The future that a unary service method returns.
type Responding<T> = BoxFuture<'static, Result<Response<T>, Status>>;

/// The metadata key for the log index at which a reply is valid.
const INDEX: &str = "quorate-index";

/// All services of the client port.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    node: NodeHandle,
    /// Connections to executors, for the output of attempts.
    channels: Arc<Channels>,
    /// Encrypts the backups of callers without the role root.
    encryption: Arc<OnceLock<Box<dyn Encryption>>>,
    /// Limits the copies of the state that are streamed at the same time.
    backups: Arc<Semaphore>,
    /// The same for simulations, whose users must not be able to hold up a backup.
    simulation_reads: Arc<Semaphore>,
    /// The caller in whose name requests go to the node. `None`: nobody.
    caller: Option<Arc<pb::Caller>>,
    /// The limits that apply to the caller. `None` for the master itself, and before a port has found the caller.
    quota: Option<Arc<CallerQuota>>,
}

impl Api {
    pub(crate) fn new(node: NodeHandle, channels: Arc<Channels>) -> Self {
        Self {
            node,
            channels,
            encryption: Arc::default(),
            backups: Arc::new(Semaphore::new(BACKUPS)),
            simulation_reads: Arc::new(Semaphore::new(SIMULATION_READS)),
            caller: None,
            quota: None,
        }
    }

    /// These services with the master's own rights: for what the master does itself, or for other masters.
    pub(crate) fn as_master(&self) -> Self {
        Self { caller: Some(NodeHandle::master()), quota: None, ..self.clone() }
    }

    fn as_caller(&self, quota: &Arc<CallerQuota>) -> Self {
        Self { caller: Some(Arc::clone(&quota.caller)), quota: Some(Arc::clone(quota)), ..self.clone() }
    }

    /// These services for the caller that the port has attached to a request.
    fn of<T>(&self, request: &Request<T>) -> Self {
        request.extensions().get().map_or_else(|| self.clone(), |quota| self.as_caller(quota))
    }

    fn caller(&self) -> &pb::Caller {
        self.caller.as_deref().unwrap_or(&NOBODY)
    }

    /// Waits until the rate limits admit a request on a stream. For the call itself, the port has already waited.
    async fn pace(&self, traffic: Traffic) -> Result<(), Refused> {
        match &self.quota {
            Some(quota) => quota.pace(traffic).await,
            None => Ok(()),
        }
    }

    /// Like [`ask`](Self::ask), for a request on a stream.
    async fn ask_in_turn<C: Call>(
        self,
        request: Result<C, Status>,
        traffic: Traffic,
    ) -> Result<C::Reply, Status> {
        self.pace(traffic).await.map_err(|refused| status_of(&refused.refusal))?;
        Ok(self.ask(request?).await?.1)
    }

    /// Sends a request to the node. The typed methods below are compiled for every request, so they do little else.
    #[expect(clippy::manual_async_fn, reason = "the stated `Send` saves each caller from proving it")]
    fn forward(&self, request: Asked) -> impl Future<Output = Result<NodeReply, Status>> + Send {
        async move {
            let id = request.request_id();
            let answer = self.node.request_with_tail(self.caller.clone(), request).await;
            let (reply, tail) = answer.map_err(|refused| status_of(&refused.refusal))?;
            Ok(NodeReply { id, reply, tail })
        }
    }

    /// Sends a request to the node. Returns the reply and the log index at which it is valid.
    async fn ask<C: Call>(&self, request: C) -> Result<(u64, C::Reply), Status> {
        let (index, answer, _) = self.forward(Asked::v1(request)).await?.into_v1::<C>()?;
        Ok((index, answer))
    }

    /// Like [`ask`](Self::ask), for a request of either package that gets the same reply as `C`. It also returns the tail.
    async fn ask_with_tail<C: Call>(&self, request: Asked) -> Result<(u64, C::Reply, Tail), Status> {
        self.forward(request).await?.into_v1::<C>()
    }

    /// Like [`ask`](Self::ask), for a request of `quorate.v2` with a reply of its own.
    async fn ask_v2<C: CallV2>(&self, request: C) -> Result<(u64, C::Reply), Status> {
        self.forward(Asked::v2(request)).await?.into_v2::<C>()
    }

    /// Like [`ask_v2`](Self::ask_v2), for a method that only forwards its request.
    fn answer_v2<C: CallV2>(&self, request: Request<C>) -> Responding<C::Reply> {
        let api = self.of(&request);
        let request = Asked::v2(request.into_inner());

        Box::pin(async move {
            let (index, answer) = api.forward(request).await?.into_v2::<C>()?;
            Ok(response_at(index, answer))
        })
    }

    /// Like [`ask`](Self::ask), for a method that only forwards its request.
    fn answer<C: Call>(&self, request: Request<C>) -> Responding<C::Reply> {
        let api = self.of(&request);
        let request = Asked::v1(request.into_inner());

        Box::pin(async move {
            let (index, answer, _) = api.forward(request).await?.into_v1::<C>()?;
            Ok(response_at(index, answer))
        })
    }

    /// Like [`answer`](Self::answer), by [`ask_with_tail`](Self::ask_with_tail).
    async fn answer_with_tail<C: Call>(
        &self,
        request: Request<Asked>,
    ) -> Result<Response<(C::Reply, Box<v2::ReplyTail>)>, Status> {
        let (index, answer, tail) = self.of(&request).ask_with_tail::<C>(request.into_inner()).await?;
        Ok(response_at(index, (answer, tail.unwrap_or_default())))
    }
}

/// The node's reply to the request with this id, before its type is checked.
struct NodeReply {
    id: Option<pb::RequestId>,
    reply: pb::ClientReply,
    tail: Tail,
}

impl NodeReply {
    fn into_v1<C: Call>(self) -> Result<(u64, C::Reply, Tail), Status> {
        match self.reply.body.and_then(C::reply) {
            Some(answer) => Ok((self.reply.index, answer, self.tail)),
            None => Err(wrong_reply_type(self.id)),
        }
    }

    fn into_v2<C: CallV2>(self) -> Result<(u64, C::Reply), Status> {
        let index = self.reply.index;
        match C::reply(v2::Reply::new(self.reply, *self.tail.unwrap_or_default())) {
            Some(answer) => Ok((index, answer)),
            None => Err(wrong_reply_type(self.id)),
        }
    }
}

fn wrong_reply_type(id: Option<pb::RequestId>) -> Status {
    match id {
        // The session has taken the request for a retry, and has repeated the answer to the earlier change.
        Some(id) => reused_sequence(id),
        None => Status::internal("the node answered something else"),
    }
}

/// A response that names the log index at which it is valid.
fn response_at<T>(index: u64, answer: T) -> Response<T> {
    let mut response = Response::new(answer);
    response.metadata_mut().insert(INDEX, index.into());
    response
}

/// A refusal that the service itself makes, as a status.
fn refuse(code: pb::RefusalCode, message: impl Into<String>) -> Status {
    status_of(&crate::errors::refusal(code, message))
}

/// The refusal of a change whose number its session has used for a change of another kind.
fn reused_sequence(pb::RequestId { session, sequence, .. }: pb::RequestId) -> Status {
    let message = format!(
        "request_id.sequence is {sequence}: session {session} has used this number for another kind of change, \
         and this one was not made; give each change a new number, and reuse one only for a retry"
    );
    refuse(pb::RefusalCode::Invalid, message)
}

/// Whether a status is a `NotFound` refusal.
fn is_not_found(status: &Status) -> bool {
    refusal_of(status).is_some_and(|refused| refused.code() == pb::RefusalCode::NotFound)
}

/// Declares a service method that forwards one request to the node, in the form that `async_trait` expands to.
macro_rules! unary {
    ($name:ident, $request:ty) => {
        unary!($name, $request, Call, answer);
    };
    (v2 $name:ident, $request:ty) => {
        unary!($name, $request, CallV2, answer_v2);
    };
    ($name:ident, $request:ty, $call:ident, $answer:ident) => {
        fn $name<'life0, 'async_trait>(
            &'life0 self,
            request: tonic::Request<$request>,
        ) -> futures::future::BoxFuture<
            'async_trait,
            Result<tonic::Response<<$request as quorate_proto::calls::$call>::Reply>, tonic::Status>,
        >
        where
            'life0: 'async_trait,
            Self: 'async_trait,
        {
            self.$answer(request)
        }
    };
}
use unary;
