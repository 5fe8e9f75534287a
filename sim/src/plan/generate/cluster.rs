//! The cluster with which every plan begins, and the last step, which makes its settings fit each other. A cluster
//! whose votes take longer than its election timeout would be misconfigured, not faulty.

use super::{Draft, GENERATOR, Limits};
use crate::plan::{
    ClockPlan, CorePlan, DiskPlan, ExecutorsPlan, FaultKind, FlowPlan, LogPlan, MastersPlan, NetworkPlan,
    Operation, Plan, RunPlan, Settings, validate::TIME_MOST_MS,
};
use core::time::Duration;
use quorate_core::{level::SHIPPED_LEVEL, limits};

/// Heartbeat, least and most election timeout, disk stall, request timeout, in milliseconds.
const DEFAULT_TIMING: [u64; 5] = [50, 250, 450, 400, 5_000];
/// The time in which a cluster settles, without the remaining work, in milliseconds.
const SETTLE_MS: u64 = 120_000;
/// With small pieces, a cluster needs many commits to free its compacted changes. It has at most this many.
const CLEANED_ITEMS: u64 = 10_000;

pub(super) fn empty_plan(seed: u64) -> Plan {
    Plan {
        generator: GENERATOR,
        seed,
        duration_ms: 0,
        settle_ms: SETTLE_MS,
        masters: MastersPlan {
            clocks: Vec::new(),
            founders: 0,
            timing_ms: DEFAULT_TIMING,
            snapshot_entries: 0,
            trailing_entries: 0,
            log: LogPlan::default(),
            read_lease_drift_ppm: 0,
            flow: Vec::new(),
            programs: Vec::new(),
            batch_us: Vec::new(),
        },
        executors: ExecutorsPlan {
            clocks: Vec::new(),
            slots: 0,
            heartbeat_ms: 0,
            lease_ms: [0, 0, 50, 100],
            drift_ppm: 0,
            session_ms: 0,
            offers: false,
        },
        network: NetworkPlan::reliable(100, 500),
        disk: DiskPlan { sync_min_us: 50, sync_max_us: 400, load_us: 0 },
        clients: Vec::new(),
        faults: Vec::new(),
        left_out: Vec::new(),
        core: Some(CorePlan::default()),
        recovery: None,
    }
}

impl Draft {
    pub(super) fn add_cluster(&mut self, limits: &Limits, masters: u8) {
        self.plan.duration_ms = self.range(limits.duration_min_ms, limits.duration_max_ms);
        self.plan.network.latency_max_us = self.pick(&[500, 2_000]);
        self.plan.disk.sync_max_us = self.pick(&[400, 3_000]);
        self.plan.executors.drift_ppm = self.pick(&[0, 100, 1_000, 20_000]);

        self.plan.masters.clocks = (0..masters).map(|_| self.clock()).collect();
        self.plan.masters.programs = vec![SHIPPED_LEVEL; masters.into()];
        self.plan.masters.snapshot_entries = self.pick(&[20, 20, 20, 50, 50, 200, 200, 1_000, 100_000]);
        self.plan.masters.trailing_entries = self.pick(&[0, 0, 1, 5, 50, 1_000, limits::TRAILING_ENTRIES]);
        self.plan.masters.log.held_bytes = self.pick(&[0, 0, limits::HELD_BYTES]);

        // A quorum of intact masters is repaired at the end, and perhaps more.
        let mut repaired = self.shuffled(self.masters());
        repaired.retain(|master| !self.damageable.masters.contains(master));
        repaired.truncate(self.range(u64::from(masters / 2 + 1), repaired.len() as u64) as usize);
        self.repaired().masters = repaired;

        self.plan.executors.slots = self.range(2, 4) as u32;
        self.add_executors(self.pick(&[2, 2, 3]));
        self.set_lease(self.pick(&[1_200, 1_200, 4_000]));
    }

    /// The machines that are repaired when the faults end.
    pub(super) fn repaired(&mut self) -> &mut CorePlan {
        self.plan.core.get_or_insert_default()
    }

    /// No fault damages a directory from now on, and all masters are repaired.
    pub(super) fn spare_all_directories(&mut self) {
        self.damageable.masters.clear();
        self.repaired().masters = (0..self.plan.masters.founding() as u8).collect();
    }

    fn clock(&self) -> ClockPlan {
        ClockPlan {
            drift_ppb: self.drift(),
            offset_ms: self.pick(&[0, 1_000, 86_400_000, 10_000_000_000]) + self.range(0, 10_000_000),
            wall_error_ms: self.either_way(300_000),
        }
    }

