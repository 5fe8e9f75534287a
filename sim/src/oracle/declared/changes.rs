//! Rolling changes, pauses and drains of jobs with options.

use super::{
    Memory, Step, is_active, job, next_version,
    preemption::is_preempted,
    system::{has_no_successor, most_available, size},
};
use crate::oracle::{Invariant, Ledger, pages::records, reading::record};
use pb::TaskState;
use quorate_core::{
    command::LogCommand,
    level::{EXTENDED_LEVEL, SAFEGUARDS_LEVEL},
    state::{RecordId, State, StopCause},
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};

pub(super) fn check(
    ledger: &mut Ledger,
    step: &Step<'_>,
    (id, job): (&JobId, &pb::Job),
    memory: &mut Memory,
) {
    let progress = job.progress();
    let tasks = first_surplus(step.after, id, job);
    let says = || describe(step, id, job);
    memory.peak = memory.peak.min(most_available(step, id, job));

    for (key, task) in step.after.tasks(id).filter(|(key, _)| progress.paused || key.number >= tasks) {
        ledger.check(
            Invariant::PausedRests,
            !task.stopping.is_empty() || (task.executor == 0 && key.number < tasks),
            says,
        );
    }
    ledger.check(Invariant::FirstJudged, is_judged(step, id, job), says);
    if let Some(old) =
        step.before.job(id).filter(|old| old.progress().change().is_some_and(|it| it.fallback != 0))
    {
        let tried = old.progress().version;
        let is_asked = super::is_job_request(&step.proposal.command);
        let has_failed = has_failed(step, id, tried);
        let is_halted = progress.rollout.as_ref().is_some_and(|it| !it.failure.is_empty());
        let may_stay = !has_failed
            || (is_halted && (progress.paused || job.options().update.is_some_and(|it| it.halt_on_failure)));
        ledger.check(
            Invariant::GoesBack,
            if progress.version == tried { may_stay } else { is_asked || progress.version == memory.good },
            says,
        );
    }
    match progress.change() {
        None => {
            memory.peak = 0;
            memory.good = progress.version;
            ledger.check(
                Invariant::RollsOn,
                step.after.tasks(id).all(|(_, it)| it.executor == 0 || it.version == progress.version),
                says,
            );
        }
        Some(rollout) if step.has_tended && !progress.paused && rollout.failure.is_empty() => {
            check_pace(ledger, step, (id, job), memory);
            ledger.check(
                Invariant::GoesBack,
                rollout.fallback == 0 || step.after.time().0 < rollout.deadline_ms,
                says,
            );
        }
        Some(_) => {}
    }
}

