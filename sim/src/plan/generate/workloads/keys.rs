//! Keys, sessions, and requests at their limits.

use crate::plan::{
    ActionKind, Expectation, FaultKind, InvalidRequest, Look, Operation, RareRequest,
    generate::{
        Draft,
        draft::{get, put},
    },
};
use quorate_core::limits;

type Request = fn(&Draft, String) -> Operation;

const ON_KEYS: [(usize, Request); 7] = [
    (6, |_, key| put(key)),
    (6, |draft, key| Operation::Get { key, stale: draft.percent(10) }),
    (2, |_, key| Operation::Delete { key }),
    (1, |draft, _| Operation::List { stale: draft.percent(20) }),
    (1, |draft, _| if draft.percent(80) { Operation::KeepSession {} } else { Operation::CloseSession {} }),
    (4, |draft, key| {
        let expect = draft.pick(&[Expectation::Absent, Expectation::LastValue, Expectation::LastRevision]);
        Operation::CompareAndSet { key, expect }
    }),
    (1, |draft, _| {
        let prefix = draft.pick(&["", "k", "k1"]).into();
        Operation::Look { at: Look::Keys { prefix, limit: page_limit(draft) } }
    }),
];

/// Requests that would show if they were carried out twice.
const NUMBERS: [(usize, Request); 2] =
    [(4, |_, _| Operation::AllocateTimestamps { count: 1 }), (1, |_, _| Operation::AllocateIds { count: 3 })];

pub(super) fn page_limit(draft: &Draft) -> u32 {
    draft.pick(&[0, 1, 1, 2, 3, limits::PAGE_ITEMS as u32])
}

fn use_keys(draft: &mut Draft, client: u8, mix: &[Request], keys: u64, gap_ms: u64) {
    for at_ms in draft.paced(gap_ms) {
        for _ in 0..if draft.percent(2) { draft.range(5, 20) } else { 1 } {
            // An empty key must be refused.
            let key = if draft.percent(1) { String::new() } else { format!("k{}", draft.range(1, keys)) };
            draft.ask(client, at_ms, draft.pick(mix)(draft, key));
        }
    }
}

pub(crate) fn keys(draft: &mut Draft) {
    let mix = draft.mix(&ON_KEYS);
    let keys = draft.range(1, 5);
    let count = if draft.percent(10) { draft.range(4, 10) } else { draft.range(1, 4) };
    let gap_ms = draft.pick(&[30, 80, 200]) * count;

    for client in draft.clients(count) {
        use_keys(draft, client, &mix, keys, gap_ms);
    }
}

/// Clients with short sessions make changes that must not be repeated. One of them loses its answers, and then reaches
/// nobody until its session has expired.
pub(crate) fn sessions(draft: &mut Draft) {
    let mix = [draft.mix(&ON_KEYS[..6]), draft.mix(&NUMBERS)].concat();
    let clients = draft.clients(4);
    for &client in &clients {
        draft.client_plan(client).session_ttl_ms = draft.pick(&[1_000, 1_500, 3_600_000]);
        draft.client_plan(client).hoards = draft.percent(25);
        use_keys(draft, client, &mix, 3, 100);
    }

    let client = draft.pick(&clients);
    let plan = draft.client_plan(client);
    plan.session_ttl_ms = limits::SESSION_TTL_MS.0;
    // It waits until it hears that the session has expired, and not only until one try has taken too long.
    (plan.timeout_ms, plan.give_up_ms) = (3_000, 15_000);

    let at_ms = draft.sometime();
    let deaf_ms = draft.range(20, 400);
    let for_ms = draft.range(4_000, 7_000);
    for put_ms in [at_ms - 300, at_ms, at_ms + 20] {
        draft.ask(client, put_ms, put("k1"));
    }
    draft.fault(at_ms, deaf_ms + for_ms, FaultKind::CutClientOneWay { client, deaf: true });
    draft.fault(at_ms + deaf_ms, for_ms, FaultKind::CutClientOneWay { client, deaf: false });
}

