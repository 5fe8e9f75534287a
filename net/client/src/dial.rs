//! Opens connections: to masters, peers and executors.

use crate::{
    limits::{CONNECTION_ALIVE, CONNECTION_WINDOW, ETCD_PING, STREAM_WINDOW},
    rt::Duration,
    tls::Connector,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use tonic::{
    Request, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Endpoint,
};

#[cfg(madsim)]
pub use crate::simulated::Channel;
#[cfg(not(madsim))]
pub use tonic::transport::Channel;

/// With this user agent a server answers refusals in the current format; see `net/src/shared/serving/released.rs`.
const USER_AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

/// When a client checks that its connection is alive.
#[derive(Clone, Copy, Debug)]
struct Pings {
    period: Duration,
    /// Whether it also does so while no call runs.
    while_idle: bool,
}

/// A connection whose calls carry a login.
pub type Connection = InterceptedService<Channel, Login>;

/// How a client shows who it is. The default is no TLS and no login.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// TLS, possibly with a client certificate, whose common name is the user.
    pub tls: Option<Connector>,
    /// A login takes precedence over the client certificate.
    pub login: Login,
}

/// The login that is sent with each call. The default is none.
#[derive(Clone, Debug, Default)]
pub struct Login(Option<AsciiMetadataValue>);

impl Login {
    /// A user and a password, sent as in RFC 7617. Unlike a token, this login never has to be renewed.
    #[must_use]
    pub fn password(user: &str, password: &str) -> Self {
        Self::token(&format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
    }

    /// A token from `Authenticate` of etcd's API.
    #[must_use]
    pub fn token(token: &str) -> Self {
        let mut value = token.trim().parse().unwrap_or(AsciiMetadataValue::from_static("invalid"));
        value.set_sensitive(true);
        Self(Some(value))
    }
}

impl Interceptor for Login {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

impl From<Option<Connector>> for Credentials {
    fn from(tls: Option<Connector>) -> Self {
        Self { tls, login: Login::default() }
    }
}

impl Credentials {
    pub(crate) const fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The time for opening a connection: TLS doubles the round trips before the first answer.
    #[doc(hidden)]
    pub fn patience(&self, plain: Duration) -> Duration {
        if self.has_tls() { 2 * plain } else { plain }
    }

    /// Resolves when the certificates that are in use now have been replaced.
    #[doc(hidden)]
    pub fn renewal(&self) -> impl Future<Output = ()> + use<> {
        let renewal = self.tls.as_ref().map(Connector::renewal);
        async move {
            match renewal {
                Some(renewal) => renewal.await,
                None => core::future::pending().await,
            }
        }
    }

    /// Returns a channel that connects with its first call.
    #[doc(hidden)]
    pub fn channel(&self, address: &str, connect: Duration) -> Result<Channel, String> {
        self.patient_channel(address, connect, Duration::ZERO)
    }

    /// Like [`channel`](Self::channel), but a server that has accepted the connection has at least `handshake` to complete TLS.
    pub(crate) fn patient_channel(
        &self,
        address: &str,
        connect: Duration,
        handshake: Duration,
    ) -> Result<Channel, String> {
        let pings = Pings { period: CONNECTION_ALIVE, while_idle: true };
        let connect = self.patience(connect);

        let mut patient = self.clone();
        match &mut patient.tls {
            Some(tls) if handshake > connect => {
                tls.set_tcp_timeout(connect);
                patient.open(address, handshake, pings)
            }
            _ => self.open(address, connect, pings),
        }
    }

    /// Like [`channel`](Self::channel), for a real etcd, which ends a connection that pings it often, or while no call runs.
    #[doc(hidden)]
    pub fn etcd_channel(&self, address: &str, connect: Duration) -> Result<Channel, String> {
        self.open(address, self.patience(connect), Pings { period: ETCD_PING, while_idle: false })
    }

    pub(crate) fn connection(&self, channel: Channel) -> Connection {
        InterceptedService::new(channel, self.login.clone())
    }

    #[cfg(not(madsim))]
    fn open(&self, address: &str, connect: Duration, pings: Pings) -> Result<Channel, String> {
        let endpoint = self.endpoint(address, connect, pings)?;

        Ok(match &self.tls {
            #[cfg(feature = "tls")]
            Some(tls) => endpoint.connect_with_connector_lazy(tls.clone()),
            #[cfg(not(feature = "tls"))]
            Some(tls) => match *tls {},
            None => endpoint.connect_lazy(),
        })
    }

    #[cfg(madsim)]
    fn open(&self, address: &str, connect: Duration, pings: Pings) -> Result<Channel, String> {
        // Only for its check of the address.
        self.endpoint(address, connect, pings)?;

        Ok(Channel::lazy(crate::simulated::Settings {
            address: address.to_owned(),
            user_agent: USER_AGENT,
            tls: match &self.tls {
                #[cfg(feature = "simulated-tls")]
                Some(tls) => Some(Box::new(tls.clone())),
                #[cfg(not(feature = "simulated-tls"))]
                Some(tls) => match *tls {},
                None => None,
            },
            connect,
            ping_period: pings.period,
            pings_while_idle: pings.while_idle,
        }))
    }

    fn endpoint(&self, address: &str, connect: Duration, pings: Pings) -> Result<Endpoint, String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| format!("{address} is no host:port: {error}"))?;
        let endpoint = endpoint.user_agent(USER_AGENT).map_err(|error| error.to_string())?;

        // The scheme goes into the origin only: with `https` in the URI above, a tonic that is built with TLS would add its own.
        let scheme = if self.has_tls() { "https" } else { "http" };
        let origin = format!("{scheme}://{address}")
            .parse()
            .map_err(|error| format!("{address} is no host:port: {error}"))?;

        Ok(endpoint
            .origin(origin)
            .connect_timeout(connect)
            .tcp_nodelay(true)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .initial_stream_window_size(STREAM_WINDOW)
            .http2_keep_alive_interval(pings.period)
            .keep_alive_timeout(CONNECTION_ALIVE)
            .keep_alive_while_idle(pings.while_idle))
    }
}
