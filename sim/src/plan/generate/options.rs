//! Features that only change settings and hardware, often to an extreme.

use super::{Draft, draft::OPERATOR};
use crate::plan::{ActionKind, FlowPlan, LogPlan, Operation};
use quorate_core::limits;

pub(super) fn distant_network(draft: &mut Draft) {
    let least_us = if draft.percent(80) { draft.range(20, 500) } else { 10_000 };
    draft.plan.network.latency_min_us = least_us;
    draft.plan.network.latency_max_us = least_us + draft.pick(&[0, 5_000, 5_000, 20_000, 60_000]);
}

pub(super) fn lossy_network(draft: &mut Draft) {
    let (has_tail, has_loss) = draft.pick(&[(1, 0), (0, 1), (1, 1)]);
    draft.plan.network.tail_ppm = has_tail * draft.range(1, 20_000);
    draft.plan.network.tail_us = draft.range(1, 150_000);
    draft.plan.network.loss_ppm = has_loss * draft.range(1, 30_000);
}

pub(super) fn disorderly_network(draft: &mut Draft) {
    let (duplicates, reorders) = draft.pick(&[(1, 0), (0, 1), (1, 1)]);
    draft.plan.network.duplicate_ppm = duplicates * draft.range(1, 50_000);
    draft.plan.network.reorder_ppm = reorders * draft.range(1, 100_000);
}

/// Calls to executors arrive late, possibly when another master leads.
pub(super) fn late_calls(draft: &mut Draft) {
    draft.plan.network.call_ppm = draft.pick(&[100_000, 400_000, 700_000, 1_000_000]);
    draft.plan.network.call_late_ms = draft.pick(&[200, 1_500, 1_500, 6_000]);
}

pub(super) fn sync_times(draft: &mut Draft) {
    let (least_us, most_us) = draft.pick(&[
        (1, 5),
        (50, 15_000),
        (50, 20_000),
        (2_000, 40_000),
        (2_000, 40_000),
        (20_000, 200_000),
    ]);
    draft.set_syncs(least_us, most_us);
}

pub(super) fn timeouts(draft: &mut Draft) {
    draft.plan.masters.timing_ms = draft.pick(&[
        [5, 15, 20, 30, 500],
        [10, 30, 40, 1_000, 300],
        [250, 750, 2_000, 250, 10_000],
        [40, 150, 3_000, 100, 1_000],
        [20, 100, 160, 200, 2_000],
        [20, 100, 160, 200, 2_000],
        [100, 300, 1_000, 1_000, 3_000],
        [100, 300, 1_000, 1_000, 3_000],
        [50, 150, 200, 100, 1_000],
        [50, 150, 200, 100, 1_000],
    ]);
}

pub(super) fn fleet_size(draft: &mut Draft) {
    draft.plan.executors.clocks.clear();
    draft.add_executors(draft.pick(&[1, 2, 4, 5, 6, 10]));
    draft.plan.executors.slots = draft.pick(&[1, 1, 2, 3, 8]);

    let mut repaired = draft.shuffled(draft.executors());
    repaired.truncate(draft.range(1, repaired.len() as u64) as usize);
    draft.repaired().executors = repaired;
}

pub(super) fn leases(draft: &mut Draft) {
    let (ttl, check, kill) = match draft.range(0, 4) {
        0 => (draft.range(8_000, 20_000), draft.range(200, 1_000), draft.range(500, 3_000)),
        _ => (draft.range(800, 4_000), draft.range(20, 200), draft.range(50, 500)),
    };
    draft.plan.executors.lease_ms = [ttl, draft.pick(&[0, draft.range(0, 1_500)]), check, kill];
    draft.plan.executors.heartbeat_ms = ttl / draft.range(4, 12);
}

pub(super) fn short_leases(draft: &mut Draft) {
    draft.plan.executors.lease_ms = [0, 0, draft.range(5, 50), draft.range(5, 100)];
    draft.set_lease(draft.range(250, 900));
}

/// Some machines were made from one image, which contains a data directory.
pub(super) fn cloned_machines(draft: &mut Draft) {
    draft.add_executors(3);
    draft.give_identities();
    draft.setting_changes.push(|settings| settings.cloned_executors = 3);
    if draft.percent(50) {
        draft.setting_changes.push(|settings| settings.image_has_volume = true);
    }
}

pub(super) fn client_settings(draft: &mut Draft) {
    draft.new_client.session_ttl_ms = draft.pick(&[0, 1_000, 1_500, 5_000, 3_600_000]);
    draft.new_client.timeout_ms = draft.pick(&[150, 1_000, 6_000]);
    draft.new_client.give_up_ms = draft.pick(&[1_000, 8_000]);
    *draft.client_plan(OPERATOR) = draft.new_client.clone();
}

pub(super) fn frequent_snapshots(draft: &mut Draft) {
    draft.snapshot_every(draft.pick(&[1, 3, 5, 5, 20]));
}