    /// A number from `-most` to `most`.
    pub(super) fn either_way(&self, most: u64) -> i64 {
        self.range(0, 2 * most).cast_signed() - most.cast_signed()
    }

    /// A drift of zero, of either limit, or between them, in parts per billion.
    pub(super) fn drift(&self) -> i64 {
        let most = u64::from(self.plan.executors.drift_ppm) * 1_000;
        self.pick(&[0, most.cast_signed(), -most.cast_signed(), self.either_way(most)])
    }

    /// Gives the plan at least so many executors. All but the last are repaired at the end.
    pub(super) fn add_executors(&mut self, count: u8) {
        while self.executors().end < count {
            let clock = self.clock();
            self.plan.executors.clocks.push(clock);
            self.repaired().executors = (0..count.max(2) - 1).collect();
        }
    }

    pub(super) fn set_lease(&mut self, lease_ms: u64) {
        let [ttl_ms, _, check_ms, _] = &mut self.plan.executors.lease_ms;
        (*ttl_ms, *check_ms) = (lease_ms, (*check_ms).min(lease_ms / 5));
        self.plan.executors.heartbeat_ms = lease_ms / self.range(4, 6);
    }

    /// An executor without a heartbeat for about this long is declared lost, in milliseconds.
    pub(super) fn lost_after_ms(&self) -> u64 {
        let mut executors = self.plan.executors.clone();
        fit_grace(&mut executors);
        executors.lease_ms[0] + executors.lease_ms[1]
    }

    pub(super) fn set_syncs(&mut self, least_us: u64, most_us: u64) {
        (self.plan.disk.sync_min_us, self.plan.disk.sync_max_us) = (least_us, most_us);
    }

    /// Leaders read under a lease, which allows for two clocks that drift in opposite directions.
    pub(super) const fn read_under_lease(&mut self) {
        self.plan.masters.read_lease_drift_ppm = 2 * self.plan.executors.drift_ppm + 1;
    }

    /// A follower that misses a few entries needs a snapshot.
    pub(super) const fn snapshot_every(&mut self, entries: u64) {
        self.plan.masters.snapshot_entries = entries;
        self.plan.masters.trailing_entries = 0;
        self.plan.masters.log.held_bytes = 0;
    }

    /// Lets the members change, and adds up to so many machines that may join.
    pub(super) fn add_spares(&mut self, spares: u64) {
        self.plan.masters.founders = self.masters().end;

        for _ in 0..spares.min((limits::VOTERS - self.masters().len()) as u64) {
            let clock = self.clock();
            let masters = &mut self.plan.masters;
            masters.clocks.push(clock);
            masters.programs.push(masters.programs[0]);
            masters.batch_us.extend(masters.batch_us.first().copied());
            masters.flow.extend(masters.flow.first().map(|_| FlowPlan::default()));
        }
    }

    /// The longest round trip without faults, with a sync and a batch at both ends, in milliseconds.
    pub(super) fn round_ms(&self) -> u64 {
        let batch_us = self.plan.masters.batch_us.iter().max().copied().unwrap_or(0);
        (2 * (self.plan.network.latency_max_us + self.plan.disk.sync_max_us + batch_us)).div_ceil(1_000)
    }

    pub(super) fn finish(mut self) -> RunPlan {
        if !self.keeps_timeouts {
            self.fit_timeouts();
        }
        fit_grace(&mut self.plan.executors);
        self.fit_snapshot_transfers();
        self.put_in_order();
        if self.repairs_everything {
            self.plan.core = None;
        }

        let round_ms = self.round_ms();
        let Self { mut plan, actions, setting_changes, .. } = self;
        let mut settings = Settings::implied_by(&plan);
        for change in setting_changes {
            change(&mut settings);
        }

        let cleanup_ms = (CLEANED_ITEMS * round_ms).checked_div(settings.piece_items as u64).unwrap_or(0);
        plan.settle_ms = (plan.settle_ms + work_ms(&plan) + cleanup_ms).min(TIME_MOST_MS);
        RunPlan { base: plan, settings: Some(settings), actions, application: None }
    }

