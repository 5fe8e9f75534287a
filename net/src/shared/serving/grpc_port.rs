//! Serves the ports that have only gRPC: a master's peer port, and the ports of an executor.

use super::{
    connection::Incoming,
    http::{Handler, PortLimits, serve},
    incoming::{everybody, incoming},
};
use crate::shared::rt::Listener;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};
use tonic::service::Routes;

/// Serves a port that has only gRPC, until `stop` resolves.
pub async fn serve_grpc(services: Routes, listener: Listener, limits: PortLimits, stop: BoxFuture<'_, ()>) {
    let services = services.prepare();
    let handler_of = |_: &Incoming| {
        let services = services.clone();
        Some(Handler::new(move |request| {
            tonic::codegen::Service::call(&mut services.clone(), request).map(|Ok(response)| response)
        }))
    };

    let connections = incoming(listener, everybody()).map(|accepted| accepted.map(Incoming::with_only_http2));
    serve(connections.boxed(), limits, &handler_of, stop).await;
}
