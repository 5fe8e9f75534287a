//! The TLS and the tokens of a master.

use crate::{
    tls::{Acceptor, Connector},
    tokens::Tokens,
};

/// The default has no TLS.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Security {
    /// At the client port.
    pub clients: Option<Acceptor>,
    /// At the peer port. Whoever is let in there can ask for anything, in any name.
    pub peers: Option<Acceptor>,
    /// To the other masters.
    pub to_peers: Option<Connector>,
    /// To executors.
    pub to_executors: Option<Connector>,
    /// For logins with a password.
    pub tokens: Tokens,
    /// `/metrics` needs no login, as in etcd.
    pub open_metrics: bool,
}

impl Security {
    /// By the names of their ports.
    pub(crate) fn acceptors(&self) -> impl Iterator<Item = (&'static str, &Acceptor)> {
        [("client", &self.clients), ("peer", &self.peers)]
            .into_iter()
            .filter_map(|(port, it)| Some((port, it.as_ref()?)))
    }
}