/// Checks that a change which is under way stops no more tasks than it may, and does not stand still.
fn check_pace(ledger: &mut Ledger, step: &Step<'_>, (id, job): (&JobId, &pb::Job), memory: &mut Memory) {
    let version = job.progress().version;
    let says = || describe(step, id, job);
    let online = || {
        step.after.tasks(id).filter(|(key, task)| {
            task.state() == TaskState::Online
                && step.after.readiness_failure(task).is_none()
                && key.number < first_surplus(step.after, id, job)
        })
    };
    let counts = |task: &pb::Task| {
        task.version != version || task.epoch < memory.restarted_at || is_proven(step.after, job, task)
    };

    // Preemption comes later in an entry than the rollout, to which its victims were still up.
    let was_up = |key| step.before.task(key).is_some_and(|old| old.stopping.is_empty());
    let is_up =
        |key, task: &pb::Task| task.stopping.is_empty() || (is_preempted(step.after, key) && was_up(key));
    let available = online().filter(|(key, task)| is_up(key, task) && counts(task)).count() as u32;
    // The user has asked for fewer tasks. A rollback in the same entry, or start-first, does not bring them back.
    let old_size = step.before.job(id).map_or(0, |old| old.specification().own_tasks());
    let is_scaled_away = |key: &TaskKey| {
        super::is_job_request(&step.proposal.command)
            && key.number < old_size
            && step.after.task_facts(key).stop == Some(StopCause::Surplus)
    };
    let stopped = Vec::from_iter(online().filter(|(key, _)| !is_scaled_away(key)).filter(|(key, task)| {
        let executor = ExecutorId(task.executor);
        let is_leaving = step.after.executor(executor).is_some_and(|it| is_shutting_down(step.after, it));
        was_up(key) && !is_up(key, task) && !step.after.is_cut_off(executor) && !is_leaving
    }));

    let is_trial = job.progress().change().is_some_and(|it| it.fallback != 0);
    let works = online().any(|(_, task)| task.version == version && counts(task));
    let loses_one = stopped.iter().any(|(_, task)| has_no_successor(step.after, job, task));
    ledger.check(Invariant::RollsGently, !is_trial || works || !loses_one, says);

    let parallel = job.options().update.unwrap_or_default().parallel;
    memory.peak = memory.peak.max(available + stopped.len() as u32).min(most_available(step, id, job));
    // If a hold wants another version for a task, that task is an old one, and need not prove itself.
    let wanted = |number| next_version(step.after, id, number);
    let unwanted =
        online().filter(|(key, it)| is_up(key, it) && !counts(it) && wanted(key.number) != version);
    let left = available + unwanted.count() as u32;
    ledger.check(Invariant::RollsGently, stopped.is_empty() || left + parallel >= memory.peak, says);

    let is_fetching = records::<v2::VersionImage>(step.after, format!("/_frame/job-images/{id}/").as_bytes())
        .iter()
        .any(|it| !it.fetching.is_empty());
    let has_absent = online().any(|(_, task)| step.after.is_cut_off(ExecutorId(task.executor)));
    let is_tied = |key: &TaskKey| has_drained_volume(step.after, key, wanted(key.number));
    let is_current = |task: &pb::Task| {
        (task.version == version) == (wanted(task.number) == version) && task.epoch >= memory.restarted_at
    };
    let is_held = step.after.update_hold(id).is_some();
    let must_keep_all = is_fetching
        || (is_held && online().all(|(_, task)| is_current(task)))
        // A restart waits for the tasks that it has started in the previous version.
        || (is_held && memory.restarted_at != 0 && online().any(|(_, it)| !is_proven(step.after, job, it)))
        || (is_held && online().all(|(_, it)| is_current(it) || has_no_successor(step.after, job, it)))
        || has_absent
        || online().all(|(_, task)| has_no_successor(step.after, job, task))
        || (online().any(|(key, _)| is_tied(key))
            && online().all(|(key, it)| is_tied(key) || is_current(it)));
    ledger.check(Invariant::RollsOn, available < step.after.tasks(id).count() as u32 || must_keep_all, says);
}

/// Whether a task could not start in `version`, because its volumes are on a drained executor.
fn has_drained_volume(state: &State, key: &TaskKey, version: u32) -> bool {
    let is_own = |it: &v2::VolumeName| (it.job.as_str(), it.task) == (key.job.as_str(), key.number);
    let is_drained = |directory| state.executors().any(|it| it.directory == directory && it.drain != 0);
    state.job_tail(&key.job, version).is_some_and(|tail| !tail.volumes.is_empty())
        && state.volumes().any(|it| it.id.as_ref().is_some_and(is_own) && is_drained(it.directory))
}

/// The number from which on tasks are left over from a larger size.
fn first_surplus(state: &State, id: &JobId, job: &pb::Job) -> u32 {
    let starts_first =
        state.job_tail(id, job.progress().version).is_some_and(v2::JobDefinition::starts_first);
    let stand_ins = if starts_first { job.options().update.unwrap_or_default().parallel } else { 0 };
    if job.specification().is_system() { u32::MAX } else { job.specification().own_tasks() + stand_ins }
}

fn describe(step: &Step<'_>, id: &JobId, job: &pb::Job) -> String {
    let tasks = Vec::from_iter(step.after.tasks(id).map(brief));
    step.says(format_args!("job {id} is at {:?} with {tasks:?}", job.progress()))
}

/// Notes a request for a restart, or a put of a secret that the job follows. No older attempt outlasts the change.
pub(super) fn check_restart(
    ledger: &mut Ledger,
    step: &Step<'_>,
    (id, job): (&JobId, &pb::Job),
    memory: &mut Memory,
    took_effect: bool,
) {
    let held = || step.after.tasks(id).map(|(_, task)| task).filter(|task| task.executor != 0);
    let is_asked = match (step.request(), &step.proposal.command) {
        (Some(pb::client_request::Body::ControlJob(it)), _) => {
            it.action() == pb::JobAction::Restart && it.id == job.id
        }
        (_, LogCommand::Put { key, .. }) => {
            job.options().extension().restart_on.iter().any(|it| it == key) && held().next().is_some()
        }
        _ => false,
    };

    if is_asked && took_effect {
        memory.restarted_at = step.after.index().0;
    } else if step.after.feature_level() < EXTENDED_LEVEL {
        memory.restarted_at = 0;
    }

    // Otherwise the next change would take a second task away. A service without tasks has none that could count.
    let has_tasks = job.specification().is_system() || job.specification().tasks != 0;
    let was_restarting = record::<pb::Restart>(step.before, &RecordId::Restart(id.clone())).is_some();
    if was_restarting && has_tasks && job.progress().change().is_none() {
        let unproven =
            held().find(|task| task.epoch < step.after.index().0 && !is_proven(step.after, job, task));
        ledger.check(Invariant::Restarted, unproven.is_none() || memory.restarted_at == 0, || {
            step.says(format_args!("the restart of job {id} has ended before {unproven:?} counts"))
        });
    }

    if memory.restarted_at == 0 {
        return;
    }
    let old = held().find(|task| task.epoch < memory.restarted_at);
    ledger.check(Invariant::Restarted, old.is_none() || job.progress().change().is_some(), || {
        step.says(format_args!("{old:?} has outlasted the restart at {}", memory.restarted_at))
    });
}

