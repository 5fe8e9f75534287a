//! The etcd that an import reads. Its calls outlast the end of a token, an outage, and a slow link.

use crate::{
    Client, ClientError, ClientOptions, ClientStream, Credentials, Login,
    shared::{
        limits::{CALL_TIMEOUT, IMPORT_PAGE, IMPORT_PAUSE},
        rt::{self, Duration, Instant, oneshot},
    },
};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, future::ready, stream};
use prost::Message as _;
use quorate_core::key_error::KeyError;
use quorate_election::{Etcd, held_open, words};
use quorate_proto::{
    etcd::{
        AuthenticateRequest, RangeRequest, RangeResponse, UNBOUNDED, WatchCreateRequest, WatchRequest,
        WatchResponse, kv_client::KvClient, watch_client::WatchClient,
    },
    v1::RefusalCode,
};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tonic::{Response, Status, Streaming, service::interceptor::InterceptedService};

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

/// The members of the source, behind the client that elections use too.
#[derive(Clone)]
struct Members {
    etcd: Etcd,
    endpoints: Vec<String>,
    login: Login,
    request_timeout: Duration,
}

impl Members {
    fn of(connector: &SourceConnector) -> Result<Self, ClientError> {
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

    async fn read<T: Send, F: Future<Output = Result<T, Status>> + Send>(
        &self,
        call: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        // Boxed, so that the client's code is compiled once for each type of answer.
        let call: &(dyn Fn(_) -> _ + Sync) =
            &|member| call(Connection::new(member, self.login.clone())).boxed();
        self.etcd.read(self.request_timeout, call).boxed().await.map_err(|status| self.error_of(&status))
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

/// Whether even a new token was refused, because the source has restarted or changed its users just after the login.
fn has_lost_token(error: &ClientError) -> bool {
    const TEXTS: [&str; 2] = ["invalid auth token", "revision of auth store is old"];

    matches!(error, ClientError::Refused { code: RefusalCode::Unauthenticated | RefusalCode::Invalid, message }
        if TEXTS.iter().any(|text| message.contains(text)))
}

async fn read_range(member: Connection, request: RangeRequest) -> Result<RangeResponse, Status> {
    Ok(KvClient::new(member).max_decoding_message_size(usize::MAX).range(request).await?.into_inner())
}

/// Reads keys of the target.
pub(super) async fn range(cluster: &Client, request: RangeRequest) -> Result<RangeResponse, ClientError> {
    let range = |channel| async {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request.clone()).await
    };
    cluster.call_etcd(range).await
}

/// Counts the keys at a revision; 0 = the newest.
pub(super) fn counting(revision: i64) -> RangeRequest {
    RangeRequest { count_only: true, revision, ..RangeRequest::prefix("") }
}

/// How many keys the next page has. It starts small, and follows the time and the size of the answers.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageSize {
    keys: usize,
    most: usize,
}

impl PageSize {
    pub(super) const fn up_to(most: usize) -> Self {
        Self { keys: 1, most }
    }

    fn adapt(&mut self, page: &RangeResponse, took: Duration) {
        let (time, bytes) = IMPORT_PAGE;
        let length = page.encoded_len();

        if took > time || length > bytes {
            self.keys = self.keys.div_ceil(2);
        } else if took < time / 2 && length < bytes / 2 && page.kvs.len() >= self.keys {
            self.keys = self.most.min(2 * self.keys);
        }
    }
}

pub(super) struct Source {
    connector: SourceConnector,
    members: Members,
    /// An outage was reported, and no call has been answered since.
    is_down: AtomicBool,
}

impl Source {
    /// Also returns the count of all keys. It waits for that only as long as for one request, because the endpoints may be wrong.
    pub(super) async fn open(connector: SourceConnector) -> Result<(Self, RangeResponse), ClientError> {
        let members = Members::of(&connector)?;
        let until = Instant::now() + connector.options.deadline;

        let counted = loop {
            match members.read(|member| read_range(member, counting(0))).await {
                Err(error) if error.retryable() && Instant::now() < until => rt::sleep(IMPORT_PAUSE).await,
                counted => break counted?,
            }
        };
        Ok((Self { connector, members, is_down: AtomicBool::new(false) }, counted))
    }

    /// Makes a call until it is answered, or the patience ends. `call` also gets the number of its tries that have failed.
    async fn call<T: Send, F: Future<Output = Result<T, Status>> + Send>(
        &self,
        call: impl Fn(Connection, u32) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        let until = Instant::now() + self.connector.patience;
        let mut failed = 0;
        loop {
            match self.members.read(|member| call(member, failed)).await {
                Ok(answer) => {
                    self.has_answered();
                    return Ok(answer);
                }
                Err(error) => self.recover(error, until).await?,
            }
            failed += 1;
        }
    }

    /// Prepares the next try after an error. Fails if another try is of no use, or too late.
    pub(super) async fn recover(&self, error: ClientError, until: Instant) -> Result<(), ClientError> {
        let needs_login = self.connector.user.is_some() && has_lost_token(&error);
        if !(needs_login || error.retryable()) || Instant::now() >= until {
            return Err(error);
        }

        if !needs_login && !self.is_down.swap(true, Relaxed) {
            (self.connector.on_outage)(&error);
        }

        rt::sleep(IMPORT_PAUSE).await;
        Ok(())
    }

    pub(super) fn has_answered(&self) {
        self.is_down.store(false, Relaxed);
    }

    /// When an outage that begins now has lasted too long.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.connector.patience
    }

    /// Makes any call of etcd's API.
    pub(super) async fn call_etcd<T: Send, F: Future<Output = Result<Response<T>, Status>> + Send>(
        &self,
        call: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        Ok(self.call(|member, _| call(member)).await?.into_inner())
    }

    /// The number of keys at a revision (0 = the newest), and the newest revision.
    pub(super) async fn count(&self, revision: i64) -> Result<(i64, i64), ClientError> {
        let counted = self.call(|member, _| read_range(member, counting(revision))).await?;
        Ok((counted.count, counted.header.unwrap_or_default().revision))
    }

    /// The first page of a range. After a failure it asks for a single key: the page may have been too large for the link.
    pub(super) async fn page(
        &self,
        request: &RangeRequest,
        size: &mut PageSize,
    ) -> Result<RangeResponse, ClientError> {
        let usual = size.keys;
        let read = |member, failed| async move {
            let keys = if failed == 0 { usual } else { 1 };
            let begun = Instant::now();
            let page = read_range(member, RangeRequest { limit: keys as i64, ..request.clone() }).await?;
            Ok((page, keys, begun.elapsed()))
        };

        let (page, keys, took) = self.call(read).await?;
        size.keys = keys;
        size.adapt(&page, took);
        Ok(page)
    }

    /// Watches all keys, from a revision on, until the first error.
    pub(super) fn changes(&self, start_revision: i64) -> ClientStream<WatchResponse> {
        let all =
            WatchCreateRequest { key: UNBOUNDED, range_end: UNBOUNDED, start_revision, ..Default::default() };
        let members = self.members.clone();

        let opened = async move {
            let (first, watch) = members.read(|member| Watch::open(member, all.clone())).await?;
            let later = stream::try_unfold(watch, |watch| watch.next().map_ok(Some));
            let later = later.map(move |next| next.map_err(|status| members.error_of(&status)));
            Ok(stream::once(ready(Ok(first))).chain(later))
        };
        opened.try_flatten_stream().boxed()
    }
}
