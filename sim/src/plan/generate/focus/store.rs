//! A vector store whose processes are killed and frozen, while its masters fail over.

use super::{Stage, stage::READY_MS};
use crate::plan::{Action, ActionKind, FaultKind, Operation, StorePart};

/// Longer than a lease with its grace.
const LONG_MS: u64 = 1_600;

pub(super) fn vector_store(stage: &mut Stage) {
    // In turn the writers, the query nodes, and all processes have short lives.
    let (writer_ms, node_ms, proxy_ms) =
        stage.in_turn(&[(2_000, 20_000, 20_000), (20_000, 2_500, 20_000), (4_000, 4_000, 3_000)]);
    let parts = [
        (StorePart::Keeper, 1, None),
        (StorePart::Reader, 2, None),
        (StorePart::Proxy, 2, Some(proxy_ms)),
        (StorePart::Writer, stage.range(2, 3) as usize, Some(writer_ms)),
        (StorePart::QueryNode, 3, Some(node_ms)),
    ];

    for (part, count, life_ms) in parts {
        for client in stage.clients(count) {
            lives(stage, client as u8, part, life_ms);
            if part != StorePart::Keeper {
                freezes(stage, client as u8, life_ms.unwrap_or(3_000));
            }
        }
    }

    stage.some_failovers();
    for at_ms in stage.times(2_000, 6_000) {
        stage.ask(0, at_ms, Operation::TransferLeader { to: None });
    }
    if stage.percent(30) {
        let master = stage.master();
        stage.throughout(FaultKind::WallStep { master, by_ms: -2_000 });
    }
    if stage.percent(50) {
        stage.plan.disk.sync_max_us = 20_000;
    }
}

/// The masters do their work in small, slow steps, and an auditor looks in between.
pub(super) fn audited(stage: &mut Stage) {
    stage.piece_items = Some(1);
    stage.plan.disk.sync_max_us = 20_000;

    for (part, count) in [
        (StorePart::Keeper, 1),
        (StorePart::Reader, 1),
        (StorePart::Auditor, 1),
        (StorePart::Proxy, 1),
        (StorePart::BlockingProxy, 1),
        (StorePart::Writer, 1),
        (StorePart::DrowsyWriter, 2),
        (StorePart::QueryNode, 3),
    ] {
        for client in stage.clients(count) {
            lives(stage, client as u8, part, None);
        }
    }
}

/// Runs a process on a client again and again, each time for about so long. Without a time, it runs throughout.
fn lives(stage: &mut Stage, client: u8, part: StorePart, life_ms: Option<u64>) {
    let end_ms = stage.plan.duration_ms;
    let mut at_ms = READY_MS - stage.range(0, 300);

    while at_ms < end_ms {
        let for_ms =
            life_ms.map_or(end_ms, |life_ms| stage.range(life_ms / 2, 2 * life_ms)).min(end_ms - at_ms);
        let kind = ActionKind::Store { client, part, luck: stage.luck() };
        stage.actions.push(Action { at_ms, for_ms, kind });
        at_ms += for_ms + stage.range(1, LONG_MS);
    }
}

fn freezes(stage: &mut Stage, client: u8, life_ms: u64) {
    for at_ms in stage.times(2 * life_ms, 5 * life_ms) {
        let for_ms = stage.pick(&[300, 900, LONG_MS]);
        stage.fault(at_ms, for_ms, FaultKind::ClientStall { client });
    }
}
