//! `/metrics`, under etcd's names where they mean the same. A scrape reads what the driver has published, and asks the node nothing.
//! No label contains text that a user has chosen.

mod calls;
mod cluster;
#[cfg(not(madsim))]
mod process;
#[cfg(feature = "otel")]
mod traces;

pub(crate) use calls::Count;

use super::{logins::Logins, operations::Operations, route::ROUTES};
use crate::{
    master::{
        driver::{Channels, NodeHandle},
        quotas::QuotaRegistry,
        security::Security,
        work::WorkDone,
    },
    shared::{
        limits::{CALL_TIMEOUT, ROUND_TRIP_PERIOD},
        rt::{self, Instant, lock, timeout},
        serving::limit::Limit,
    },
};
use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::{ConstCounter, Counter},
        family::Family,
        gauge::{ConstGauge, Gauge},
        histogram::Histogram,
    },
    registry::Registry,
};
use quorate_core::{state::State, types::NodeId};
use quorate_proto::v1::{self as pb, discovery_client::DiscoveryClient};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};

type Labels = Vec<(&'static str, String)>;

/// What is counted as it happens.
#[derive(Debug)]
pub(crate) struct Metrics {
    node: NodeHandle,
    peers: Arc<Channels>,
    /// The counters of each method, by the number of its route.
    calls: Vec<Mutex<calls::Calls>>,
    call_seconds: Family<Labels, Histogram>,
    round_trips: Family<Labels, Histogram>,
    pub(super) received_bytes: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
    started_ms: u64,
}

/// One scrape.
#[derive(Default)]
struct Page(Registry);

impl Page {
    fn gauge(&mut self, name: &str, help: &str, value: impl Into<u64>) {
        self.0.register(name, help, ConstGauge::new(value.into().cast_signed()));
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.0.register(name, help, ConstCounter::new(value));
    }

    fn gauges<T: ToString>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl IntoIterator<Item = (T, u64)>,
    ) {
        let family = Family::<Labels, Gauge>::default();
        values.into_iter().for_each(|(text, value)| {
            _ = family.get_or_create(&vec![(label, text.to_string())]).set(value.cast_signed());
        });
        self.0.register(name, help, family);
    }

    fn counters<T: ToString>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl IntoIterator<Item = (T, u64)>,
    ) {
        let family = Family::<Labels, Counter>::default();
        values.into_iter().for_each(|(text, value)| {
            _ = family.get_or_create(&vec![(label, text.to_string())]).inc_by(value);
        });
        self.0.register(name, help, family);
    }
}

/// A member's id as etcd writes it.
fn hex(node: NodeId) -> String {
    format!("{:x}", node.0)
}

impl Metrics {
    pub(super) fn new(node: NodeHandle, peers: Arc<Channels>) -> Self {
        let seconds = || Family::<Labels, Histogram>::new_with_constructor(WorkDone::seconds);
        let calls = ROUTES.iter().map(|_| Mutex::default()).collect();
        let (received_bytes, sent_bytes) = Default::default();
        Self {
            node,
            peers,
            calls,
            call_seconds: seconds(),
            round_trips: seconds(),
            received_bytes,
            sent_bytes,
            started_ms: rt::wall_ms(),
        }
    }

    /// Samples the counters and measures the round trip to each peer regularly, until the node has stopped.
    pub(crate) async fn measure_round_trips(self: Arc<Self>) {
        let mut known = self.node.members();
        while timeout(ROUND_TRIP_PERIOD, self.node.stopped()).await.is_none() {
            self.node.work().sample();
            for former in
                std::mem::replace(&mut known, self.node.members()).keys().filter(|it| !known.contains_key(it))
            {
                self.round_trips.remove(&vec![("To", hex(*former))]);
            }

            for (peer, address) in known.iter().filter(|(peer, _)| **peer != self.node.identity().node) {
                let Ok(mut client) = self.peers.get(&address.peer).map(DiscoveryClient::new) else {
                    continue;
                };

                let begun = Instant::now();
                if let Some(Ok(_)) =
                    timeout(CALL_TIMEOUT, client.members(pb::ListMembersRequest { stale: true })).await
                {
                    self.round_trips
                        .get_or_create(&vec![("To", hex(*peer))])
                        .observe(begun.elapsed().as_secs_f64());
                }
            }
        }
    }

