//! The client's side of a handshake.

use super::{
    Material, Tls, TlsError,
    issuers::is_renewal,
    names,
    words::{self, Side},
};
use crate::{
    limits::{TLS_RELOAD, TLS_VERDICT},
    rt::{Duration, sleep, timeout},
};
use futures::{FutureExt as _, future::BoxFuture};
use hyper::Uri;
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig,
    client::danger::ServerCertVerifier,
    pki_types::{ServerName, UnixTime},
};
use std::{
    error::Error,
    io,
    net::Ipv4Addr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::codegen::{Service, StdError};

#[cfg(madsim)]
use crate::simulated::TcpStream;
#[cfg(not(madsim))]
use tokio::net::TcpStream;

/// Opens connections with TLS.
#[derive(Clone, Debug)]
pub struct Connector {
    tls: Tls,
    name: Option<String>,
    /// See [`set_tcp_timeout`](Self::set_tcp_timeout).
    tcp_timeout: Option<Duration>,
}

impl Tls {
    /// Makes a connector for servers whose certificates have this DNS name; `None`: the host in their address.
    ///
    /// # Errors
    /// The files name no authority.
    pub fn connector(&self, name: Option<String>) -> Result<Connector, TlsError> {
        let missing = || {
            TlsError::new("a server's certificate cannot be checked without that of its authority".to_owned())
        };
        let connector = Connector { tls: self.clone(), name, tcp_timeout: None };
        self.current().client.as_ref().map(|_| connector).ok_or_else(missing)
    }
}

/// Whether one side has refused the other's certificate, so that trying again there is of no use.
pub(crate) fn is_refused(status: &tonic::Status) -> bool {
    std::iter::successors(status.source(), |error| (*error).source()).any(|error| error.is::<TlsError>())
}

impl Material {
    /// The settings and the verifier with which a host is called. Go needs the host as it is written, but rustls drops
    /// a final dot, and refuses some names, such as `etcd.1`.
    fn client_for(&self, host: &str) -> Option<(Arc<ClientConfig>, Arc<dyn ServerCertVerifier>)> {
        let (mut config, mut verifier) = self.client.clone()?;
        if let Some(of_go) = &self.go_verifier {
            verifier = Arc::new(of_go.calling(host));
            Arc::make_mut(&mut config).dangerous().set_certificate_verifier(Arc::clone(&verifier));
        }
        Some((config, verifier))
    }
}

impl Connector {
    /// Gives up early on a host that does not accept the connection. TCP retries with growing pauses, so a new connection
    /// notices the end of a partition sooner.
    pub(crate) const fn set_tcp_timeout(&mut self, limit: Duration) {
        self.tcp_timeout = Some(limit);
    }

    /// Resolves when the files that are in use now have been replaced.
    pub(crate) fn renewal(&self) -> impl Future<Output = ()> + use<> {
        let material = self.tls.current();
        async move {
            while material.replaced.get().is_none() {
                sleep(TLS_RELOAD).await;
            }
        }
    }

    /// Opens a new connection, and returns the common name of the server's certificate and its end in Unix milliseconds.
    #[doc(hidden)]
    pub async fn certificate_at(&self, address: &str) -> Result<(String, u64), String> {
        let explain = |error| words::of_handshake(&error, Side::Server).unwrap_or_else(|| error.to_string());
        let mut connection = self.handshake(address).await.map_err(explain)?;

        let own = connection.stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let described = own.and_then(|der| {
            let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
            Some((
                names::common_name(der).unwrap_or_default(),
                parsed.validity().not_after.timestamp().unsigned_abs() * 1_000,
            ))
        });

        // The server should not log a broken connection.
        drop(connection.stream.shutdown().await);
        described.ok_or_else(|| "it shows no valid certificate".to_owned())
    }

    /// The certificates that it uses.
    #[doc(hidden)]
    #[must_use]
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    async fn handshake(&self, address: &str) -> io::Result<Outgoing> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let host = self.name.as_deref().unwrap_or(host).to_owned();
        let name = match ServerName::try_from(host.clone()) {
            // rustls sends no name for an address, and the verifier is given the host.
            Err(_) if self.tls.shared.options.matches_names_as_go => Ipv4Addr::UNSPECIFIED.into(),
            name => name.map_err(io::Error::other)?,
        };

        let connecting = TcpStream::connect(address);
        let stream = match self.tcp_timeout {
            Some(limit) => timeout(limit, connecting).await.ok_or(io::ErrorKind::TimedOut)??,
            None => connecting.await?,
        };
        stream.set_nodelay(true)?;

        let by = self.tls.current();
        let (config, _) = by.client_for(&host).ok_or(io::ErrorKind::Unsupported)?;
        let mut stream = TlsConnector::from(config).connect(name.clone(), stream).await?;

        // In TLS 1.3 a server refuses a certificate after the client's handshake is over, and HTTP/2 would report just a broken
        // connection. So wait briefly for the server's first bytes, or its alert.
        timeout(TLS_VERDICT, stream.fill_buf()).await.transpose()?;
        Ok(Outgoing { stream, host, name, at: UnixTime::now(), by, tls: self.tls.clone() })
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Outgoing>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Self::Response, StdError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        async move {
            let address = uri.authority().map_or("", |authority| authority.as_str());
            connector.handshake(address).await.map(TokioIo::new).map_err(|error| {
                let Some(why) = words::of_handshake(&error, Side::Server) else { return error.into() };
                tracing::warn!(target: "quorate_net::tls::connect", address, why, "TLS to a server fails");
                TlsError::new(format!("TLS: {why}")).into()
            })
        }
        .boxed()
    }
}

/// A connection to a server. Like an accepted connection, it ends when the other side's certificate is revoked, because streams
/// carry messages both ways.
#[derive(Debug)]
pub struct Outgoing {
    stream: TlsStream<TcpStream>,
    host: String,
    name: ServerName<'static>,
    /// The time of the handshake. Later checks are made as of this time.
    at: UnixTime,
    /// The latest generation of the files that has accepted the server's certificate.
    by: Arc<Material>,
    tls: Tls,
}

impl Outgoing {
    /// Returns the stream, after checking the server's certificate again if the files have changed.
    fn trusted(&mut self) -> io::Result<Pin<&mut TlsStream<TcpStream>>> {
        if self.by.replaced.get().is_some() {
            let newer = self.tls.current();
            let chain = self.stream.get_ref().1.peer_certificates().unwrap_or_default();
            let ((_, verifier), (own, rest)) =
                newer.client_for(&self.host).zip(chain.split_first()).ok_or(io::ErrorKind::Unsupported)?;
            match verifier.verify_server_cert(own, rest, &self.name, &[], self.at) {
                Err(objection) if !is_renewal(&objection) => self.by.tolerate(objection)?,
                _ => self.by = newer,
            }
        }

        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for Outgoing {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.trusted()?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Outgoing {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.trusted()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.trusted()?.poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted()?.poll_shutdown(context)
    }
}
