//! The calls of etcd's API that an election needs, as <https://etcd.io/docs/v3.4/learning/api/> describes them.

use crate::{Config, Error, Holder};
use futures::{StreamExt as _, stream};
use quorate_election_core::{self as election, Answer, Input, PATIENCE, Request};
use quorate_proto::etcd::{
    AuthenticateRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, StatusRequest,
    TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, auth_client::AuthClient, event::EventType,
    kv_client::KvClient, lease_client::LeaseClient, maintenance_client::MaintenanceClient,
    watch_client::WatchClient,
};
use std::{
    fmt,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::sync::oneshot;
use tonic::{
    Code, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
};

#[cfg(madsim)]
use quorate_client::dial::Channel;
#[cfg(not(madsim))]
use tonic::transport::{Channel, Endpoint};

/// The time between two pings. etcd closes connections that ping more often than every 5 s.
#[cfg(not(madsim))]
const PING: std::time::Duration = std::time::Duration::from_secs(10);

/// A client for the members of one etcd, or the masters of one Quorate. It uses one of them until a call there fails. Clones
/// are cheap.
#[derive(Clone)]
pub struct Etcd(Arc<Shared>);

struct Shared {
    channels: Vec<Channel>,
    /// Counts the failures. Modulo the number of channels, it is the index of the channel in use.
    place: AtomicUsize,
    login: Option<AuthenticateRequest>,
    token: Mutex<Token>,
}

impl fmt::Debug for Etcd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Etcd").field("channels", &self.0.channels.len()).finish_non_exhaustive()
    }
}

#[derive(Clone, Default)]
struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        // With this header, a member without a leader refuses at once, and ends its watches.
        request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

type Connection = InterceptedService<Channel, Token>;

/// Dropping this guard moves on to the next channel, unless the call has succeeded and cleared the place in the second field.
/// So a call that its caller gives up counts as a failure too.
struct Attempt<'a>(&'a Shared, Option<usize>);

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(place) = self.1 {
            _ = self.0.place.compare_exchange(place, place.wrapping_add(1), Relaxed, Relaxed);
        }
    }
}

/// The message of a status, with its innermost cause.
pub(crate) fn words(status: &Status) -> String {
    let cause = std::iter::successors(std::error::Error::source(status), |error| (*error).source()).last();
    match cause.map(ToString::to_string) {
        Some(cause) if !status.message().contains(&cause) => format!("{}: {cause}", status.message()),
        _ => status.message().to_owned(),
    }
}

