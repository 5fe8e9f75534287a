//! The healthy tasks with their ports, for [Prometheus' HTTP discovery](https://prometheus.io/docs/prometheus/latest/http_sd/).

use super::Port;
use crate::{
    master::quotas::CallerQuota,
    shared::serving::pages::{JSON, page},
};
use hyper::{Response, StatusCode};
use percent_encoding::percent_decode_str;
use quorate_core::limits::PAGE_ITEMS;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::sync::Arc;
use tonic::{Status, body::Body};

/// Which ports to list. An empty name means all.
#[derive(Default)]
struct Filter {
    job: String,
    port: String,
}

impl Filter {
    fn parse(query: &str) -> Result<Self, Status> {
        let mut filter = Self::default();
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let decoded = |value| percent_decode_str(value).decode_utf8_lossy().into_owned();
            match part.split_once('=') {
                Some(("job", value)) if filter.job.is_empty() => filter.job = decoded(value),
                Some(("port", value)) if filter.port.is_empty() => filter.port = decoded(value),
                _ => {
                    let why =
                        format!("the query has \"{part:.80}\": it may have job=ID and port=NAME, each once");
                    return Err(Status::invalid_argument(why));
                }
            }
        }
        Ok(filter)
    }
}

impl Port {
    /// Lists a target for each port of each serving task that the caller may read.
    pub(super) async fn targets(
        &self,
        quota: &Arc<CallerQuota>,
        query: &str,
    ) -> Result<Response<Body>, Status> {
        let Filter { job, port } = Filter::parse(query)?;
        let api = self.api.as_caller(quota);
        let mut request = pb::ListEndpointsRequest { job, after: String::new(), limit: PAGE_ITEMS as u32 };
        let mut targets = Vec::new();

        loop {
            let (_, reply) = api.ask(request.clone()).await?;
            for endpoint in reply.endpoints.iter().filter(|it| it.serving) {
                let ports = endpoint.ports.iter().filter(|it| port.is_empty() || it.name == port);
                targets.extend(ports.map(|port| target(endpoint, port)));
            }

            if reply.next.is_empty() {
                return Ok(page(StatusCode::OK, JSON, Value::from(targets).to_string()));
            }
            request.after = reply.next;
        }
    }
}

fn target(endpoint: &pb::Endpoint, port: &pb::Port) -> Value {
    json!({
        "targets": [format!("{}:{}", endpoint.host, port.number)],
        "labels": {
            "__meta_quorate_job": endpoint.job,
            "__meta_quorate_task": endpoint.number.to_string(),
            "__meta_quorate_project": endpoint.project,
            "__meta_quorate_port": port.name,
        },
    })
}