    pub(super) fn text(
        &self,
        state: Option<&State>,
        operations: &Operations,
        quotas: &QuotaRegistry,
        logins: &Logins,
        security: &Security,
    ) -> String {
        let mut page = Page::default();
        let mut text = String::new();
        cluster::describe(&mut page, &self.node);
        cluster::services(&mut page, state);
        cluster::upkeep(&mut page, &self.node, state);
        self.describe_calls(&mut page);
        describe_operations(&mut page, operations);
        self.describe_network(&mut page, quotas, logins, security);
        self.describe_process(&mut page);

        // Writing to a string never fails.
        let _ = encode(&mut text, &page.0);
        text
    }

    #[rustfmt::skip]
    fn describe_network(&self, page: &mut Page, quotas: &QuotaRegistry, logins: &Logins, security: &Security) {
        let peers: Vec<_> = lock(&self.node.work().peers).iter().map(|(peer, traffic)| (hex(*peer), *traffic)).collect();
        let each = || peers.iter();
        page.counters("etcd_network_peer_sent_bytes", "Bytes sent to each peer", "To", each().map(|it| (&it.0, it.1.sent_bytes)));
        page.counters("etcd_network_peer_received_bytes", "Bytes received from each peer", "From", each().map(|it| (&it.0, it.1.received_bytes)));
        page.counters("etcd_network_peer_sent_failures", "Number of failed streams to each peer", "To", each().map(|it| (&it.0, it.1.failures)));
        page.gauges("etcd_network_active_peers", "1 if the peer is connected, otherwise 0", "Remote", each().map(|it| (&it.0, it.1.connected.into())));
        page.0.register("etcd_network_peer_round_trip_time_seconds", "Round-trip time to each peer", self.round_trips.clone());
        page.counter("etcd_network_client_grpc_received_bytes", "Bytes received from clients", self.received_bytes.load(Relaxed));
        page.counter("etcd_network_client_grpc_sent_bytes", "Bytes sent to clients", self.sent_bytes.load(Relaxed));
        page.gauge("quorate_client_connections", "Number of open client connections", quotas.connections.load(Relaxed));
        let memory: usize = quotas.memory.iter().map(|it| it.load(Relaxed)).sum();
        page.gauge("quorate_client_memory_bytes", "Memory used by incomplete client requests and unread responses", memory as u64);
        page.counter("quorate_limit_delays", "Number of requests delayed by a per-user or per-address rate limit", quotas.slowed.load(Relaxed));
        page.counter("quorate_limit_refusals", "Number of rejections caused by a rate, memory or connection limit", quotas.refused.load(Relaxed));
        let reached = Limit::ALL.map(|limit| (limit.name(), limit.times_reached()));
        page.counters("quorate_connection_limits", "Number of times that a connection on any port reached a limit", "limit", reached);
        page.counter("quorate_wrong_passwords", "Number of failed password authentications", logins.wrong_passwords.load(Relaxed));
        let ends = security.acceptors().map(|(port, it)| (port, it.tls.ends().unsigned_abs()));
        page.gauges("quorate_certificate_expiry_timestamp_seconds", "Unix time at which the port's certificate or its CA expires", "port", ends);
        let stale = security.acceptors().map(|(port, it)| (port, it.tls.is_stale().into()));
        page.gauges("quorate_certificate_reload_failed", "1 if the port's certificate files changed and could not be loaded, otherwise 0", "port", stale);
        let refused = security.acceptors().map(|(port, it)| (port, it.refused.load(Relaxed)));
        page.counters("quorate_tls_handshake_failures", "Number of connections rejected for not using TLS or for an invalid certificate", "port", refused);
    }

    fn describe_process(&self, page: &mut Page) {
        #[cfg(not(madsim))]
        process::describe(page);
        page.gauge(
            "process_start_time_seconds",
            "Unix time at which the master started",
            self.started_ms / 1_000,
        );
        page.gauges(
            "quorate_version",
            "Always 1. The label holds the version of the Quorate binary",
            "version",
            [(env!("CARGO_PKG_VERSION"), 1)],
        );
    }
}

#[rustfmt::skip]
fn describe_operations(page: &mut Page, operations: &Operations) {
    page.counter("etcd_mvcc_range", "Number of range operations requested through this master", operations.ranges.load(Relaxed));
    page.counter("etcd_mvcc_put", "Number of put operations requested through this master", operations.puts.load(Relaxed));
    page.counter("etcd_mvcc_delete", "Number of delete operations requested through this master", operations.deletes.load(Relaxed));
    page.counter("etcd_mvcc_txn", "Number of calls to this master that modified keys", operations.changes.load(Relaxed));
}
