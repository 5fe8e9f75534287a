//! Jobs with options, which users apply and change. Each user keeps to a few kinds of steps, and waits long enough for
//! them to take their course.

use crate::{
    common::fixtures::{ENGINES, SECRET_KEY, SERVICES},
    plan::{
        ActionKind, FaultKind, JobEdit as Edit,
        JobStep::{
            self as Step, Batch, Cancel, Competing, Control, Delete, Engine, Limited, Listening, Operate,
            Policy, Project, Roomy, Schedule, Service, Steady, System, Type,
        },
        Operation, RareRequest as Rare,
        generate::{
            Draft,
            draft::{OPERATOR, READY_MS, put},
        },
    },
};
use quorate_core::limits::CLOCK_CORRECTION_MS;

/// The steps that apply a job.
const APPLYING: [Step; 8] = [Service, Listening, System, Batch, Limited, Schedule, Engine, Competing];

/// Executors with labels and resources, and the projects, the type and the secret that jobs name.
pub(super) fn prepare(draft: &mut Draft, executors: u8) {
    draft.take_breaks(50);
    draft.add_executors(executors);
    draft.plan.executors.slots = draft.plan.executors.slots.max(3);
    if core::mem::replace(&mut draft.plan.executors.offers, true) {
        return;
    }

    // The fifth executor has an old program that knows no options.
    draft.add_executors(draft.pick(&[0, 0, 0, 0, 0, 5]));
    let projects = draft.pick(&[Roomy, Roomy, Project]);
    for (step, team) in [(projects, 0), (projects, 1), (Type, 0)] {
        draft.ask(OPERATOR, READY_MS - 200, Operation::Declare { step, luck: draft.luck() << 1 | team });
    }
    draft.ask(OPERATOR, READY_MS - 200, put(SECRET_KEY));
}

/// A user takes steps of these kinds, about once in `gap_ms`. Some apply the last job again, with another environment.
pub(super) fn steps(draft: &mut Draft, mix: &[Step], gap_ms: u64) {
    let client = draft.client();
    let mut step = mix[0];
    let mut luck = draft.luck();
    let unusual_percent = draft.pick(&[0, 30, 30, 70]);

    for at_ms in draft.paced(gap_ms) {
        if draft.percent(unusual_percent) {
            let edit =
                if APPLYING.contains(&step) && draft.percent(70) { Edit::Invent(step) } else { Edit::Vary };
            draft.act(at_ms, 0, ActionKind::EditJob { client, edit, luck });
        } else {
            draft.ask(client, at_ms, Operation::Declare { step, luck });
        }
        (step, luck) = if draft.percent(25) { (step, luck ^ 1) } else { (draft.pick(mix), draft.luck()) };
    }
}

/// Ends and deletes these jobs about once in `gap_ms`, which a user who picks any job seldom achieves. Returns the times
/// at which their ids are free.
fn clear_away(draft: &mut Draft, ids: &[&str], gap_ms: u64) -> Vec<u64> {
    let client = draft.client();
    let times = draft.outside_breaks(draft.times(gap_ms, 2 * gap_ms));

    for &at_ms in &times {
        for &id in ids {
            draft.ask(client, at_ms, Operation::Cancel { id: id.into(), timeout_ms: 1 });
            draft.ask(client, at_ms + 100, Operation::DeleteJob { id: id.into() });
        }
    }
    times.into_iter().map(|at_ms| at_ms + 150).collect()
}

/// Any few kinds of steps.
pub(crate) fn any_jobs(draft: &mut Draft) {
    prepare(draft, 2);
    let others = draft.subset(&[Control, Operate, Cancel, Delete, Delete, Project, Policy, Type], 35);
    let mix = [draft.subset(&APPLYING, 20).repeat(2), others].concat();
    steps(draft, &mix, draft.pick(&[100, 300, 1_000]));
}

/// A user picks among the jobs that exist, whoever has created them, and varies them according to the API's schema.
pub(crate) fn varied_jobs(draft: &mut Draft) {
    prepare(draft, 3);
    let mix = draft.subset(&APPLYING, 20);
    steps(draft, &mix, 2_500);

    let client = draft.client();
    for at_ms in draft.paced(draft.pick(&[100, 250, 600])) {
        draft.act(at_ms, 0, ActionKind::EditJob { client, edit: Edit::Vary, luck: draft.luck() });
    }
}

