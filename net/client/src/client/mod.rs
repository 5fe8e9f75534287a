//! The client library: finds a master that answers, retries with the same request id, and keeps one session.
//!
//! A change is applied at most once. If its outcome cannot be known any more, the error says so:
//! [`ClientError::SessionExpired`] and [`ClientError::Deadline`].

#[cfg(feature = "application")]
mod application;
mod call;
mod catalog;
mod compat;
mod connect;
mod endpoints;
mod error;
mod feeds;
mod heartbeats;
mod keys;
mod leases;
mod locks;
mod member;
mod methods;
mod outages;
mod participant;
mod query_node;
mod request_stream;
mod retry;
mod session;
mod streams;
mod timestamps;
mod writer;

#[cfg(feature = "application")]
pub use application::ApplicationError;
pub use error::ClientError;
pub use keys::{ask_peer, members_at_peer};
pub use leases::LockError;
pub use locks::HeldLock;
pub use member::NotServed;
pub use methods::Expected;
pub use participant::Participant;
pub use query_node::QueryNode;
pub use streams::ClientStream;
pub use writer::{Batch, ChannelRows, Writer};

use crate::{
    channels::Channels,
    rt::{self, AsyncMutex, Duration, JoinHandle, lock},
};
use endpoints::Endpoints;
use heartbeats::Heartbeats;
use request_stream::RequestStreams;
use session::Session;
use std::sync::{
    Arc, Mutex, Weak,
    atomic::{AtomicU64, Ordering},
};
use timestamps::TimestampCallers;

/// How a client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// How long one try may take.
    pub request_timeout: Duration,
    /// How long a request may take with all its tries.
    pub deadline: Duration,
    /// How long the cluster keeps the session of a client that is silent.
    pub session_ttl: Duration,
    /// The seed for the order of the endpoints and for jitter; `None`: random.
    pub seed: Option<u64>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            request_timeout: Duration::from_secs(5),
            deadline: Duration::from_secs(10),
            session_ttl: Duration::from_secs(60),
            seed: None,
        }
    }
}

/// A client of a cluster. Clones are cheap and share connections and session.
///
/// The cluster keeps a session for a client that has changed something. [`close`](Self::close) ends it, and so does dropping the
/// last clone while the runtime keeps running. Otherwise the session expires by itself.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    /// See [`Client::outlasting_outages`].
    on_outage: Option<fn(&ClientError)>,
}

#[derive(Debug)]
struct Inner {
    /// A weak reference to this value, for tasks that must not keep the client alive.
    me: Weak<Self>,
    options: ClientOptions,
    seed: u64,
    /// Counts requests, so that each has its own jitter.
    requests: AtomicU64,
    endpoints: Mutex<Endpoints>,
    channels: Channels,
    session: AsyncMutex<Option<Arc<Session>>>,
    /// The task that renews the newest session.
    keeper: Mutex<Option<JoinHandle<()>>>,
    heartbeats: Heartbeats,
    /// To `quorate.v1.Requests`, which every master has.
    request_streams: RequestStreams,
    /// To `quorate.v2.Calls`.
    call_streams: RequestStreams,
    timestamp_callers: TimestampCallers,
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(session) = self.session.get_mut().take() {
            rt::spawn_detached(|| self.closing(session.id));
        }
        if let Some(keeper) = lock(&self.keeper).take() {
            keeper.abort();
        }
    }
}

impl Inner {
    /// The endpoint to ask now.
    fn pick(&self) -> String {
        lock(&self.endpoints).pick()
    }

    /// A seed for the jitter of one request.
    fn draw_seed(&self) -> u64 {
        self.seed.wrapping_add(self.requests.fetch_add(1, Ordering::Relaxed))
    }
}
