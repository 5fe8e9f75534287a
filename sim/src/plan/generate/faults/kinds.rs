//! The kinds of single faults, in families.

use crate::plan::{
    FaultKind::{self, *},
    MessageKind as Message, Way,
    generate::Draft,
};

/// Draws the machines and the parameters of a fault.
pub(super) type Kind = fn(&Draft) -> FaultKind;

pub(super) const PROCESSES: &[Kind] = &[
    |draft| Crash { master: draft.master() },
    |draft| PowerLoss { master: draft.master() },
    |_| PowerLossAll {},
    |_| CrashAll {},
    |draft| RestartLoop {
        master: draft.master(),
        times: draft.range(2, 8) as u32,
        up_ms: draft.range(5, 800),
    },
    |draft| Pause { master: draft.master() },
    |draft| Suspend { master: draft.master() },
    |draft| ResetPeers { master: draft.master() },
    |draft| SlowProcessor { master: draft.master(), step_us: draft.pick(&[50, 500, 5_000, 20_000]) },
];

/// A directory survives these.
pub(super) const DISKS: &[Kind] = &[
    |draft| SyncError { master: draft.master(), restart: true },
    |draft| {
        let stall_ms = draft.plan.masters.timing_ms[3];
        SlowDisk {
            master: draft.master(),
            sync_ms: if draft.percent(70) { draft.range(20, 1_500) } else { stall_ms },
        }
    },
    |draft| StallDisk { master: draft.master() },
    |draft| FullDisk { master: draft.master() },
    |draft| ReadError { master: draft.master() },
    |draft| Scrub { master: draft.master() },
];

/// These hit only a master whose directory the cluster can spare. Without such a master, they find nothing to scrub.
pub(super) const DAMAGE: &[Kind] = &[
    |draft| damage(draft, |master| Rot { master, snapshot: draft.percent(40) }),
    |draft| damage(draft, |master| Misdirect { master }),
    |draft| damage(draft, |master| Restore { master }),
    |draft| damage(draft, |master| LyingSync { master }),
];

pub(super) const PARTITIONS: &[Kind] = &[
    |draft| Cut { side: minority(draft) },
    |draft| CutOneWay { side: minority(draft) },
    |_| Ring {},
    |_| RingMajorities {},
    |draft| Bridge { master: draft.master() },
    |draft| Isolate { master: draft.master(), way: draft.pick(&[Way::Both, Way::Out, Way::In]) },
    |draft| {
        let way = draft.range(0, 3);
        IsolateLeader { one_way: way == 1, deaf: way == 2 }
    },
    |draft| Flap { side: minority(draft), period_ms: period(draft) },
];

pub(super) const MESSAGES: &[Kind] = &[
    |draft| Clog { from: some_masters(draft), to: some_masters(draft) },
    |draft| {
        let order = some_masters(draft);
        let back =
            draft.shuffled(draft.masters()).into_iter().filter(|master| order.contains(master)).collect();
        SwizzleClog { order, back, step_ms: draft.range(10, 500) }
    },
    |draft| SlowLink { from: draft.master(), to: draft.master(), by_ms: draft.pick(&[5, 50, 300, 2_000]) },
    |draft| Filter { from: some_masters(draft), to: Vec::new(), what: message(draft) },
    |draft| LateKind {
        from: some_masters(draft),
        what: message(draft),
        ppm: draft.range(100_000, 1_000_000),
        most_ms: draft.pick(&[50, 500, 3_000]),
    },
    |draft| Delay { ppm: draft.range(1_000, 300_000), most_ms: draft.range(10, 1_000) },
    |draft| Loss { ppm: draft.range(10_000, 400_000) },
    |draft| Duplicate { ppm: draft.range(10_000, 500_000), most_ms: draft.range(1, 3_000) },
    |draft| Reorder { ppm: draft.range(10_000, 500_000), most_ms: draft.range(1, 300) },
];

