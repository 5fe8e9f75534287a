//! Jobs without options, which are submitted once and never changed.

use super::keys::page_limit;
use crate::plan::{
    FaultKind, JobPlan, Look, Operation, SeldomPlan,
    generate::{Draft, draft::get},
};
use quorate_core::limits;

/// A batch job whose tasks take one slot each.
pub(crate) fn batch(id: impl Into<String>, tasks: u32, run_ms: [u64; 2]) -> JobPlan {
    JobPlan { id: id.into(), tasks, slots: 1, run_ms, stop_timeout_ms: 1_000, ..JobPlan::default() }
}

/// A service whose tasks never end by themselves.
pub(crate) fn service(id: &str, tasks: u32) -> Operation {
    Operation::Submit { job: JobPlan { service: true, ..batch(id, tasks, [600_000; 2]) } }
}

/// What the jobs of one seed may be like. Each is a percentage of its jobs.
struct Traits {
    services: u64,
    failing: u64,
    stubborn: u64,
    unusual: u64,
    forgotten_soon: u64,
}

/// Jobs succeed, fail, wait, and are canceled, read, deleted and forgotten.
pub(crate) fn submitted_jobs(draft: &mut Draft) {
    let [services, failing, stubborn, unusual, forgotten_soon] = [(); 5].map(|()| draft.pick(&[0, 30, 70]));
    let traits = Traits { services: services / 2, failing, stubborn, unusual, forgotten_soon };
    let clients = draft.clients(draft.range(1, 3));

    let mut ids = vec!["none".to_owned()];
    for (number, at_ms) in (0..30).zip(draft.paced(500)) {
        // Some ids are taken already, and the cluster generates some.
        let id = match draft.range(0, 9) {
            0 => String::new(),
            1 => format!("job-{}", draft.range(0, number)),
            _ => format!("job-{number}"),
        };
        draft.ask(draft.pick(&clients), at_ms, Operation::Submit { job: job(draft, id.clone(), &traits) });
        ids.extend((!id.is_empty()).then_some(id));

        for _ in 0..draft.range(0, 2) {
            let recent = &ids[ids.len().saturating_sub(draft.pick(&[1, 3, 30]))..];
            let id = recent[draft.range(0, recent.len() as u64 - 1) as usize].clone();
            let later_ms = draft.range(0, draft.pick(&[200, 2_000]));
            draft.ask(draft.pick(&clients), at_ms + later_ms, follow_up(draft, id));
        }
    }
}

fn job(draft: &Draft, id: String, traits: &Traits) -> JobPlan {
    let tasks = if draft.percent(96) { draft.range(1, 4) as u32 } else { 20 };
    let mut job = batch(id, tasks, [draft.pick(&[10, 10, 400]), draft.pick(&[400, 400, 2_000, 4_000])]);
    job.service = draft.percent(traits.services);
    job.max_failures = draft.pick(&[0, 1, 2, 3, 3, 5, 12]);
    job.stop_timeout_ms = draft.range(100, 2_000);

    if draft.percent(20) {
        job.slots = draft.range(1, draft.plan.executors.slots.into()) as u32;
    }
    if draft.percent(traits.failing) {
        job.fail_ppm = draft.pick(&[100_000, 300_000, 700_000]);
    } else if job.service {
        job.run_ms = [20_000, 200_000];
    }
    if draft.percent(traits.stubborn) {
        job.stubborn_ppm = draft.pick(&[300_000, 1_000_000]);
    }
    if draft.percent(traits.unusual) {
        job.seldom = SeldomPlan {
            backoff_max_ms: draft.pick(&[0, 100, 150, 200]),
            reset_after_ms: draft.pick(&[0, 150, 800]),
            unstartable_ppm: draft.pick(&[0, 0, 100_000, 400_000]),
            signal_ppm: draft.pick(&[0, 300_000, 1_000_000]),
            message_bytes: draft.pick(&[0, 0, 30, 3_000]),
            keep_ms: 0,
        };
    }
    if draft.percent(traits.forgotten_soon) {
        job.seldom.keep_ms = draft.pick(&[1, 500, 2_000]);
    }
    job
}

