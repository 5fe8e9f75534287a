//! A plan describes everything that determines a run. A seed only generates a plan: the plan is what is run,
//! saved and replayed.
//!
//! This file defines [`Plan`]. `fault.rs`, `operation.rs` and `action.rs` define what can happen during a
//! run. `generate/` derives a plan from a seed, and `validate/` checks that a plan can be run.

mod action;
mod damageable;
mod fault;
pub(crate) mod founders;
mod generate;
mod kinds;
mod links;
mod log;
mod operation;
pub(crate) mod operator;
pub mod places;
mod run_plan;
mod settings;
mod steps;
#[cfg(test)]
mod tests;
mod validate;

pub(crate) use action::{
    Action, ActionKind, EtcdTrouble, JobEdit, RareRequest, Site, SiteStep, StorePart, TlsStep,
};
pub use damageable::Damageable;
pub use fault::{Fault, FaultKind, MessageKind, Way};
pub use generate::{GENERATOR, Limits, generate, generate_with_services};
pub(crate) use generate::{feature_names, unmet_pairs};
pub use links::{Link, Topology, between, both_ways, others, to_masters};
pub use log::LogPlan;
pub use operation::{
    Behaviour, Expectation, InvalidRequest, JobPlan, Look, MemberAction, MemberStep, Operation,
    PlannedOperation, SeldomPlan,
};
pub use run_plan::RunPlan;
/// The former name of [`RunPlan`].
pub use run_plan::RunPlan as FullPlan;
pub(crate) use settings::Settings;
pub use steps::{ElectionStep, EtcdStep, JobStep, MigrationStep, ServiceStep, Step, UserStep};
pub use validate::PlanError;

use quorate_core::{
    contract::{FlowControl, LeaseTimes, Timing},
    level::FIRST_LEVEL,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The plan of a whole run, stored as JSON. [`RunPlan`] adds what came after its release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The version of the generator. A plan always stays valid; a seed gives the same plan only with the same generator.
    pub generator: u32,
    /// The seed of every random draw in the run.
    pub seed: u64,
    /// The length of the safety phase, with workload and faults, in milliseconds.
    pub duration_ms: u64,
    /// How long the cluster may take to settle after that, in milliseconds.
    pub settle_ms: u64,
    /// The masters.
    pub masters: MastersPlan,
    /// The executors.
    pub executors: ExecutorsPlan,
    /// The network without faults.
    pub network: NetworkPlan,
    /// The disks without faults.
    pub disk: DiskPlan,
    /// The clients, each with its operations.
    pub clients: Vec<ClientPlan>,
    /// The faults, sorted by time.
    pub faults: Vec<Fault>,
    /// Masters that are stopped for good when the settle phase begins.
    pub left_out: Vec<u8>,
    /// The machines that are repaired when the settle phase begins. Faults elsewhere stay forever. Without it, as in
    /// plans of the first generator, all are repaired except those in `left_out`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub core: Option<CorePlan>,
    /// If set, all masters are lost when the settle phase begins, and an operator recovers the cluster from one directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryPlan>,
}

/// How an operator recovers a cluster that has lost its majority. Only on the core level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoveryPlan {
    /// The master whose directory is used. If that is not fit for a recovery, the newest fit one is used.
    pub master: u8,
    /// Whether the founders restore the newest snapshot in that directory. Otherwise the master continues alone with all its
    /// data.
    pub snapshot: bool,
}

/// The machines that must work at the end: a quorum of masters with intact disks, and enough executors. All clients can
/// reach them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CorePlan {
    /// The numbers of the masters.
    pub masters: Vec<u8>,
    /// The numbers of the executors.
    pub executors: Vec<u8>,
}

/// The clocks of a machine. The monotonic one runs at the speed 1 + drift.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockPlan {
    /// The monotonic clock at the start, in milliseconds.
    pub offset_ms: u64,
    /// How much it runs fast, in parts per billion; negative: slow.
    pub drift_ppb: i64,
    /// The error of the wall clock, in milliseconds.
    pub wall_error_ms: i64,
}