pub(super) const CLOCKS: &[Kind] = &[
    |draft| WallStep { master: draft.master(), by_ms: draft.either_way(10_000_000) },
    |draft| WallResync { master: draft.master(), by_ms: draft.either_way(2_000), period_ms: period(draft) },
    |draft| MasterDrift { master: draft.master(), ppb: draft.drift() },
    |draft| ExecutorDrift { executor: draft.executor(), ppb: draft.drift() },
    |draft| ExecutorWallStep { executor: draft.executor(), by_ms: draft.either_way(10_000_000) },
];

pub(super) const EXECUTOR_LINKS: &[Kind] = &[
    |draft| CutExecutor { executor: draft.executor() },
    |draft| CutExecutorOneWay { executor: draft.executor(), deaf: draft.percent(60) },
    |draft| CutExecutorFrom { executor: draft.executor(), masters: some_masters(draft) },
    |draft| FlapExecutor { executor: draft.executor(), period_ms: period(draft) },
    |draft| HeartbeatLoss { executor: draft.executor(), ppm: draft.pick(&[200_000, 700_000, 1_000_000]) },
    |draft| RepeatReports { executor: draft.executor(), ppm: chance(draft), most_ms: report_delay(draft) },
    |draft| LateReports { executor: draft.executor(), ppm: chance(draft), most_ms: report_delay(draft) },
    |draft| {
        let most_ms = draft.pick(&[30, 300, 1_000, draft.lost_after_ms()]);
        LateOrders { executor: draft.executor(), ppm: chance(draft), most_ms }
    },
    |draft| LastWord { executor: draft.executor() },
];

pub(super) const AGENTS: &[Kind] = &[
    |draft| Zombie { executor: draft.executor(), machine: draft.percent(50) },
    |draft| AgentCrash { executor: draft.executor() },
    |draft| AgentShutdown { executor: draft.executor() },
    |draft| AgentPause { executor: draft.executor() },
    |draft| MachineFreeze { executor: draft.executor() },
    |draft| AgentFlap { executor: draft.executor(), period_ms: period(draft) },
    |draft| SlowDrain { executor: draft.executor(), by_ms: draft.range(100, 5_000) },
    |draft| Unable { executor: draft.executor() },
];

pub(super) const CLIENTS: &[Kind] = &[
    |draft| CutClients { master: draft.master() },
    |draft| CutClientOneWay { client: client(draft), deaf: draft.percent(65) },
    |draft| LateAnswers { client: client(draft), by_ms: draft.pick(&[100, 400, 1_000, 7_000]) },
    |draft| DoubleRequests { client: client(draft), ppm: chance(draft) },
    |draft| Disconnect { client: client(draft), period_ms: draft.pick(&[20, period(draft)]) },
    |draft| ClientStall { client: client(draft) },
];

pub(super) const ALL: [&[Kind]; 9] =
    [PROCESSES, DISKS, DAMAGE, PARTITIONS, MESSAGES, CLOCKS, EXECUTOR_LINKS, AGENTS, CLIENTS];

fn damage(draft: &Draft, kind: impl Fn(u8) -> FaultKind) -> FaultKind {
    draft.damageable_master().map_or(Scrub { master: 0 }, kind)
}

fn some_masters(draft: &Draft) -> Vec<u8> {
    draft.shuffled(draft.masters())[..=draft.master().into()].to_vec()
}

/// A minority of the masters, or the only one.
fn minority(draft: &Draft) -> Vec<u8> {
    let most = (draft.masters().len() as u64 - 1) / 2;
    draft.shuffled(draft.masters())[..draft.range(1, most.max(1)) as usize].to_vec()
}

fn client(draft: &Draft) -> u8 {
    draft.range(0, draft.plan.clients.len() as u64 - 1) as u8
}

fn message(draft: &Draft) -> Message {
    use Message::*;
    draft.pick(&[
        Append,
        AppendReply,
        Vote,
        VoteReply,
        Heartbeat,
        HeartbeatAnswer,
        Snapshot,
        SnapshotReply,
        Forward,
        Hello,
    ])
}

fn period(draft: &Draft) -> u64 {
    draft.range(20, 900)
}

fn chance(draft: &Draft) -> u64 {
    draft.range(100_000, 1_000_000)
}

fn report_delay(draft: &Draft) -> u64 {
    draft.range(1, 2 * draft.lost_after_ms()).min(60_000)
}
