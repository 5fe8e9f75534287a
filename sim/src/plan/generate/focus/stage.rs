//! A focused plan in the making, and what its scenes are written with.

use super::super::{
    Limits, PART_FOCUS, Shape, keep_faults_possible, leader_changes::USUAL, percent, pick, scenes, settings,
    staging::planned, states::more_clients, usable_slots, work_ms,
};
use crate::plan::{
    Action, ActionKind, ClientPlan, DiskPlan, Fault, FaultKind, NetworkPlan, Operation, Plan, RareRequest,
    RunPlan, Settings, validate::TIME_MOST_MS,
};
use core::ops::Range;
use quorate_core::{level::SHIPPED_LEVEL, random::Rng};

/// By then a cluster has a leader, its feature level and its executors.
pub(super) const READY_MS: u64 = 1_000;

/// The most rounds of one scene, however long its plan is.
const ROUNDS_MOST: usize = 2_000;

pub(super) struct Stage {
    pub(super) draws: Rng,
    pub(super) plan: Plan,
    pub(super) actions: Vec<Action>,
    /// The most items in a piece of work, if a scene does not leave that to the seed.
    pub(super) piece_items: Option<usize>,
    /// Whether all executors know `quorate.v2`, whatever the seed says.
    pub(super) has_new_executors: bool,
    /// Whether the masters keep their values in files, whatever the seed says.
    pub(super) has_value_files: bool,
    /// Whether each disk does one sync at a time.
    pub(super) serial_syncs: bool,
    /// How many earlier seeds have had this subject.
    turn: u64,
}

impl Stage {
    /// A cluster of the shipped program on which nothing is slow, with one client that does nothing.
    pub(super) fn new(seed: u64, limits: &Limits, masters: &[usize], turn: u64) -> Self {
        let mut draws = Rng::new(seed, PART_FOCUS);
        let shape = Shape {
            masters: *pick(&mut draws, masters),
            executors: 2,
            slots: draws.range(2, 4) as u32,
            duration_ms: draws.range(limits.duration_min_ms, limits.duration_max_ms),
        };

        let network = NetworkPlan {
            latency_min_us: 100,
            latency_max_us: *pick(&mut draws, &[500, 2_000]),
            tail_ppm: 0,
            loss_ppm: 0,
            ..settings::network(seed, true)
        };
        let disk = DiskPlan { sync_min_us: 50, sync_max_us: *pick(&mut draws, &[400, 3_000]), load_us: 0 };
        let (mut plan, _) = shape.cluster(seed, network, disk, true);

        plan.masters.timing_ms = USUAL;
        plan.masters.flow.clear();
        plan.masters.programs = vec![SHIPPED_LEVEL; shape.masters];
        plan.masters.snapshot_entries = plan.masters.snapshot_entries.max(20);
        plan.clients = vec![ClientPlan {
            session_ttl_ms: 0,
            timeout_ms: 300,
            give_up_ms: 8_000,
            hoards: false,
            operations: Vec::new(),
        }];

        let mut stage = Self {
            draws,
            plan,
            actions: Vec::new(),
            piece_items: None,
            has_new_executors: false,
            has_value_files: false,
            serial_syncs: false,
            turn,
        };
        stage.executors(2, 4_000);
        stage
    }

    /// Gives the plan so many executors, with leases of this length. All but the last work at the end.
    pub(super) fn executors(&mut self, count: usize, lease_ms: u64) {
        let executors = &mut self.plan.executors;
        while executors.clocks.len() < count {
            executors.clocks.push(settings::clock(&mut self.draws, executors.drift_ppm));
        }

        executors.lease_ms = [lease_ms, 0, 50, 100];
        executors.heartbeat_ms = lease_ms / self.draws.range(4, 6);
        settings::least_grace(executors);

        if let Some(core) = &mut self.plan.core {
            core.executors = (0..count as u8 - 1).collect();
        }
    }

    /// The one of several variants whose turn it is.
    pub(super) fn in_turn<T: Copy>(&self, variants: &[T]) -> T {
        variants[(self.turn % variants.len() as u64) as usize]
    }

    pub(super) fn range(&mut self, least: u64, most: u64) -> u64 {
        self.draws.range(least, most)
    }

    pub(super) fn percent(&mut self, cases: u64) -> bool {
        percent(&mut self.draws, cases)
    }

