//! A data migration: workers that crash, stand still and leave, and operators who change everything meanwhile.

use crate::plan::{
    ActionKind, FaultKind, MigrationStep as Step, Operation, RareRequest as Rare, generate::Draft, operator,
};

const CHANGES: [Step; 7] =
    [Step::Transfer, Step::Control, Step::Remove, Step::Task, Step::Configure, Step::Source, Step::Relay];

pub(crate) fn migration(draft: &mut Draft) {
    // The fastest operator stops and starts tasks before their workers hear of it.
    let is_restless = draft.percent(25);
    let mix = if is_restless {
        vec![Step::Task, Step::Control]
    } else {
        draft.subset(&CHANGES, draft.pick(&[20, 50, 100]))
    };
    // With few sources, some workers are idle, and take over as soon as the masters allow it.
    let only_source = draft.percent(50).then(|| draft.luck());
    let client = draft.client();
    for (number, at_ms) in
        (0..400).zip(draft.paced(if is_restless { 20 } else { draft.pick(&[20, 60, 100, 300]) }))
    {
        let is_basic = number < 8 || number % 4 == 0;
        let step = draft.pick(if is_basic { &[Step::Source, Step::Task, Step::Task] } else { &mix });
        let luck = only_source.filter(|_| step == Step::Source).unwrap_or_else(|| draft.luck());
        let is_stop = is_restless && step == Step::Control && luck.is_multiple_of(2);
        let luck = if is_stop { operator::stopping(luck) } else { luck };
        draft.ask(client, at_ms, Operation::Migrate { step, luck });
    }

    let stall_gap_ms = draft.pick(&[1_500, 3_000, 8_000, 30_000]);
    for worker in 0..draft.range(2, 5) as u8 {
        // The fifth process has the name of the first.
        let work = Step::Work { name: worker % 4, ttl_ms: draft.pick(&[1_000, 1_000, 2_000]) };
        let ends_in = draft.pick(&[10, 30, 500, 500]);
        let client = draft.own_client();

        for at_ms in draft.times(30, 200).into_iter().take(250) {
            let step =
                if draft.range(1, ends_in) == 1 { draft.pick(&[Step::Crash, Step::Leave]) } else { work };
            draft.ask(client, at_ms, Operation::Migrate { step, luck: draft.luck() });
        }
        for at_ms in draft.times(stall_gap_ms, 2 * stall_gap_ms) {
            let for_ms = draft.pick(&[1_800, draft.range(300, 4_500)]);
            draft.fault(at_ms, for_ms, FaultKind::ClientStall { client });
        }
    }

    if draft.percent(50) {
        draft.rare_requests(&[Rare::Source, Rare::ReadSources, Rare::ReadSources], 300);
    }
    if draft.percent(50) {
        skips(draft);
    }
}

/// A database rejects lines, and two operators race to skip each of them.
fn skips(draft: &mut Draft) {
    let [client, rival] = [draft.client(), draft.client()];

    for (round, at_ms) in (0..50).zip(draft.times(100, 500)) {
        let luck = draft.luck();
        if round < 3 || draft.percent(20) {
            draft.act(at_ms, 0, ActionKind::DatabaseTask { client, luck });
            continue;
        }

        // Both see the same pause, and order something else.
        draft.act(at_ms, 0, ActionKind::Skip { client, luck });
        draft.act(at_ms + draft.pick(&[0, 0, 5, 60]), 0, ActionKind::Skip { client: rival, luck: luck ^ 1 });
    }
}
