//! Clients of an application, and its rolling upgrade.

use crate::plan::{ActionKind, FaultKind, generate::Draft};
use quorate_core::point::FaultPoint;

/// Each client takes turns at its own pace, and some pause for longer than a lease lasts.
pub(crate) fn application(draft: &mut Draft) {
    for _ in 0..draft.range(2, 5) {
        let client = draft.own_client();
        let pause_from = draft.sometime();
        let pause = pause_from..pause_from + draft.pick(&[0, 0, 1_500, 6_000]);

        for at_ms in
            draft.paced(draft.pick(&[100, 200, 400])).into_iter().filter(|at_ms| !pause.contains(at_ms))
        {
            draft.act(at_ms, 0, ActionKind::UseApplication { client, luck: draft.luck() });
        }
    }

    // Otherwise, a command hardly ever comes between a timer's due time and its delivery.
    if draft.percent(50) {
        let (point, one_in) = (FaultPoint::ApplicationTimersLate.key(), draft.pick(&[1, 1, 3]));
        for master in draft.masters() {
            draft.throughout(FaultKind::Point { master, point: point.to_owned(), one_in });
        }
    }
}

/// The masters start with the previous version, and restart with the new one, each at its own time.
pub(crate) fn upgrade(draft: &mut Draft) {
    for master in draft.masters() {
        let at_ms = draft.sometime().min(draft.sometime());
        draft.act(at_ms, 0, ActionKind::UpgradeApplication { master });
        draft.fault(at_ms, draft.range(20, 500), FaultKind::Crash { master });
    }
}
