//! The state of a simulated process that depends on its job's options, such as health checks and ports.

use quorate_core::types::Time;
use quorate_proto::v1 as pb;
use std::time::Duration;

/// The part of a process that its job's options decide.
#[derive(Clone, Debug)]
pub struct Hosted {
    /// With a health check: how many pass after the first, and after how many the agent must have given up.
    pub(crate) health: Option<(u64, u64)>,
    pub(crate) checks: u64,
    /// Only one check in this many passes. That is never enough failures in a row.
    flakiness: u64,
    /// With a registered type: whether it is the JobMaster.
    pub(crate) is_master: Option<bool>,
    pub(crate) sequence: u64,
    pub(crate) ports: Vec<u32>,
    pub(crate) resources: Vec<pb::Amount>,
    pub(crate) stop_delay: Duration,
    /// Whether its agent has counted it as running.
    pub(crate) has_served: bool,
    /// Since when its agent counts it as stopping, by the agent's clock.
    pub(crate) stopping_since: Option<Time>,
}

/// More health checks than any run has.
const ALWAYS: u64 = 9_999;
/// The same for a process whose checks fail as often as its job tolerates.
pub(crate) const FLAKY: u64 = 9_998;

impl Hosted {
    pub(crate) fn of(specification: &pb::JobSpecification, task: u32) -> Option<Self> {
        let options = specification.options.as_ref()?;
        let extension = options.extension();

        // The engine binds the host's ports for a container; a process binds those of its variables.
        let ports = if extension.container.is_some() {
            extension.ports.iter().map(|port| port.number).collect()
        } else {
            let variables = specification.environment.iter().filter(|it| it.name.starts_with("PORT_"));
            variables.filter_map(|it| it.value.parse().ok()).chain(options.own_port(task)).collect()
        };
        // A check without a path only connects, which always succeeds.
        let path = |check: &pb::HealthCheck| {
            check.argv.last().unwrap_or(&check.http).get(1..).map_or(ALWAYS, |it| it.parse().unwrap_or(0))
        };
        let health = options.health.as_ref().map(|check| match path(check) {
            0 => (0, 3 + check.start_within_ms / check.interval_ms),
            passes => (passes, 1 + passes + u64::from(check.failures)),
        });
        Some(Self {
            health,
            checks: 0,
            flakiness: options
                .health
                .as_ref()
                .filter(|it| path(it) == FLAKY)
                .map_or(1, |it| it.failures.into()),
            is_master: options.engine.as_ref().map(|it| it.worker.is_empty()),
            sequence: 0,
            ports,
            resources: options.placement().resources.clone(),
            stop_delay: Duration::from_millis(extension.stop_delay_ms),
            has_served: false,
            stopping_since: None,
        })
    }

    /// Runs the next health check. Returns the reason if it fails.
    pub(crate) fn check_health(&mut self) -> Option<String> {
        let (passes, _) = self.health?;
        let has_passed =
            (1..=passes).contains(&self.checks) && (self.checks - 1).is_multiple_of(self.flakiness);
        self.checks += 1;
        (!has_passed).then(|| "no answer".to_owned())
    }
}
