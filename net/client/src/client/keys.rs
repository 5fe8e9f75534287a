//! Ranges, watches and elections, over etcd's API. All but [`Client::range`] work with a real etcd as well.

use super::{Client, ClientError, ClientStream, streams::parts};
use crate::{
    dial::Channel,
    dial::{Connection, Credentials},
    errors::{refusal, status_of},
    limits::{CLIENT_CONNECT, WATCH_PERIOD},
    rt,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_base::key_error::KeyError;
use quorate_proto::{
    etcd::{
        CampaignRequest, LeaderKey, RangeRequest, RangeResponse, StatusRequest, WatchCreateRequest,
        WatchResponse, election_client::ElectionClient, kv_client::KvClient,
        maintenance_client::MaintenanceClient, watch_client::WatchClient,
    },
    v1::{self as pb, RefusalCode, discovery_client::DiscoveryClient, users_client::UsersClient},
};
use tonic::{Code, Request, Status, Streaming, metadata::MetadataValue};

/// The refusal in an error of etcd's API. `None`: another master may answer.
fn refusal_in(status: &Status) -> Option<pb::Refusal> {
    let code = match status.code() {
        Code::InvalidArgument => RefusalCode::Invalid,
        Code::NotFound => RefusalCode::NotFound,
        Code::OutOfRange | Code::FailedPrecondition => RefusalCode::Precondition,
        Code::PermissionDenied => RefusalCode::Denied,
        Code::Unauthenticated => RefusalCode::Unauthenticated,
        Code::ResourceExhausted => RefusalCode::Exhausted,
        _ => return None,
    };
    Some(KeyError::of(status.message()).map_or_else(|| refusal(code, status.message()), Into::into))
}

impl ClientError {
    /// The refusal in an error of etcd's API. `None`: another member may answer.
    #[doc(hidden)]
    #[must_use]
    pub fn refused_by_etcd(status: &Status) -> Option<Self> {
        if crate::tls::is_refused(status) {
            return Some(Self::Refused {
                code: RefusalCode::Unauthenticated,
                message: crate::errors::describe(status),
            });
        }
        refusal_in(status).map(|refused| Self::Refused { code: refused.code(), message: refused.message })
    }
}

impl Client {
    /// Makes any call of etcd's API, again and again until a master answers. For a change that must be applied only once, there
    /// is `client.call(request.once())`.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn call_etcd<T, F: Future<Output = Result<tonic::Response<T>, Status>> + Send>(
        &self,
        call: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        self.etcd(|channel| call(self.inner.channels.credentials.connection(channel))).await
    }

    /// Like [`call_etcd`](Self::call_etcd), on a plain channel: with the client's certificate, but without its login.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn etcd<T, F: Future<Output = Result<tonic::Response<T>, Status>> + Send>(
        &self,
        call: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        let judged = |status: Status| refusal_in(&status).map_or(status, |refused| status_of(&refused));
        let attempt = |channel| futures::TryFutureExt::map_err(call(channel), judged);
        Ok(self.inner.on_channels(self.inner.deadline(), attempt).await?.into_inner())
    }

    /// The users and roles that the caller may see, and the limits. `client.call` changes them, with a `ChangeUsersRequest`.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn users(&self) -> Result<pb::ListUsersReply, ClientError> {
        let list = |channel| async {
            UsersClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .list(pb::ListUsersRequest {})
                .await
        };
        Ok(self.inner.with_retries(self.inner.deadline(), list).await?.into_inner())
    }

    /// A range of any size, in parts of one revision. The last part has the header and the count.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn range(&self, request: RangeRequest) -> Result<ClientStream<RangeResponse>, ClientError> {
        let open = |channel| async { KvClient::new(channel).range_stream(request.clone()).await };
        let pages = parts(self.call_etcd(open).await?, self.inner.pick());
        Ok(pages.map_ok(|page| page.range_response.unwrap_or_default()).boxed())
    }

    /// The changes of keys, each once and in order. The first item has no events: it says that the watch has begun. If the master
    /// fails, the watch continues at another one. It ends with `Stale` if its next revision is compacted.
    pub fn watch(&self, request: WatchCreateRequest) -> ClientStream<WatchResponse> {
        let start_revision = request.start_revision.max(0);
        let request =
            WatchCreateRequest { start_revision, progress_notify: true, fragment: false, ..request };
        let watch = Watch { client: self.clone(), request, open: None, begun: false };
        stream::try_unfold(watch, |mut watch| async move { Ok(Some((watch.next().await?, watch))) }).boxed()
    }

    /// Waits until the caller leads an election, or holds a lock of that name. Its lease must be kept alive meanwhile.
    ///
    /// # Errors
    /// See [`ClientError`]; `NotFound` if the lease has ended.
    pub async fn campaign(&self, request: CampaignRequest) -> Result<LeaderKey, ClientError> {
        let answering = |channel: Connection| async move {
            Ok(MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await?.map(|_| channel))
        };

        loop {
            let channel = self.call_etcd(answering).await?;
            let endpoint = self.inner.pick();
            match ElectionClient::new(channel).campaign(request.clone()).await.map_err(|it| refusal_in(&it)) {
                Ok(won) => return Ok(won.into_inner().leader.unwrap_or_default()),
                Err(Some(refused)) => {
                    return Err(ClientError::Refused { code: refused.code(), message: refused.message });
                }
                Err(None) => self.inner.move_on(&endpoint, 0).await,
            }

            rt::sleep(WATCH_PERIOD).await;
        }
    }
}

