//! The settings of external mode.

use crate::{Credentials, shared::limits::CALL_TIMEOUT, tls::Connector};
use quorate_core::types::NodeId;
use quorate_election::Etcd;
use std::fmt;

/// How to reach an etcd, or a Quorate that serves as one.
#[derive(Clone)]
pub struct EtcdAccess {
    /// `host:port` of its members.
    pub endpoints: Vec<String>,
    /// The TLS settings, with a client certificate if the etcd demands one.
    pub tls: Option<Connector>,
    /// User and password.
    pub login: Option<(String, String)>,
}

impl fmt::Debug for EtcdAccess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("EtcdAccess").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}

impl EtcdAccess {
    /// Creates a client on the current runtime.
    ///
    /// # Errors
    /// An endpoint is invalid.
    pub fn client(&self) -> Result<Etcd, String> {
        let channel = |endpoint: &String| match (endpoint.strip_prefix("https://"), &self.tls) {
            (Some(_), None) => Err(format!("{endpoint} needs TLS: give the certificate of its authority")),
            (address, tls) => {
                Credentials::from(tls.clone()).etcd_channel(address.unwrap_or(endpoint), CALL_TIMEOUT)
            }
        };

        let etcd = Etcd::over(self.endpoints.iter().map(channel).collect::<Result<_, _>>()?)
            .map_err(|it| it.to_string())?;
        Ok(self.login.iter().fold(etcd, |etcd, (name, password)| etcd.with_login(name, password)))
    }
}

/// Where a master keeps its files.
#[derive(Clone, Debug)]
pub struct MetastoreConfig {
    /// The etcd.
    pub access: EtcdAccess,
    /// All keys of the master begin with `PREFIX/NODE/`.
    pub prefix: String,
    /// The master whose files these are.
    pub node: NodeId,
    /// A name for this process, which tells operators who holds the files.
    pub process: String,
    /// The lease in seconds: how long other processes wait after this one has died. This one stops if the etcd does not answer
    /// for that long.
    pub ttl: u32,
}

impl MetastoreConfig {
    /// What all keys of the master begin with, before a slash.
    pub(super) fn root(&self) -> String {
        format!("{}/{}", self.prefix.trim_end_matches('/'), self.node)
    }

    /// Where the files are, for people.
    pub(super) fn location(&self) -> String {
        format!("etcd://{}/{}", self.access.endpoints.join(","), self.root().trim_start_matches('/'))
    }
}
