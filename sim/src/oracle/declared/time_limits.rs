//! The time limits of batch jobs and of their attempts.

use super::{Memory, Step, is_active, job as find};
use crate::oracle::{Invariant, Ledger};
use quorate_core::{state::StopCause, types::JobId};
use quorate_proto::v1 as pb;

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>, (id, job): (&JobId, &pb::Job), memory: &Memory) {
    let pb::JobExtension { time_limit_ms, task_time_limit_ms, .. } = job.options().extension();
    let time = step.after.time().0;

    let is_part = find(step.after, &job.progress().parent).is_some_and(|it| it.options().schedule.is_none());
    if time_limit_ms != 0 && job.options().schedule.is_none() && !is_part {
        let is_over = memory.created_ms + time_limit_ms <= time;
        let is_late = is_over && step.has_tended && is_active(job);
        let is_early = !is_over && step.after.job_facts(id).is_some_and(|facts| facts.has_timed_out);
        ledger.check(Invariant::TimeLimited, !is_late && !is_early, || {
            step.says(format_args!("job {id} was created at {}, and is {job:?}", memory.created_ms))
        });
    }

    let online =
        step.after.tasks(id).filter(|(_, task)| task_time_limit_ms != 0 && task.online_since_ms != 0);
    for (key, task) in online {
        let is_over = task.online_since_ms + task_time_limit_ms <= time;
        let is_late = is_over && step.has_tended && is_active(job) && task.stopping.is_empty();
        let is_early = !is_over && step.after.task_facts(key).stop == Some(StopCause::TimeLimit);
        ledger.check(Invariant::TimeLimited, !is_late && !is_early, || {
            step.says(format_args!("task {key} may run for {task_time_limit_ms} ms, and is {task:?}"))
        });
    }
}
