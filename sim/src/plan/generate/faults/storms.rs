//! Random faults. A storm uses only a few kinds, because many kinds together can hide an error that few of them reveal.

use super::kinds::{self, Kind};
use crate::plan::{FaultKind, generate::Draft};
use quorate_core::point::FaultPoint;

/// The usual pause between faults, and their longest duration, in milliseconds. In a storm of a hundred short faults,
/// whatever each of them leaks adds up until a window, a queue or a table is full.
const INTENSITIES: [(u64, u64); 7] =
    [(250, 350), (250, 1_500), (400, 6_000), (1_200, 1_500), (1_200, 6_000), (3_000, 6_000), (6_000, 6_000)];
/// A fault that is aimed at a moment begins at most so long after it, in milliseconds.
const AIM_MS: [u64; 3] = [3, 30, 300];
/// A fault that lasts beyond the end begins at most so long before it, in milliseconds.
const STANDING_MS: u64 = 1_500;

pub(crate) fn processes(draft: &mut Draft) {
    storm(draft, kinds::PROCESSES);
}

pub(crate) fn disks(draft: &mut Draft) {
    storm(draft, kinds::DISKS);
}

pub(crate) fn partitions(draft: &mut Draft) {
    storm(draft, kinds::PARTITIONS);
}

pub(crate) fn messages(draft: &mut Draft) {
    storm(draft, kinds::MESSAGES);
}

pub(crate) fn clocks(draft: &mut Draft) {
    storm(draft, kinds::CLOCKS);
}

pub(crate) fn executor_links(draft: &mut Draft) {
    storm(draft, kinds::EXECUTOR_LINKS);
}

pub(crate) fn agents(draft: &mut Draft) {
    storm(draft, kinds::AGENTS);
}

pub(crate) fn clients(draft: &mut Draft) {
    storm(draft, kinds::CLIENTS);
}

pub(crate) fn everything(draft: &mut Draft) {
    storm(draft, &kinds::ALL.concat());
}

/// Directories are damaged. Their masters may also be wiped, break permanently, or be stopped at the end.
pub(crate) fn damage(draft: &mut Draft) {
    storm(draft, kinds::DAMAGE);

    for master in draft.damageable.masters.clone() {
        let for_ms = draft.range(10, 3_000);
        match draft.range(0, 5) {
            0 | 3 => draft.fault(draft.sometime(), for_ms, FaultKind::Wipe { master }),
            1 => draft.fault(draft.sometime(), for_ms, FaultKind::SyncError { master, restart: false }),
            2 => draft.plan.left_out.push(master),
            _ => {}
        }
    }
}

fn storm(draft: &mut Draft, kinds: &[Kind]) {
    let kinds = draft.subset(kinds, draft.pick(&[10, 30, 60]));
    let (gap_ms, longest_ms) = draft.pick(&INTENSITIES);
    let mut times = draft.times(1, 2 * gap_ms);
    if draft.percent(40) {
        aim(draft, &mut times);
    }

    for at_ms in times {
        let for_ms = draft.range(5, draft.pick(&[longest_ms.min(600), longest_ms]));
        strike(draft, at_ms, for_ms, draft.pick(&kinds)(draft));
    }

    // These are active when the cluster must settle, and stay so on the machines that are not repaired.
    for _ in 0..draft.pick(&[0, 0, 1, 2, 4]) {
        let at_ms = draft.before_end(draft.range(1, STANDING_MS));
        strike(draft, at_ms, 2 * STANDING_MS, draft.pick(&kinds)(draft));
    }
}

/// Moves the times to just after the requests of one client, or to just after other faults begin or end. The cluster is
/// then in the middle of something.
fn aim(draft: &Draft, times: &mut [u64]) {
    let plan = &draft.plan;
    let requests = plan.clients.iter().map(|client| client.operations.iter().map(|it| it.at_ms).collect());
    let actions = draft.actions.iter().map(|action| action.at_ms).collect();
    let faults = plan.faults.iter().flat_map(|fault| [fault.at_ms, fault.at_ms + fault.for_ms]).collect();

    let mut lists: Vec<Vec<u64>> = requests.chain([actions, faults]).collect();
    lists.retain(|moments| moments.len() > 2);
    let Some(moments) = lists.get(draft.luck() as usize % lists.len().max(1)) else { return };

    let most_ms = draft.pick(&AIM_MS);
    times.fill_with(|| draft.pick(moments) + draft.range(0, most_ms));
}

/// Adds a fault with the duration and the other faults that it needs to have an effect.
fn strike(draft: &mut Draft, at_ms: u64, for_ms: u64, kind: FaultKind) {
    let for_ms = match &kind {
        FaultKind::CrashAll {} | FaultKind::PowerLossAll {} | FaultKind::ResetPeers { .. } => for_ms.min(600),
        FaultKind::RestartLoop { times, up_ms, .. } => 2 * u64::from(*times) * up_ms,
        FaultKind::SwizzleClog { order, step_ms, .. } => 2 * step_ms * order.len() as u64 + for_ms.min(600),
        FaultKind::LastWord { .. } | FaultKind::Zombie { .. } => draft.lost_after_ms() + 500 + for_ms,
        _ => for_ms,
    };

    let revealing = match kind {
        FaultKind::LyingSync { master } => Some(FaultKind::PowerLoss { master }),
        FaultKind::Rot { master, .. } | FaultKind::Misdirect { master } => {
            Some(if draft.percent(60) { FaultKind::Scrub { master } } else { FaultKind::Crash { master } })
        }
        _ => None,
    };
    if let Some(revealing) = revealing.filter(|_| draft.percent(70)) {
        draft.fault(at_ms + draft.range(1, for_ms), draft.range(5, 600), revealing);
    }
    draft.fault(at_ms, for_ms, kind);
}

/// Some fault points fire, either on all masters all the time, or on some of them for a while.
pub(crate) fn points(draft: &mut Draft) {
    // The workload that has an application draws its point.
    let is_general = |point: &&FaultPoint| **point != FaultPoint::ApplicationTimersLate;
    let permitted =
        Vec::from_iter(FaultPoint::ALL.iter().filter(|point| point.is_permitted()).filter(is_general));

    for point in draft.subset(&permitted, draft.pick(&[5, 15, 40])) {
        let one_in = draft.pick(&[2, 3, 10, 40, 200]);
        let is_always = draft.percent(50);

        for master in draft.masters() {
            let kind = FaultKind::Point { master, point: point.key().to_owned(), one_in };
            if is_always {
                draft.throughout(kind);
            } else if draft.percent(60) {
                draft.fault(draft.range(0, draft.plan.duration_ms), draft.sometime(), kind);
            }
        }
    }
}
