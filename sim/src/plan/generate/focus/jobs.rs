//! Subjects of jobs. Each has a user who keeps to a few kinds of steps, and waits long enough for them to take their course.

use super::{super::scenes, Stage, stage::READY_MS};
use crate::{
    common::fixtures::{ENGINES, SECRET_KEY, SERVICES},
    plan::{FaultKind, JobPlan, JobStep as Step, Look, Operation, RareRequest as Rare, SeldomPlan},
};
use quorate_core::{
    level::{JOBS_LEVEL, KEYS_LEVEL},
    limits::CLOCK_CORRECTION_MS,
};

/// Executors with labels and resources, which fail now and then, and the projects and the type that jobs name.
fn fleet(stage: &mut Stage, executors: usize, projects: Step) {
    stage.executors(executors, 1_200);
    stage.plan.executors.offers = true;
    stage.plan.executors.slots = stage.plan.executors.slots.max(3);

    for (step, luck) in [(projects, 0), (projects, 1), (Step::Type, 0)] {
        let luck = stage.luck() << 1 | luck;
        stage.ask(0, READY_MS - 200, Operation::Declare { step, luck });
    }
    stage.ask(0, READY_MS - 200, Operation::Put { key: SECRET_KEY.to_owned() });

    stage.some_failovers();
    for at_ms in stage.times(2_000, 8_000) {
        let executor = stage.executor();
        let for_ms = stage.range(100, 2_500);
        let kind = if stage.percent(50) {
            FaultKind::AgentCrash { executor }
        } else {
            FaultKind::CutExecutor { executor }
        };
        stage.fault(at_ms, for_ms, kind);
    }
}

/// The user takes steps of these kinds, about once in `gap_ms`. Some apply the last job again, with another environment.
fn steps(stage: &mut Stage, mix: &[Step], gap_ms: u64) {
    let mut step = mix[0];
    let mut luck = stage.luck();

    for at_ms in stage.times(1, 2 * gap_ms) {
        stage.ask(0, at_ms, Operation::Declare { step, luck });

        if stage.percent(25) {
            luck ^= 1;
        } else {
            step = stage.pick(mix);
            luck = stage.luck();
        }
    }
}

/// Ends and deletes these jobs about once in `gap_ms`, which a user who picks any job seldom gets done. Returns the times at which their
/// ids are free.
fn clear_away(stage: &mut Stage, ids: &[&str], gap_ms: u64) -> Vec<u64> {
    let client = stage.clients(1).start;
    let times = stage.times(gap_ms, 2 * gap_ms);

    for at_ms in times.iter().copied() {
        for id in ids {
            stage.ask(client, at_ms, Operation::Cancel { id: (*id).into(), timeout_ms: 1 });
            stage.ask(client, at_ms + 100, Operation::DeleteJob { id: (*id).into() });
        }
    }
    times.into_iter().map(|at_ms| at_ms + 150).collect()
}

/// An operator drains executors, often two at once, and lets them return.
fn drain_in_turns(stage: &mut Stage, gap_ms: u64) {
    /// The values of the API.
    const OPEN: u8 = 0;
    const MOVING: u8 = 2;

    let operator = stage.clients(1).start;
    for at_ms in stage.times(gap_ms, 2 * gap_ms) {
        stage.ask(operator, at_ms, Operation::Look { at: Look::Executors { limit: 0 } });

        let first = stage.executor();
        for which in first..=first + u8::from(stage.percent(60)) {
            let deadline_ms = stage.pick(&[300, 5_000, 5_000]);
            stage.ask(operator, at_ms, Operation::DrainExecutor { which, drain: MOVING, deadline_ms });
            stage.ask(
                operator,
                at_ms + gap_ms - 50,
                Operation::DrainExecutor { which, drain: OPEN, deadline_ms: 0 },
            );
        }
    }
}

/// Submitted jobs that fail, wait, are canceled and forgotten, on executors that are drained, restarted or unable.
pub(super) fn submitted(stage: &mut Stage) {
    stage.executors(3, 1_200);
    stage.some_failovers();

    for (number, at_ms) in stage.times(300, 1_200).into_iter().enumerate() {
        let id = format!("job-{number}");
        let seldom = SeldomPlan {
            reset_after_ms: stage.pick(&[0, 150]),
            keep_ms: stage.pick(&[0, 500, 2_000]),
            ..SeldomPlan::default()
        };
        let job = JobPlan {
            id: id.clone(),
            tasks: stage.range(1, 4) as u32,
            slots: 1,
            run_ms: [10, stage.pick(&[400, 400, 3_000])],
            fail_ppm: stage.pick(&[0, 700_000]),
            stubborn_ppm: 700_000,
            max_failures: 3,
            stop_timeout_ms: 2_000,
            seldom,
            ..JobPlan::default()
        };
        stage.ask(0, at_ms, Operation::Submit { job });

        if stage.percent(30) {
            let timeout_ms = stage.pick(&[100, 600]);
            stage.ask(0, at_ms + 100, Operation::Cancel { id, timeout_ms });
        }
    }
    stage.play(scenes::looks);
    drain_in_turns(stage, 2_000);

    for at_ms in stage.times(700, 2_000) {
        let executor = stage.executor();
        let for_ms = stage.pick(&[30, 30, 600, 2_000]);
        let kind = if stage.percent(60) {
            FaultKind::AgentCrash { executor }
        } else {
            FaultKind::Unable { executor }
        };
        stage.fault(at_ms, for_ms, kind);
    }
}

