//! Creates and deletes jobs, raises the events of `states/job.rs`, and carries out their effects.

use super::{
    progress::{find, note_missed_run},
    reservations, resources, task, versions,
};
use crate::{
    level::SAFEGUARDS_LEVEL,
    limits::{EXPIRIES, FORGOTTEN_JOBS, JOB_ID_TRIES, JOBS, TASKS, piece},
    mark::{self, CodePath},
    refuse::{already_exists, exhausted, precondition},
    state::{
        feature::Outcome,
        jobs::{
            facts::{FailCause, Job, JobVersion, Specification, Task},
            states::{
                is_ended, is_held, is_terminal,
                job::{self as machine, CancelStep, Effect, Event, NextState, Work},
                missing,
            },
            tables::{Tables, Txn},
        },
    },
    trace::ClusterEvent,
    types::{ClusterTime, Index, JobId, TaskKey},
};
use pb::{JobState, client_reply::Body};
use quorate_proto::v1 as pb;

/// Passes an event to a job's state machine, carries out the effect, and returns it. `cause` explains an
/// [`Event::FatalError`].
fn handle(txn: &mut Txn<'_>, id: &JobId, event: Event, cause: Option<FailCause>) -> Effect {
    debug_assert_eq!(cause.is_some(), event == Event::FatalError, "exactly the fatal errors have a cause");
    let Some(job) = txn.tables().jobs.job(id) else { return Effect::Ignore };
    let (next, effect) = machine::decide(job, event);

    match effect {
        Effect::Ignore => {}
        Effect::NotifyParent => start(txn, id, next),
        Effect::Cancel { timeout_ms, step } => cancel_with_children(txn, id, next, timeout_ms, step),
        Effect::End => end(txn, id, next, None),
        Effect::EndWithStepFailure => end(txn, id, next, Some(FailCause::Other(job.message.clone()))),
        Effect::Abort { children } => {
            for child in txn.tables().relations.open_children(id).cloned().collect::<Vec<_>>() {
                let inherited = cause.is_some().then(|| FailCause::Other(format!("job {id} failed")));
                handle(txn, &child, children, inherited);
            }
            cancel_tasks(txn, id, |_| true);
            end(txn, id, next, cause);
        }
        Effect::Reopen => {
            reopen(txn, id, next);
            retry_steps(txn, id);
        }
        Effect::RetrySteps => retry_steps(txn, id),
    }
    effect
}

/// Creates a submitted job and its tasks. Returns the job's id.
pub(crate) fn submit(
    txn: &mut Txn<'_>,
    id: Option<JobId>,
    specification: Specification,
) -> Result<JobId, pb::Refusal> {
    has_room(txn.tables(), 1, specification.tasks)?;

    let id = match id {
        Some(id) if txn.tables().jobs.job(&id).is_some() => {
            return Err(taken(&id));
        }
        Some(id) => id,
        None => free_id(txn)?,
    };

    create(txn, &id, specification, None);
    Ok(id)
}

/// Refuses unless so many more jobs and tasks can be kept.
pub(crate) fn has_room(tables: &Tables, more_jobs: usize, more_tasks: u32) -> Result<(), pb::Refusal> {
    let (jobs, tasks) = tables.jobs.sizes();
    if jobs + more_jobs > JOBS {
        return Err(exhausted(format!("{JOBS} jobs are kept: that is the limit; delete ended ones")));
    }
    if tasks.saturating_add(more_tasks as usize) > TASKS {
        return Err(exhausted(format!(
            "{tasks} tasks are kept, and {TASKS} is the limit; delete ended jobs"
        )));
    }
    Ok(())
}

/// The refusal of an id that another job has.
pub(crate) fn taken(id: &JobId) -> pb::Refusal {
    mark::reach(CodePath::JobExists);
    already_exists(format!("job {id}: there is one of this id; choose another, or delete it"))
}

/// Writes a job and its tasks.
pub(crate) fn create(
    txn: &mut Txn<'_>,
    id: &JobId,
    specification: Specification,
    progress: Option<pb::JobProgress>,
) {
    let count = specification.own_tasks();
    let mut job = Job::from(pb::Job {
        id: id.as_str().to_owned(),
        created_wall_ms: txn.wall_ms,
        created_index: txn.index.0,
        progress: progress.map(Box::new),
        ..machine::initial()
    });
    job.replace_specification(specification);
    txn.put(id, job);

    for number in 0..count {
        task::create(txn, &TaskKey { job: id.clone(), number });
    }
    txn.trace(ClusterEvent::JobSubmitted { job: id.clone() });
}

