//! The TLS and the tokens of a master.

use crate::{
    master::tokens::Tokens,
    tls::{Acceptor, Connector},
};

/// How a master protects its connections and logins. The default has no TLS.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Security {
    /// TLS at the client port.
    pub clients: Option<Acceptor>,
    /// TLS at the peer port. Whoever is let in there can ask for anything, in any name.
    pub peers: Option<Acceptor>,
    /// TLS for connections to the other masters.
    pub to_peers: Option<Connector>,
    /// TLS for connections to executors.
    pub to_executors: Option<Connector>,
    /// The tokens for logins with a password.
    pub tokens: Tokens,
    /// `/metrics` needs no login, as in etcd.
    pub open_metrics: bool,
}

impl Security {
    /// The acceptor of each port that has TLS, with the port's name.
    pub(crate) fn acceptors(&self) -> impl Iterator<Item = (&'static str, &Acceptor)> {
        [("client", &self.clients), ("peer", &self.peers)]
            .into_iter()
            .filter_map(|(port, it)| Some((port, it.as_ref()?)))
    }
}
