//! Checks plans. A plan from a file may have been edited: it is either refused with what would be right, or it can run.

mod checks;
mod faults;
mod operations;

use super::{
    ActionKind, ClockPlan, Fault, FaultKind, Plan, RunPlan, Settings,
    places::{Moves, first_missing},
};
use crate::common::{endpoint::PLACES, random::MILLION};
use checks::{Checked, places, range, range_signed, session, wrong};
use core::fmt::{self, Display};
use operations::operation;
use quorate_core::limits;

/// The longest phase, and the latest time of anything, in milliseconds.
pub(super) const TIME_MOST_MS: u64 = 3_600_000;
/// The longest single delay, in milliseconds.
const DELAY_MOST_MS: u64 = 60_000;
/// The largest error of a clock, in milliseconds.
const CLOCK_MOST_MS: u64 = 1_000_000_000_000;
/// The longest time of a batch of inputs, in microseconds.
const BATCH_MOST_US: u64 = 10_000;
/// The most operations of one client.
const OPERATIONS: usize = 100_000;
/// The largest piece of work that is smaller than in a shipped program, in items.
const PIECE_MOST: u64 = 64;
/// The most faults of a plan.
const FAULTS: usize = 100_000;

/// An error in a plan: the field, its value, and what would be right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanError {
    /// The path of the field in the plan.
    pub field: String,
    /// The value.
    pub value: String,
    /// What would be right.
    pub right: String,
}

impl Display for PlanError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} is {}: it must be {}", self.field, self.value, self.right)
    }
}

impl std::error::Error for PlanError {}

/// The numbers of machines.
#[derive(Clone, Copy)]
struct Sizes {
    masters: usize,
    executors: usize,
    clients: usize,
}

impl RunPlan {
    /// Checks whether the plan can run.
    pub(crate) fn validate(&self) -> Checked {
        self.base.validate()?;
        self.settings().validate()?;

        range("number of actions", self.actions.len() as u64, 0, FAULTS as u64)?;
        for (number, action) in self.actions.iter().enumerate() {
            let field = format!("actions[{number}]");
            range(format!("{field}.at_ms"), action.at_ms, 0, TIME_MOST_MS)?;
            range(format!("{field}.for_ms"), action.for_ms, 0, TIME_MOST_MS)?;
            self.has_machines(&field, &action.kind)?;
            action.kind.validate(&field)?;
        }
        Ok(())
    }

    /// Checks that the plan has each machine that an action names.
    fn has_machines(&self, field: &str, kind: &ActionKind) -> Checked {
        let below = |count: usize| move |place: u8| (usize::from(place) < count).then_some(place);
        let present = Moves {
            master: &below(self.base.masters.clocks.len()),
            executor: &below(self.base.executors.clocks.len()),
            client: &below(self.base.clients.len()),
        };

        match first_missing(kind, present) {
            Some((name, place)) => {
                Err(wrong(format!("{field}.{name}"), place, "a machine of the plan, counted from 0"))
            }
            None => Ok(()),
        }
    }
}

impl Settings {
    fn validate(self) -> Checked {
        // All fields are named, so that a new one is not forgotten.
        let Self {
            piece_items,
            value_files: _,
            value_memory_bytes,
            segment_bytes,
            clients_killed: _,
            new_executors,
            durable_executors,
            cloned_executors,
            image_has_volume: _,
            new_workers,
            client_rest_us,
            clients_roam: _,
            fork_percent,
            serial_syncs: _,
            old_masters_return: _,
        } = self;

        range("settings.piece_items", piece_items as u64, 0, PIECE_MOST)?;
        range("settings.new_executors", new_executors.into(), 0, PLACES as u64)?;
        range("settings.durable_executors", durable_executors.into(), 0, PLACES as u64)?;
        range("settings.cloned_executors", cloned_executors.into(), 0, PLACES as u64)?;
        range("settings.new_workers", new_workers.into(), 0, PLACES as u64)?;
        range("settings.fork_percent", fork_percent.into(), 0, 100)?;
        range("settings.client_rest_us", client_rest_us, 1, Self::LONGEST_REST_US)?;
        range("settings.value_memory_bytes", value_memory_bytes, 1 << 10, 1 << 20)?;
        range("settings.segment_bytes", segment_bytes, 4 << 10, 1 << 20)
    }
}

