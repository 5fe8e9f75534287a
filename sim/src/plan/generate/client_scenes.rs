//! Scenes of what clients ask for: timestamps, room for rows, and changes whose answers they never hear.

use super::{
    percent, pick,
    staging::{client, planned, sometime},
};
use crate::plan::{Fault, FaultKind, Operation, Plan};
use quorate_core::{limits, random::Rng};

/// Steps of proxies and writers in one plan.
const STEPS: u32 = 10_000;

/// Several clients allocate timestamps, in bursts.
pub(super) fn timestamps(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    for _ in 0..draws.range(1, 12) {
        let at_ms = sometime(draws, plan);
        for _ in 0..draws.range(1, 6) {
            let count = *pick(draws, &[1, 1, 7, 1_000, limits::TIMESTAMPS]);
            client(draws, plan).operations.push(planned(at_ms, Operation::AllocateTimestamps { count }));
        }
    }
    Vec::new()
}

/// Proxies write rows of a collection, and writers read them.
pub(super) fn rows(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let name = || "rows".to_owned();
    let mut at_ms = draws.range(1_000, 3_000);
    client(draws, plan).operations.push(planned(at_ms, Operation::CreateCollection { name: name() }));
    let pause = draws.range(10, 400);
    for _ in 0..STEPS {
        if at_ms >= plan.duration_ms {
            break;
        }
        at_ms += draws.range(1, pause);
        let operations = &mut client(draws, plan).operations;
        let collection = name();
        match draws.range(0, 11) {
            0 => operations.push(planned(at_ms, Operation::ListSegments {})),
            10 => {
                let (name, all) = (format!("p{}", draws.range(1, 2)), draws.range(0, 9));
                operations.push(planned(
                    at_ms,
                    match all {
                        0 => Operation::SealSegments { collection },
                        1..4 => Operation::DropPartition { collection, name },
                        _ => Operation::CreatePartition { collection, name },
                    },
                ));
            }
            11 => operations.push(planned(at_ms, Operation::AllocateIds { count: draws.range(1, 9) as u32 })),
            1..5 => operations.push(planned(at_ms, Operation::ReportRows {})),
            _ => {
                // A segment has room for 65.
                let rows = *pick(draws, &[1, 7, 20, 30, 30, 64, 65, 66, 200]);
                operations.push(planned(at_ms, Operation::AssignRows { rows }));
                let late = *pick(draws, &[0, 0, 0, 1_000, 1_900, 3_000]);
                operations.push(planned(at_ms + late, Operation::AllocateTimestamps { count: 1 }));
            }
        }
    }
    if percent(draws, 30) {
        let at_ms = sometime(draws, plan);
        let operations = &mut client(draws, plan).operations;
        operations.push(planned(at_ms, Operation::DropCollection { name: name() }));
        operations.push(planned(at_ms + 1, Operation::CreateCollection { name: name() }));
    }
    Vec::new()
}

/// A client does not hear the answers to its changes, and then reaches nobody until its session has expired.
pub(super) fn unanswered(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let at_ms = sometime(draws, plan);
    let which = draws.range(0, plan.clients.len() as u64 - 1) as u8;
    let client = &mut plan.clients[usize::from(which)];
    client.session_ttl_ms = limits::SESSION_TTL_MS.0;
    // It waits until it hears that the session has expired, and not only until one try has taken too long.
    client.timeout_ms = client.timeout_ms.max(3_000);
    client.give_up_ms = client.give_up_ms.max(15_000);
    // The first change opens the session.
    for later in [0, 300, 320] {
        let key = format!("k{}", draws.range(1, 2));
        client.operations.push(planned((at_ms + later).saturating_sub(300), Operation::Put { key }));
    }
    let (before, for_ms) = (draws.range(20, 400), draws.range(4_000, 7_000));
    let cut = |deaf| FaultKind::CutClientOneWay { client: which, deaf };
    vec![
        Fault { at_ms, for_ms: before + for_ms, kind: cut(true) },
        Fault { at_ms: at_ms + before, for_ms, kind: cut(false) },
    ]
}
