//! The runtime, real or simulated: that of the client library, and what only servers need.

pub use quorate_client::rt::*;

#[cfg(madsim)]
pub(crate) use quorate_client::simulated::{TcpStream, Timer as HttpTimer};
#[cfg(not(madsim))]
pub(crate) use {hyper_util::rt::TokioTimer as HttpTimer, tokio::net::TcpStream};

use crate::tls::Acceptor;
use futures::{Stream, stream};
use std::{io, net::SocketAddr};
use tokio::net::TcpListener;

/// Random bytes from the system, for keys and salts.
pub(crate) fn secret() -> Result<[u8; quorate_core::limits::TOKEN_KEY_BYTES], String> {
    #[cfg(not(madsim))]
    {
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        random.map(ring::rand::Random::expose).map_err(|_| "the system gives no random numbers".to_owned())
    }
    #[cfg(madsim)]
    {
        Ok(madsim::rand::random())
    }
}

/// A bound socket that does not accept connections yet.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    pub(crate) tls: Option<Acceptor>,
}

impl Listener {
    /// Binds `host:port`; port 0 takes a free one.
    ///
    /// # Errors
    /// What the system says.
    pub async fn bind(address: &str) -> io::Result<Self> {
        TcpListener::bind(address).await.map(|socket| Self { socket, tls: None })
    }

    /// Its connections begin with TLS, if this is given.
    #[must_use]
    pub fn with_tls(self, tls: Option<Acceptor>) -> Self {
        Self { tls, ..self }
    }

    /// The bound address.
    ///
    /// # Errors
    /// What the system says.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Accepts connections, each with the address of its client.
    pub(crate) fn connections(self) -> impl Stream<Item = io::Result<(TcpStream, SocketAddr)>> + Send {
        stream::unfold(self.socket, async |socket| Some((accept(&socket).await, socket)))
    }
}

async fn accept(socket: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (stream, from) = socket.accept().await?;
    // This fails only on a connection that has already ended, which its first read shows.
    let _ended = stream.set_nodelay(true);

    #[cfg(madsim)]
    let stream = stream.into();
    Ok((stream, from))
}

/// Runs a future that blocks its thread to its end, outside the tasks; in a simulation, as a task. `None`: it panicked.
pub(crate) async fn blocking_future<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    #[cfg(not(madsim))]
    {
        blocking(move || futures::executor::block_on(work)).await
    }
    #[cfg(madsim)]
    {
        spawn(work).await.ok()
    }
}

/// Runs a future on a thread and a runtime of its own, so that no other work can delay it; in a simulation, as a task.
pub(crate) fn isolated(name: &str, future: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    #[cfg(not(madsim))]
    {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(future)).map(drop)
    }
    #[cfg(madsim)]
    dedicated(name, future).map(drop)
}

/// Ends this process at once. In a simulation it returns, but no task of the simulated process is run again.
pub(crate) fn exit(code: i32) {
    tracing::debug!(code, "the process ends");

    #[cfg(not(madsim))]
    std::process::exit(code);
    #[cfg(madsim)]
    madsim::runtime::Handle::current().kill(madsim::plugin::node());
}