impl ActionKind {
    /// Checks the parameters that are no machines.
    fn validate(&self, field: &str) -> Checked {
        match *self {
            Self::Define { step, .. } | Self::PlanJob { step, .. } if !step.may_apply() => {
                Err(wrong(format!("{field}.step"), format!("{step:?}"), "a step that applies a job"))
            }
            Self::Define { .. }
            | Self::PlanJob { .. }
            | Self::EditJob { .. }
            | Self::DatabaseTask { .. }
            | Self::Skip { .. }
            | Self::Rare { .. }
            | Self::Tls { .. }
            | Self::Defragment { .. }
            | Self::BreakStreams { .. }
            | Self::LibraryStore { .. }
            | Self::Metastore { .. }
            | Self::Deploy { .. }
            | Self::Upgrade { .. }
            | Self::Spoil { .. }
            | Self::RestartExecutor { .. }
            | Self::Reboot { .. }
            | Self::DependencyOutage { .. }
            | Self::SlowReads { .. }
            | Self::HangReads
            | Self::LoseLeader { .. }
            | Self::Decay { .. }
            | Self::UseApplication { .. }
            | Self::UpgradeApplication { .. }
            | Self::Store { .. } => Ok(()),
            #[cfg(test)]
            Self::Idle { .. } => Ok(()),
        }
    }
}

impl Plan {
    /// Reads a plan of any generator.
    ///
    /// # Errors
    /// It is not valid JSON, or has an unknown field or an invalid value. Or it has something that only a [`RunPlan`] can hold.
    pub fn read(text: &str) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let plan = RunPlan::read(text)?;