    fn fit_timeouts(&mut self) {
        /// Below this limit of uncommitted bytes, a leader replicates only one usual entry at a time, or a few.
        const FEW_BYTES: u64 = 2_000;
        /// How many entries an executor needs for its registration and its tasks.
        const ENTRIES: u64 = 6;

        let round_ms = self.round_ms();
        let Plan { masters, executors, disk, clients, .. } = &mut self.plan;

        let [heartbeat, least, most, stall, request] = masters.timing_ms;
        let stretch = round_ms.div_ceil(least);
        let stall = stall.max(2 * disk.sync_max_us.div_ceil(1_000) + 10).max(heartbeat * stretch);
        masters.timing_ms =
            [heartbeat * stretch, least * stretch, most * stretch, stall, request.max(6 * round_ms)];

        // Some heartbeats must be answered before the lease expires, even during an election and through another master.
        // That takes three round trips, for which an agent waits a quarter of the lease.
        let is_narrow = masters.flow.iter().any(|flow| flow.uncommitted_bytes < FEW_BYTES);
        let rounds = if is_narrow { ENTRIES * executors.clocks.len() as u64 } else { 0 };
        let least_lease_ms = (16 * round_ms).max((rounds * round_ms).min(20_000));
        if executors.lease_ms[0] < least_lease_ms {
            executors.heartbeat_ms = executors.heartbeat_ms * least_lease_ms / executors.lease_ms[0];
            executors.lease_ms[0] = least_lease_ms;
        }

        for client in clients {
            client.timeout_ms = client.timeout_ms.max(3 * round_ms);
            client.give_up_ms = client.give_up_ms.max(client.timeout_ms);
        }
    }

    /// With the history of keys, a snapshot may hold every large value of the plan. Several followers must get it while
    /// the cluster settles, and before the log is compacted again.
    fn fit_snapshot_transfers(&mut self) {
        const SECONDS: u64 = 30;
        const CHUNK_BYTES: u64 = 64 << 10;

        let operations = self.plan.clients.iter().flat_map(|client| &client.operations);
        let large = operations
            .map(|it| if let Operation::PutLarge { kib, .. } = it.operation { kib << 10 } else { 0 });
        let bytes: u64 = large.sum();

        let masters = &mut self.plan.masters;
        if bytes > 0 {
            // A thousand snapshots of that size would take as long as twenty other seeds.
            masters.snapshot_entries = masters.snapshot_entries.max(50);
        }
        if masters.log.snapshot_rate > 0 {
            masters.log.snapshot_rate = masters.log.snapshot_rate.max(bytes / SECONDS);
        }
        for flow in masters.flow.iter_mut().filter(|_| bytes > 0) {
            flow.snapshot_chunk_bytes = flow.snapshot_chunk_bytes.max(CHUNK_BYTES);
        }
    }

    /// Sorts everything by time, and drops what would begin after the faults.
    fn put_in_order(&mut self) {
        let Plan { duration_ms, clients, faults, masters, core, .. } = &mut self.plan;

        for client in clients {
            client.operations.retain(|planned| planned.at_ms <= *duration_ms);
            client.operations.sort_by_key(|planned| planned.at_ms);
        }
        self.actions.retain(|action| action.at_ms <= *duration_ms);
        self.actions.sort_by_key(|action| action.at_ms);
        faults.retain(|fault| fault.at_ms <= *duration_ms);
        faults.sort_by_key(|fault| fault.at_ms);

        for fault in faults {
            fault.for_ms = fault.for_ms.clamp(1, TIME_MOST_MS);

            // No leader lease is safe if a clock may stop.
            if let (FaultKind::Suspend { master }, 1..) = (&fault.kind, masters.read_lease_drift_ppm) {
                fault.kind = FaultKind::Pause { master: *master };
            }
        }
        if let Some(core) = core {
            core.masters.sort_unstable();
            core.executors.sort_unstable();
        }
    }
}

/// Raises the grace period to the least safe one. That depends on itself, and converges after a few iterations.
fn fit_grace(executors: &mut ExecutorsPlan) {
    for _ in 0..6 {
        let least = executors.lease().grace_min() + Duration::from_micros(999);
        executors.lease_ms[1] = executors.lease_ms[1].max(least.as_millis() as u64 + 1);
    }
}

/// How long the repaired executors may need for all submitted jobs in the worst case, in milliseconds.
fn work_ms(plan: &Plan) -> u64 {
    let operations = plan.clients.iter().flat_map(|client| &client.operations);
    let slot_ms = operations.map(|planned| match &planned.operation {
        Operation::Submit { job } | Operation::SubmitAhead { job, .. } if !job.service => {
            let attempts = job.max_failures.max(limits::RETRY_FAILURES.1);
            u64::from(job.tasks * job.slots * attempts) * job.run_ms[1]
        }
        _ => 0,
    });

    let executors = plan.core.as_ref().map_or(plan.executors.clocks.len(), |core| core.executors.len());
    slot_ms.sum::<u64>() / (executors as u64 * u64::from(plan.executors.slots))
}
