//! Serves the connections of the client port, as HTTP/2 or HTTP/1.

use super::{RunningNode, incoming};
use crate::{
    driver::NodeHandle,
    limits::{ACCEPT_RETRY, CONNECTION_ALIVE, HTTP_HEADER_BYTES, HTTP_IDLE, STREAMS_PER_CONNECTION},
    rt::{self, Listener, select},
    services::{
        Etcd,
        port::{Link, Port},
    },
    tls::Demand,
};
use futures::{FutureExt as _, StreamExt as _};
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{conn::auto::Builder, graceful::GracefulShutdown},
};
use std::{
    convert::Infallible,
    pin::pin,
    sync::{Arc, Mutex},
};

/// Not tonic's server: that one keeps a silent connection of HTTP/1 for ever.
pub(super) fn http(is_http2: bool) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HTTP_IDLE).max_buf_size(HTTP_HEADER_BYTES);
    (builder.http2().timer(TokioTimer::new()))
        .keep_alive_interval(CONNECTION_ALIVE)
        .keep_alive_timeout(CONNECTION_ALIVE)
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        // A client may give up all its calls at once.
        .max_pending_accept_reset_streams(STREAMS_PER_CONNECTION as usize);
    // Then the server speaks first, which tells the client that its certificate is taken.
    if is_http2 { builder.http2_only() } else { builder }
}

/// Runs until the node has stopped, and its connections have ended.
pub(super) async fn serve(port: Arc<Port>, listener: Listener, only_probes: bool, node: NodeHandle) {
    let demand = listener.1.as_ref().map(|tls| tls.demand.clone());
    let open = GracefulShutdown::new();
    let accept = async {
        let mut connections = pin!(incoming(listener, Some(Arc::clone(&port.guests))));
        while let Some(accepted) = connections.next().await {
            let Ok(stream) =
                accepted.inspect_err(|error| tracing::debug!(%error, "a connection is not accepted"))
            else {
                rt::sleep(ACCEPT_RETRY).await;
                continue;
            };
            let Some(guest) = stream.guest() else { continue };
            let (proven, has_tls) = (Mutex::default(), demand.is_some());
            let needs_password =
                demand == Some(Demand::CertificateOrPassword) && stream.certificate.is_none();
            let (port, link) =
                (Arc::clone(&port), Arc::new(Link { guest, proven, has_tls, needs_password, only_probes }));
            let service = service_fn(move |request| {
                Arc::clone(&port).answer(Arc::clone(&link), request).map(Ok::<_, Infallible>).boxed()
            });
            rt::spawn(
                open.watch(
                    http(stream.is_http2).serve_connection(TokioIo::new(stream), service).into_owned(),
                ),
            );
        }
    };
    select! {
        () = accept => {}
        () = node.stopped() => {}
    }
    open.shutdown().await;
}

impl RunningNode {
    /// Its etcd services, with the rights of the master itself.
    #[must_use]
    pub fn etcd(&self) -> Arc<Etcd> {
        Arc::clone(&self.port.etcd)
    }

    /// Serves clients at one more address.
    pub fn serve_clients(&mut self, listener: Listener) {
        self.servers.spawn(serve(Arc::clone(&self.port), listener, false, self.handle()));
    }

    /// Serves only probes and metrics there, without a login.
    pub fn serve_probes(&mut self, listener: Listener) {
        self.servers.spawn(serve(Arc::clone(&self.port), listener, true, self.handle()));
    }
}