/// The masters and their settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MastersPlan {
    /// The clocks of each master.
    pub clocks: Vec<ClockPlan>,
    /// How many of them found the cluster; the others may join later. 0 = all, and the members do not change.
    #[serde(default, skip_serializing_if = "no_founders")]
    pub founders: u8,
    /// Heartbeat, least and most election timeout, disk stall, request timeout, in milliseconds.
    pub timing_ms: [u64; 5],
    /// How many entries are applied between two snapshots.
    pub snapshot_entries: u64,
    /// How many entries are kept before a snapshot.
    pub trailing_entries: u64,
    /// The limits of their logs, in bytes.
    #[serde(default, skip_serializing_if = "LogPlan::is_default")]
    pub log: LogPlan,
    /// The clock drift that they allow for reads under the leader lease, in parts per million; 0 = they do not read under a lease.
    #[serde(default, skip_serializing_if = "is_zero_ppm")]
    pub read_lease_drift_ppm: u32,
    /// The send windows of each master. Masters that are not listed have the largest ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub flow: Vec<FlowPlan>,
    /// The highest feature level that each master's program knows at the start. Masters that are not listed have the oldest program.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<u32>,
    /// The longest time for which each master collects inputs into a batch, in microseconds. With 0, or if a master is not
    /// listed, each input is a step of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub batch_us: Vec<u64>,
}

impl MastersPlan {
    /// The times as the core's configuration has them.
    #[must_use]
    pub fn timing(&self) -> Timing {
        let [heartbeat, election_min, election_max, disk_stall, request_timeout] =
            self.timing_ms.map(Duration::from_millis);
        let read_lease_drift_ppm = Some(self.read_lease_drift_ppm).filter(|drift| *drift > 0);
        Timing { heartbeat, election_min, election_max, disk_stall, request_timeout, read_lease_drift_ppm }
    }

    /// How many masters found the cluster.
    #[must_use]
    pub fn founding(&self) -> usize {
        if self.founders == 0 { self.clocks.len() } else { usize::from(self.founders) }
    }

    /// The highest feature level that a master's program knows at the start.
    #[must_use]
    pub fn program(&self, master: usize) -> u32 {
        self.programs.get(master).copied().unwrap_or(FIRST_LEVEL)
    }

    /// The send windows of one master as its configuration has them.
    #[must_use]
    pub fn flow(&self, master: usize) -> FlowControl {
        self.flow.get(master).map_or_else(FlowControl::default, FlowPlan::flow)
    }

    /// The longest time for which a master collects inputs into a batch, in microseconds; 0 = it takes one at a time.
    #[must_use]
    pub fn batch_most_us(&self, master: usize) -> u64 {
        self.batch_us.get(master).copied().unwrap_or(0)
    }
}

/// The send windows of a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FlowPlan {
    /// The limit of uncommitted proposals, in bytes.
    pub uncommitted_bytes: u64,
    /// The limit of the entries in one append, in bytes.
    pub append_bytes: u64,
    /// The most entries in one append.
    pub append_entries: u64,
    /// The most unanswered appends to one peer.
    pub inflight_messages: u64,
    /// The limit of their size, in bytes.
    pub inflight_bytes: u64,
    /// The size of a snapshot's chunk, in bytes.
    pub snapshot_chunk_bytes: u64,
}

impl Default for FlowPlan {
    fn default() -> Self {
        let most = FlowControl::default();
        Self {
            uncommitted_bytes: most.uncommitted_bytes as u64,
            append_bytes: most.append_bytes as u64,
            append_entries: most.append_entries as u64,
            inflight_messages: most.inflight_messages as u64,
            inflight_bytes: most.inflight_bytes as u64,
            snapshot_chunk_bytes: most.snapshot_chunk_bytes as u64,
        }
    }
}

