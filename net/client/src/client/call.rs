//! Sends requests with retries, and keeps the session that changes need.

use super::{
    ClientError, Inner, compat,
    request_stream::{Answer, Outgoing, RequestStream, RequestStreams},
    retry::{Failure, Retry, Verdict},
    session::Session,
};
use crate::{
    dial::Channel,
    dial::Connection,
    errors::{refusal, status_of},
    limits::{CLIENT_CLOSE, CLIENT_CONNECT, LATE_CONNECTION},
    rt::{self, Duration, Instant, lock, timeout},
};
use quorate_base::limits::REQUEST_BYTES;
use quorate_proto::{
    v1::{
        self as pb, client_reply::Body as Reply, client_request::Body as Ask, cluster_client::ClusterClient,
        sessions_client::SessionsClient,
    },
    v2::{self, any_request::Request, request::Body},
    wire::Wire,
};
use std::sync::{Arc, Weak};
use tonic::Status;

/// How many sessions one change may try.
const SESSIONS_PER_CHANGE: u32 = 3;

/// What a caller asks.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each put and read an allocation")]
pub(super) enum Question {
    /// It wants only the reply of `quorate.v1`.
    Plain(pb::ClientRequest),
    /// It wants the tail too.
    WithTail(Box<v2::AnyRequest>),
}

impl From<Ask> for Question {
    fn from(body: Ask) -> Self {
        Self::Plain(pb::ClientRequest { body: Some(body) })
    }
}

impl Question {
    /// The field for the request id, if this is a change.
    fn id_field_mut(&mut self) -> Option<&mut Option<pb::RequestId>> {
        match self {
            Self::Plain(request) => request.body.as_mut()?.id_field_mut(),
            Self::WithTail(request) => match request.request.as_mut()? {
                Request::Released(request) => request.body.as_mut()?.id_field_mut(),
                Request::Added(request) => request.id_field_mut(),
                other => unreachable!("the client does not send {other:?}"),
            },
        }
    }

    fn encoded_len(&self) -> usize {
        match self {
            Self::Plain(request) => request.encoded_len(),
            Self::WithTail(request) => request.encoded_len(),
        }
    }
}

/// Whether this is the heartbeat of an executor.
pub(super) fn is_heartbeat(request: &v2::AnyRequest) -> bool {
    match &request.request {
        Some(Request::Added(added)) => matches!(added.body, Some(Body::Heartbeat(_))),
        Some(Request::Released(released)) => matches!(released.body, Some(Ask::Heartbeat(_))),
        _ => false,
    }
}

/// Why a request failed after all its tries.
#[derive(Debug)]
pub(super) enum Failed {
    /// An error for the caller.
    Error(ClientError),
    /// The session has expired, and the change was not applied.
    NewSession,
}

impl From<Failed> for ClientError {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Error(error) => error,
            Failed::NewSession => Self::SessionExpired,
        }
    }
}

impl Inner {
    /// Returns a future that ends a session, by asking one master after the other. The future does not keep the client alive.
    pub(super) fn closing(&self, session: u64) -> impl Future<Output = ()> + Send + use<> {
        let endpoints = lock(&self.endpoints).in_turn();
        let channels: Vec<_> =
            endpoints.iter().filter_map(|endpoint| self.channels.get(endpoint).ok()).collect();

        async move {
            for channel in channels {
                let close =
                    async { SessionsClient::new(channel).close(pb::CloseSessionRequest { session }).await };
                if let Some(Ok(_)) = timeout(CLIENT_CLOSE, close).await {
                    return;
                }
            }
        }
    }