pub(crate) fn rollouts(draft: &mut Draft) {
    prepare(draft, 3);
    steps(draft, &[Service, Service, Service, Service, Control, Operate], 500);
    draft.rare_requests(&[Rare::RollBack, Rare::ReadJobs, Rare::ReadJobs], 600);
}

/// A user keeps changing one service, often during its rolling update. Some versions crash soon after they become healthy.
pub(crate) fn overlapping_updates(draft: &mut Draft) {
    prepare(draft, 3);
    steps(draft, &[Steady], draft.pick(&[400, 800]));
}

/// Services with ports that collide, published keys, and a secret that changes.
pub(crate) fn ports(draft: &mut Draft) {
    prepare(draft, 3);
    steps(draft, &[Listening, Listening, Listening, Operate], 600);
    draft.keep_asking(OPERATOR, 2_000, |_| put(SECRET_KEY));
    draft.rare_requests(&[Rare::Service, Rare::ReadJobs, Rare::ReadJobs], 400);
}

/// Many short jobs with preferences, spreads and quotas, in a cluster that has room to choose.
pub(crate) fn placement(draft: &mut Draft) {
    prepare(draft, 4);

    // With late calls, an executor hears of a task only from a desired set, when the job has its next version.
    for at_ms in clear_away(draft, &SERVICES, 2_000) {
        let luck = draft.luck();
        draft.ask(OPERATOR, at_ms, Operation::Declare { step: Service, luck });
        draft.ask(OPERATOR, at_ms + 20, Operation::Declare { step: Service, luck: luck ^ 1 });
    }
    steps(draft, &[Batch, Batch, Service, Delete, Delete, Delete], 100);
}

pub(crate) fn system_jobs(draft: &mut Draft) {
    prepare(draft, 4);
    steps(draft, &[System, System, System, Competing, Competing], 300);
}

pub(crate) fn preemption(draft: &mut Draft) {
    prepare(draft, 3);

    // One of the projects may allow no preemption.
    for team in 0..draft.pick(&[2, 1]) {
        draft.ask(OPERATOR, READY_MS, Operation::Declare { step: Roomy, luck: draft.luck() << 1 | team });
        draft.ask(OPERATOR, READY_MS, Operation::Declare { step: Policy, luck: team });
    }
    steps(draft, &[Competing, Competing, Competing, Roomy, Cancel, Delete, Delete], 100);
    draft.rare_requests(&[Rare::ReadJobs], 500);
}

/// Batch jobs with steps, time limits, and other jobs to wait for.
pub(crate) fn pipelines(draft: &mut Draft) {
    prepare(draft, 3);
    steps(draft, &[Batch, Batch, Limited, Limited, Operate, Cancel, Delete, Delete], 120);
    draft.rare_requests(&[Rare::Batch, Rare::Batch, Rare::ReadJobs], 250);
}

/// Schedules, perhaps while all wall clocks jump or all masters are away.
pub(crate) fn schedules(draft: &mut Draft) {
    const FAR_MS: i64 = 2 * CLOCK_CORRECTION_MS.cast_signed();

    prepare(draft, 3);
    steps(draft, &[Schedule, Schedule, Schedule, Control], 800);

    for at_ms in if draft.percent(55) { draft.times(3_000, 5_000) } else { Vec::new() } {
        let for_ms = draft.range(1_200, 2_800);
        let by_ms = draft.pick(&[1_500, -1_500, 60_000, FAR_MS, FAR_MS, -FAR_MS]);

        if draft.percent(30) {
            draft.fault(at_ms, for_ms, FaultKind::CrashAll {});
        } else {
            draft
                .masters()
                .for_each(|master| draft.fault(at_ms, for_ms, FaultKind::WallStep { master, by_ms }));
        }
    }
}

/// Jobs with a JobMaster, its workers and their resources.
pub(crate) fn engines(draft: &mut Draft) {
    prepare(draft, 3);
    steps(draft, &[Engine, Engine, Engine, Delete, Delete, Delete, Cancel], 200);

    // Garbage is kept for one lease, and only slow processes outlive their jobs by that long.
    if draft.percent(70) {
        draft
            .executors()
            .for_each(|executor| draft.throughout(FaultKind::SlowDrain { executor, by_ms: 5_000 }));
    }
    for at_ms in clear_away(draft, &ENGINES, 4_000) {
        (0..3).for_each(|_| draft.ask_rare(OPERATOR, at_ms, Rare::Engine));
    }
    draft.rare_requests(&[Rare::Engine, Rare::Engine, Rare::Forged, Rare::Registry, Rare::ReadJobs], 400);
}

