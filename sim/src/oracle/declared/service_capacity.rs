//! Checks each task of the backlog that is placed against what the [website](crate::workloads::website) lacks, by adding up slots.

use super::{
    Step, is_active, job,
    placement::{Contender, held, suits},
};
use crate::{
    common::fixtures::{BACKLOG, SITE_SERVICE, URGENT},
    oracle::{Invariant, Ledger, pages::reservations},
};
use quorate_core::{
    offer::SLOTS,
    types::{ExecutorId, JobId},
};
use quorate_proto::v1 as pb;

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>) {
    let state = step.after;
    let Some((id, site)) =
        JobId::parse(SITE_SERVICE).zip(job(state, SITE_SERVICE).filter(|it| is_active(it)))
    else {
        return;
    };
    let need = u64::from(site.specification().slots_per_task);
    let held = held(state, &[]);

    // One that has failed waits for its backoff, in room of its own.
    let pending = Vec::from_iter(
        state.tasks(&id).map(|(_, task)| task).filter(|task| task.executor == 0 && task.epoch != 0),
    );
    let is_short = pending.iter().any(|task| task.not_before_ms <= state.time().0);

    // An urgent task may keep what it has won by preempting the backlog.
    let has_preempted = |job: &str| reservations(step.before).iter().any(|it| it.job == job);
    let must_yield = |job: &str| job == BACKLOG || (job.starts_with(URGENT) && !has_preempted(job));

    for placed in held.iter().filter(|it| step.is_placed(it.key, it.task) && must_yield(&it.job.id)) {
        let executor = state.executor(ExecutorId(placed.task.executor)).expect("a task is on an executor");
        let left = |counts: fn(&Contender<'_>) -> bool| {
            let there = held.iter().filter(|it| it.task.executor == executor.id && counts(it));
            u64::from(executor.slots).saturating_sub(there.map(|it| it.takes(SLOTS)).sum())
        };

        // The processes of a machine's last agent have died with it, although the masters cannot know that yet.
        let is_former = |other: &pb::Executor| {
            other.directory == executor.directory && other.directory != 0 && other.id < executor.id
        };
        let dead = held.iter().filter(|it| {
            it.job.id == SITE_SERVICE && state.executor(ExecutorId(it.task.executor)).is_some_and(is_former)
        });
        let backs_off = pending
            .iter()
            .any(|task| task.not_before_ms > state.time().0 && task.last_executor == executor.id);
        let could_fit = left(|it| it.job.id == SITE_SERVICE) >= need
            && !backs_off
            && [step.before, state].iter().all(|it| it.holdovers(ExecutorId(executor.id)).next().is_none())
            && suits(site.specification(), executor);

        let wanted = need * (dead.count() as u64).max((is_short && could_fit).into());
        ledger.check(Invariant::RoomFirst, left(|_| true) >= wanted, || {
            step.says(format_args!(
                "{} takes a slot of executor {}, where the service needs {wanted}",
                placed.key, executor.id
            ))
        });
    }
}
