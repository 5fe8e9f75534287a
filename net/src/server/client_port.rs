//! Serves the client port: Quorate's services and etcd's over gRPC, and plain HTTP beside them.

use super::{RunningNode, incoming};
use crate::{
    driver::NodeHandle,
    limits::{ACCEPT_RETRY, CONNECTION_ALIVE, HTTP_IDLE, STREAMS_PER_CONNECTION},
    rt::{self, Listener, select},
    services::Etcd,
};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};
use hyper::{Request, Response, body::Incoming, header::CONTENT_TYPE, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{conn::auto::Builder, graceful::GracefulShutdown},
};
use std::{convert::Infallible, pin::pin, sync::Arc};
use tonic::{body::Body, codegen::Service as _, service::Routes};

/// What a port answers.
#[derive(Clone, Debug)]
pub(super) struct ClientPort {
    pub(super) etcd: Arc<Etcd>,
    /// Quorate's own services. `None`: the port has only probes and metrics.
    pub(super) routes: Option<Routes>,
}

impl ClientPort {
    fn answer(&self, request: Request<Incoming>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let is_grpc = request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
        let etcd = Arc::clone(&self.etcd);
        match &self.routes {
            None => async move { Ok(etcd.probe(request.uri()).await) }.boxed(),
            Some(_) if !is_grpc => etcd.http(request).map(Ok).boxed(),
            Some(_) if Etcd::has_service(request.uri().path()) => etcd.grpc(request).map(Ok).boxed(),
            Some(routes) => routes.clone().call(request).boxed(),
        }
    }

    /// Runs until the node has stopped, and its connections have ended. Not tonic's server: that one keeps a silent connection of
    /// HTTP/1 for ever.
    pub(super) async fn serve(self, listener: Listener, node: NodeHandle) {
        let mut builder = Builder::new(TokioExecutor::new());
        builder.http1().timer(TokioTimer::new()).header_read_timeout(HTTP_IDLE);
        (builder.http2().timer(TokioTimer::new()))
            .keep_alive_interval(CONNECTION_ALIVE)
            .keep_alive_timeout(CONNECTION_ALIVE)
            .max_concurrent_streams(STREAMS_PER_CONNECTION)
            // A client may give up all its calls at once.
            .max_pending_accept_reset_streams(STREAMS_PER_CONNECTION as usize);
        let open = GracefulShutdown::new();
        let accept = async {
            let mut connections = pin!(incoming(listener.0));
            while let Some(accepted) = connections.next().await {
                let Ok(stream) =
                    accepted.inspect_err(|error| tracing::debug!(%error, "a connection is not accepted"))
                else {
                    rt::sleep(ACCEPT_RETRY).await;
                    continue;
                };
                let port = self.clone();
                let service = service_fn(move |request| port.answer(request));
                rt::spawn(open.watch(builder.serve_connection(TokioIo::new(stream), service).into_owned()));
            }
        };
        select! {
            () = accept => {}
            () = node.stopped() => {}
        }
        open.shutdown().await;
    }
}

impl RunningNode {
    /// Its etcd services.
    #[must_use]
    pub fn etcd(&self) -> Arc<Etcd> {
        Arc::clone(&self.clients.etcd)
    }

    /// Serves clients at one more address.
    pub fn serve_clients(&mut self, listener: Listener) {
        self.servers.spawn(self.clients.clone().serve(listener, self.handle()));
    }

    /// Serves only probes and metrics there.
    pub fn serve_probes(&mut self, listener: Listener) {
        self.servers.spawn(ClientPort { etcd: self.etcd(), routes: None }.serve(listener, self.handle()));
    }
}
