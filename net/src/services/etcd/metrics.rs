//! Metrics under etcd's names, where they mean the same.

use super::{Etcd, methods::Method};
use crate::rt::{self, Duration, lock};
use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::{ConstCounter, Counter},
        family::Family,
        gauge::ConstGauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, sync::Mutex};
use tonic::{Code, Status};

/// What one method has done.
#[derive(Debug, Default)]
struct Calls {
    started: u64,
    /// By gRPC's code.
    handled: BTreeMap<i32, u64>,
    seconds: Option<Histogram>,
}

type Labels = [(&'static str, &'static str); 3];

/// What is counted as it happens; the rest is read at a scrape. Labels are attached only then: hashing them costs more than counting.
#[derive(Debug)]
pub(super) struct Metrics {
    calls: Mutex<BTreeMap<&'static str, (Labels, Calls)>>,
    seconds: Family<Labels, Histogram>,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            calls: Mutex::default(),
            seconds: Family::new_with_constructor(|| Histogram::new(exponential_buckets(0.000_25, 2.0, 16))),
        }
    }
}

impl Metrics {
    pub(super) fn started(&self, method: &Method) {
        let labels =
            [("grpc_method", method.name), ("grpc_service", method.service), ("grpc_type", method.kind)];
        lock(&self.calls).entry(method.name).or_insert_with(|| (labels, Calls::default())).1.started += 1;
    }

    pub(super) fn handled(&self, method: &Method, failure: Option<&Status>, took: Duration) {
        if let Some((labels, calls)) = lock(&self.calls).get_mut(method.name) {
            *calls.handled.entry(failure.map_or(Code::Ok, Status::code).into()).or_default() += 1;
            calls
                .seconds
                .get_or_insert_with(|| self.seconds.get_or_create_owned(labels))
                .observe(took.as_secs_f64());
        }
    }

    fn register(&self, registry: &mut Registry) {
        let (started, handled) =
            (Family::<Labels, Counter>::default(), Family::<Vec<(&str, String)>, Counter>::default());
        for (labels, calls) in lock(&self.calls).values() {
            started.get_or_create(labels).inc_by(calls.started);
            for (code, count) in &calls.handled {
                let code = if *code == 0 { "OK".to_owned() } else { format!("{:?}", Code::from(*code)) };
                let labels = labels.map(|(name, value)| (name, value.to_owned()));
                handled
                    .get_or_create(&[("grpc_code", code)].into_iter().chain(labels).collect())
                    .inc_by(*count);
            }
        }
        registry.register("grpc_server_started", "Calls of etcd's API that have begun", started);
        registry.register("grpc_server_handled", "Calls with a single answer that have ended", handled);
        registry.register("grpc_server_handling_seconds", "How long they took", self.seconds.clone());
    }
}

/// The second number of `statm` is the resident set, in pages (`proc_pid_statm(5)`).
fn resident_bytes() -> Option<u64> {
    let pages: u64 = std::fs::read_to_string("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

impl Etcd {
    pub(super) async fn metrics(&self) -> String {
        let state = self.api.node.snapshot().await.map(|it| it.state).unwrap_or_default();
        let (_, node) = self.api.ask(pb::StatusRequest {}).await.unwrap_or_default();
        let (keys, (streams, watches)) =
            (state.key_status(), lock(&self.api.node.view().watching).watches.sizes());
        #[rustfmt::skip]
        let gauges = [
            ("etcd_server_has_leader", "Whether a leader is known", u64::from(node.leader != 0)),
            ("etcd_server_is_leader", "Whether this master leads", u64::from(node.role() == pb::Role::Leader)),
            ("etcd_server_is_learner", "Whether this master is a learner", u64::from(self.is_learner(&state))),
            ("etcd_server_proposals_committed_total", "The last committed index of the log", node.commit_index),
            ("etcd_server_proposals_applied_total", "The last applied index of the log", node.applied_index),
            ("etcd_mvcc_db_total_size_in_bytes", "The size of the state", state.bytes()),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the keys and their history", keys.bytes_in_use),
            ("etcd_debugging_mvcc_keys_total", "Keys", node.keys),
            ("etcd_debugging_mvcc_current_revision", "The newest revision", state.revision().0),
            ("etcd_debugging_mvcc_compact_revision", "The oldest revision that can be read", keys.compacted.0),
            ("etcd_debugging_mvcc_watch_stream_total", "Streams of watches at this master", streams as u64),
            ("etcd_debugging_mvcc_watcher_total", "Watches at this master", watches as u64),
            ("process_resident_memory_bytes", "Resident memory", resident_bytes().unwrap_or(0)),
        ];
        // Alerts divide by it.
        let quota = Some(state.key_limits().quota_bytes).filter(|quota| *quota > 0);
        let quota = quota.map(|quota| {
            ("etcd_server_quota_backend_bytes", "The quota of the keys and their history", quota)
        });
        let mut registry = Registry::default();
        for (name, help, value) in gauges.into_iter().chain(quota) {
            registry.register(name, help, ConstGauge::new(value.cast_signed()));
        }
        registry.register(
            "etcd_server_leader_changes_seen",
            "Leaders that this master has seen",
            ConstCounter::new(self.standing().leaders),
        );
        registry.register(
            "process_cpu_seconds",
            "Processor time",
            ConstCounter::new(rt::processor_time().as_secs_f64()),
        );
        self.metrics.register(&mut registry);
        let mut text = String::new();
        // Writing to a string never fails.
        let _ = encode(&mut text, &registry);
        text
    }
}
