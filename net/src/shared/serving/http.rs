//! Serves HTTP/2 and HTTP/1 at every port, with one set of limits, and reports the connections that reach a limit.
//!
//! tonic's server is not used: it keeps a silent connection of HTTP/1 for ever, and does not say why a connection has ended.

use super::{connection::Incoming, limit::Limit};
use crate::shared::{
    limits::{
        ACCEPT_RETRY, CLIENT_SILENCE, CLIENT_STREAM_WINDOW, CONNECTION_ALIVE, CONNECTION_WINDOW,
        HTTP_HEADER_BYTES, HTTP_IDLE, STREAM_RESETS, STREAM_WINDOW, STREAMS_PER_CONNECTION,
    },
    rt::{self, Duration, HttpTimer, select},
};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::BoxStream};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{self, Body as _},
    header::CONTENT_LENGTH,
    rt::Executor,
    service::Service,
};
use hyper_util::{
    rt::TokioIo,
    server::conn::auto::{Builder, Connection},
};
use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};
use tonic::body::Body;

/// The limits that differ between ports.
#[derive(Clone, Copy, Debug)]
pub struct PortLimits {
    /// Open calls on one connection.
    pub(crate) streams: u32,
    /// Unread bytes of one call.
    stream_window: u32,
    /// After how long a quiet connection gets a ping. `None`: never.
    pub(crate) ping_period: Option<Duration>,
    /// How long the answer to a ping may take.
    pub(crate) silence: Duration,
    /// Connections are accepted only once the node has known a leader.
    pub(crate) waits_for_leader: bool,
}

impl PortLimits {
    /// For the programs of users, which may be paused for a while.
    pub(crate) const CLIENTS: Self = Self {
        streams: STREAMS_PER_CONNECTION,
        stream_window: CLIENT_STREAM_WINDOW,
        ping_period: Some(CONNECTION_ALIVE),
        silence: CLIENT_SILENCE,
        waits_for_leader: false,
    };
    /// For masters, which reconnect at once.
    pub const MASTERS: Self = Self {
        streams: STREAMS_PER_CONNECTION,
        stream_window: STREAM_WINDOW,
        ping_period: Some(CONNECTION_ALIVE),
        silence: CONNECTION_ALIVE,
        waits_for_leader: false,
    };
}

type Answering = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// Answers the requests of one connection. It is boxed, so that the server is compiled once for all ports.
pub(crate) struct Handler(Box<dyn Fn(Request<body::Incoming>) -> Answering + Send>);

impl Handler {
    pub(crate) fn new<F>(answer: impl Fn(Request<body::Incoming>) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Response<Body>> + Send + 'static,
    {
        Self(Box::new(move |request| answer(request).map(Ok).boxed()))
    }
}

impl Service<Request<body::Incoming>> for Handler {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    /// Serves HEAD as GET without the body (RFC 9110, section 9.3.2), so that no route has to handle HEAD.
    fn call(&self, mut request: Request<body::Incoming>) -> Answering {
        if request.method() != Method::HEAD {
            return (self.0)(request);
        }

        *request.method_mut() = Method::GET;
        (self.0)(request).map(|answered| answered.map(without_body)).boxed()
    }
}

/// Drops the body unread, since a stream may never end, and states its length if that is known.
///
/// hyper does this only for HTTP/1. Over HTTP/2 it would send the body, which clients treat as a protocol error.
fn without_body(response: Response<Body>) -> Response<Body> {
    let (mut head, body) = response.into_parts();
    if let Some(length) = body.size_hint().exact().filter(|_| head.status != StatusCode::NO_CONTENT) {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }

    Response::from_parts(head, Body::empty())
}

/// Runs the calls of one HTTP/2 connection, and counts them.
#[derive(Clone)]
pub(super) struct Calls {
    open: Arc<AtomicU32>,
    limit: u32,
    from: SocketAddr,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Calls {
    fn execute(&self, call: F) {
        let open = Arc::clone(&self.open);
        if open.fetch_add(1, Relaxed) + 1 == self.limit {
            Limit::Streams.report(self.from);
        }
        tokio::spawn(call.map(move |()| open.fetch_sub(1, Relaxed)));
    }
}

/// Serves one connection when it is polled.
pub(super) fn connection(
    stream: Incoming,
    limits: PortLimits,
    handler: Handler,
) -> Connection<'static, TokioIo<Incoming>, Handler, Calls> {
    let mut builder = Builder::new(Calls { open: Arc::default(), limit: limits.streams, from: stream.from });
    builder.http1().timer(HttpTimer::new()).header_read_timeout(HTTP_IDLE).max_buf_size(HTTP_HEADER_BYTES);
    builder
        .http2()
        .timer(HttpTimer::new())
        .keep_alive_interval(limits.ping_period)
        .keep_alive_timeout(limits.silence)
        .max_header_list_size(HTTP_HEADER_BYTES as u32)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .initial_stream_window_size(limits.stream_window)
        .max_concurrent_streams(limits.streams)
        .max_pending_accept_reset_streams(STREAM_RESETS)
        .max_local_error_reset_streams(STREAM_RESETS);

    // With only HTTP/2 the server speaks first, which tells the client that its certificate was accepted.
    let builder = if stream.is_http2 { builder.http2_only() } else { builder };
    builder.serve_connection(TokioIo::new(stream), handler).into_owned()
}

/// Serves connections until `stop` resolves, and waits for their end. A connection that gets no handler is closed.
pub(crate) async fn serve(
    mut connections: BoxStream<'static, io::Result<Incoming>>,
    limits: PortLimits,
    handler_of: &(dyn Fn(&Incoming) -> Option<Handler> + Sync),
    stop: BoxFuture<'_, ()>,
) {
    // Each open connection holds a receiver, so `closed` below waits for all of them.
    let stopping = tokio::sync::watch::Sender::new(());
    let accept = async {
        while let Some(accepted) = connections.next().await {
            let stream = match accepted {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::debug!(%error, "a connection is not accepted");
                    rt::sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            let Some(handler) = handler_of(&stream) else { continue };

            rt::spawn(run(stream, limits, handler, stopping.subscribe()));
        }
    };

    select! {
        () = accept => {}
        () = stop => {}
    }

    drop(connections);
    stopping.send_replace(());
    stopping.closed().await;
}

/// Serves one connection. It takes no further calls once the port stops, or the client's certificate authority is removed.
async fn run(
    stream: Incoming,
    limits: PortLimits,
    handler: Handler,
    mut stopping: tokio::sync::watch::Receiver<()>,
) {
    let from = stream.from;
    let distrusted = stream.certificate.as_ref().map(|it| Arc::clone(&it.distrusted)).unwrap_or_default();
    let mut connection = std::pin::pin!(connection(stream, limits, handler));

    let ended = select! {
        ended = connection.as_mut() => Some(ended),
        _ = stopping.changed() => None,
        () = distrusted.notified() => None,
    };
    let ended = if let Some(ended) = ended {
        ended
    } else {
        connection.as_mut().graceful_shutdown();
        connection.await
    };

    if let Some(limit) = ended.err().and_then(|error| Limit::behind(&*error)) {
        limit.report(from);
    }
}
