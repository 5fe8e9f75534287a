//! Checks that a master gives back what it held for its clients, once they have all gone. It reads `/metrics`, as an operator would.

use super::{
    SECOND, Simulation,
    etcd::{connection::Connections, logins::usual_login},
};
use crate::{common::endpoint::Endpoint, oracle::Invariant};
use http_body_util::BodyExt as _;
use madsim::{runtime::Handle, task::AbortHandle};
use quorate_net::{
    Connection,
    limits::CALL_BYTES,
    rt::{Duration, timeout},
};
use tonic::{
    body::Body,
    codegen::{Service as _, http::Request},
};

/// A master closes the connection of a silent client within this time, in nanoseconds.
const RELEASES_WITHIN: u64 = 40 * SECOND;

/// The gauges, each with its value while only the scrape itself is served.
const AT_REST: [(&str, u64); 5] = [
    ("quorate_client_connections", 1),
    ("quorate_client_memory_bytes", CALL_BYTES.0 as u64),
    ("etcd_debugging_mvcc_watch_stream_total", 0),
    ("etcd_debugging_mvcc_watcher_total", 0),
    ("etcd_server_proposals_pending", 0),
];

async fn scrape(mut connection: Connection) -> Option<String> {
    let response = connection.call(Request::get("/metrics").body(Body::empty()).ok()?).await.ok()?;
    let is_served = response.status().is_success();

    let text = response.into_body().collect().await.ok()?.to_bytes();
    is_served.then(|| String::from_utf8_lossy(&text).into_owned())
}

/// The sum of a metric over all its labels. `None`: the page does not have it.
fn sum(page: &str, metric: &str) -> Option<u64> {
    let samples = page.lines().filter_map(|line| line.strip_prefix(metric)?.rsplit_once(' '));
    let own = samples.filter(|(labels, _)| labels.is_empty() || labels.starts_with('{'));
    own.filter_map(|(_, value)| value.parse().ok()).reduce(|sum: u64, value| sum + value)
}

/// What a master still holds, according to its metrics.
fn held(page: &str) -> Vec<String> {
    let gauges = AT_REST.map(|(gauge, at_rest)| (gauge, sum(page, gauge), Some(at_rest)));
    let calls = (
        "calls that have ended",
        sum(page, "grpc_server_handled_total"),
        sum(page, "grpc_server_started_total"),
    );

    let wrong = gauges.into_iter().chain([calls]).filter(|(_, found, wanted)| found != wanted);
    wrong.map(|(what, found, wanted)| format!("{what}: {found:?} in place of {wanted:?}")).collect()
}

impl Simulation {
    /// Kills all executors. Clients are killed in half of the runs; in the others they only drop their connections, as do the
    /// programs that have ended, so that what the libraries leave open shows too. The caller must have dropped its own.
    fn dismiss_everybody(&self) {
        let executors = self.world().executors.len();
        (0..executors).for_each(|place| _ = self.crash_agent(place));

        let mut world = self.world();
        world.clients.iter().for_each(AbortHandle::abort);
        if world.settings.clients_killed {
            (1..=world.clients.len()).for_each(|place| Handle::current().kill(format!("c{place}")));
        }
        for client in world.clients_with_programs() {
            if !world.program_has_ended(client) {
                world.kill_program(client);
            }
        }

        world
            .links
            .heal_where(|(from, to)| [from, to].iter().any(|end| matches!(end, Endpoint::Executor(_))));
        world.apply_links();
    }

    /// Checks each master of the core that runs.
    pub(super) async fn all_is_released(&self) {
        self.dismiss_everybody();
        let deadline = self.now() + RELEASES_WITHIN;
        let core = self.world().core();

        for place in core.masters.into_iter().map(usize::from) {
            if self.world().masters[place].handle.is_some() {
                self.wait_for_release(place, deadline).await;
            }
        }
    }

    async fn wait_for_release(&self, place: usize, deadline: u64) {
        let login = usual_login(&self.world().plan);
        let connection = Connections::new(self, login, place).connection();

        loop {
            let page = timeout(Duration::from_secs(5), scrape(connection.clone())).await.flatten();
            // A master that is no member any more may not know root's password.
            if page.is_none() && !self.world().is_member(place) {
                return;
            }

            let held = page.map_or_else(|| vec!["it serves no metrics".to_owned()], |page| held(&page));
            if held.is_empty() || self.now() > deadline {
                self.world().ledger.check(Invariant::AllReleased, held.is_empty(), || {
                    format!("node {}: {held:?}", place + 1)
                });
                return;
            }
            self.wait_ms(500).await;
        }
    }
}
