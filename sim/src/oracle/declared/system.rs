//! System jobs have their tasks where the executors are.

use super::{
    Step, keeps_system_tasks,
    placement::{suits, suits_tail},
    preemption::is_preempted,
};
use crate::oracle::{Invariant, Ledger};
use quorate_core::{
    state::State,
    types::{ExecutorId, JobId},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// How many tasks make a service whole.
pub(super) fn size(state: &State, id: &JobId, job: &pb::Job) -> u32 {
    if job.specification().is_system() {
        state.tasks(id).count().max(1) as u32
    } else {
        job.specification().tasks
    }
}

/// The most tasks that a change may count on. Of a system job, those are the ones that had room before the entry and after it.
pub(super) fn most_available(step: &Step<'_>, id: &JobId, job: &pb::Job) -> u32 {
    if !job.specification().is_system() {
        return job.specification().own_tasks();
    }

    let has_room = |state: &State, key| {
        state.task(key).is_some_and(|task| task.epoch != 0) && !state.task_facts(key).was_preempted
    };
    let had_room = |key| has_room(step.before, key) && !is_preempted(step.before, key);
    step.after.tasks(id).filter(|(key, _)| has_room(step.after, key) && had_room(key)).count() as u32
}

/// Whether a held task is of a system job, and would not start again on its executor.
pub(super) fn has_no_successor(state: &State, job: &pb::Job, task: &pb::Task) -> bool {
    job.specification().is_system()
        && !state.executor(ExecutorId(task.executor)).is_some_and(|it| matches(state, job, it))
}

fn matches(state: &State, job: &pb::Job, executor: &pb::Executor) -> bool {
    let tail = JobId::parse(&job.id).and_then(|id| state.job_tail(&id, job.progress().version));
    suits(job.specification(), executor)
        && suits_tail(state, (job.specification(), tail), executor)
        && keeps_system_tasks(executor)
}

/// Such an executor loses its pending system tasks within one lease period.
fn is_absent_and_idle(state: &State, id: ExecutorId) -> bool {
    state.is_cut_off(id) && state.held(id).next().is_none()
}

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>, (id, job): (&JobId, &pb::Job)) {
    if !job.specification().is_system() {
        return;
    }
    ledger.check(Invariant::Covered, job.state() != pb::JobState::Finished, || {
        step.says(format_args!("job {id} has finished"))
    });
    if !super::is_active(job) {
        return;
    }

    let matching = step.after.executors().filter(|it| matches(step.after, job, it));
    let mut uncovered = BTreeSet::from_iter(matching.map(|executor| executor.id));
    for (key, task) in step.after.tasks(id) {
        let is_wanted = uncovered.remove(&key.number.into());
        let is_right = if task.executor == 0 { is_wanted } else { task.executor == u64::from(key.number) };
        ledger.check(Invariant::Covered, is_right, || {
            step.says(format_args!("no executor is to have {task:?}"))
        });
    }

    uncovered.retain(|id| !is_absent_and_idle(step.after, ExecutorId(*id)));
    ledger.check(Invariant::Covered, uncovered.is_empty(), || {
        step.says(format_args!("job {id} has no task for the executors {uncovered:?}"))
    });
}
