//! `/health`, `/livez`, `/readyz` and `/version`: <https://etcd.io/docs/v3.6/op-guide/monitoring/>.

use super::{ETCD_VERSION, Etcd, maintenance::alarm_type};
use crate::shared::{
    limits::ETCD_LEADERLESS,
    rt::timeout,
    serving::pages::{JSON, TEXT, page},
};
use hyper::{Response, StatusCode, Uri};
use quorate_proto::v1::AlarmKind;
use serde_json::json;
use tonic::body::Body;

/// The check that the state is the majority's.
pub(crate) const CORRUPTION: &str = "data_corruption";
/// The check that this master reads its own state.
pub(crate) const SERIALIZABLE: &str = "serializable_read";
/// The check that a majority confirms a read.
pub(crate) const LINEARIZABLE: &str = "linearizable_read";
/// The check that this master is no learner.
pub(crate) const NON_LEARNER: &str = "non_learner";
const READY: &[&str] = &[CORRUPTION, SERIALIZABLE, LINEARIZABLE, NON_LEARNER];

/// What a probe asks.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Probe {
    Health,
    /// All checks.
    Ready,
    /// The check of this name.
    Check(&'static str),
    Version,
}

const fn code(healthy: bool) -> StatusCode {
    if healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// The values of a parameter.
fn values<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs =
        uri.query().unwrap_or_default().split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |pair| pair.0 == name).map(|pair| pair.1)
}

fn excludes(uri: &Uri, what: &str) -> bool {
    values(uri, "exclude").any(|it| it == what)
}

impl Etcd {
    /// Answers a probe, with the parameters in `uri`.
    pub(crate) async fn probe(&self, probe: Probe, uri: &Uri) -> Response<Body> {
        match probe {
            Probe::Health => {
                let reason = self.health(uri).await.err();
                let text = json!({ "health": reason.is_none().to_string(), "reason": reason.as_deref().unwrap_or_default() });
                page(code(reason.is_none()), JSON, text.to_string())
            }
            Probe::Ready => self.checks(uri, READY).await,
            Probe::Check(check) => self.checks(uri, &[check]).await,
            Probe::Version => {
                let etcd = ETCD_VERSION;
                let own = env!("CARGO_PKG_VERSION");
                let text =
                    json!({ "etcdserver": etcd, "etcdcluster": etcd, "storage": etcd, "quorate": own });
                page(StatusCode::OK, JSON, text.to_string())
            }
        }
    }

    async fn health(&self, uri: &Uri) -> Result<(), String> {
        let state = self.state().await.map_err(|status| status.message().to_owned())?;

        // A full disk at one other master does not stop changes, so it does not make this master unhealthy.
        let stops =
            |kind| kind == AlarmKind::Quota || (kind == AlarmKind::Space && state.out_of_space().is_some());
        let alarm = state.alarms().find(|it| stops(it.kind())).map(|it| alarm_type(it).as_str_name());
        if let Some(alarm) = alarm.filter(|alarm| !excludes(uri, alarm)) {
            return Err(format!("ALARM {alarm}"));
        }
        if self.api.node.view().lost_values() > 0 && !excludes(uri, "CORRUPT") {
            return Err("ALARM CORRUPT".to_owned());
        }

        if values(uri, "serializable").any(|it| it == "true") {
            Ok(())
        } else {
            self.check(LINEARIZABLE).await
        }
    }

    async fn checks(&self, uri: &Uri, checks: &[&str]) -> Response<Body> {
        let mut lines = String::new();
        let mut healthy = true;
        for check in checks {
            if !excludes(uri, check) {
                let result = self.check(check).await;
                healthy &= result.is_ok();
                lines += &result.map_or_else(
                    |why| format!("[-]{check} failed: {why}\n"),
                    |()| format!("[+]{check} ok\n"),
                );
            }
        }

        if healthy && values(uri, "verbose").next().is_none() {
            lines.clear();
        }
        page(code(healthy), TEXT, lines + if healthy { "ok\n" } else { "" })
    }

    /// Runs one check. A master whose state has diverged gives out no state, and so fails every check.
    async fn check(&self, check: &str) -> Result<(), String> {
        let state = match check {
            LINEARIZABLE if self.standing().leaderless.is_some() => return Err("RAFT NO LEADER".to_owned()),
            LINEARIZABLE => {
                timeout(ETCD_LEADERLESS, self.newest_state()).await.ok_or("no majority answers")?
            }
            _ => self.state().await,
        };

        let state = state.map_err(|status| status.message().to_owned())?;
        if check == NON_LEARNER && self.is_learner(&state) {
            Err("not supported for learner".to_owned())
        } else {
            Ok(())
        }
    }
}