    /// The deadline of a request that begins now.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.options.deadline
    }

    /// Sends a request, and tries again until its deadline.
    pub(super) async fn call(self: &Arc<Self>, mut question: Question) -> Result<Answer, ClientError> {
        if question.id_field_mut().is_some() {
            return self.change(question).await;
        }

        // Repeating a request without an id does no harm.
        Ok(self.run(self.deadline(), self.retry(), || question.clone()).await?)
    }

    /// Sends a request that has a field for a request id, so that it is applied at most once.
    async fn change(self: &Arc<Self>, question: Question) -> Result<Answer, ClientError> {
        let deadline = self.deadline();
        for _ in 0..SESSIONS_PER_CHANGE {
            let session = self.session(deadline).await?;
            let ticket = session.ticket().await;
            let sent = Instant::now();

            let numbered = || {
                let mut question = question.clone();
                if let Some(id) = question.id_field_mut() {
                    *id = Some(ticket.request_id());
                }
                question
            };

            match self.run(deadline, self.retry().of_a_change(), numbered).await {
                Ok(reply) => {
                    session.renewed(sent);
                    return Ok(reply);
                }
                Err(Failed::NewSession) => self.forget(&session).await,
                Err(Failed::Error(error)) => {
                    if error == ClientError::SessionExpired {
                        self.forget(&session).await;
                    }
                    return Err(error);
                }
            }
        }

        Err(ClientError::SessionExpired)
    }

    /// Tries until there is an answer, a final refusal, or the deadline passes.
    async fn run(
        &self,
        deadline: Instant,
        retry: Retry,
        request: impl Fn() -> Question + Send + Sync,
    ) -> Result<Answer, Failed> {
        let size = request().encoded_len();
        if size > REQUEST_BYTES && !matches!(request(), Question::Plain(request) if request.imports_keys()) {
            let message = format!("the request has {size} bytes: REQUEST_BYTES allows {REQUEST_BYTES}");
            return Err(Failed::Error(ClientError::Refused { code: pb::RefusalCode::Exhausted, message }));
        }

        let request = &request;
        let attempt = |endpoint: String| async move {
            let answer = self.send(&endpoint, request()).await?;
            match &answer.reply.body {
                Some(Reply::Refusal(refused)) => Err(Failure::Refused(refused.clone())),
                _ => Ok(answer),
            }
        };
        self.with_retries_at(deadline, retry, attempt).await
    }

    fn retry(&self) -> Retry {
        Retry::new(lock(&self.endpoints).len(), self.draw_seed())
    }

    /// Sends one request to one master.
    pub(super) async fn send(&self, endpoint: &str, question: Question) -> Result<Answer, Failure> {
        match question {
            Question::Plain(request) => {
                self.send_on(&self.request_streams, endpoint, Outgoing::V1(request), false).await
            }
            // The box keeps the future of every put and read small.
            Question::WithTail(request) => Box::pin(self.send_with_tail(endpoint, *request)).await,
        }
    }

    /// Sends one request to one master, in the newest package that this master knows.
    pub(super) async fn send_with_tail(
        &self,
        endpoint: &str,
        request: v2::AnyRequest,
    ) -> Result<Answer, Failure> {
        let is_patient = is_heartbeat(&request);

        if !self.request_streams.lacks_calls(endpoint) {
            let outgoing = match &request.request {
                Some(Request::Added(added)) => Outgoing::V2(added.encode_to_vec().into()),
                Some(Request::Released(released)) => Outgoing::V1(released.clone()),
                // The master refuses an empty request, and says why.
                None => Outgoing::V1(pb::ClientRequest::default()),
                Some(other) => unreachable!("the client does not send {other:?}"),
            };

            match self.send_on(&self.call_streams, endpoint, outgoing, is_patient).await {
                Err(Failure::Status(status) | Failure::NotSent(status)) if compat::lacks_calls(&status) => {
                    self.stream(&self.request_streams, endpoint)?.note_lack_of_calls();
                }
                answered => return answered,
            }
        }

        match compat::lowered(request, endpoint) {
            Ok(released) => {
                self.send_on(&self.request_streams, endpoint, Outgoing::V1(released), is_patient).await
            }
            Err(refusal) => Ok(refusal.into()),
        }
    }

    /// The stream of this kind to a master.
    pub(super) fn stream(
        &self,
        streams: &RequestStreams,
        endpoint: &str,
    ) -> Result<Arc<RequestStream>, Failure> {
        let bad = |why| Failure::NotSent(status_of(&refusal(pb::RefusalCode::Invalid, why)));
        streams.get(endpoint, &self.channels, &self.me).map_err(bad)
    }

    /// Sends one request on a stream of this kind. See [`RequestStream::send`].
    pub(super) async fn send_on(
        &self,
        streams: &RequestStreams,
        endpoint: &str,
        request: Outgoing,
        is_patient: bool,
    ) -> Result<Answer, Failure> {
        let stream = self.stream(streams, endpoint)?;
        let answer = stream.send(request, is_patient).await?;

        // A stream keeps the login with which it began, so the next try needs a new stream.
        if matches!(&answer.reply.body, Some(Reply::Refusal(it)) if it.code() == pb::RefusalCode::Unauthenticated)
        {
            streams.forget(endpoint);
        }
        Ok(answer)
    }

    /// Records that this master is late, and returns whether to keep its connection nevertheless.
    ///
    /// The master may be overloaded, and a new handshake would add to its load. A client that needs the leader replaces an
    /// established connection at once. A client that stays can use another master while it waits.
    pub(super) fn keeps_late_connection(&self, endpoint: &str) -> bool {
        let answered_at =
            self.call_streams.answered_at(endpoint).max(self.request_streams.answered_at(endpoint));
        let has_alternatives = lock(&self.endpoints).has_alternatives();

        self.channels.is_in_handshake(endpoint)
            || (has_alternatives
                && self.channels.note_delay(endpoint, answered_at).is_some_and(|it| it < LATE_CONNECTION))
    }

    /// Drops the connection to this master, so that the next request opens a new one.
    pub(super) fn forget_endpoint(&self, endpoint: &str) {
        self.channels.forget(endpoint);
        self.request_streams.forget(endpoint);
        self.call_streams.forget(endpoint);
    }

    /// Like [`run`](Self::run), for any operation on a connection.
    pub(super) async fn with_retries<T, F: Future<Output = Result<T, Status>> + Send>(
        &self,
        deadline: Instant,
        attempt: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, Failed> {
        self.on_channels(deadline, |channel| attempt(self.channels.credentials.connection(channel))).await
    }

    /// Like [`with_retries`](Self::with_retries), on channels that carry no login.
    pub(super) async fn on_channels<T, F: Future<Output = Result<T, Status>> + Send>(
        &self,
        deadline: Instant,
        attempt: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, Failed> {
        let attempt = &attempt;
        let connected = |endpoint: String| async move {
            let bad = |why| Failure::NotSent(status_of(&refusal(pb::RefusalCode::Invalid, why)));
            attempt(self.channels.channel(&endpoint).map_err(bad)?).await.map_err(Failure::Status)
        };
        self.with_retries_at(deadline, self.retry(), connected).await
    }

    /// The retry loop. `attempt` gets the endpoint to try, and `retry` decides what follows a failure.
    async fn with_retries_at<T, F: Future<Output = Result<T, Failure>> + Send>(
        &self,
        deadline: Instant,
        mut retry: Retry,
        attempt: impl Fn(String) -> F + Send + Sync,
    ) -> Result<T, Failed> {
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(Failed::Error(retry.give_up()));
            }

            let endpoint = self.pick();
            let failure =
                match timeout(left.min(self.options.request_timeout), attempt(endpoint.clone())).await {
                    Some(Ok(done)) => return Ok(done),
                    Some(Err(failure)) => failure,
                    None => {
                        if !self.keeps_late_connection(&endpoint) {
                            self.forget_endpoint(&endpoint);
                        }
                        Failure::NoAnswer
                    }
                };

            let after = match retry.judge(&endpoint, &failure) {
                Verdict::Fail(error) => return Err(Failed::Error(error)),
                Verdict::NewSession => return Err(Failed::NewSession),
                Verdict::Again { after } => after,
                Verdict::Rotate { after } => {
                    self.move_on(&endpoint, 0).await;
                    after
                }
                Verdict::Leader { leader, after } => {
                    self.move_on(&endpoint, leader).await;
                    after
                }
            };

            let left = deadline.saturating_duration_since(Instant::now());
            rt::sleep(after.min(left)).await;
        }
    }

    /// Chooses the next endpoint: the named leader if its address is known or can be asked for, otherwise the next in the list.
    pub(super) async fn move_on(&self, endpoint: &str, leader: u64) {
        if leader != 0 {
            if lock(&self.endpoints).hint(leader) {
                return;
            }

            if let Ok(channel) = self.channels.get(endpoint) {
                let asking = async move {
                    ClusterClient::new(channel).members(pb::ListMembersRequest { stale: true }).await
                };
                if let Some(Ok(reply)) = timeout(CLIENT_CONNECT, asking).await {
                    let members = reply.into_inner().members.into_iter();
                    let mut endpoints = lock(&self.endpoints);
                    endpoints.learn(members.map(|member| (member.id, member.client_address)));
                    if endpoints.hint(leader) {
                        return;
                    }
                }
            }
        }

        lock(&self.endpoints).failed(endpoint);
    }

    /// Returns the current session. If there is none, opens one and starts the task that renews it.
    async fn session(self: &Arc<Self>, deadline: Instant) -> Result<Arc<Session>, ClientError> {
        let mut slot = self.session.lock().await;
        if let Some(session) = slot.as_ref() {
            return Ok(Arc::clone(session));
        }

        let sent = Instant::now();
        let ttl_ms = u64::try_from(self.options.session_ttl.as_millis()).unwrap_or(u64::MAX);
        let ask = Ask::OpenSession(pb::OpenSessionRequest { ttl_ms });
        let reply = self.run(deadline, self.retry(), || ask.clone().into()).await?.reply;
        let Some(Reply::OpenSession(opened)) = reply.body else {
            let message = "a master answered something else than a session".to_owned();
            return Err(ClientError::Refused { code: pb::RefusalCode::Unspecified, message });
        };

        let session =
            Arc::new(Session::new(opened.session, Duration::from_millis(opened.ttl_ms.max(1)), sent));
        *slot = Some(Arc::clone(&session));

        let keeper = rt::spawn(keep(Arc::downgrade(self), Arc::clone(&session)));
        if let Some(old) = lock(&self.keeper).replace(keeper) {
            old.abort();
        }
        Ok(session)
    }

    /// Forgets an expired session, unless another request has already replaced it.
    async fn forget(&self, session: &Session) {
        let mut slot = self.session.lock().await;
        if slot.as_ref().is_some_and(|current| current.id == session.id) {
            *slot = None;
        }
    }
}

/// Renews a session whenever it was idle for a third of its time to live.
async fn keep(client: Weak<Inner>, session: Arc<Session>) {
    let period = session.ttl / 3;
    loop {
        let due = session.last_renewal() + period;
        let now = Instant::now();
        if due > now {
            rt::sleep_until(due).await;
            continue;
        }

        let Some(inner) = client.upgrade() else { return };
        let ask = Ask::KeepSession(pb::KeepSessionRequest { session: session.id });
        match inner.run(now + period, inner.retry(), || ask.clone().into()).await {
            Ok(_) => session.renewed(now),
            // The next change opens a new session.
            Err(Failed::NewSession | Failed::Error(ClientError::SessionExpired)) => {
                inner.forget(&session).await;
                return;
            }
            Err(Failed::Error(error)) => {
                tracing::debug!(target: "quorate_net::client::call", %error, "a session was not renewed");
                drop(inner);
                rt::sleep(period / 4).await;
            }
        }
    }
}