/// A job that fills all executors is canceled by force, deleted and replaced, while its processes are slow to end. A cluster of
/// an early feature level reserves nothing for them, so only the executors keep the old and the new ones apart.
pub(super) fn resubmitted(stage: &mut Stage) {
    stage.plan.masters.programs = vec![stage.pick(&[KEYS_LEVEL, JOBS_LEVEL]); stage.masters().len()];
    for executor in 0..2 {
        stage.throughout(FaultKind::SlowDrain { executor, by_ms: 500 });
    }

    let slots = stage.plan.executors.slots;
    let mut id = "again";
    for at_ms in stage.times(600, 1_500) {
        stage.ask(0, at_ms, Operation::Cancel { id: id.into(), timeout_ms: 1 });
        stage.ask(0, at_ms + 30, Operation::DeleteJob { id: id.into() });

        id = stage.pick(&["again", "another"]);
        let job = JobPlan {
            id: id.into(),
            tasks: stage.pick(&[slots, 2 * slots]),
            slots: 1,
            run_ms: [2_000, 4_000],
            stubborn_ppm: 1_000_000,
            stop_timeout_ms: 1_000,
            ..JobPlan::default()
        };
        stage.ask(0, at_ms + 30, Operation::Submit { job });
    }
}

/// A job comes again many times a second, while its executors get calls and desired sets in any order. So a set may name an attempt
/// whose successor has arrived already.
pub(super) fn overtaken_sets(stage: &mut Stage) {
    if !stage.in_turn(&[false, false, true]) {
        return;
    }

    stage.plan.executors.slots += 2;
    stage.plan.executors.heartbeat_ms = 300;
    for executor in 0..2 {
        stage.throughout(FaultKind::LateOrders { executor, ppm: 700_000, most_ms: 600 });
    }

    let client = stage.clients(1).start;
    let id = "brief";
    for at_ms in stage.times(60, 150) {
        let job = JobPlan { id: id.into(), tasks: 4, slots: 1, run_ms: [2_000; 2], ..JobPlan::default() };
        stage.ask(client, at_ms, Operation::Cancel { id: id.into(), timeout_ms: 1 });
        stage.ask(client, at_ms + 30, Operation::DeleteJob { id: id.into() });
        stage.ask(client, at_ms + 30, Operation::Submit { job });
    }
}

/// An executor starts anew, misses the answer to its registration, and asks again. None of its heartbeats arrives, so its tasks run on
/// the lease of that registration alone.
pub(super) fn unheard_registrations(stage: &mut Stage) {
    const DOWN_MS: u64 = 50;
    /// By then the executor has asked again, and its lease still lasts.
    const REGISTERED_MS: u64 = 2_500;

    if !stage.in_turn(&[true, false, false]) {
        return;
    }

    let executor = 1;
    stage.throughout(FaultKind::HeartbeatLoss { executor, ppm: 1_000_000 });

    // The executor is to hear that its session is open, and nothing after that.
    let two_changes_ms = (2 * stage.plan.disk.sync_max_us + 4 * stage.plan.network.latency_max_us) / 1_000;
    for at_ms in stage.times(3_000, 3_200) {
        if at_ms + REGISTERED_MS >= stage.plan.duration_ms {
            break;
        }

        let deaf_at_ms = at_ms + DOWN_MS + stage.range(1, 1 + two_changes_ms);
        stage.fault(at_ms, DOWN_MS, FaultKind::AgentCrash { executor });
        stage.fault(deaf_at_ms, 200, FaultKind::CutExecutorOneWay { executor, deaf: true });

        let id = format!("unheard-{at_ms}");
        let job = JobPlan { id, tasks: 4, slots: 1, run_ms: [100; 2], ..JobPlan::default() };
        stage.ask(0, at_ms + REGISTERED_MS, Operation::Submit { job });
    }
}

pub(super) fn rollouts(stage: &mut Stage) {
    fleet(stage, 3, Step::Roomy);
    steps(
        stage,
        &[Step::Service, Step::Service, Step::Service, Step::Service, Step::Control, Step::Operate],
        600,
    );
    stage.rare_requests(&[Rare::RollBack, Rare::ReadJobs, Rare::ReadJobs], 600);
}

/// Services with ports that collide, published keys, and a secret that changes.
pub(super) fn ports(stage: &mut Stage) {
    fleet(stage, 3, Step::Roomy);
    steps(stage, &[Step::Listening, Step::Listening, Step::Listening, Step::Operate], 700);

    for at_ms in stage.times(1_000, 4_000) {
        stage.ask(0, at_ms, Operation::Put { key: SECRET_KEY.to_owned() });
    }
    stage.rare_requests(&[Rare::Service, Rare::ReadJobs, Rare::ReadJobs], 400);
}

