//! The users of timestamps and segments, from single requests to a whole vector store.

use crate::plan::{
    ActionKind, FaultKind, Operation, RareRequest as Rare, Step, StorePart,
    generate::{Draft, draft::READY_MS},
};
use quorate_core::limits;

/// The values of the API.
const PROXY: u8 = 1;
const WRITER: u8 = 2;
const QUERY_NODE: u8 = 3;

const COLLECTION: &str = "rows";
const STAMP: Operation = Operation::AllocateTimestamps { count: 1 };
/// Longer than the lease of a store's process with its grace period.
const LONG_MS: u64 = 1_600;

/// Clients allocate timestamps, perhaps from leaders whose wall clocks are far behind.
pub(crate) fn timestamps(draft: &mut Draft) {
    for client in draft.clients(draft.range(1, 3)) {
        draft.keep_asking(client, 400, |draft| Operation::AllocateTimestamps {
            count: draft.pick(&[1, 1, 1, 7, 1_000, limits::TIMESTAMPS]),
        });
    }
    if draft.percent(40) {
        for master in draft.masters() {
            draft.throughout(FaultKind::WallStep { master, by_ms: draft.pick(&[0, -5_000, -60_000]) });
        }
    }
}

/// Proxies that are not registered write rows of a collection, and writers read them.
pub(crate) fn rows(draft: &mut Draft) {
    let clients = draft.clients(draft.range(2, 3));
    draft.ask(clients[0], READY_MS, Operation::CreateCollection { name: COLLECTION.into() });
    if draft.percent(25) {
        return last_moment_rows(draft, clients[0], clients[1]);
    }

    for at_ms in draft.paced(draft.pick(&[30, 100, 200])) {
        let client = draft.pick(&clients);
        let collection = COLLECTION.to_owned();
        let name = format!("p{}", draft.range(1, 2));

        let operation = match draft.range(0, 119) {
            0 => Operation::SealSegments { collection },
            1..4 => Operation::DropPartition { collection, name },
            4..10 => Operation::CreatePartition { collection, name },
            10..20 => Operation::ListSegments {},
            20..30 => Operation::AllocateIds { count: draft.range(1, 9) as u32 },
            30..70 => Operation::ReportRows {},
            _ => {
                draft.ask(client, at_ms + 1 + draft.pick(&[0, 0, 0, 1_000, 1_900, 3_000]), STAMP);
                // A segment has room for 65.
                Operation::AssignRows { rows: draft.pick(&[1, 7, 20, 30, 30, 64, 65, 66, 200]) }
            }
        };
        draft.ask(client, at_ms, operation);
    }

    if draft.percent(30) {
        let at_ms = draft.sometime();
        draft.ask(clients[0], at_ms, Operation::DropCollection { name: COLLECTION.into() });
        draft.ask(clients[0], at_ms, Operation::CreateCollection { name: COLLECTION.into() });
    }
}

/// A proxy uses its reservation just before that expires, when the writer has read all earlier rows. By then the segment
/// is sealed, or somebody has asked for more room than is left.
fn last_moment_rows(draft: &mut Draft, writer: u8, proxy: u8) {
    for at_ms in draft.times(2_200, 3_000) {
        if draft.percent(50) {
            draft.ask(proxy, at_ms, Operation::AssignRows { rows: 10 });
            draft.ask(writer, at_ms + 100, Operation::SealSegments { collection: COLLECTION.into() });
        } else {
            draft.ask(proxy, at_ms, Operation::AssignRows { rows: 40 });
            draft.ask(writer, at_ms + 1_500, Operation::AssignRows { rows: 40 });
            draft.ask(writer, at_ms + 1_500, STAMP);
        }

        draft.ask(writer, at_ms + 1_400, STAMP);
        draft.ask(writer, at_ms + 1_400, Operation::ReportRows {});
        draft.ask(proxy, at_ms + 1_800, STAMP);
    }
}

/// Proxies, writers and query nodes register, tick, stand still, crash and come back.
pub(crate) fn participants(draft: &mut Draft) {
    for role in
        [PROXY, WRITER, PROXY, QUERY_NODE, WRITER, WRITER].into_iter().take(draft.range(3, 6) as usize)
    {
        let client = draft.own_client();
        let ttl_ms = draft.pick(&[1_000, 1_000, 2_000, 3_000]);
        let late_percent = draft.pick(&[0, 6, 30, 60]);

        let mut at_ms = draft.range(800, 2_000);
        for _ in 0..200 {
            for step in between_ticks(draft, role).into_iter().chain([Step::Tick { role, ttl_ms }]) {
                draft.ask(client, at_ms, Operation::Participate { step });
            }
            // A late tick is on its way through the log just when the leader gives up waiting for it.
            let late_ms = ttl_ms * 5 / 4 + draft.pick(&[draft.range(0, 3), draft.range(0, 30)]);
            at_ms += if draft.percent(late_percent) { late_ms } else { draft.range(100, 500) };
        }
        if draft.percent(30) {
            draft.fault(draft.sometime(), draft.range(300, 2 * ttl_ms), FaultKind::ClientStall { client });
        }
    }

    if draft.percent(40) {
        // A shared client would take the room that it gets here for that of a proxy.
        let client = draft.own_client();
        for at_ms in draft.paced(100) {
            draft.ask_rare(client, at_ms, draft.pick(&[Rare::Catalog, Rare::ReadCatalog, Rare::ReadCatalog]));
        }
    }
    // More definitions than a feed keeps for a slow reader.
    if draft.percent(30) {
        draft.setting_changes.push(|settings| settings.piece_items = 1);
        let author = draft.own_client();
        for at_ms in draft.times(30, 200) {
            for step in [Step::Tick { role: PROXY, ttl_ms: 3_000 }, Step::Define(draft.luck() as u8)] {
                draft.ask(author, at_ms, Operation::Participate { step });
            }
        }
    }
}