    pub(super) fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        *pick(&mut self.draws, from)
    }

    pub(super) fn luck(&mut self) -> u32 {
        self.draws.any() as u32
    }

    pub(super) fn masters(&self) -> Range<u8> {
        0..self.plan.masters.clocks.len() as u8
    }

    pub(super) fn master(&mut self) -> u8 {
        self.range(0, u64::from(self.masters().end) - 1) as u8
    }

    /// Any master but this one.
    pub(super) fn other_master(&mut self, than: u8) -> u8 {
        let count = self.masters().end;
        (than + self.range(1, u64::from(count) - 1) as u8) % count
    }

    pub(super) fn executor(&mut self) -> u8 {
        self.range(0, self.plan.executors.clocks.len() as u64 - 1) as u8
    }

    /// Adds clients, and returns their numbers.
    pub(super) fn clients(&mut self, count: usize) -> Range<usize> {
        let first = more_clients(&mut self.plan, count);
        first..first + count
    }

    /// Times from the moment when the cluster is ready to the end of the faults, with gaps between these bounds.
    pub(super) fn times(&mut self, least_ms: u64, most_ms: u64) -> Vec<u64> {
        let mut times = Vec::new();
        let mut at_ms = READY_MS + self.range(0, least_ms);

        while at_ms < self.plan.duration_ms && times.len() < ROUNDS_MOST {
            times.push(at_ms);
            at_ms += self.range(least_ms, most_ms);
        }
        times
    }

    pub(super) fn ask(&mut self, client: usize, at_ms: u64, operation: Operation) {
        self.plan.clients[client].operations.push(planned(at_ms, operation));
    }

    /// Makes a client send a rare request.
    pub(super) fn ask_rare(&mut self, client: usize, at_ms: u64, request: RareRequest) {
        let kind = ActionKind::Rare { client: client as u8, request, luck: self.luck() };
        self.actions.push(Action { at_ms, for_ms: 0, kind });
    }

    /// Adds a client that makes rare requests of these kinds, about once in `gap_ms`.
    pub(super) fn rare_requests(&mut self, kinds: &[RareRequest], gap_ms: u64) {
        let client = self.clients(1).start;
        for at_ms in self.times(1, 2 * gap_ms) {
            let request = self.pick(kinds);
            self.ask_rare(client, at_ms, request);
        }
    }

    pub(super) fn fault(&mut self, at_ms: u64, for_ms: u64, kind: FaultKind) {
        self.plan.faults.push(Fault { at_ms, for_ms, kind });
    }

    /// Adds a fault that lasts until shortly before the end.
    pub(super) fn throughout(&mut self, kind: FaultKind) {
        self.fault(0, self.plan.duration_ms.saturating_sub(10).max(1), kind);
    }

    /// Adds a scene of the mixed plans.
    pub(super) fn play(&mut self, scene: fn(&mut Rng, &mut Plan) -> Vec<Fault>) {
        let faults = scene(&mut self.draws, &mut self.plan);
        self.plan.faults.extend(faults);
    }

    /// Like [`play`](Self::play), for a scene that puts its faults into the plan by itself.
    pub(super) fn put(&mut self, scene: fn(&mut Rng, &mut Plan)) {
        scene(&mut self.draws, &mut self.plan);
    }

    /// Clients put a few keys all the time, about once in `gap_ms` each.
    pub(super) fn steady_writes(&mut self, writers: usize, gap_ms: u64) {
        for client in self.clients(writers) {
            for at_ms in self.times(1, 2 * gap_ms) {
                let key = format!("steady-{}", self.range(0, 7));
                let operation = if self.percent(80) {
                    Operation::Put { key }
                } else {
                    Operation::Get { key, stale: false }
                };
                self.ask(client, at_ms, operation);
            }
        }
    }

    /// Now and then another master leads, which must go on with what the last one has begun.
    pub(super) fn some_failovers(&mut self) {
        for at_ms in self.times(3_000, 9_000) {
            let master = self.master();
            let for_ms = self.range(50, 700);

            match self.pick(&[Failover::Transfer, Failover::Crash, Failover::Cut]) {
                Failover::Transfer => self.ask(0, at_ms, Operation::TransferLeader { to: None }),
                Failover::Crash => self.fault(at_ms, for_ms, FaultKind::Crash { master }),
                Failover::Cut => {
                    self.fault(at_ms, for_ms, FaultKind::IsolateLeader { one_way: false, deaf: false });
                }
            }
        }
    }

    pub(super) fn finish(self) -> RunPlan {
        let Self { mut plan, actions, piece_items, has_new_executors, has_value_files, serial_syncs, .. } =
            self;

        for client in &mut plan.clients {
            for planned in &mut client.operations {
                planned.at_ms = planned.at_ms.min(TIME_MOST_MS);
            }
            client.operations.sort_by_key(|planned| planned.at_ms);
        }

        keep_faults_possible(&mut plan);
        scenes::send_history_in_time(&mut plan);
        plan.settle_ms = (plan.settle_ms + work_ms(&plan.clients) / usable_slots(&plan)).min(TIME_MOST_MS);

        let plan = RunPlan { base: plan, settings: None, actions };
        let drawn = plan.settings();
        let new_executors =
            if has_new_executors { plan.base.executors.clocks.len() as u8 } else { drawn.new_executors };
        let settings = Settings {
            new_executors,
            value_files: has_value_files || drawn.value_files,
            piece_items: piece_items.unwrap_or(drawn.piece_items),
            serial_syncs,
            ..drawn
        };
        RunPlan { settings: Some(settings), ..plan }
    }
}

#[derive(Clone, Copy)]
enum Failover {
    Transfer,
    Crash,
    Cut,
}