/// The steps that are created with a job. A schedule has none itself: its runs have them.
pub(crate) fn steps(specification: &pb::JobSpecification) -> &[pb::Step] {
    if specification.options().schedule.is_some() { &[] } else { &specification.options().steps }
}

/// Cancels a job, and sets a deadline for the attempts that still run if it has ended. Returns whether its cancel begins now.
pub(crate) fn cancel(txn: &mut Txn<'_>, id: &JobId, timeout_ms: u64) -> bool {
    reservations::kill_ending(txn, id, txn.time.plus_ms(timeout_ms));
    begin_cancel(txn, id, timeout_ms)
}

/// Cancels a job with its children. Returns whether its cancel begins now; a repeated cancel can only shorten the deadline.
pub(crate) fn begin_cancel(txn: &mut Txn<'_>, id: &JobId, timeout_ms: u64) -> bool {
    mark::reach_when(|| txn.tables().jobs.job(id).is_none(), CodePath::JobUnknown);
    let effect = handle(txn, id, Event::CancelRequested { timeout_ms }, None);
    matches!(effect, Effect::Cancel { step: CancelStep::Begin, .. })
}

fn cancel_with_children(txn: &mut Txn<'_>, id: &JobId, next: NextState, timeout_ms: u64, step: CancelStep) {
    let Ok(mut job) = get(txn, id) else { return };
    next.write_to(&mut job);

    for child in txn.tables().relations.open_children(id).cloned().collect::<Vec<_>>() {
        begin_cancel(txn, &child, timeout_ms);
    }

    let deadline = txn.time.plus_ms(timeout_ms).0.max(1);
    match step {
        CancelStep::Begin => {
            job.cancel_deadline_ms = deadline;
            txn.put(id, job);
            cancel_tasks(txn, id, |task| task.executor == 0);
            settle(txn, id);
        }
        CancelStep::ShortenDeadline if deadline < job.cancel_deadline_ms => {
            mark::reach(CodePath::CancelSooner);
            job.cancel_deadline_ms = deadline;
            txn.put(id, job);
        }
        CancelStep::ShortenDeadline => mark::reach(CodePath::CancelLater),
        CancelStep::AlreadyEnded => {
            mark::reach_if(job.state() == JobState::Finished, CodePath::CancelMeetsFinished);
            mark::reach_if(job.state() == JobState::Failed, CodePath::CancelMeetsFailed);
        }
    }
}

/// Ends each of these jobs whose cancel has passed its deadline, with everything that still runs of it.
pub(crate) fn force(txn: &mut Txn<'_>, ids: &[JobId]) {
    for id in ids.iter().take(piece(EXPIRIES)) {
        let Ok(job) = get(txn, id) else { continue };
        let due = ClusterTime(job.cancel_deadline_ms) <= txn.time;
        if due && handle(txn, id, Event::CancelOverdue, None) != Effect::Ignore {
            mark::reach_if(txn.tables().jobs.counts(id).finished > 0, CodePath::CancelWhole);
        } else {
            mark::reach(CodePath::ForceLate);
        }
    }
}

/// Deletes an ended job, with its tasks.
pub(crate) fn delete(txn: &mut Txn<'_>, id: &JobId) -> Outcome {
    let job = get(txn, id)?;
    let ended = is_terminal(job.state());
    if !ended {
        mark::reach(CodePath::DeleteTooSoon);
        let state = match job.state() {
            // Answers are part of the state, so their words are those of the feature level.
            state if txn.level() < SAFEGUARDS_LEVEL => format!("in state {}", state.as_str_name()),
            JobState::Canceling => "being canceled".to_owned(),
            JobState::Running => "running".to_owned(),
            _ => "waiting to run".to_owned(),
        };
        return Err(precondition(format!(
            "job {id} is {state}: only an ended job can be deleted; cancel it"
        )));
    }
    if let Some(parent) = needed_by(txn.tables(), &job).filter(|_| txn.level() >= SAFEGUARDS_LEVEL) {
        return Err(precondition(format!(
            "job {id} is a part of job {parent}, which has not ended: it is deleted with that"
        )));
    }

    delete_with_children(txn, id);
    Ok(Body::DeleteJob(pb::DeleteJobReply {}))
}

/// Deletes each of these jobs that ended long enough ago, or that must make way for newer ones.
pub(crate) fn forget(txn: &mut Txn<'_>, ids: &[JobId]) {
    for id in ids.iter().take(piece(FORGOTTEN_JOBS)) {
        if txn.tables().jobs.is_forgettable(id, txn.time) {
            mark::reach(CodePath::JobForgotten);
            delete_with_children(txn, id);
        }
    }
}

