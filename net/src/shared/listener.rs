//! The sockets at which a process listens: TCP, real or simulated, and Unix sockets.

use crate::tls::Acceptor;
use futures::{Stream, stream};
use std::{io, net::SocketAddr, pin::Pin};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
};

/// An address that begins with this goes on with the path of a Unix socket.
pub const UNIX_PREFIX: &str = "unix://";

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + 'static> Socket for T {}

/// A connection, and the address of its client.
pub(crate) type Accepted = (Pin<Box<dyn Socket>>, SocketAddr);

/// A bound socket that does not accept connections yet.
#[derive(Debug)]
pub struct Listener {
    socket: Bound,
    pub(crate) tls: Option<Acceptor>,
}

#[derive(Debug)]
enum Bound {
    Tcp(TcpListener),
    #[cfg(not(madsim))]
    Unix(unix::SocketFile),
}

impl Listener {
    /// Binds `host:port`, where port 0 takes a free one, or `unix://PATH`.
    ///
    /// # Errors
    /// What the system says.
    pub async fn bind(address: &str) -> io::Result<Self> {
        #[cfg(not(madsim))]
        if let Some(path) = address.strip_prefix(UNIX_PREFIX) {
            return Ok(Self { socket: Bound::Unix(unix::SocketFile::bind(path).await?), tls: None });
        }

        let socket = TcpListener::bind(address).await?;
        // tokio's backlog is 128. When a master fails, its clients all arrive at once, and one that is dropped tries again
        // only after a second.
        #[cfg(not(madsim))]
        rustix::net::listen(&socket, crate::shared::limits::ACCEPT_BACKLOG)?;
        Ok(Self { socket: Bound::Tcp(socket), tls: None })
    }

    /// Its connections begin with TLS, if this is given.
    #[must_use]
    pub fn with_tls(self, tls: Option<Acceptor>) -> Self {
        Self { tls, ..self }
    }

    /// The bound address. That of a Unix socket is the loopback address with port 0.
    ///
    /// # Errors
    /// What the system says.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match &self.socket {
            Bound::Tcp(socket) => socket.local_addr(),
            #[cfg(not(madsim))]
            Bound::Unix(_) => Ok(unix::ADDRESS),
        }
    }

    pub(crate) fn connections(self) -> impl Stream<Item = io::Result<Accepted>> + Send {
        stream::unfold(self.socket, async |socket| Some((socket.accept().await, socket)))
    }
}

impl Bound {
    async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Self::Tcp(socket) => {
                let (stream, from) = socket.accept().await?;
                // This fails only on a connection that has already ended, which its first read shows.
                let _ended = stream.set_nodelay(true);

                #[cfg(madsim)]
                let stream = quorate_client::simulated::TcpStream::from(stream);
                Ok((Box::pin(stream), from))
            }
            #[cfg(not(madsim))]
            Self::Unix(file) => Ok((Box::pin(file.socket.accept().await?.0), unix::ADDRESS)),
        }
    }
}

#[cfg(not(madsim))]
mod unix {
    use std::{
        fs, io,
        net::{IpAddr, Ipv4Addr, SocketAddr},
        os::unix::fs::FileTypeExt as _,
    };
    use tokio::net::{UnixListener, UnixStream};

    /// For limits and logs, the clients of a Unix socket have this address.
    pub(super) const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    /// A Unix socket whose file is removed with it.
    #[derive(Debug)]
    pub(super) struct SocketFile {
        pub(super) socket: UnixListener,
        path: String,
    }

    impl SocketFile {
        /// Replaces a socket at which nobody listens, as a killed process leaves it, and no other file.
        pub(super) async fn bind(path: &str) -> io::Result<Self> {
            let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
            let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
            if is_socket && UnixStream::connect(path).await.is_err_and(is_refused) {
                fs::remove_file(path)?;
            }

            Ok(Self { socket: UnixListener::bind(path)?, path: path.to_owned() })
        }
    }

    impl Drop for SocketFile {
        fn drop(&mut self) {
            // A file that stays is replaced at the next start.
            let _ = fs::remove_file(&self.path);
        }
    }
}