/// A service whose tasks take a while to count as healthy, so that a drain has to wait for them.
pub(crate) fn steady_service(draft: &mut Draft) {
    prepare(draft, 4);
    draft.ask(OPERATOR, READY_MS, Operation::Declare { step: Steady, luck: 0 });

    // Other jobs may leave it no room to move to.
    if draft.percent(50) {
        steps(draft, &[Service, System, Listening], 2_000);
        draft.rare_requests(&[Rare::Service, Rare::ReadJobs], 500);
    }
}

/// Jobs with volumes, readiness checks and `disconnect`, whose dependencies fail and whose volumes are deleted.
pub(crate) fn stateful_jobs(draft: &mut Draft) {
    prepare(draft, 3);
    draft.give_identities();

    let client = draft.client();
    let mix =
        draft.subset(&[Service, Steady, Steady, Listening, System, Batch, Batch, Limited, Competing], 35);
    let gap_ms = draft.pick(&[300, 1_000, 4_000]);
    for at_ms in [vec![READY_MS; 3], draft.paced(gap_ms)].concat() {
        let edit = Edit::Stateful(draft.pick(&mix));
        draft.act(at_ms, 0, ActionKind::EditJob { client, edit, luck: draft.luck() });
    }
    steps(draft, &draft.subset(&[Control, Operate, Cancel, Delete, Delete, Policy], 40), 2 * gap_ms);

    // A volume can be deleted only when its task has stopped.
    if draft.percent(50) {
        steps(draft, &[Cancel], 1_500);
    }
    for at_ms in draft.paced(draft.pick(&[300, 2_000])) {
        draft.act(at_ms, 0, ActionKind::EditJob { client, edit: Edit::DeleteVolume, luck: draft.luck() });
    }
    for at_ms in draft.times(1_000, 5_000) {
        draft.act(
            at_ms,
            draft.range(100, 2_500),
            ActionKind::DependencyOutage { executor: draft.executor() },
        );
    }
}

/// Services with canaries and new dependencies, and pipelines. A second user promotes and retries them.
pub(crate) fn releases(draft: &mut Draft) {
    prepare(draft, 3);

    let (author, operator) = (draft.client(), draft.client());
    let mix = draft
        .subset(&[Service, Service, Steady, Steady, Listening, System, Batch, Batch, Limited, Schedule], 40);
    for at_ms in [vec![READY_MS; 2], draft.paced(draft.pick(&[300, 700, 1_500]))].concat() {
        let edit = Edit::Release(draft.pick(&mix));
        draft.act(at_ms, 0, ActionKind::EditJob { client: author, edit, luck: draft.luck() });
    }
    for at_ms in draft.paced(draft.pick(&[100, 400])) {
        draft.act(at_ms, 0, ActionKind::EditJob { client: operator, edit: Edit::Act, luck: draft.luck() });
    }
    steps(draft, &draft.subset(&[Control, Operate, Cancel, Delete, Batch], 40), 1_500);
}

/// Users of `quorate.v1` and `quorate.v2` read, plan and apply the same jobs.
pub(crate) fn definitions(draft: &mut Draft) {
    use Edit::{InV1, Keep, List, Remove, Scale, ScaleToZero};

    prepare(draft, 2);
    let mix = [vec![Service], draft.subset(&APPLYING, 20)].concat();
    let clients = draft.clients(2);

    for at_ms in draft.paced(draft.pick(&[60, 150, 400])).into_iter().take(100) {
        let client = draft.pick(&clients);
        let luck = draft.luck();
        let edit = draft.pick(&[Keep, ScaleToZero, ScaleToZero, Scale, Scale, InV1, InV1, Remove, List]);

        match draft.range(0, 19) {
            0..7 => draft.act(at_ms, 0, ActionKind::Define { client, step: draft.pick(&mix), luck }),
            7..9 => draft.act(at_ms, 0, ActionKind::PlanJob { client, step: draft.pick(&mix), luck }),
            9..17 => draft.act(at_ms, 0, ActionKind::EditJob { client, edit, luck }),
            _ => {
                let step = draft.pick(&[Service, Service, Control, Control, Operate, Policy]);
                draft.ask(client, at_ms, Operation::Declare { step, luck });
            }
        }
    }
}
