//! Single calls of the etcd that an import reads. The client that elections use chooses their member, and logs in.

use crate::{
    Client, ClientError, ClientOptions, ClientStream, Credentials, Login,
    shared::{
        limits::{CALL_TIMEOUT, IMPORT_PAUSE},
        rt::{self, Duration, oneshot},
    },
};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, future::ready, stream};
use quorate_core::key_error::KeyError;
use quorate_election::{Etcd, held_open, words};
use quorate_proto::etcd::{
    AuthenticateRequest, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
    watch_client::WatchClient,
};
use tonic::{
    Request, Status, Streaming, client::Grpc, codegen::http::uri::PathAndQuery,
    service::interceptor::InterceptedService,
};
use tonic_prost::ProstCodec;

/// A channel to one member of the source, with the user's token or with the login of the credentials.
pub(super) type Connection = InterceptedService<quorate_election::Connection, Login>;

/// How to reach the source.
pub struct SourceConnector {
    /// The client addresses of the source.
    pub endpoints: Vec<String>,
    /// The time limits of its requests.
    pub options: ClientOptions,
    /// TLS. Its login is used unless `user` is given.
    pub credentials: Credentials,
    /// The user whose token is sent.
    pub user: Option<AuthenticateRequest>,
    /// For how long a call is tried again while the source does not answer.
    pub patience: Duration,
    /// Hears of the first error of each outage.
    pub on_outage: fn(&ClientError),
}

/// The members of the source.
#[derive(Clone)]
pub(super) struct Members {
    etcd: Etcd,
    endpoints: Vec<String>,
    login: Login,
    request_timeout: Duration,
}

impl Members {
    pub(super) fn of(connector: &SourceConnector) -> Result<Self, ClientError> {
        let SourceConnector { endpoints, options, credentials, user, .. } = connector;

        // Endpoints are spelled as for the client library.
        let endpoints = Client::with_credentials(endpoints, *options, credentials.clone())?.endpoints();
        let mut channels = Vec::new();
        for endpoint in &endpoints {
            let channel = credentials.etcd_channel(endpoint, CALL_TIMEOUT);
            channels
                .push(channel.map_err(|why| ClientError::BadEndpoint { endpoint: endpoint.clone(), why })?);
        }

        let etcd = Etcd::over(channels).expect("a client has an endpoint");
        let (etcd, login) = match user {
            Some(user) => (etcd.with_login(&user.name, &user.password), Login::default()),
            None => (etcd, credentials.login.clone()),
        };
        Ok(Self { etcd, endpoints, login, request_timeout: options.request_timeout })
    }

    pub(super) async fn read<T: Send, F: Future<Output = Result<T, Status>> + Send>(
        &self,
        call: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        // Boxed, so that the client's code is compiled once for each type of answer.
        let call: &(dyn Fn(_) -> _ + Sync) =
            &|member| call(Connection::new(member, self.login.clone())).boxed();
        self.etcd.read(self.request_timeout, call).boxed().await.map_err(|status| self.error_of(&status))
    }

    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, ClientError> {
        let mut rest = match self.read(|member| Answer::to(request.clone(), member)).await? {
            Answer::Whole(answer) => return Ok(answer),
            Answer::Begun(rest) => rest,
        };

        let late = || {
            Err(Status::deadline_exceeded(format!("an answer takes more than {:?}", self.request_timeout)))
        };
        let answer = rt::timeout(self.request_timeout, Answer::read(&mut rest)).await;
        answer.unwrap_or_else(late).map_err(|status| self.error_of(&status))
    }

    /// Watches until the first error.
    pub(super) fn watch(&self, request: WatchCreateRequest) -> ClientStream<WatchResponse> {
        let members = self.clone();

        let opened = async move {
            let (first, watch) = members.read(|member| Watch::open(member, request.clone())).await?;
            let later = stream::try_unfold(watch, |watch| watch.next().map_ok(Some));
            let later = later.map(move |next| next.map_err(|status| members.error_of(&status)));
            Ok(stream::once(ready(Ok(first))).chain(later))
        };
        opened.try_flatten_stream().boxed()
    }

    fn error_of(&self, status: &Status) -> ClientError {
        ClientError::refused_by_etcd(status).unwrap_or_else(|| ClientError::Unreachable {
            endpoints: self.endpoints.clone(),
            last: words(status),
        })
    }
}

/// An open watch.
struct Watch {
    responses: Streaming<WatchResponse>,
    /// Keeps the stream of requests open.
    _alive: oneshot::Sender<()>,
}

impl Watch {
    /// Also returns the first response, because that is where etcd refuses a token.
    async fn open(member: Connection, request: WatchCreateRequest) -> Result<(WatchResponse, Self), Status> {
        let (alive, requests) = held_open(WatchRequest::from(request));

        // One revision may have any number of events.
        let responses =
            WatchClient::new(member).max_decoding_message_size(usize::MAX).watch(requests).await?;
        Self { responses: responses.into_inner(), _alive: alive }.next().await
    }

    async fn next(mut self) -> Result<(WatchResponse, Self), Status> {
        let response =
            self.responses.message().await?.ok_or_else(|| Status::unavailable("the watch has ended"))?;

        if !response.canceled {
            Ok((response, self))
        } else if response.compact_revision != 0 {
            Err(Status::out_of_range(KeyError::Compacted.text()))
        } else if response.cancel_reason.contains("permission denied") {
            // Older releases of etcd say this of a token that has ended.
            Err(Status::permission_denied(response.cancel_reason))
        } else {
            Err(Status::invalid_argument(response.cancel_reason))
        }
    }
}

/// The answer to a range.
enum Answer {
    Whole(RangeResponse),
    /// Its member serves. To ask another one too would only halve the speed of the link.
    Begun(Box<Streaming<RangeResponse>>),
}

impl Answer {
    async fn to(request: RangeRequest, member: Connection) -> Result<Self, Status> {
        let mut grpc = Grpc::new(member).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;

        // Unlike a unary call, this returns with the headers. An error may still follow those at once.
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Range");
        let mut rest =
            grpc.server_streaming(Request::new(request), path, ProstCodec::default()).await?.into_inner();

        match rt::timeout(IMPORT_PAUSE, Self::read(&mut rest)).await {
            Some(whole) => whole.map(Self::Whole),
            None => Ok(Self::Begun(Box::new(rest))),
        }
    }

    async fn read(rest: &mut Streaming<RangeResponse>) -> Result<RangeResponse, Status> {
        rest.message().await?.ok_or_else(|| Status::unavailable("the answer is empty"))
    }
}
