//! An election on the cluster's keys, whose members are paused, killed and deposed.

use crate::plan::{ElectionStep as Step, FaultKind, Operation, generate::Draft};

const PAUSE: Step = Step::Pause { ms: 0, stops_clock: false };
const TROUBLES: [Step; 7] =
    [PAUSE, Step::Crash, Step::Resign, Step::Resign, Step::Stop, Step::Prefer, Step::Delete];

pub(crate) fn election(draft: &mut Draft) {
    // A single member has no watch that would warn it.
    let members = draft.pick(&[1, 2, 2, 3, 3, 5]);
    let troubles = draft.subset(&TROUBLES, 30);
    let one_in = if troubles.contains(&PAUSE) { draft.pick(&[25, 40]) } else { draft.pick(&[6, 6, 15]) };

    for _ in 0..members {
        let client = draft.own_client();
        for at_ms in draft.times(10, 80).into_iter().take(300) {
            let step = match if draft.range(1, one_in) == 1 { draft.pick(&troubles) } else { Step::Work } {
                PAUSE => Step::Pause { ms: draft.range(200, 4_500), stops_clock: draft.percent(50) },
                other => other,
            };
            draft.ask(client, at_ms, Operation::Elect { step, luck: draft.luck() });
        }

        for _ in 0..draft.pick(&[0, 0, 1, 2]) {
            draft.fault(draft.sometime(), draft.range(300, 4_500), FaultKind::ClientStall { client });
        }
    }
}
