//! Keys, leases and locks through etcd's API.

use crate::plan::{
    EtcdStep as Step, FaultKind, Operation, RareRequest as Rare,
    generate::{
        Draft,
        draft::{READY_MS, put},
    },
};

const STEPS: [(usize, Step); 12] = [
    (25, Step::Transact),
    (18, Step::Read),
    (10, Step::KeepAlive),
    (8, Step::Update),
    (8, Step::WriteFenced),
    (7, Step::Lock),
    (7, Step::Compact),
    (3, Step::Grant),
    (3, Step::TimeToLive),
    (2, Step::Revoke),
    (1, Step::AddMany),
    (1, Step::Retain),
];

pub(crate) fn etcd(draft: &mut Draft) {
    let mut mix = draft.mix(&STEPS);
    // Large values make a run slow.
    mix.extend(draft.percent(25).then_some(Step::AddLarge));

    for client in draft.clients(draft.range(2, 3)) {
        let mut silent_until_ms = 0;
        for at_ms in draft.paced(100).into_iter().take(120) {
            if at_ms < silent_until_ms {
                continue;
            }
            draft.ask(client, at_ms, Operation::Etcd { step: draft.pick(&mix), luck: draft.luck() });

            // Some pauses are about as long as a lease.
            if draft.percent(2) {
                silent_until_ms = at_ms + draft.range(1_500, 3_000);
            }
        }
    }
}

/// An operator limits the keys for moments, and changes how much of their history the leaders keep.
pub(crate) fn key_limits(draft: &mut Draft) {
    /// The last limit is lifted so long before the end, when every client must be able to write.
    const MARGIN_MS: u64 = 4_000;

    draft.steady_writes(1, 200);
    if draft.percent(40) {
        return draft.rare_requests(&[Rare::FreeKeys], 2_000);
    }

    let operator = draft.client();
    draft.ask(operator, READY_MS - 200, put("kept"));
    for at_ms in draft.times(500, 1_500) {
        if at_ms < draft.before_end(MARGIN_MS) {
            draft.ask_rare(operator, at_ms, Rare::LimitKeys);
            draft.ask_rare(operator, at_ms + 300, Rare::FreeKeys);
        }
        draft.ask_rare(operator, at_ms + 400, Rare::KeyCall);
    }
}

/// Batches of puts, which the network repeats while former leaders forward them.
pub(crate) fn put_batches(draft: &mut Draft) {
    draft.throughout(FaultKind::Duplicate { ppm: 200_000, most_ms: 50 });

    for client in draft.clients(3) {
        draft.keep_asking(client, 350, |draft| {
            let step = draft.pick(&[Step::AddMany, Step::AddMany, Step::Grant]);
            // With such luck the puts travel as a batch, and half of the batches have two leases.
            Operation::Etcd { step, luck: draft.luck() / 4 * 4 }
        });
    }
    for at_ms in draft.times(500, 1_500) {
        draft.transfer(at_ms, None);
    }
}
