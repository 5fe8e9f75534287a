//! Connecting and closing, and single tries for callers that retry by themselves.

use super::{
    Client, ClientError, ClientOptions, Endpoints, Heartbeats, Inner, RequestStreams, TimestampCallers,
    call::{Question, is_heartbeat},
    request_stream::{Answer, Service},
    retry::Failure,
};
use crate::{
    channels::Channels,
    dial::Credentials,
    limits::{CLIENT_CLOSE, CLIENT_CONNECT, HEARTBEAT_REOPEN, LATE_CONNECTION, MEMBERS_PERIOD},
    rt::{self, AsyncMutex, Duration, Instant, lock, timeout},
};
use quorate_proto::{
    v1::{self as pb, client_reply::Body as Reply, client_request::Body as Ask},
    v2,
};
use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, Weak, atomic::AtomicU64},
};

impl Client {
    /// Connects to a cluster at `host:port` of one or more of its masters, and waits until one that knows a leader answers.
    /// `None` means the default options.
    ///
    /// # Errors
    /// `BadEndpoint`, as [`new`](Self::new); `Unreachable` if no master answers within the deadline of the options.
    pub async fn connect<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Option<ClientOptions>,
    ) -> Result<Self, ClientError> {
        let endpoints: Vec<String> = endpoints.into_iter().map(Into::into).collect();
        let client = Self::new(&endpoints, options.unwrap_or_default())?;
        client.leader().await?;
        Ok(client)
    }

    /// Takes `host:port` of one or more masters. Connects with the first request.
    ///
    /// # Errors
    /// `BadEndpoint` for an empty list, or an endpoint that is no `host:port`.
    pub fn new(endpoints: &[String], options: ClientOptions) -> Result<Self, ClientError> {
        Self::build(endpoints, options, Credentials::default())
    }

    /// Like [`new`](Self::new), for a cluster with TLS, or with users.
    ///
    /// ```no_run
    /// # #[cfg(feature = "tls")]
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate_client::{Client, Credentials, Login, tls::{Tls, TlsFiles}};
    ///
    /// let tls = Tls::load(TlsFiles { ca: Some("ca.pem".into()), ..Default::default() })?;
    /// let credentials = Credentials { tls: Some(tls.connector(None)?), login: Login::password("web", "its password") };
    /// let client = Client::with_credentials(&["10.0.0.1:7701".to_owned()], Default::default(), credentials)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn with_credentials(
        endpoints: &[String],
        options: ClientOptions,
        credentials: Credentials,
    ) -> Result<Self, ClientError> {
        let scheme = if credentials.has_tls() { "https://" } else { "" };
        let endpoints: Vec<_> =
            endpoints.iter().map(|it| it.strip_prefix(scheme).unwrap_or(it).to_owned()).collect();
        Self::build(&endpoints, options, credentials)
    }

    fn build(
        endpoints: &[String],
        options: ClientOptions,
        credentials: Credentials,
    ) -> Result<Self, ClientError> {
        let seed = options.seed.unwrap_or_else(rt::random);
        // A single endpoint may be a load balancer. Only a new connection then leads away from a master that hangs.
        let handshake = if endpoints.len() > 1 { LATE_CONNECTION } else { Duration::ZERO };
        let endpoints = Mutex::new(Endpoints::new(endpoints, seed)?);

        let inner = Arc::new_cyclic(|me| Inner {
            me: Weak::clone(me),
            options,
            seed,
            requests: AtomicU64::new(0),
            endpoints,
            channels: Channels::new(CLIENT_CONNECT, credentials).keeping_handshakes(handshake),
            session: AsyncMutex::default(),
            keeper: Mutex::default(),
            heartbeats: Heartbeats::default(),
            request_streams: RequestStreams::new(Service::Requests),
            call_streams: RequestStreams::new(Service::Calls),
            timestamp_callers: TimestampCallers::default(),
        });
        Ok(Self { inner, on_outage: None })
    }

    /// Makes this client and its clones keep whichever master answers, instead of moving to the leader.
    ///
    /// Each request then takes one more hop. In return, many clients share their connections among all masters, and
    /// a change of the leader does not make all of them connect again. Executors use this. While
    /// [`follow_members`](Self::follow_members) runs, a client that had to move returns to its first master.
    #[must_use]
    pub fn staying_with_any_master(self) -> Self {
        lock(&self.inner.endpoints).stay();
        self
    }

    /// The endpoints as they were given.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        lock(&self.inner.endpoints).list().to_vec()
    }

    /// Asks for the members again and again, so that the client goes on with them if all its endpoints fail. Never returns.
    pub async fn follow_members(&self) -> Infallible {
        loop {
            let pause = match self.known_members().await {
                Ok(reply) => {
                    let members = reply.members.into_iter().map(|member| (member.id, member.client_address));
                    lock(&self.inner.endpoints).fall_back_on(members);
                    self.inner.close_unused_connections();
                    MEMBERS_PERIOD
                }
                Err(_) => CLIENT_CONNECT,
            };
            rt::sleep(pause).await;
            self.inner.return_home().await;
        }
    }

    /// The client addresses of the members that this client has last heard of, by their ids.
    #[must_use]
    pub fn heard_members(&self) -> BTreeMap<u64, String> {
        lock(&self.inner.endpoints).members().clone()
    }

    /// Takes the [members](Self::heard_members) of an earlier run, to go on with if all endpoints fail.
    pub fn fall_back_on(&self, members: BTreeMap<u64, String>) {
        lock(&self.inner.endpoints).fall_back_on(members.into_iter());
    }

    /// Ends the session, so that the cluster need not keep it; the next change opens another. Gives up after
    /// [`CLIENT_CLOSE`]: the session then expires by itself.
    pub async fn close(&self) {
        let closing = async {
            let Some(session) = self.inner.session.lock().await.take() else { return };
            if let Some(keeper) = lock(&self.inner.keeper).take() {
                keeper.abort();
            }
            self.inner.closing(session.id).await;
        };
        timeout(CLIENT_CLOSE, closing).await;
    }

    /// One try, for callers with a state machine of their own. `None`: no answer, and the request may have been applied.
    /// Heartbeats share one stream that stays open.
    pub async fn request(&self, request: pb::ClientRequest, limit: Duration) -> Option<pb::ClientReply> {
        if let Some(Ask::Heartbeat(heartbeat)) = request.body {
            return timeout(limit, self.inner.heartbeats.send(&self.inner, heartbeat)).await.flatten();
        }

        let answer = self.inner.try_once(Question::Plain(request), limit).await.ok()?;
        Some(answer.reply)
    }

    /// Like [`request`](Self::request), for a request of either package: one try, and a refusal is a reply.
    pub async fn request_with_tail(&self, request: v2::AnyRequest, timeout: Duration) -> Option<v2::Reply> {
        let began = Instant::now();
        let left = || timeout.saturating_sub(began.elapsed());
        let renews_lease = is_heartbeat(&request);

        loop {
            let question = Question::WithTail(Box::new(request.clone()));
            match self.inner.try_once(question, left()).await {
                Ok(answer) => return Some(answer.into()),
                // A master that is down must not cost an executor a whole heartbeat.
                Err(Failure::NotSent(_)) if renews_lease && left() > HEARTBEAT_REOPEN => {
                    rt::sleep(HEARTBEAT_REOPEN).await;
                }
                Err(_) => return None,
            }
        }
    }
}

