//! Serves the connections of the client port, as HTTP/2 or HTTP/1.

use super::RunningNode;
use crate::{
    master::{
        driver::NodeHandle,
        quotas::{CallerQuota, QuotaRegistry, Visit},
        services::{Etcd, Link, port::Port},
    },
    shared::{
        issuing,
        rt::{Listener, select},
        serving::{
            connection::Incoming,
            http::{self, Handler, PortLimits},
            incoming::{Admission, incoming},
        },
    },
    tls::Admitted,
};
use futures::{FutureExt as _, StreamExt as _, future};
use quorate_core::state::enrollment::role_of;
use std::sync::{Arc, Mutex};

/// Serves one client port until the node stops and the port's connections have ended.
pub(super) async fn serve(
    port: Arc<Port>,
    listener: Listener,
    limits: PortLimits,
    only_probes: bool,
    node: NodeHandle,
) {
    let takes_passwords = listener.tls.as_ref().is_some_and(|tls| tls.takes_passwords());
    let handler_of = |stream: &Incoming| {
        let link = Arc::new(Link {
            quota: quota_of(stream)?,
            proven: Mutex::default(),
            has_tls: stream.has_tls,
            needs_password: takes_passwords && stream.certificate.is_none(),
            may_be_master: stream.certificate.as_ref().is_some_and(|shown| {
                port.security.peers.as_ref().is_none_or(|peers| peers.objection(shown).is_none())
            }),
            node_key: (stream.certificate.as_ref())
                .filter(|shown| shown.user().and_then(role_of).is_some())
                .map(|shown| issuing::hash(&shown.public_key())),
            only_probes,
        });
        let port = Arc::clone(&port);
        Some(Handler::new(move |request| {
            let call = port.drain.count_call();
            Arc::clone(&port).answer(Arc::clone(&link), request).inspect(move |_| drop(call))
        }))
    };

    if limits.waits_for_leader && !only_probes {
        select! {
            () = node.stopped() => return,
            () = node.has_known_leader() => {}
        }
    }

    let connections = incoming(listener, within_limits(Arc::clone(&port.quotas))).boxed();
    let closes = future::select(node.stopped().boxed(), port.drain.has_begun().boxed()).map(drop);
    http::serve(connections, limits, &handler_of, closes.boxed()).await;
}

/// Admits a connection unless its address has as many as it may. Its ticket is a [`Visit`].
fn within_limits(quotas: Arc<QuotaRegistry>) -> Admission {
    Arc::new(move |from| {
        let visit = quotas.connect(from.ip().to_canonical().to_string())?;
        Some(Box::new(visit))
    })
}

/// The caller of a connection: the user that its certificate logs in, or nobody. A single call may still name another user.
fn quota_of(stream: &Incoming) -> Option<Arc<CallerQuota>> {
    let visit = stream.ticket::<Visit>();
    debug_assert!(visit.is_some(), "each connection of a client port was admitted by `within_limits`");

    let Visit(anonymous) = visit?;
    let user = stream.certificate.as_ref().and_then(Admitted::user);
    Some(user.map_or_else(|| Arc::clone(anonymous), |user| anonymous.as_user(user.to_owned(), 0)))
}

impl RunningNode {
    /// The node's etcd services, with the rights of the master itself.
    #[must_use]
    pub fn etcd(&self) -> Arc<Etcd> {
        Arc::clone(&self.port.etcd)
    }

    /// Serves clients at one more address.
    pub fn serve_clients(&mut self, listener: Listener) {
        self.servers.spawn(serve(Arc::clone(&self.port), listener, self.client_limits, false, self.handle()));
    }

    /// Serves only probes and metrics at one more address, without a login.
    pub fn serve_probes(&mut self, listener: Listener) {
        self.servers.spawn(serve(Arc::clone(&self.port), listener, self.client_limits, true, self.handle()));
    }
}