        // Without these parts the plan would be that of another run.
        if plan.settings() != Settings::implied_by(&plan.base) {
            let right = "what the seed gives, or be read with `RunPlan::read`";
            return Err(wrong("settings", format!("{:?}", plan.settings()), right).into());
        }
        if !plan.actions.is_empty() {
            let right = "0, or be read with `RunPlan::read`";
            return Err(wrong("number of actions", plan.actions.len(), right).into());
        }
        Ok(plan.base)
    }

    /// Checks whether the plan can run.
    ///
    /// # Errors
    /// The first wrong field, with what would be right.
    pub fn validate(&self) -> Checked {
        let sizes = Sizes {
            masters: self.masters.clocks.len(),
            executors: self.executors.clocks.len(),
            clients: self.clients.len(),
        };
        range("number of masters.clocks", sizes.masters as u64, 1, limits::VOTERS as u64)?;
        range("masters.founders", self.masters.founders.into(), 0, sizes.masters as u64)?;
        range("number of executors.clocks", sizes.executors as u64, 0, PLACES as u64)?;
        range("number of clients", sizes.clients as u64, 0, PLACES as u64)?;
        range("duration_ms", self.duration_ms, 1, TIME_MOST_MS)?;
        range("settle_ms", self.settle_ms, 1, TIME_MOST_MS)?;
        self.machines()?;
        self.roads()?;
        places("left_out", &self.left_out, sizes.masters, "master", 0)?;
        if let Some(core) = &self.core {
            places("core.masters", &core.masters, sizes.masters, "master", 1)?;
            places("core.executors", &core.executors, sizes.executors, "executor", 0)?;
        }
        if let Some(recovery) = self.recovery {
            range("recovery.master", recovery.master.into(), 0, sizes.masters as u64 - 1)?;
        }
        for (number, client) in self.clients.iter().enumerate() {
            let field = format!("clients[{number}]");
            session(format!("{field}.session_ttl_ms"), client.session_ttl_ms)?;
            range(format!("{field}.timeout_ms"), client.timeout_ms, 1, TIME_MOST_MS)?;
            range(format!("{field}.give_up_ms"), client.give_up_ms, 1, TIME_MOST_MS)?;
            range(
                format!("number of {field}.operations"),
                client.operations.len() as u64,
                0,
                OPERATIONS as u64,
            )?;
            for (number, planned) in client.operations.iter().enumerate() {
                let field = format!("{field}.operations[{number}]");
                range(format!("{field}.at_ms"), planned.at_ms, 0, TIME_MOST_MS)?;
                operation(&field, &planned.operation, sizes.masters)?;
            }
        }
        range("number of faults", self.faults.len() as u64, 0, FAULTS as u64)?;
        for (number, fault) in self.faults.iter().enumerate() {
            self.fault(&format!("faults[{number}]"), fault, sizes)?;
        }
        Ok(())
    }

    fn machines(&self) -> Checked {
        for (number, millis) in self.masters.timing_ms.iter().enumerate() {
            range(format!("masters.timing_ms[{number}]"), *millis, 1, TIME_MOST_MS)?;
        }
        for (number, millis) in self.executors.lease_ms.iter().enumerate() {
            range(format!("executors.lease_ms[{number}]"), *millis, 1, TIME_MOST_MS)?;
        }
        session("executors.session_ms", self.executors.session_ms)?;
        range("executors.heartbeat_ms", self.executors.heartbeat_ms, 1, TIME_MOST_MS)?;
        range("executors.slots", self.executors.slots.into(), 1, limits::EXECUTOR_SLOTS.into())?;
        range("executors.drift_ppm", self.executors.drift_ppm.into(), 0, MILLION / 10)?;
        self.clocks("masters", &self.masters.clocks)?;
        self.clocks("executors", &self.executors.clocks)?;
        if self.masters.flow.len() > self.masters.clocks.len() {
            let right = format!("at most {}, one a master", self.masters.clocks.len());
            return Err(wrong("number of masters.flow", self.masters.flow.len(), right));
        }
        for (number, flow) in self.masters.flow.iter().enumerate() {
            let field = format!("masters.flow[{number}]");
            flow.flow().validate().map_err(|error| wrong(field, error, "within what others take"))?;
        }
        if self.masters.batch_us.len() > self.masters.clocks.len() {
            let right = format!("at most {}, one a master", self.masters.clocks.len());
            return Err(wrong("number of masters.batch_us", self.masters.batch_us.len(), right));
        }
        for (number, micros) in self.masters.batch_us.iter().enumerate() {
            range(format!("masters.batch_us[{number}]"), *micros, 0, BATCH_MOST_US)?;
        }
        let lease = self.masters.read_lease_drift_ppm;
        if lease > 0 && lease < 2 * self.executors.drift_ppm {
            let right =
                format!("0, or at least {}: each clock drifts either way", 2 * self.executors.drift_ppm);
            return Err(wrong("masters.read_lease_drift_ppm", lease, right));
        }
        let suspended = |fault: &Fault| matches!(fault.kind, FaultKind::Suspend { .. });
        if lease > 0
            && let Some(number) = self.faults.iter().position(suspended)
        {
            let right = "another kind: no lease is right where a clock may stand still";
            return Err(wrong(format!("faults[{number}]"), "suspend", right));
        }
        // Settings that the core refuses are refused here with the core's own message.
        self.config_of(0).validate().map_err(|error| {
            wrong("the configuration", format!("invalid ({error})"), "one that a master accepts")
        })
    }

    fn drift(&self, field: impl Display, ppb: i64) -> Checked {
        range_signed(field, ppb, u64::from(self.executors.drift_ppm) * 1_000)
    }

    fn clocks(&self, of: &str, clocks: &[ClockPlan]) -> Checked {
        for (number, clock) in clocks.iter().enumerate() {
            let field = format!("{of}.clocks[{number}]");
            range(format!("{field}.offset_ms"), clock.offset_ms, 0, CLOCK_MOST_MS)?;
            range_signed(format!("{field}.wall_error_ms"), clock.wall_error_ms, CLOCK_MOST_MS)?;
            self.drift(format!("{field}.drift_ppb"), clock.drift_ppb)?;
        }
        Ok(())
    }

    fn roads(&self) -> Checked {
        let network = &self.network;
        let disk = &self.disk;
        let most = DELAY_MOST_MS * 1_000;
        range("network.latency_max_us", network.latency_max_us, 0, most)?;
        range("network.latency_min_us", network.latency_min_us, 0, network.latency_max_us)?;
        range("network.tail_us", network.tail_us, 0, most)?;
        for (field, chance) in [
            ("network.tail_ppm", network.tail_ppm),
            ("network.loss_ppm", network.loss_ppm),
            ("network.duplicate_ppm", network.duplicate_ppm),
            ("network.reorder_ppm", network.reorder_ppm),
            ("network.call_ppm", network.call_ppm),
        ] {
            range(field, chance, 0, MILLION)?;
        }
        range("network.call_late_ms", network.call_late_ms, 0, DELAY_MOST_MS)?;
        range("disk.sync_max_us", disk.sync_max_us, 0, most)?;
        range("disk.load_us", disk.load_us, 0, most)?;
        range("disk.sync_min_us", disk.sync_min_us, 0, disk.sync_max_us)
    }
}