impl Inner {
    /// Whether another master may serve a refused request. An overloaded follower must not cost an executor its lease.
    fn may_be_served_elsewhere(&self, code: pb::RefusalCode) -> bool {
        code == pb::RefusalCode::Unavailable
            || (code == pb::RefusalCode::Exhausted && lock(&self.endpoints).stays())
    }

    /// Leaves a client that stays with one connection. It has others after a failover, and each costs its master some work.
    fn close_unused_connections(&self) {
        if !lock(&self.endpoints).stays() {
            return;
        }

        let in_use = self.pick();
        for unused in self.channels.addresses().iter().filter(|address| **address != in_use) {
            self.forget_endpoint(unused);
        }
    }

    /// Takes a client that stays back to its first master, once that is in contact with a leader again. Otherwise a rolling
    /// restart would leave most such clients at one master.
    async fn return_home(&self) {
        let Some(home) = lock(&self.endpoints).left_home() else { return };
        let probe = Ask::ListMembers(pb::ListMembersRequest { stale: false });
        let answer = timeout(self.options.request_timeout, self.send(&home, probe.into())).await;

        if let Some(Ok(Answer { reply: pb::ClientReply { body: Some(Reply::ListMembers(_)), .. }, .. })) =
            answer
        {
            lock(&self.endpoints).return_home();
        }
    }

    /// Asks one master. If that cannot answer, the next request goes to another one.
    pub(super) async fn try_once(&self, question: Question, limit: Duration) -> Result<Answer, Failure> {
        let endpoint = self.pick();
        let began = Instant::now();
        let Some(answered) = timeout(limit, self.send(&endpoint, question)).await else {
            // A master that answers late is overloaded, and a new handshake would only add to its load.
            let has_answered = self.call_streams.answered_at(&endpoint) > Some(began);
            if !has_answered && !self.keeps_late_connection(&endpoint) {
                self.forget_endpoint(&endpoint);
            }
            self.move_on(&endpoint, 0).await;
            return Err(Failure::NoAnswer);
        };

        match answered {
            Ok(answer) => {
                if let Some(Reply::Refusal(refused)) = &answer.reply.body
                    && self.may_be_served_elsewhere(refused.code())
                {
                    if lock(&self.endpoints).leaves_after_refusal(&endpoint) {
                        self.move_on(&endpoint, refused.leader).await;
                    }
                } else {
                    lock(&self.endpoints).served();
                }
                Ok(answer)
            }
            Err(failure) => {
                self.move_on(&endpoint, 0).await;
                failure.refused_login().map(Answer::from).ok_or(failure)
            }
        }
    }
}