/// Deletes a job with its tasks, children, versions and resources.
pub(crate) fn delete_with_children(txn: &mut Txn<'_>, id: &JobId) {
    delete_belongings(txn, id);

    let tasks: Vec<_> = txn.tables().jobs.tasks(id, 0).map(|(key, _)| key.clone()).collect();
    for key in tasks {
        txn.delete::<Task>(&key);
    }
    txn.delete::<Job>(id);
}

/// Deletes the children, versions and resources of a job that is about to be deleted.
fn delete_belongings(txn: &mut Txn<'_>, id: &JobId) {
    for child in txn.tables().relations.children(id).cloned().collect::<Vec<_>>() {
        delete_with_children(txn, &child);
    }
    for version in versions::replaced(txn.tables(), id).iter().map(|it| it.version).collect::<Vec<_>>() {
        txn.delete::<JobVersion>(&(id.clone(), version));
    }
    versions::forget_images(txn, id, 0..=u32::MAX);
    resources::lose_with_job(txn, id);
}

/// The parent that has not ended and still needs `child` as its step or its worker. A schedule does not need its past runs.
fn needed_by(tables: &Tables, child: &pb::Job) -> Option<JobId> {
    let id = JobId::parse(&child.progress().parent)?;
    let parent = tables.jobs.job(&id)?;
    (!is_terminal(parent.state()) && parent.options().schedule.is_none()).then_some(id)
}

/// Marks a job and its ancestors as running, because one of its tasks has come online.
pub(crate) fn running(txn: &mut Txn<'_>, id: &JobId) {
    handle(txn, id, Event::TaskStarted, None);
}

fn start(txn: &mut Txn<'_>, id: &JobId, next: NextState) {
    let Ok(mut job) = get(txn, id) else { return };
    let parent = JobId::parse(&job.progress().parent);
    next.write_to(&mut job);
    txn.put(id, job);

    if let Some(parent) = parent {
        running(txn, &parent);
    }
}

/// Fails a job with its children, and cancels the tasks that have not ended.
pub(crate) fn fail(txn: &mut Txn<'_>, id: &JobId, cause: FailCause) {
    mark::reach_when(
        || txn.tables().jobs.tasks(id, 0).any(|(_, task)| is_held(task.state())),
        CodePath::JobFailsWhole,
    );
    handle(txn, id, Event::FatalError, Some(cause));
}

/// Lets the tasks and steps of a job run again that have failed or were canceled.
pub(crate) fn retry(txn: &mut Txn<'_>, id: &JobId) {
    let effect = handle(txn, id, Event::RetryRequested, None);
    mark::reach_if(effect == Effect::Ignore, CodePath::RetryKeepsWork);
}

fn reopen(txn: &mut Txn<'_>, id: &JobId, next: NextState) {
    let Ok(mut job) = get(txn, id) else { return };
    next.write_to(&mut job);
    (job.ended_ms, job.ended_wall_ms) = (0, 0);
    job.set_failure(None);
    job.facts.shunned.clear();

    let parent = needed_by(txn.tables(), &job).and_then(|parent| txn.tables().jobs.job(&parent));
    let paused = parent.is_some_and(|parent| parent.progress().paused);
    job.progress.iter_mut().for_each(|progress| (progress.paused, progress.wake_ms) = (paused, 0));
    txn.put(id, job);

    for key in Vec::from_iter(txn.tables().jobs.tasks(id, 0).map(|(key, _)| key.clone())) {
        task::retry(txn, &key);
    }
}

fn retry_steps(txn: &mut Txn<'_>, id: &JobId) {
    // A step that has failed has left its message here.
    txn.edit(id, |job: &mut Job| job.set_failure(None));
    for step in Vec::from_iter(txn.tables().relations.children(id).cloned()) {
        retry(txn, &step);
    }
}

/// Ends a job if none of its tasks and children is left to run.
pub(crate) fn settle(txn: &mut Txn<'_>, id: &JobId) {
    let Some(job) = txn.tables().jobs.job(id) else { return };
    let counts = txn.tables().jobs.counts(id);
    if counts.pending + counts.assigned + counts.online > 0
        || txn.tables().relations.open_children(id).next().is_some()
    {
        return;
    }

    mark::reach_if(job.state() == JobState::Canceling && counts.finished > 0, CodePath::CancelWhole);
    handle(txn, id, Event::Idle(Work::of(job, &counts)), None);
}