impl FlowPlan {
    /// The limits as the core's configuration has them.
    #[must_use]
    pub fn flow(&self) -> FlowControl {
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        FlowControl {
            uncommitted_bytes: size(self.uncommitted_bytes),
            append_bytes: size(self.append_bytes),
            append_entries: size(self.append_entries),
            inflight_messages: size(self.inflight_messages),
            inflight_bytes: size(self.inflight_bytes),
            snapshot_chunk_bytes: size(self.snapshot_chunk_bytes),
        }
    }
}

/// The executors and their settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExecutorsPlan {
    /// The clocks of each executor.
    pub clocks: Vec<ClockPlan>,
    /// The slots of each executor.
    pub slots: u32,
    /// The heartbeat period, in milliseconds.
    pub heartbeat_ms: u64,
    /// Time to live, grace, check period and kill time of leases, in milliseconds.
    pub lease_ms: [u64; 4],
    /// The largest drift of a clock, in parts per million.
    pub drift_ppm: u32,
    /// The time to live of the session in which an agent registers or leaves, in milliseconds; 0 = the cluster's default.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub session_ms: u64,
    /// Whether they have labels and resources, and take tasks with options.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub offers: bool,
}

impl ExecutorsPlan {
    /// The times as the core's configuration has them.
    #[must_use]
    pub fn lease(&self) -> LeaseTimes {
        let [ttl, grace, check, kill] = self.lease_ms.map(Duration::from_millis);
        LeaseTimes { ttl, grace, check, kill, drift_ppm: self.drift_ppm }
    }
}

/// The network. Chances are in parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkPlan {
    /// The least latency, in microseconds.
    pub latency_min_us: u64,
    /// The highest usual latency, in microseconds.
    pub latency_max_us: u64,
    /// The chance that a message has an unusual latency.
    pub tail_ppm: u64,
    /// The most that this adds, in microseconds.
    pub tail_us: u64,
    /// The chance that a message is lost.
    pub loss_ppm: u64,
    /// The chance that a message is duplicated.
    pub duplicate_ppm: u64,
    /// The chance that a message may overtake earlier ones.
    pub reorder_ppm: u64,
    /// The chance that a call to an executor is delayed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub call_ppm: u64,
    /// The longest such delay, in milliseconds. The caller may not be the leader any more when the call arrives.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub call_late_ms: u64,
}

impl NetworkPlan {
    /// A network that delivers every message once and in order.
    pub(crate) const fn reliable(latency_min_us: u64, latency_max_us: u64) -> Self {
        let [tail_ppm, tail_us, loss_ppm, duplicate_ppm, reorder_ppm, call_ppm, call_late_ms] = [0; 7];
        Self {
            latency_min_us,
            latency_max_us,
            tail_ppm,
            tail_us,
            loss_ppm,
            duplicate_ppm,
            reorder_ppm,
            call_ppm,
            call_late_ms,
        }
    }
}

/// Whether reads under a leader lease are off.
#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
const fn is_zero_ppm(value: &u32) -> bool {
    *value == 0
}

/// Whether all masters found the cluster.
#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
const fn no_founders(value: &u8) -> bool {
    *value == 0
}

/// Whether a setting has its default.
#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
const fn is_zero(value: &u64) -> bool {
    *value == 0
}

/// The time that a write with its sync takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskPlan {
    /// The least time, in microseconds.
    pub sync_min_us: u64,
    /// The most time, in microseconds.
    pub sync_max_us: u64,
    /// The additional time to load a received snapshot, in microseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub load_us: u64,
}

/// A client with its operations, which it makes one after the other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientPlan {
    /// The time to live that it requests for its session, in milliseconds.
    pub session_ttl_ms: u64,
    /// How long it waits for one answer, in milliseconds.
    pub timeout_ms: u64,
    /// How long it tries one operation, in milliseconds. After that the outcome is unknown.
    pub give_up_ms: u64,
    /// Whether it never tells masters that it has stopped waiting.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub hoards: bool,
    /// The operations, sorted by time.
    pub operations: Vec<PlannedOperation>,
}
