//! The server behind every port of a master and of an executor: from an accepted connection, through TLS, to its requests.

pub(crate) mod authority;
pub(crate) mod connection;
#[cfg(not(madsim))]
pub(crate) mod descriptors;
pub(crate) mod grpc_port;
#[cfg(any(not(madsim), feature = "simulated-tls"))]
mod handshake;
pub(crate) mod http;
pub(crate) mod incoming;
pub(crate) mod limit;
#[cfg(not(madsim))]
mod origin;
pub(crate) mod pages;
pub(crate) mod released;
#[cfg(not(madsim))]
mod reverse;
