//! Jobs that come after others, parents with their children, and the runs of schedules.

use super::{Memory, Step, is_active, job as find};
use crate::{
    common::fixtures::{SCHEDULE_PERIOD_MS, YEARLY},
    oracle::{Invariant, Ledger, pages::reservations, reading::job_ended},
};
use pb::{JobState, JobType, Overlap, TaskState};
use quorate_core::{
    command::LogCommand,
    limits::{CLOCK_CORRECTION_MS, OPEN_RUNS},
    state::State,
    types::JobId,
};
use quorate_proto::v1 as pb;

fn children<'a>(state: &'a State, id: &'a JobId) -> impl Iterator<Item = &'a pb::Job> {
    state.jobs().map(|(_, job)| job).filter(|job| job.progress().parent == id.as_str())
}

/// `sized`: the state that says how many tasks a service has, which an entry may change.
fn is_reached(state: &State, sized: &State, name: &str) -> bool {
    let is_run = name.split_once('.').is_some_and(|(first, rest)| {
        !rest.contains('.') && find(state, first).is_some_and(|it| it.progress().cursor.is_some())
    });
    let Some((id, job)) = JobId::parse(name).zip(find(state, name)) else { return is_run };
    let online = state.tasks(&id).filter(|(_, task)| task.state() == TaskState::Online).count() as u32;
    match job.specification().r#type() {
        JobType::Service => {
            let size = super::system::size(sized, &id, sized.job(&id).unwrap_or(job));
            is_active(job) && size > 0 && online >= size
        }
        _ => job.state() == JobState::Finished || (is_run && job_ended(job.state())),
    }
}

pub(super) fn check(
    ledger: &mut Ledger,
    step: &Step<'_>,
    (id, job): (&JobId, &pb::Job),
    memory: &mut Memory,
) {
    let (state, progress) = (step.after, job.progress());
    let says = || step.says(format_args!("job {id} is {:?} at {progress:?}", job.state()));
    // A later apply may have taken a dependency away.
    memory.unreached.retain(|name| job.options().after.contains(name));
    memory.unreached.retain(|name| !is_reached(state, state, name) && !is_reached(state, step.before, name));
    let is_early = !memory.unreached.is_empty() && state.tasks(id).any(|(_, task)| task.epoch != 0);
    let is_decided = |name: &String| {
        is_reached(state, state, name) || find(state, name).is_none_or(|it| job_ended(it.state()))
    };
    let will_look_again = step.is_full || progress.wake_ms != 0;
    let is_late = is_active(job) && progress.awaits.iter().any(is_decided) && !will_look_again;
    ledger.check_at_stake(Invariant::AfterKept, !job.options().after.is_empty(), !is_early && !is_late, says);

    if !progress.parent.is_empty() {
        let follows = find(state, &progress.parent).is_some_and(|parent| match parent.state() {
            JobState::Finished if !parent.options().steps.is_empty() => job.state() == JobState::Finished,
            JobState::Created | JobState::Running => {
                let is_done = JobId::parse(&parent.id)
                    .is_some_and(|id| state.tasks(&id).any(|(_, it)| it.state() == TaskState::Finished));
                !(is_done && is_active(job))
            }
            JobState::Canceling => !is_active(job),
            _ => job_ended(job.state()),
        });
        ledger.check(Invariant::FamilyKept, follows, says);
    }
    if let Some(schedule) = job.options().schedule.as_ref().filter(|_| is_active(job)) {
        let ends = || children(state, id).filter(|it| job_ended(it.state())).map(|it| it.ended_ms);
        let last = ends().max();
        ledger.check(
            Invariant::RunOnce,
            ends().filter(|end| Some(*end) < last).count() < schedule.history as usize,
            says,
        );
        runs(ledger, step, (id, job), schedule, memory);
    }
}

fn runs(
    ledger: &mut Ledger,
    step: &Step<'_>,
    (id, job): (&JobId, &pb::Job),
    schedule: &pb::Schedule,
    memory: &mut Memory,
) {
    let (LogCommand::StartRuns { runs }, Some(old)) = (&step.proposal.command, step.before.job(id)) else {
        return;
    };
    let ([was, cursor], wall_ms) =
        ([old, job].map(|it| it.progress().cursor.unwrap_or_default()), step.proposal.wall_ms);
    let Some(due) = runs.iter().find(|due| due.job == job.id && was != cursor) else { return };
    let (run, name) = (wall_ms - wall_ms % SCHEDULE_PERIOD_MS, format!("{id}.{}", due.name));
    let open = children(step.before, id).filter(|it| !job_ended(it.state())).count();
    let is_stopping = |it: &pb::Reservation| {
        let parent = |job: &str| find(step.before, job).map(|job| job.progress().parent.as_str());
        it.epoch != 0
            && core::iter::successors(parent(&it.job), |job| parent(job)).any(|above| above == job.id)
    };
    let open = open
        + usize::from(
            schedule.overlap() == Overlap::Unspecified && reservations(step.before).iter().any(is_stopping),
        );
    let is_yearly = schedule.cron == YEARLY;
    let is_wanted = !is_yearly
        && run > was.done_wall_ms
        && step.after.out_of_space().is_none()
        && (schedule.skip_after_ms == 0 || wall_ms - run <= schedule.skip_after_ms)
        && open < if schedule.overlap() == Overlap::Unspecified { 1 } else { OPEN_RUNS }
        && find(step.before, &name).is_none();
    let is_made =
        |key: &quorate_core::state::RecordId| key.public_key().ends_with(format!("jobs/{name}").as_bytes());
    let is_started = find(step.before, &name).is_none() && step.touched.iter().any(is_made);
    let says = || {
        step.says(format_args!(
            "at {wall_ms}, {schedule:?} goes from {was:?} to {cursor:?}; a run begins: {is_started}"
        ))
    };
    let is_corrected = was.done_wall_ms > wall_ms + CLOCK_CORRECTION_MS;
    let done = if is_corrected { wall_ms } else { wall_ms.max(was.done_wall_ms) };
    ledger.check(
        Invariant::RunOnce,
        is_started == is_wanted
            && !job.progress().paused
            && (is_yearly || cursor.next_wall_ms == done - done % SCHEDULE_PERIOD_MS + SCHEDULE_PERIOD_MS),
        says,
    );
    if is_started {
        let is_alone = children(step.after, id).all(|it| it.id == name || !is_active(it));
        ledger.check(
            Invariant::RunOnce,
            run > memory.last_run && (is_alone || schedule.overlap() == Overlap::Allow),
            says,
        );
    }
    if is_started || is_corrected {
        memory.last_run = run;
    }
}