/// Checks that an accepted pause or resumption reaches its job, and the steps and workers of that.
pub(super) fn check_control(ledger: &mut Ledger, step: &Step<'_>) {
    let Some(pb::client_request::Body::ControlJob(control)) = step.request() else { return };
    let pauses = match control.action() {
        pb::JobAction::Pause => true,
        pb::JobAction::Resume => false,
        _ => return,
    };

    let has_runs = job(step.after, &control.id).is_some_and(|it| it.options().schedule.is_some());
    let is_meant = |it: &&pb::Job| it.id == control.id || (!has_runs && it.progress().parent == control.id);
    let mut meant = step.after.jobs().map(|(_, job)| job).filter(|it| is_active(it)).filter(is_meant);

    // A child may have been paused or resumed by itself, so a request that finds its job as it wants it changes nothing.
    let changes = job(step.before, &control.id).is_some_and(|it| it.progress().paused != pauses);
    let deaf = meant.find(|it| changes && it.progress().paused != pauses);
    ledger.check(Invariant::PausedRests, deaf.is_none(), || {
        step.says(format_args!("{control:?} leaves {deaf:?}"))
    });
}

/// Whether a task of this version has failed in the entry.
fn has_failed(step: &Step<'_>, id: &JobId, version: u32) -> bool {
    step.before.tasks(id).any(|(key, was)| {
        was.version == version
            && step.after.task(key).is_some_and(|task| task.failures_total > was.failures_total)
    })
}

/// Whether a task has been online and ready for its job's `healthy_for`.
fn is_proven(state: &State, job: &pb::Job, task: &pb::Task) -> bool {
    let healthy_for_ms = job.options().update.unwrap_or_default().healthy_for_ms;
    let key = JobId::parse(&task.job).map(|job| TaskKey { job, number: task.number });
    let key =
        key.filter(|key| state.job_tail(&key.job, task.version).is_some_and(|it| it.readiness.is_some()));
    let readiness = key.and_then(|key| record::<v2::TaskReadiness>(state, &RecordId::Readiness(key)));

    let since_ms = readiness.map_or(0, |it| it.since_ms).max(task.online_since_ms);
    task.state() == TaskState::Online
        && state.readiness_failure(task).is_none()
        && since_ms + healthy_for_ms <= state.time().0
}

/// Whether the entry has left the trial of a service's first version as it should be.
fn is_judged(step: &Step<'_>, id: &JobId, job: &pb::Job) -> bool {
    let progress = job.progress();
    if step.after.feature_level() < SAFEGUARDS_LEVEL || job.specification().r#type() != pb::JobType::Service {
        return progress.trial().is_none();
    }

    let proven = step.after.tasks(id).filter(|(_, task)| is_proven(step.after, job, task)).count();
    let is_new = step.before.job(id).is_none_or(|old| old.created_index != job.created_index);
    let was_on_trial = step.before.job(id).is_some_and(|old| old.progress().trial().is_some());
    match progress.trial() {
        // A service without tasks has none to wait for.
        None if is_new => job.created_index != step.after.index().0 || job.specification().tasks == 0,
        None => !was_on_trial || progress.change().is_some() || proven >= size(step.after, id, job) as usize,
        Some(trial) if trial.failure.is_empty() => {
            let counts_time = step.has_tended && !progress.paused && progress.awaits.is_empty();
            // A failure in the entry that ends a rollback came before the trial that this entry begins.
            !(was_on_trial && has_failed(step, id, progress.version))
                && (!counts_time || step.after.time().0 < trial.deadline_ms)
        }
        Some(_) => true,
    }
}

fn brief((_, task): (&TaskKey, &pb::Task)) -> String {
    format!("{:?} in {} since {} {}", task.state(), task.version, task.online_since_ms, task.stopping)
}