/// The size of the log is limited too, and snapshots are sent slowly, but fast enough for the cluster to settle.
pub(super) fn log_limits(draft: &mut Draft) {
    let usual = LogPlan::default();
    draft.plan.masters.log = LogPlan {
        snapshot_bytes: draft.pick(&[1, 3_000, 30_000, 200_000, usual.snapshot_bytes, usual.snapshot_bytes]),
        trailing_bytes: draft.pick(&[0, 500, 5_000, 50_000, usual.trailing_bytes, usual.trailing_bytes]),
        held_bytes: draft.pick(&[0, 2_000, 20_000, 200_000, limits::HELD_BYTES]),
        snapshot_rate: draft.pick(&[0, 100_000, 100_000, 400_000, 2_000_000, limits::SNAPSHOT_RATE]),
    };
}

/// All or some masters take their inputs in batches, as the real driver does.
pub(super) fn input_batches(draft: &mut Draft) {
    /// In microseconds; 1 = only inputs that arrive at the same time.
    const MOST_US: [u64; 8] = [1, 100, 500, 1_000, 2_000, 0, 0, 0];

    let common = draft.percent(60).then(|| draft.pick(&MOST_US[..5]));
    draft.plan.masters.batch_us = draft.masters().map(|_| common.unwrap_or(draft.pick(&MOST_US))).collect();
}

pub(super) const fn read_lease(draft: &mut Draft) {
    draft.read_under_lease();
}

pub(super) fn small_pieces(draft: &mut Draft) {
    draft.setting_changes.push(|settings| settings.piece_items = 1);
}

/// The sessions of agents expire before these stop waiting for an answer.
pub(super) fn short_sessions(draft: &mut Draft) {
    // The change after the opening of the session must arrive in time if there are no faults.
    let least_ms = limits::SESSION_TTL_MS.0.max(10 * draft.round_ms());
    draft.plan.executors.session_ms = draft.range(least_ms, 2 * least_ms);
}

/// Send windows that a few lost messages fill, on all masters or on some.
pub(super) fn small_windows(draft: &mut Draft) {
    let common = draft.percent(60).then(|| window(draft));
    let of_one =
        |_| common.unwrap_or_else(|| draft.pick(&[window(draft), window(draft), FlowPlan::default()]));
    draft.plan.masters.flow = draft.masters().map(of_one).collect();
}

/// It is still large enough for a follower to catch up while the cluster settles, and so larger on a slow network.
fn window(draft: &Draft) -> FlowPlan {
    /// The entries and the bytes of a snapshot that a follower may lack, and the time in which it must catch up.
    const BEHIND: (u64, u64) = (3_000, 2 << 20);
    const CAUGHT_UP_MS: u64 = 20_000;
    /// The size of a usual entry, in bytes.
    const ENTRY: u64 = 300;
    /// The vector store never stops writing. The cluster settles only if it can commit more than this.
    const STORE_ENTRIES_PER_SECOND: u64 = 50;

    let has_store = draft.actions.iter().any(|it| matches!(it.kind, ActionKind::Store { .. }));
    let store_entries = if has_store { STORE_ENTRIES_PER_SECOND * draft.round_ms() / 1_000 } else { 0 };
    let entries = (BEHIND.0 * draft.round_ms()).div_ceil(CAUGHT_UP_MS);
    let chunk =
        (BEHIND.1 * draft.round_ms()).div_ceil(CAUGHT_UP_MS).max(limits::SNAPSHOT_CHUNK_BYTES_MIN as u64);
    let percent = draft.pick(&[35, 100]);
    let limit = |least: u64, most: u64, some: &[u64]| {
        if draft.percent(percent) { draft.pick(some).max(least).min(most) } else { most }
    };

    let most = FlowPlan::default();
    FlowPlan {
        uncommitted_bytes: limit(
            store_entries * ENTRY,
            most.uncommitted_bytes,
            &[1, 300, 300, 2_000, 20_000],
        ),
        append_bytes: limit(entries * ENTRY, most.append_bytes, &[1, 500, 10_000]),
        append_entries: limit(entries, most.append_entries, &[1, 2, 7, 100]),
        inflight_messages: limit(1, most.inflight_messages, &[1, 2, 2, 5]),
        inflight_bytes: limit(entries * ENTRY, most.inflight_bytes, &[1, 400, 5_000]),
        snapshot_chunk_bytes: limit(chunk, most.snapshot_chunk_bytes, &[0, 0, 1_000, 5_000, 60_000]),
    }
}

/// Removes the leadership transfers and the later faults of all other features, because deadlines count only in calm periods.
pub(super) fn long_calm(draft: &mut Draft) {
    let calm_ms = draft.range(0, draft.plan.duration_ms / 2);
    draft.plan.faults.retain(|fault| fault.at_ms + fault.for_ms < calm_ms);
    for client in &mut draft.plan.clients {
        client.operations.retain(|it| !matches!(it.operation, Operation::TransferLeader { .. }));
    }
}
