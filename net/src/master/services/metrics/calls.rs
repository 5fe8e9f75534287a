//! Counts calls, as Prometheus' interceptors for gRPC do. Labels are attached only at a scrape: hashing them costs more than counting.

use super::{Labels, Metrics, Page};
use crate::{
    master::services::route::{ROUTES, Route},
    shared::rt::{Instant, lock},
};
use prometheus_client::metrics::{counter::Counter, family::Family, histogram::Histogram};
use std::{collections::BTreeMap, sync::Arc};
use tonic::Code;

/// The counters of one method.
#[derive(Debug, Default)]
pub(super) struct Calls {
    started: u64,
    /// The calls that have ended, by gRPC's code.
    handled: BTreeMap<i32, u64>,
    seconds: Option<Histogram>,
}

/// One call in progress. Dropping this counts the call as ended, with `code`.
pub(crate) struct Count {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) code: Code,
    route: Option<&'static Route>,
    begun: Instant,
    #[cfg(feature = "otel")]
    span: Option<opentelemetry_sdk::trace::Span>,
}

fn labels(Route { method, .. }: &Route) -> Labels {
    let kind = ["unary", "server_stream", "bidi_stream"]
        [usize::from(method.is_server_streaming()) + usize::from(method.is_client_streaming())];
    [
        ("grpc_method", method.name()),
        ("grpc_service", method.parent_service().full_name()),
        ("grpc_type", kind),
    ]
    .map(|(name, text)| (name, text.to_owned()))
    .into()
}

/// The name of a code as Go's gRPC writes it.
fn name(code: Code) -> String {
    match code {
        Code::Ok => "OK".to_owned(),
        Code::Cancelled => "Canceled".to_owned(),
        code => format!("{code:?}"),
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        let Some(route) = self.route else { return };
        #[cfg(feature = "otel")]
        if let Some(span) = self.span.take() {
            super::traces::end(span, self.code);
        }

        let mut calls = lock(&self.metrics.calls[route.number]);
        *calls.handled.entry(self.code.into()).or_default() += 1;
        if !route.method.is_server_streaming() {
            let seconds = calls
                .seconds
                .get_or_insert_with(|| self.metrics.call_seconds.get_or_create_owned(&labels(route)));
            let took = self.begun.elapsed();
            seconds.observe(took.as_secs_f64());
            if route.is_timed {
                self.metrics.node.work().timed(took);
            }
        }
    }
}

impl Metrics {
    #[cfg_attr(not(feature = "otel"), allow(unused_variables, reason = "the headers are for traces"))]
    pub(crate) fn begin(
        self: &Arc<Self>,
        route: Option<&'static Route>,
        headers: &hyper::HeaderMap,
    ) -> Count {
        route.inspect(|route| lock(&self.calls[route.number]).started += 1);
        Count {
            metrics: Arc::clone(self),
            code: Code::Cancelled,
            route,
            begun: Instant::now(),
            #[cfg(feature = "otel")]
            span: route.and_then(|route| super::traces::begin(route, headers)),
        }
    }

    pub(super) fn describe_calls(&self, page: &mut Page) {
        let [started, handled] = [(); 2].map(|()| Family::<Labels, Counter>::default());
        // etcd's dashboards subtract and divide these series, so those of its methods are there before their first calls.
        let zeros = [(Code::Ok.into(), 0), (Code::Unavailable.into(), 0)];
        let all = ROUTES.iter().zip(self.calls.iter().map(lock));
        for (route, calls) in all.filter(|(route, calls)| calls.started > 0 || route.etcd.is_some()) {
            started.get_or_create(&labels(route)).inc_by(calls.started);
            let zeros = zeros.iter().filter(|_| route.etcd.is_some()).map(|(code, zero)| (code, zero));
            for (code, count) in calls.handled.iter().chain(zeros) {
                handled
                    .get_or_create(&[vec![("grpc_code", name(Code::from(*code)))], labels(route)].concat())
                    .inc_by(*count);
            }
        }

        page.0.register("grpc_server_started", "Number of gRPC and JSON calls started", started);
        page.0.register("grpc_server_handled", "Number of gRPC and JSON calls completed", handled);
        page.0.register(
            "grpc_server_handling_seconds",
            "Latency of calls that return a single response",
            self.call_seconds.clone(),
        );
    }
}