/// Puts a job into a terminal state, and tells its relatives.
fn end(txn: &mut Txn<'_>, id: &JobId, next: NextState, cause: Option<FailCause>) {
    let Ok(mut job) = get(txn, id) else { return };
    next.write_to(&mut job);
    let state = job.state();
    debug_assert!(is_terminal(state), "job {id} cannot end as {state:?}");

    job.ended_wall_ms = txn.wall_ms;
    job.ended_ms = txn.time.0.max(1);
    job.cancel_deadline_ms = 0;
    job.set_failure(cause);
    job.progress.iter_mut().for_each(|progress| progress.rollout = None);
    job.facts.hold = None;
    txn.put(id, job);

    if txn.tables().relations.restarts.contains_key(id) {
        txn.delete::<pb::Restart>(id);
    }
    if txn.tables().relations.deadlines.contains_key(id) {
        txn.delete::<pb::JobDeadline>(id);
    }

    notify_relatives(txn, id);
    txn.trace(ClusterEvent::JobEnded { job: id.clone(), state });
}

/// Tells the parent and the dependents of a job that it has ended.
fn notify_relatives(txn: &mut Txn<'_>, id: &JobId) {
    mark_dependents(txn, id);

    let tables = txn.tables();
    let Some(child) = tables.jobs.job(id).filter(|job| !job.progress().parent.is_empty()) else { return };
    let Ok((parent_id, parent)) = find(tables, &child.progress().parent) else { return };
    if parent.options().schedule.is_some() {
        match child.state() {
            JobState::Finished => note_missed_run(txn, &parent_id, None),
            JobState::Failed => {
                note_missed_run(txn, &parent_id, Some(format!("{id} has failed: {}", child.message)));
            }
            _ => {}
        }
    } else if child.state() != JobState::Finished
        && !steps(&parent.specification()).is_empty()
        && parent.message.is_empty()
    {
        let why = if child.state() == JobState::Canceled { "it was canceled" } else { &child.message };
        let message = format!("step {id}: {why}");
        txn.edit(&parent_id, |parent: &mut Job| parent.message = message);
    }

    txn.mark_dirty(parent_id);
}

/// Has the jobs that wait for this one reconciled.
pub(crate) fn mark_dependents(txn: &mut Txn<'_>, id: &JobId) {
    let dependents = Vec::from_iter(txn.tables().relations.dependents(id).cloned());
    dependents.into_iter().for_each(|dependent| txn.mark_dirty(dependent));
}

/// A job as clients see it, without its tasks.
pub(crate) fn status(tables: &Tables, id: &JobId, index: Index) -> Option<pb::JobStatus> {
    // Answers are kept in the state, and after a downgrade some masters would not know events.
    let job = pb::Job { events: Vec::new(), ..tables.jobs.job(id)?.released.clone() };
    let counts = Some(tables.jobs.counts(id));
    Some(pb::JobStatus { job: Some(job), counts, index: index.0, ..Default::default() })
}

/// The answer to a change of a job: the job as it is now.
pub(crate) fn reply(txn: &Txn<'_>, id: &JobId) -> Outcome {
    status(txn.tables(), id, txn.index).map(Body::Job).ok_or_else(|| missing(id))
}

fn get(txn: &Txn<'_>, id: &JobId) -> Result<Job, pb::Refusal> {
    txn.tables().jobs.job(id).cloned().ok_or_else(|| missing(id))
}

/// Cancels the tasks that have not ended and that `which` selects.
fn cancel_tasks(txn: &mut Txn<'_>, id: &JobId, which: impl Fn(&pb::Task) -> bool) {
    let open = |task: &pb::Task| !is_ended(task.state()) && which(task);
    let tasks = txn.tables().jobs.tasks(id, 0).filter(|(_, task)| open(task));
    let keys: Vec<_> = tasks.map(|(key, _)| key.clone()).collect();
    for key in keys {
        task::cancel(txn, &key);
    }
}

/// An unused job id. It is derived from the entry's index, so that every replica chooses the same.
fn free_id(txn: &Txn<'_>) -> Result<JobId, pb::Refusal> {
    let index = txn.index;
    let names = core::iter::once(format!("job-{index}"))
        .chain((2..=JOB_ID_TRIES).map(|n| format!("job-{index}-{n}")));
    let mut ids = names.filter_map(|name| JobId::parse(&name));
    mark::reach_when(
        || JobId::parse(&format!("job-{index}")).is_some_and(|id| txn.tables().jobs.job(&id).is_some()),
        CodePath::JobIdTaken,
    );

    ids.find(|id| txn.tables().jobs.job(id).is_none()).ok_or_else(|| {
        exhausted(format!("every id like job-{index}-2 is taken: give the job an id, or try again"))
    })
}
