//! A span for each call, named as <https://opentelemetry.io/docs/specs/semconv/rpc/grpc/> says, and sent by OTLP over gRPC. The
//! library takes its settings from the `OTEL_` variables.

use crate::master::services::route::Route;
use hyper::HeaderMap;
use opentelemetry::{
    KeyValue,
    propagation::TextMapPropagator as _,
    trace::{Span as _, SpanKind, Status, Tracer as _, TracerProvider as _},
};
use opentelemetry_otlp::{OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT, SpanExporter};
use opentelemetry_sdk::{
    Resource,
    propagation::TraceContextPropagator,
    trace::{SdkTracer, SdkTracerProvider, Span},
};
use std::{collections::HashMap, env, sync::LazyLock};
use tonic::Code;

/// `None`: no collector is configured, or its exporter cannot be built.
static TRACER: LazyLock<Option<SdkTracer>> = LazyLock::new(|| {
    env::var_os(OTEL_EXPORTER_OTLP_ENDPOINT).or_else(|| env::var_os(OTEL_EXPORTER_OTLP_TRACES_ENDPOINT))?;

    let exporter = SpanExporter::builder()
        .with_tonic()
        .build()
        .inspect_err(|error| tracing::warn!(%error, "no traces are sent"))
        .ok()?;
    let resource = Resource::builder()
        .with_service_name(env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| "quorate".to_owned()))
        .build();

    Some(
        SdkTracerProvider::builder()
            .with_resource(resource)
            .with_batch_exporter(exporter)
            .build()
            .tracer("quorate"),
    )
});

pub(super) fn begin(route: &Route, headers: &HeaderMap) -> Option<Span> {
    let tracer = TRACER.as_ref()?;
    let header = |name: &str| Some((name.to_owned(), headers.get(name)?.to_str().ok()?.to_owned()));
    let parent: HashMap<_, _> = ["traceparent", "tracestate"].into_iter().filter_map(header).collect();

    let span =
        tracer.span_builder(format!("{}/{}", route.method.parent_service().full_name(), route.method.name()));
    let span = span.with_kind(SpanKind::Server).with_attributes([KeyValue::new("rpc.system", "grpc")]);
    Some(span.start_with_context(tracer, &TraceContextPropagator::new().extract(&parent)))
}

pub(super) fn end(mut span: Span, code: Code) {
    span.set_attribute(KeyValue::new("rpc.grpc.status_code", code as i64));
    // The other codes are the client's fault.
    if matches!(
        code,
        Code::Unknown | Code::DeadlineExceeded | Code::Unimplemented | Code::Internal | Code::Unavailable
    ) {
        span.set_status(Status::error(code.description()));
    }
}