/// Checks a desired set that was made from this state.
pub(in crate::oracle) fn told(
    ledger: &mut Ledger,
    state: &State,
    executor: ExecutorId,
    beat: &pb::HeartbeatReply,
) {
    for (key, desired) in state.held(executor).zip(&beat.desired) {
        let Some((task, own)) =
            state.task(key).zip(state.job(&key.job).filter(|it| it.progress.is_some() && is_active(it)))
        else {
            continue;
        };
        ledger.check(Invariant::PausedRests, desired.stop || task.stopping.is_empty(), || {
            format!("executor {executor} is not told to stop {key}")
        });
        let has_time = |id| state.executor(id).is_some_and(|it| state.time().0 < it.drain_deadline_ms);
        if !desired.stop || !task.stopping.is_empty() || !has_time(executor) {
            continue;
        }

        check_move(ledger, state, executor, key, own);
    }
}

fn is_drained(state: &State, key: &TaskKey) -> bool {
    state.task_facts(key).stop == Some(StopCause::Drained)
}

fn is_shutting_down(state: &State, executor: &pb::Executor) -> bool {
    let identity = state.executor_identity(ExecutorId(executor.id));
    identity.is_some_and(|it| it.shutdown() != v2::ExecutorShutdown::Unspecified)
}

/// Checks the moves that an entry has begun.
pub(super) fn check_moves(ledger: &mut Ledger, step: &Step<'_>) {
    let state = step.after;

    // The jobs model checks the moves from an executor that is shutting down.
    for executor in state.executors().filter(|it| !is_shutting_down(state, it)) {
        let id = ExecutorId(executor.id);
        for key in state.held(id).filter(|key| is_drained(state, key) && !is_drained(step.before, key)) {
            ledger.check(Invariant::DrainKind, !super::keeps_system_tasks(executor), || {
                format!("{key} leaves {executor:?}")
            });
            if let Some(own) = state.job(&key.job).filter(|_| state.time().0 < executor.drain_deadline_ms) {
                check_move(ledger, state, id, key, own);
            }
        }
    }
}

fn may_stay_with_volumes(state: &State, key: &TaskKey) -> bool {
    let tail = state.job_tail(&key.job, next_version(state, &key.job, key.number));
    tail.is_some_and(|tail| !tail.volumes.is_empty() && tail.abandon_volumes_after_ms == 0)
}

/// Checks a task that leaves a drained executor before the deadline.
fn check_move(ledger: &mut Ledger, state: &State, executor: ExecutorId, key: &TaskKey, own: &pb::Job) {
    let has_time = |id| state.executor(id).is_some_and(|it| state.time().0 < it.drain_deadline_ms);
    let order = |job: &pb::Job| (job.specification().is_system(), job.options().placement().drain_order);
    let is_first = state
        .held(executor)
        .filter(|other| own.specification().is_system() || !may_stay_with_volumes(state, other))
        .filter_map(|other| job(state, other.job.as_str()))
        .all(|other| order(other) >= order(own));
    if own.specification().is_system() {
        ledger.check(Invariant::DrainKind, is_first, || {
            format!("{key} leaves executor {executor} before others")
        });
        return;
    }

    let is_emptied = |it: &pb::Executor| it.drain != 0 && it.drain() != pb::ExecutorDrain::Closed;
    let mut staying = state
        .tasks(&key.job)
        .filter(|(_, it)| !state.executor(ExecutorId(it.executor)).is_some_and(is_emptied));
    let is_careful =
        state.feature_level() < SAFEGUARDS_LEVEL || staying.all(|(_, it)| is_proven(state, own, it));
    ledger.check(Invariant::DrainCareful, is_careful, || {
        format!("{key} leaves executor {executor} before the others have settled")
    });

    let sets = state
        .executors()
        .map(|it| ExecutorId(it.id))
        .filter(|id| has_time(*id))
        .flat_map(|id| state.desired(id, &[]));
    let moves = |it: &pb::AttemptKey| {
        it.job == own.id
            && state.task(&TaskKey { number: it.number, ..key.clone() }).is_some_and(|task| {
                (task.stopping.is_empty() || is_drained(state, &TaskKey { number: it.number, ..key.clone() }))
                    && task.epoch == it.epoch
            })
    };
    let moving = sets.filter(|it| it.stop && it.attempt.as_ref().is_some_and(moves)).count();
    ledger.check(Invariant::DrainKind, is_first && moving == 1, || {
        format!("{key} leaves executor {executor} out of turn; {moving} of its job move")
    });
}