fn between_ticks(draft: &Draft, role: u8) -> Vec<Step> {
    let any = draft.luck() as u8;
    let mut steps = match (role, draft.range(0, 9)) {
        // A segment has room for 65 rows. Some wait for several ticks before they are written.
        (PROXY, 0..4) => vec![Step::Assign(draft.pick(&[1, 20, 30, 65, 140])), Step::Stamp],
        (PROXY, 4..8) => vec![Step::Write, Step::Write],
        (PROXY, _) => vec![Step::Define(any)],
        (WRITER, 0..7) => vec![Step::Read],
        (QUERY_NODE, 0..3) => vec![Step::Measure(draft.pick(&[10, 75, 76]))],
        (QUERY_NODE, 3..7) => vec![Step::Configure(any)],
        _ => vec![Step::Follow(any)],
    };

    steps.extend(match draft.range(0, 59) {
        0 => Some(Step::Crash),
        1 => Some(Step::Leave),
        2 => Some(Step::Evict(any)),
        3 => Some(Step::Tenant(draft.percent(50))),
        4 | 5 => Some(Step::WrongTick { ahead: draft.percent(50) }),
        _ => None,
    });
    steps
}

/// A vector store whose processes are killed and frozen.
pub(crate) fn vector_store(draft: &mut Draft) {
    let (writer_ms, node_ms, proxy_ms) =
        draft.pick(&[(2_000, 20_000, 20_000), (20_000, 2_500, 20_000), (4_000, 4_000, 3_000)]);

    for (part, count, life_ms) in [
        (StorePart::Keeper, 1, None),
        (StorePart::Reader, 2, None),
        (StorePart::Proxy, 2, Some(proxy_ms)),
        (StorePart::Writer, draft.range(2, 3), Some(writer_ms)),
        (StorePart::QueryNode, 3, Some(node_ms)),
    ] {
        for _ in 0..count {
            let client = run_process(draft, part, life_ms);
            let gap_ms = 2 * life_ms.unwrap_or(3_000);

            for at_ms in draft.times(gap_ms, 5 * gap_ms / 2).into_iter().filter(|_| part != StorePart::Keeper)
            {
                draft.fault(at_ms, draft.pick(&[300, 900, LONG_MS]), FaultKind::ClientStall { client });
            }
        }
    }

    if draft.percent(30) {
        draft.throughout(FaultKind::WallStep { master: draft.master(), by_ms: -2_000 });
    }
}

/// A vector store whose masters work in small, slow steps, while an auditor looks in between.
pub(crate) fn audited_store(draft: &mut Draft) {
    use StorePart::{Auditor, BlockingProxy, DrowsyWriter, Keeper, Proxy, QueryNode, Reader, Writer};

    draft.setting_changes.push(|settings| settings.piece_items = 1);
    draft.set_syncs(50, 20_000);
    for part in [Keeper, Reader, Auditor, Proxy, BlockingProxy, Writer, DrowsyWriter, DrowsyWriter] {
        run_process(draft, part, None);
    }
    for _ in 0..3 {
        run_process(draft, QueryNode, None);
    }
}

/// A vector store on the client library, whose processes leave, and are killed, frozen and cut off.
pub(crate) fn library_store(draft: &mut Draft) {
    use StorePart::{Keeper, Proxy, QueryNode, Reader, Writer};
    let life_ms = draft.pick(&[3_000, 8_000, 20_000]);

    for part in [Keeper, Reader, Proxy, Proxy, Writer, Writer, QueryNode, QueryNode, QueryNode, QueryNode] {
        let life_ms = (part != Keeper && part != Reader).then_some(life_ms);
        let client = repeat(draft, life_ms, |client, luck| ActionKind::LibraryStore { client, part, luck });

        if life_ms.is_some() && draft.percent(50) {
            let cut = FaultKind::CutClientOneWay { client, deaf: draft.percent(50) };
            let fault = if draft.percent(50) { cut } else { FaultKind::ClientStall { client } };
            draft.fault(draft.sometime(), draft.range(300, 4_000), fault);
        }
    }
}

/// Runs a process on a new client again and again, each time for about so long. Without a time, it runs throughout.
fn run_process(draft: &mut Draft, part: StorePart, life_ms: Option<u64>) -> u8 {
    repeat(draft, life_ms, |client, luck| ActionKind::Store { client, part, luck })
}

/// The same for any action that is made of a client and its luck.
fn repeat(draft: &mut Draft, life_ms: Option<u64>, action: impl Fn(u8, u32) -> ActionKind) -> u8 {
    let client = draft.own_client();
    let end_ms = draft.plan.duration_ms;

    // A process must give up on a slow master in time to renew its lease of one second at another.
    let plan = draft.client_plan(client);
    plan.timeout_ms = plan.timeout_ms.min(300);

    let mut at_ms = READY_MS - draft.range(0, 300);
    while at_ms < end_ms {
        let for_ms = life_ms.map_or(end_ms, |ms| draft.range(ms / 2, 2 * ms)).min(end_ms - at_ms);
        draft.act(at_ms, for_ms, action(client, draft.luck()));
        at_ms += for_ms + draft.range(1, LONG_MS);
    }
    client
}