impl Etcd {
    /// Makes a client for addresses such as `10.0.0.1:2379`, without TLS. It connects with the first call. Needs a runtime.
    ///
    /// # Errors
    /// There is no address, or one is invalid.
    #[cfg(not(madsim))]
    pub fn connect(addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, Error> {
        let channel = |address: &str| {
            let plain = address.trim_start_matches("http://").trim_end_matches('/');
            let endpoint =
                Endpoint::from_shared(format!("http://{plain}")).ok().filter(|it| it.uri().port().is_some());
            let wrong = || {
                Error::Config(format!(
                    "the endpoint is {address:?}: it must be host:port; for TLS, use `Etcd::over`"
                ))
            };
            let endpoint = endpoint.ok_or_else(wrong)?.connect_timeout(*PATIENCE.end());
            Ok(endpoint.http2_keep_alive_interval(PING).keep_alive_timeout(PING).connect_lazy())
        };

        Self::over(addresses.into_iter().map(|address| channel(address.as_ref())).collect::<Result<_, _>>()?)
    }

    /// Makes a client from the caller's own channels: with TLS, for instance.
    ///
    /// # Errors
    /// There is no channel.
    pub fn over(channels: Vec<Channel>) -> Result<Self, Error> {
        if channels.is_empty() {
            return Err(Error::Config("there is no endpoint: name at least one".to_owned()));
        }
        Ok(Self::with(channels, None))
    }

    /// Logs in as this user, and again whenever the token has ended.
    #[must_use]
    pub fn with_login(self, name: impl Into<String>, password: impl Into<String>) -> Self {
        Self::with(
            self.0.channels.clone(),
            Some(AuthenticateRequest { name: name.into(), password: password.into() }),
        )
    }

    fn with(channels: Vec<Channel>, login: Option<AuthenticateRequest>) -> Self {
        Self(Arc::new(Shared { channels, place: AtomicUsize::new(0), login, token: Mutex::default() }))
    }

    fn token(&self) -> std::sync::MutexGuard<'_, Token> {
        self.0.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn channel(&self, place: usize) -> Channel {
        self.0.channels[place % self.0.channels.len()].clone()
    }

    /// Makes one try at one member. Only a call that was refused for its token, and so not applied, is repeated after a new
    /// login.
    async fn call<T, F: Future<Output = Result<T, Status>>>(
        &self,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Status> {
        let place = self.0.place.load(Relaxed);
        let mut attempt = Attempt(&self.0, Some(place));
        let channel = self.channel(place);

        let logged_in = async {
            let token = self.token().clone();
            let refused = |status: &Status| {
                status.code() == Code::Unauthenticated
                    || ["user name is empty", "revision of auth store is old"]
                        .iter()
                        .any(|it| status.message().contains(it))
            };

            match (call(InterceptedService::new(channel.clone(), token)).await, &self.0.login) {
                (Err(status), Some(login)) if refused(&status) => {
                    let text = AuthClient::new(channel.clone())
                        .authenticate(login.clone())
                        .await?
                        .into_inner()
                        .token;
                    let token = Token(text.parse().ok());
                    *self.token() = token.clone();
                    call(InterceptedService::new(channel.clone(), token)).await
                }
                (answer, _) => answer,
            }
        };

        let late = || Status::deadline_exceeded(format!("no answer within {:?}", PATIENCE.end()));
        let answer = tokio::time::timeout(*PATIENCE.end(), logged_in).await.map_err(|_| late())?;
        attempt.1.take_if(|_| answer.is_ok());
        answer
    }

    /// Sends a transaction once.
    ///
    /// # Errors
    /// etcd's error; or there was no answer within 5 s.
    pub async fn txn(&self, transaction: &TxnRequest) -> Result<TxnResponse, Status> {
        let txn = |connection| async {
            KvClient::new(connection).max_decoding_message_size(usize::MAX).txn(transaction.clone()).await
        };
        Ok(self.call(txn).await?.into_inner())
    }

    /// Asks who has the key of an election.
    ///
    /// # Errors
    /// There is no answer, or the key is not of a member.
    pub async fn leader(&self, config: &Config) -> Result<Option<Holder>, Error> {
        Holder::of(
            &self
                .txn(&election::read(&config.key))
                .await
                .map_err(|status| Error::GetLeader(words(&status)))?,
        )
    }

    /// Deposes the leader with this token, and no later one. The next leader begins when the deposed one has stopped, or its
    /// lease has ended.
    ///
    /// # Errors
    /// There is no answer.
    pub async fn reset_leader(&self, config: &Config, token: i64) -> Result<(), Error> {
        let deposed = self.txn(&election::depose(&config.key, token)).await;
        deposed.map(drop).map_err(|status| Error::ResetLeader(words(&status)))
    }

    /// The id of the member that answers, and that of its leader.
    pub(crate) async fn ids(&self) -> Result<(u64, u64), Status> {
        let status = self
            .call(|it| async { MaintenanceClient::new(it).status(StatusRequest {}).await })
            .await?
            .into_inner();
        Ok((status.header.unwrap_or_default().member_id, status.leader))
    }

    /// Carries out a request of the election's state machine.
    pub(crate) async fn ask(&self, request: &Request) -> Result<Answer, Status> {
        match *request {
            Request::Txn(ref transaction) => self.txn(transaction).await.map(Answer::Txn),
            Request::Grant(ttl) => {
                let grant = |it| async move {
                    LeaseClient::new(it).lease_grant(LeaseGrantRequest { ttl, id: 0 }).await
                };
                let lease = self.call(grant).await?.into_inner();
                Ok(Answer::Lease { id: lease.id, ttl: lease.ttl })
            }
            Request::KeepAlive(id) => {
                let renew = |it| async move {
                    let requests = stream::iter([LeaseKeepAliveRequest { id }]);
                    let answer =
                        LeaseClient::new(it).lease_keep_alive(requests).await?.into_inner().message().await?;
                    answer.ok_or_else(|| Status::unavailable("the stream has ended"))
                };
                Ok(Answer::Lease { id, ttl: self.call(renew).await?.ttl })
            }
            Request::Revoke(id) => {
                let revoke = |it| async move {
                    match LeaseClient::new(it).lease_revoke(LeaseRevokeRequest { id }).await {
                        Err(status) if status.code() != Code::NotFound => Err(status),
                        _ => Ok(Answer::Revoked),
                    }
                };
                self.call(revoke).await
            }
        }
    }

    /// Watches until the first event, and returns it as an input. A watch that fails or ends gives [`Input::Doubt`].
    pub(crate) async fn watch(&self, request: WatchCreateRequest) -> Input {
        let connection =
            InterceptedService::new(self.channel(self.0.place.load(Relaxed)), self.token().clone());

        // The requests stay open while this watch lives, because a proxy ends a watch whose client has closed them. They must end
        // with it: the transport polls them in a task of its own, which would keep the stream open for ever.
        let (_alive, dropped) = oneshot::channel::<()>();
        let requests =
            stream::iter([WatchRequest::from(request)]).chain(stream::pending()).take_until(dropped);
        let Ok(mut responses) = WatchClient::new(connection).watch(requests).await else {
            return Input::Doubt;
        };

        while let Ok(Some(response)) = responses.get_mut().message().await
            && !response.canceled
        {
            if let Some(event) = response.events.last() {
                let deleted = response.events.iter().any(|it| it.r#type() == EventType::Delete);
                return Input::Changed {
                    revision: event.kv.as_ref().map_or(0, |it| it.mod_revision),
                    deleted,
                };
            }
        }
        Input::Doubt
    }
}