/// Many short jobs with preferences, spreads and quotas, in a cluster that has room to choose.
pub(super) fn placement(stage: &mut Stage) {
    let projects = stage.in_turn(&[Step::Roomy, Step::Project]);
    fleet(stage, 4, projects);

    // An executor then hears of a task only from a desired set, when the job may have its next version.
    stage.plan.network.call_ppm = 700_000;
    stage.plan.network.call_late_ms = 1_500;
    for at_ms in clear_away(stage, &SERVICES, 2_000) {
        let luck = stage.luck();
        for (later_ms, luck) in [(0, luck), (20, luck ^ 1)] {
            stage.ask(0, at_ms + later_ms, Operation::Declare { step: Step::Service, luck });
        }
    }

    steps(stage, &[Step::Batch, Step::Batch, Step::Service, Step::Delete, Step::Delete, Step::Delete], 100);
}

pub(super) fn system(stage: &mut Stage) {
    fleet(stage, 4, Step::Roomy);
    steps(stage, &[Step::System, Step::System, Step::System, Step::Competing, Step::Competing], 300);
    drain_in_turns(stage, 3_000);
}

pub(super) fn preemption(stage: &mut Stage) {
    fleet(stage, 3, Step::Roomy);

    // In every second plan, one of the projects allows no preemption.
    for luck in 0..stage.in_turn(&[2, 1]) {
        stage.ask(0, READY_MS, Operation::Declare { step: Step::Policy, luck });
    }
    let mix = [
        Step::Competing,
        Step::Competing,
        Step::Competing,
        Step::Roomy,
        Step::Cancel,
        Step::Delete,
        Step::Delete,
    ];
    steps(stage, &mix, 100);
    stage.rare_requests(&[Rare::ReadJobs], 500);
}

/// Batch jobs with steps, time limits, and others to wait for.
pub(super) fn batches(stage: &mut Stage) {
    stage.piece_items = stage.in_turn(&[None, Some(1)]);
    fleet(stage, 3, Step::Roomy);
    let mix = [
        Step::Batch,
        Step::Batch,
        Step::Limited,
        Step::Limited,
        Step::Operate,
        Step::Cancel,
        Step::Delete,
        Step::Delete,
    ];
    steps(stage, &mix, 120);
    stage.rare_requests(&[Rare::Batch, Rare::Batch, Rare::ReadJobs], 250);
}

/// Schedules, while wall clocks jump and the masters are away.
pub(super) fn schedules(stage: &mut Stage) {
    fleet(stage, 3, Step::Roomy);
    steps(stage, &[Step::Schedule, Step::Schedule, Step::Schedule, Step::Control], 1_000);

    let far_ms = 2 * CLOCK_CORRECTION_MS.cast_signed();
    for at_ms in stage.times(3_000, 5_000) {
        let for_ms = stage.range(1_200, 2_800);
        let by_ms = stage.pick(&[1_500, -1_500, 60_000, far_ms, far_ms, -far_ms]);

        if stage.percent(30) {
            stage.fault(at_ms, for_ms, FaultKind::CrashAll {});
            continue;
        }
        for master in stage.masters() {
            stage.fault(at_ms, for_ms, FaultKind::WallStep { master, by_ms });
        }
    }
}

/// Jobs with a JobMaster, its workers and their resources.
pub(super) fn engines(stage: &mut Stage) {
    stage.piece_items = stage.in_turn(&[Some(1), None]);
    fleet(stage, 3, Step::Roomy);

    // Garbage is kept for one lease, and few processes outlive their jobs by the usual one.
    if stage.in_turn(&[false, false, true]) {
        stage.plan.executors.lease_ms[0] = 400;
        stage.plan.executors.heartbeat_ms = 80;
    }

    steps(
        stage,
        &[Step::Engine, Step::Engine, Step::Engine, Step::Delete, Step::Delete, Step::Delete, Step::Cancel],
        200,
    );
    for executor in 0..3 {
        stage.throughout(FaultKind::SlowDrain { executor, by_ms: 5_000 });
    }
    for at_ms in clear_away(stage, &ENGINES, 4_000) {
        for _ in 0..3 {
            stage.ask_rare(0, at_ms, Rare::Engine);
        }
    }
    stage.rare_requests(&[Rare::Engine, Rare::Engine, Rare::Forged, Rare::Registry, Rare::ReadJobs], 400);
}

/// Services whose executors are drained.
pub(super) fn drains(stage: &mut Stage) {
    fleet(stage, 4, Step::Roomy);
    stage.ask(0, READY_MS, Operation::Declare { step: Step::Steady, luck: 0 });
    drain_in_turns(stage, 2_500);

    // Other jobs would leave the steady one no room to move to.
    if stage.in_turn(&[true, false, false]) {
        return;
    }
    steps(stage, &[Step::Service, Step::System, Step::Listening], 2_000);
    stage.rare_requests(&[Rare::Service, Rare::ReadJobs], 500);
}
