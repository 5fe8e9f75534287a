//! The calls of etcd's API that an election needs, as <https://etcd.io/docs/v3.4/learning/api/> describes them.

use crate::{
    Channel, Config, Error, Holder,
    login::{Connection, Login},
    members::{
        Delivery::{self, AtMostOnce, Repeatable},
        Members, causes,
    },
};
use futures::{Stream, StreamExt as _, stream};
use quorate_election_core::{self as election, Answer, Input, Request};
use quorate_proto::etcd::{
    AuthenticateRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, StatusRequest,
    TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, event::EventType, kv_client::KvClient,
    lease_client::LeaseClient, maintenance_client::MaintenanceClient, request_op::Request as Operation,
    watch_client::WatchClient,
};
use std::{fmt, sync::Arc, time::Duration};
use tokio::sync::oneshot;
use tonic::{Code, Status};

#[cfg(not(madsim))]
use {quorate_election_core::PATIENCE, tonic::transport::Endpoint};

/// The time between two pings. etcd closes connections that ping more often than every 5 s.
#[cfg(not(madsim))]
const PING: Duration = Duration::from_secs(10);

/// A client for the members of one etcd, or the masters of one Quorate. It uses one of them until that fails or hangs. Clones
/// are cheap.
#[derive(Clone)]
pub struct Etcd(Arc<Members>);

impl fmt::Debug for Etcd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Etcd").field("channels", &self.0.channels.len()).finish_non_exhaustive()
    }
}

/// One request, in a stream that stays open for as long as the sender lives: etcd's proxy ends a call whose client has closed it.
///
/// The stream must end then. The transport polls it in a task of its own, which would keep the call open for ever.
pub fn held_open<T>(request: T) -> (oneshot::Sender<()>, impl Stream<Item = T>) {
    let (alive, dropped) = oneshot::channel();
    (alive, stream::iter([request]).chain(stream::pending()).take_until(dropped))
}

pub(crate) fn delivery_of(transaction: &TxnRequest) -> Delivery {
    if only_reads(transaction) { Repeatable } else { AtMostOnce }
}

fn only_reads(transaction: &TxnRequest) -> bool {
    transaction.success.iter().chain(&transaction.failure).all(|operation| match &operation.request {
        Some(Operation::RequestRange(_)) => true,
        Some(Operation::RequestTxn(nested)) => only_reads(nested),
        Some(Operation::RequestPut(_) | Operation::RequestDeleteRange(_)) | None => false,
    })
}

/// The message of a status, with its innermost cause.
#[must_use]
pub fn words(status: &Status) -> String {
    match causes(status).last().map(ToString::to_string) {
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
        Ok(Self(Arc::new(Members::new(channels, Login::default()))))
    }

    /// Logs in as this user before the first call, also beside a client certificate, and again whenever the token has ended.
    #[must_use]
    pub fn with_login(self, name: impl Into<String>, password: impl Into<String>) -> Self {
        let login = Login::of(AuthenticateRequest { name: name.into(), password: password.into() });
        Self(Arc::new(Members::new(self.0.channels.clone(), login)))
    }

    /// Sends a transaction. One that writes is applied at most once.
    ///
    /// # Errors
    /// etcd's error; or there was no answer within 5 s.
    pub async fn txn(&self, transaction: &TxnRequest) -> Result<TxnResponse, Status> {
        self.deliver(transaction, delivery_of(transaction)).await
    }

    /// Makes any call that changes nothing, at as many members as it takes.
    ///
    /// # Errors
    /// etcd's error; or there was no answer within `patience`.
    #[doc(hidden)]
    pub async fn read<T, F: Future<Output = Result<T, Status>>>(
        &self,
        patience: Duration,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Status> {
        self.0.call_within(patience, Delivery::Read, call).await
    }

    pub(crate) async fn deliver(
        &self,
        transaction: &TxnRequest,
        delivery: Delivery,
    ) -> Result<TxnResponse, Status> {
        let txn = |connection| async {
            KvClient::new(connection).max_decoding_message_size(usize::MAX).txn(transaction.clone()).await
        };
        Ok(self.0.call(delivery, txn).await?.into_inner())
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
            .0
            .call(Repeatable, |it| async { MaintenanceClient::new(it).status(StatusRequest {}).await })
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
                // A second lease would have no key, and expire by itself.
                let lease = self.0.call(Repeatable, grant).await?.into_inner();
                Ok(Answer::Lease { id: lease.id, ttl: lease.ttl })
            }
            Request::KeepAlive(id) => {
                let renew = |it| async move {
                    let (_alive, requests) = held_open(LeaseKeepAliveRequest { id });
                    let answer =
                        LeaseClient::new(it).lease_keep_alive(requests).await?.into_inner().message().await?;
                    answer.ok_or_else(|| Status::unavailable("the stream has ended"))
                };
                Ok(Answer::Lease { id, ttl: self.0.call(Repeatable, renew).await?.ttl })
            }
            Request::Revoke(id) => {
                let revoke = |it| async move {
                    match LeaseClient::new(it).lease_revoke(LeaseRevokeRequest { id }).await {
                        Err(status) if status.code() != Code::NotFound => Err(status),
                        _ => Ok(Answer::Revoked),
                    }
                };
                self.0.call(Repeatable, revoke).await
            }
        }
    }

    /// Watches until the first event, and returns it as an input. A watch that fails or ends gives [`Input::Doubt`].
    pub(crate) async fn watch(&self, request: WatchCreateRequest) -> Input {
        let Some(connection) = self.0.connection() else { return Input::Doubt };
        let (_alive, requests) = held_open(WatchRequest::from(request));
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
