//! Stands in for tonic's channel, whose timers are always those of the real tokio.

use super::{TcpStream, Timer};
use crate::{
    limits::{CONNECTION_ALIVE, CONNECTION_WINDOW, STREAM_WINDOW},
    rt::{self, AsyncMutex, Duration},
};
use futures::{FutureExt as _, future::BoxFuture};
use hyper::{
    Request, Response, Uri,
    client::conn::http2::{Builder, SendRequest},
    header::{self, HeaderValue},
};
use hyper_util::rt::TokioIo;
use std::{
    fmt::{Debug, Display},
    io,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    ConnectError,
    body::Body,
    codegen::{Service, StdError},
};

/// An HTTP/2 connection that is opened by its first call, and again after it has broken. Clones share it.
#[derive(Clone, Debug)]
pub struct Channel(Arc<Shared>);

/// What the endpoint of a real channel is told.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) address: String,
    pub(crate) user_agent: &'static str,
    pub(crate) tls: Option<Box<dyn Secure>>,
    /// How long opening a connection may take.
    pub(crate) connect: Duration,
    pub(crate) ping_period: Duration,
    pub(crate) pings_while_idle: bool,
}

#[derive(Debug)]
struct Shared {
    settings: Settings,
    open: AsyncMutex<Option<SendRequest<Body>>>,
}

/// Runs hyper's tasks on the simulated machine that makes the call.
#[derive(Clone, Copy)]
struct Spawner;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, task: F) {
        rt::spawn(task);
    }
}

impl Channel {
    pub(crate) fn lazy(settings: Settings) -> Self {
        Self(Arc::new(Shared { settings, open: AsyncMutex::default() }))
    }
}

/// A connection with or without TLS.
pub(crate) trait Socket: hyper::rt::Read + hyper::rt::Write + Send + Unpin {}

impl<T: hyper::rt::Read + hyper::rt::Write + Send + Unpin> Socket for T {}

/// Opens connections with TLS.
pub(crate) trait Secure: Debug + Send + Sync {
    fn open(&self, uri: Uri) -> BoxFuture<'static, Result<Box<dyn Socket>, StdError>>;
}

impl<T> Secure for T
where
    T: Service<Uri, Response: Socket + 'static, Error = StdError, Future: Send + 'static>,
    T: Clone + Debug + Send + Sync,
{
    fn open(&self, uri: Uri) -> BoxFuture<'static, Result<Box<dyn Socket>, StdError>> {
        let opened = self.clone().call(uri);
        async move { Ok(Box::new(opened.await?) as Box<dyn Socket>) }.boxed()
    }
}

impl Shared {
    fn uri(&self, path: impl Display) -> Result<Uri, StdError> {
        let scheme = if self.settings.tls.is_some() { "https" } else { "http" };
        Ok(Uri::try_from(format!("{scheme}://{}{path}", self.settings.address))?)
    }

    async fn socket(&self) -> Result<Box<dyn Socket>, StdError> {
        Ok(match &self.settings.tls {
            Some(tls) => tls.open(self.uri("/")?).await?,
            None => Box::new(TokioIo::new(TcpStream::connect(&self.settings.address).await?)),
        })
    }

    async fn connect(&self) -> Result<SendRequest<Body>, StdError> {
        let socket = rt::timeout(self.settings.connect, self.socket()).await;
        let socket = socket.ok_or_else(|| io::Error::from(io::ErrorKind::TimedOut))??;

        let (sender, connection) = Builder::new(Spawner)
            .timer(Timer)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .initial_stream_window_size(STREAM_WINDOW)
            .keep_alive_interval(self.settings.ping_period)
            .keep_alive_timeout(CONNECTION_ALIVE)
            .keep_alive_while_idle(self.settings.pings_while_idle)
            .handshake(socket)
            .await?;

        rt::spawn(connection);
        Ok(sender)
    }

    /// The open connection, or else a new one.
    async fn sender(&self) -> Result<SendRequest<Body>, ConnectError> {
        let mut open = self.open.lock().await;
        if let Some(sender) = open.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }

        let sender = self.connect().await.map_err(ConnectError)?;
        Ok(open.insert(sender).clone())
    }

    async fn call(&self, mut request: Request<Body>) -> Result<Response<Body>, StdError> {
        *request.uri_mut() = self.uri(request.uri())?;
        request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static(self.settings.user_agent));

        let response = self.sender().await?.send_request(request).await?;
        Ok(response.map(Body::new))
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Response<Body>, StdError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let shared = Arc::clone(&self.0);
        async move { shared.call(request).await }.boxed()
    }
}