/// Requests that must be refused, requests just within the limits, and short pages, also of Quorate's own records.
pub(crate) fn edge_cases(draft: &mut Draft) {
    let client = draft.client();
    draft.keep_asking(client, 700, |draft| Operation::Invalid { which: draft.pick(&InvalidRequest::ALL) });

    let key = "e".repeat(limits::KEY_BYTES);
    let page = Operation::ListPage { prefix: "e".into(), limit: limits::PAGE_ITEMS as u32 };
    let at_ms = draft.sometime();
    for operation in [put(&key), get(&key), page, Operation::Delete { key: key.clone() }, get(&key)] {
        draft.ask(client, at_ms, operation);
    }

    for at_ms in draft.paced(3_000) {
        let prefix = draft.pick(&["", "k", "k1", "/_frame/", "/_frame/jobs/"]);
        let limit = draft.range(1, 2) as u32;
        for _ in 0..draft.range(2, 8) {
            draft.ask(client, at_ms, Operation::ListPage { prefix: prefix.into(), limit });
        }
        draft.ask(client, at_ms, get(format!("/_frame/jobs/job-{}", draft.range(0, 12))));
    }
    draft.rare_requests(&[RareRequest::ReadMaster, RareRequest::StaleAlarm], 700);
}

/// A few large values at about the same time, or so many of the largest size that appends must wait.
pub(crate) fn large_values(draft: &mut Draft) {
    let at_ms = draft.sometime();
    let is_crowd = draft.percent(35);
    if is_crowd {
        // All writes arrive before the first is acknowledged.
        draft.set_syncs(8_000, 12_000);
    }

    for client in draft.clients(if is_crowd { 14 } else { draft.range(3, 10) }) {
        let key = format!("large-{}", draft.range(1, 3));
        let (later_ms, kib) = if is_crowd {
            (0, limits::VALUE_BYTES as u64 >> 10)
        } else {
            (draft.range(0, 300), draft.range(50, 600))
        };

        // The first change of a client also opens its session.
        draft.ask(client, at_ms - 800, put(&key));
        draft.ask(client, at_ms + later_ms, Operation::PutLarge { key, kib });
    }
}

/// More changes in a row than a session remembers, and no snapshot, so that a restarted master applies all of them again.
pub(crate) fn flood(draft: &mut Draft) {
    let count = draft.range(1, 3);
    let at_ms = draft.range(1_000, 3_000);
    for client in draft.clients(count) {
        draft.client_plan(client).hoards = draft.percent(60);
        draft.client_plan(client).session_ttl_ms = 3_600_000;
        for number in 0..(1_400 / count).max(limits::SESSION_REPLIES as u64) + 10 {
            draft.ask(client, at_ms, put(format!("flood-{client}-{}", number % 4)));
        }
    }

    draft.plan.masters.snapshot_entries = 20_000;
    let crash_ms = draft.range(draft.plan.duration_ms / 2, draft.plan.duration_ms);
    draft.fault(crash_ms, draft.range(100, 2_000), FaultKind::Crash { master: draft.master() });
}

/// Clients compare the values of many keys at the same moments, so that several entries in a row must read value files.
pub(crate) fn cold_values(draft: &mut Draft) {
    draft.setting_changes.push(|settings| settings.value_files = true);
    draft.plan.masters.snapshot_entries = 20;

    let clients = draft.clients(3);
    for at_ms in draft.paced(110) {
        for &client in &clients {
            let key = format!("cold-{}", draft.range(0, 15));
            let compare = Operation::CompareAndSet { key: key.clone(), expect: Expectation::LastValue };
            draft.ask(client, at_ms, if draft.percent(40) { put(key) } else { compare });
        }
    }
}

/// The same, while the leader's reads of those files hang.
pub(crate) fn hanging_reads(draft: &mut Draft) {
    cold_values(draft);
    draft.spare_all_directories();

    for at_ms in draft.times(2_200, 3_000) {
        draft.act(at_ms, 2_000, ActionKind::HangReads);
    }
}

/// The same, while reads hang, or are so slow that they end after compactions, new leaders and snapshots.
pub(crate) fn slow_reads(draft: &mut Draft) {
    if draft.percent(25) {
        return hanging_reads(draft);
    }
    cold_values(draft);
    draft.spare_all_directories();

    draft.rare_requests(&[RareRequest::Defragment], 500);
    for at_ms in draft.times(300, 1_500) {
        let most_ms = draft.pick(&[10, 100, 1_000]);
        draft.act(at_ms, 1_000, ActionKind::SlowReads { master: draft.master(), most_ms });
    }
}