/// Asks a master at its peer address for the members that it knows.
///
/// # Errors
/// Why there is no answer.
pub async fn members_at_peer(address: &str) -> Result<pb::ListMembersReply, String> {
    ask_peer(address, &Credentials::default(), pb::ListMembersRequest { stale: true }).await
}

/// Like [`members_at_peer`], but can show a master's certificate, and can ask for the members that the leader knows.
///
/// # Errors
/// Why there is no answer.
pub async fn ask_peer(
    address: &str,
    credentials: &Credentials,
    request: pb::ListMembersRequest,
) -> Result<pb::ListMembersReply, String> {
    let mut peer = DiscoveryClient::new(credentials.channel(address, CLIENT_CONNECT)?);
    let reply = rt::timeout(2 * CLIENT_CONNECT, peer.members(request))
        .await
        .ok_or_else(|| format!("{address}: no answer in time"))?;
    reply.map(tonic::Response::into_inner).map_err(|status| format!("{address}: {}", status.message()))
}

struct Watch {
    client: Client,
    /// Its start revision advances with each response, so that a new stream continues where the last one ended.
    request: WatchCreateRequest,
    /// The open stream, and the endpoint of its master.
    open: Option<(String, Streaming<WatchResponse>)>,
    /// Whether the caller has had the first item, which says that the watch has begun.
    begun: bool,
}

impl Watch {
    async fn next(&mut self) -> Result<WatchResponse, ClientError> {
        loop {
            let Some((endpoint, responses)) = &mut self.open else {
                let call = || self.client.call_etcd(|channel| open(channel, self.request.clone()));
                let responses = self.client.open_watch(self.begun, call).await?;
                self.open = Some((self.client.inner.pick(), responses));
                continue;
            };

            let Ok(Some(response)) = responses.message().await else {
                self.client.inner.move_on(endpoint, 0).await;
                self.open = None;
                rt::sleep(WATCH_PERIOD).await;
                continue;
            };
            if response.canceled {
                return Err(ended(response, self.request.start_revision));
            }

            let last = response.events.last().and_then(|event| event.kv.as_ref()).map(|it| it.mod_revision);
            // The header of a `created` response has the present revision: older events that were asked for are still to come.
            if !response.created || self.request.start_revision <= 0 {
                let seen = last.unwrap_or_else(|| response.header.unwrap_or_default().revision);
                self.request.start_revision = self.request.start_revision.max(seen + 1);
            }

            if !std::mem::replace(&mut self.begun, true) || last.is_some() {
                return Ok(response);
            }
        }
    }
}

async fn open(
    channel: Connection,
    create: WatchCreateRequest,
) -> Result<tonic::Response<Streaming<WatchResponse>>, Status> {
    let mut request = Request::new(stream::iter([create.into()]));
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));

    // One revision may have any number of events.
    WatchClient::new(channel).max_decoding_message_size(usize::MAX).watch(request).await
}

/// The error for a watch that the server has cancelled. `wanted` is the next revision that the watch needed.
fn ended(response: WatchResponse, wanted: i64) -> ClientError {
    match response.compact_revision {
        0 => ClientError::Refused { code: RefusalCode::Invalid, message: response.cancel_reason },
        oldest => ClientError::Refused {
            code: RefusalCode::Stale,
            message: format!("revision {wanted} has been compacted: the history begins with {oldest}"),
        },
    }
}