fn follow_up(draft: &Draft, id: String) -> Operation {
    let limit = page_limit(draft);
    let look = |at| Operation::Look { at };

    match draft.range(0, 11) {
        0 if draft.percent(20) => Operation::RemoveExecutor { which: draft.executor() },
        0..4 => Operation::Cancel { id, timeout_ms: draft.pick(&[1, 100, 300, 600, 4_000]) },
        4 | 5 => Operation::DeleteJob { id },
        6 => Operation::GetJob { id },
        7 => Operation::ListJobs {},
        8 => look(Look::Tasks { id, from: draft.range(0, 3) as u32, limit }),
        9 => look(Look::Jobs { state: draft.range(0, 5) as i32, kind: draft.range(0, 2) as i32, limit }),
        10 => look(Look::Executors { limit }),
        _ => look(Look::Executor { which: draft.range(0, 4) as u8 }),
    }
}

/// A job is canceled by force, deleted and replaced, while its old processes are still ending. It may fill all executors,
/// or come again so often that they get calls and desired sets for several of its lives at once.
pub(crate) fn resubmitted_jobs(draft: &mut Draft) {
    let is_rapid = draft.percent(35);
    if is_rapid {
        draft.plan.executors.slots += 2;
    }
    let has_late_orders = draft.percent(if is_rapid { 80 } else { 20 });
    let ends_slowly = !is_rapid && draft.percent(70);
    for executor in draft.executors() {
        if has_late_orders {
            draft.throughout(FaultKind::LateOrders { executor, ppm: 700_000, most_ms: 600 });
        }
        if ends_slowly {
            draft.throughout(FaultKind::SlowDrain { executor, by_ms: 500 });
        }
    }

    let client = draft.client();
    let slots = draft.plan.executors.slots;
    let mut id = "again";
    for at_ms in if is_rapid { draft.times(60, 150) } else { draft.times(300, 1_500) } {
        draft.ask(client, at_ms, Operation::Cancel { id: id.into(), timeout_ms: 1 });
        draft.ask(client, at_ms + 30, Operation::DeleteJob { id: id.into() });

        id = if is_rapid { id } else { draft.pick(&["again", "again", "another"]) };
        let job = JobPlan {
            service: draft.percent(20),
            stubborn_ppm: if is_rapid { 0 } else { 1_000_000 },
            ..batch(id, if is_rapid { 4 } else { draft.pick(&[1, slots, 2 * slots]) }, [2_000, 4_000])
        };
        draft.ask(client, at_ms + 30, Operation::Submit { job });
    }
}

/// More tasks at once than the limit of concurrent calls, on executors with enough slots.
pub(crate) fn wide_job(draft: &mut Draft) {
    let tasks = (limits::CALLS_INFLIGHT as u64 + draft.range(20, 120)) as u32;
    draft.plan.executors.slots = 2 * tasks / u32::from(draft.executors().end) + 1;

    let client = draft.client();
    let job = batch("wide", tasks, [5, draft.range(50, 800)]);
    draft.ask(client, draft.sometime(), Operation::Submit { job });
}

/// Jobs with the ids that the cluster is about to generate itself.
pub(crate) fn guessed_ids(draft: &mut Draft) {
    let client = draft.client();

    for at_ms in draft.paced(2_000) {
        let entries = draft.range(2, 3);
        // So the client knows the end of the log.
        draft.ask(client, at_ms, get("k1"));
        draft.ask(client, at_ms, Operation::SubmitAhead { entries, job: batch("", 1, [5, 300]) });
        for _ in 1..entries {
            draft.ask(client, at_ms, Operation::Submit { job: batch("", 1, [5, 300]) });
        }
    }
}
