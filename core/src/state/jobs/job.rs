//! The state machine of a job: created, running, and its ends.

use super::{is_ended, is_terminal, placement, reservations, task};
use crate::{
    limits::{EXPIRIES, FORGOTTEN_JOBS, JOB_ID_TRIES, JOBS, TASKS},
    mark::{self, Mark},
    refuse::{already_exists, exhausted, not_found, precondition},
    state::{
        Outcome, Turn,
        declared::family,
        records::{RecordKey, Tables},
    },
    trace::TraceEvent,
    types::{ClusterTime, Index, JobId, TaskKey},
};
use pb::{JobState, client_reply::Body};
use quorate_proto::v1 as pb;

/// Creates a job and its tasks, and places what fits.
pub(crate) fn submit(turn: &mut Turn<'_>, id: Option<JobId>, specification: pb::JobSpecification) -> Outcome {
    has_room(turn.records.tables(), 1, specification.tasks)?;
    let id = match id {
        Some(id) if turn.records.tables().jobs.job(&id).is_some() => {
            return Err(taken(&id));
        }
        Some(id) => id,
        None => free_id(turn)?,
    };
    create(turn, &id, specification, None);
    placement::run(turn);
    reply(turn, &id)
}

/// Whether so many more jobs and tasks can be kept.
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

pub(crate) fn taken(id: &JobId) -> pb::Refusal {
    mark::hit(Mark::JobExists);
    already_exists(format!("job {id}: there is one of this id; choose another, or delete it"))
}

/// Writes a job and its tasks.
pub(crate) fn create(
    turn: &mut Turn<'_>,
    id: &JobId,
    specification: pb::JobSpecification,
    progress: Option<pb::JobProgress>,
) {
    let count = specification.own_tasks();
    let job = pb::Job {
        id: id.as_str().to_owned(),
        specification: Some(specification),
        state: JobState::Created as i32,
        created_wall_ms: turn.wall_ms,
        created_index: turn.index.0,
        progress: progress.map(Box::new),
        ..Default::default()
    };
    turn.put(id, job);
    for number in 0..count {
        task::create(turn, &TaskKey { job: id.clone(), number });
    }
    turn.trace.push(TraceEvent::JobSubmitted { job: id.clone() });
}

/// Asks for a job to be stopped. If it has ended already, the answer is the job as it is.
pub(crate) fn cancel(turn: &mut Turn<'_>, id: &JobId, timeout_ms: u64) -> Outcome {
    reservations::kill_ending(turn, id, turn.time.plus_ms(timeout_ms));
    if begin_cancel(turn, id, timeout_ms) {
        placement::run(turn);
    }
    reply(turn, id)
}

/// Cancels a job with its children. Returns whether that is new.
pub(crate) fn begin_cancel(turn: &mut Turn<'_>, id: &JobId, timeout_ms: u64) -> bool {
    let Ok(mut job) = find(turn, id) else { return false };
    for child in turn.records.tables().declared.open_children(id).cloned().collect::<Vec<_>>() {
        begin_cancel(turn, &child, timeout_ms);
    }
    if is_terminal(job.state()) {
        mark::hit_if(job.state() == JobState::Finished, Mark::CancelMeetsFinished);
        mark::hit_if(job.state() == JobState::Failed, Mark::CancelMeetsFailed);
        return false;
    }
    let deadline = turn.time.plus_ms(timeout_ms).0.max(1);
    if job.state() == JobState::Canceling {
        mark::hit_if(deadline >= job.cancel_deadline_ms, Mark::CancelLater);
        if deadline < job.cancel_deadline_ms {
            mark::hit(Mark::CancelSooner);
            job.cancel_deadline_ms = deadline;
            turn.put(id, job);
        }
        return false;
    }
    job.set_state(JobState::Canceling);
    job.cancel_deadline_ms = deadline;
    turn.put(id, job);
    cancel_tasks(turn, id, |task| task.executor == 0);
    settle(turn, id);
    true
}

/// Ends those of these jobs whose cancel has passed its deadline, with everything that still runs of them.
pub(crate) fn force(turn: &mut Turn<'_>, ids: &[JobId]) {
    for id in ids.iter().take(EXPIRIES) {
        let Ok(job) = find(turn, id) else { continue };
        let due = ClusterTime(job.cancel_deadline_ms) <= turn.time;
        mark::hit_if(job.state() != JobState::Canceling || !due, Mark::ForceLate);
        if job.state() == JobState::Canceling && due {
            mark::hit_if(turn.records.tables().jobs.counts(id).finished > 0, Mark::CancelWhole);
            abort(turn, id, JobState::Canceled, String::new());
        }
    }
    placement::run(turn);
}

/// Deletes an ended job, with its tasks.
pub(crate) fn delete(turn: &mut Turn<'_>, id: &JobId) -> Outcome {
    let job = find(turn, id)?;
    let ended = is_terminal(job.state());
    if !ended {
        mark::hit(Mark::DeleteTooSoon);
        let state = match job.state() {
            // Answers are part of the state, so their words are those of the feature level.
            state if !turn.has_safeguards() => format!("in state {}", state.as_str_name()),
            JobState::Canceling => "being canceled".to_owned(),
            JobState::Running => "running".to_owned(),
            _ => "waiting to run".to_owned(),
        };
        return Err(precondition(format!(
            "job {id} is {state}: only an ended job can be deleted; cancel it"
        )));
    }
    if let Some(parent) = family::needed_by(turn.records.tables(), &job).filter(|_| turn.has_safeguards()) {
        return Err(precondition(format!(
            "job {id} is a part of job {parent}, which has not ended: it is deleted with that"
        )));
    }

    take_out(turn, id);
    Ok(Body::DeleteJob(pb::DeleteJobReply {}))
}

/// Deletes those of these jobs that ended long enough ago, or that must make way for newer ones.
pub(crate) fn forget(turn: &mut Turn<'_>, ids: &[JobId]) {
    for id in ids.iter().take(FORGOTTEN_JOBS) {
        if turn.records.tables().jobs.is_forgettable(id, turn.time) {
            mark::hit(Mark::JobForgotten);
            take_out(turn, id);
        }
    }
}

/// Deletes a job with all that belongs to it.
pub(crate) fn take_out(turn: &mut Turn<'_>, id: &JobId) {
    family::take_out(turn, id);
    let tasks: Vec<_> = turn.records.tables().jobs.tasks(id, 0).map(|(key, _)| key.clone()).collect();
    for key in tasks {
        turn.delete(&RecordKey::Task(key));
    }
    turn.delete(&RecordKey::Job(id.clone()));
}

/// A task of the job has been online.
pub(crate) fn running(turn: &mut Turn<'_>, id: &JobId) {
    if let Some(mut job) =
        turn.records.tables().jobs.job(id).filter(|job| job.state() == JobState::Created).cloned()
    {
        let parent = JobId::parse(&job.progress().parent);
        job.set_state(JobState::Running);
        turn.put(id, job);
        parent.inspect(|parent| running(turn, parent));
    }
}

/// A task has failed too often: the job fails, and its other tasks are canceled.
pub(crate) fn fail(turn: &mut Turn<'_>, id: &JobId, message: String) {
    mark::hit_when(
        || turn.records.tables().jobs.tasks(id, 0).any(|(_, task)| super::is_held(task.state())),
        Mark::JobFailsWhole,
    );
    abort(turn, id, JobState::Failed, message);
}

/// Ends a job and its children without waiting for what runs of them.
fn abort(turn: &mut Turn<'_>, id: &JobId, state: JobState, message: String) {
    for child in turn.records.tables().declared.open_children(id).cloned().collect::<Vec<_>>() {
        abort(
            turn,
            &child,
            state,
            if message.is_empty() { String::new() } else { format!("job {id} failed") },
        );
    }
    cancel_tasks(turn, id, |_| true);
    end(turn, id, state, message);
}

/// A task has changed: if none of the job's tasks is left to run, the job ends.
pub(crate) fn settle(turn: &mut Turn<'_>, id: &JobId) {
    let Some(job) = turn.records.tables().jobs.job(id) else { return };
    let counts = turn.records.tables().jobs.counts(id);
    if counts.pending + counts.assigned + counts.online > 0
        || turn.records.tables().declared.open_children(id).next().is_some()
    {
        return;
    }
    match job.state() {
        JobState::Canceling => {
            mark::hit_if(counts.finished > 0, Mark::CancelWhole);
            end(turn, id, JobState::Canceled, String::new());
        }
        JobState::Created | JobState::Running if job.options().schedule.is_some() => {}
        // One of its steps has not finished.
        JobState::Created | JobState::Running if !job.message.is_empty() => {
            end(turn, id, JobState::Failed, job.message.clone());
        }
        JobState::Created | JobState::Running if counts.failed + counts.canceled == 0 => {
            end(turn, id, JobState::Finished, String::new());
        }
        JobState::Unspecified
        | JobState::Created
        | JobState::Running
        | JobState::Finished
        | JobState::Failed
        | JobState::Canceled => {}
    }
}

/// A job as clients see it, without its tasks.
pub(crate) fn status(tables: &Tables, id: &JobId, index: Index) -> Option<pb::JobStatus> {
    // Answers are kept in the state, and after a downgrade some masters would not know events.
    let job = pb::Job { events: Vec::new(), ..tables.jobs.job(id)?.clone() };
    let counts = Some(tables.jobs.counts(id));
    Some(pb::JobStatus { job: Some(job), counts, index: index.0, ..Default::default() })
}

/// There is no such job.
pub(crate) fn missing(id: impl core::fmt::Display) -> pb::Refusal {
    mark::hit(Mark::JobUnknown);
    not_found(format!("job {id}: there is none of this id"))
}

fn reply(turn: &Turn<'_>, id: &JobId) -> Outcome {
    status(turn.records.tables(), id, turn.index).map(Body::Job).ok_or_else(|| missing(id))
}

fn find(turn: &Turn<'_>, id: &JobId) -> Result<pb::Job, pb::Refusal> {
    turn.records.tables().jobs.job(id).cloned().ok_or_else(|| missing(id))
}

fn end(turn: &mut Turn<'_>, id: &JobId, state: JobState, message: String) {
    let Ok(mut job) = find(turn, id) else { return };
    job.set_state(state);
    job.ended_wall_ms = turn.wall_ms;
    job.ended_ms = turn.time.0.max(1);
    job.cancel_deadline_ms = 0;
    job.message = message;
    job.progress.iter_mut().for_each(|progress| progress.rollout = None);
    turn.put(id, job);
    family::ended(turn, id);
    turn.trace.push(TraceEvent::JobEnded { job: id.clone(), state });
}

fn cancel_tasks(turn: &mut Turn<'_>, id: &JobId, which: impl Fn(&pb::Task) -> bool) {
    let open = |task: &pb::Task| !is_ended(task.state()) && which(task);
    let tasks = turn.records.tables().jobs.tasks(id, 0).filter(|(_, task)| open(task));
    let keys: Vec<_> = tasks.map(|(key, _)| key.clone()).collect();
    for key in keys {
        task::cancel(turn, &key);
    }
}

// Derived from the entry's index, so that every replica chooses the same id.
fn free_id(turn: &Turn<'_>) -> Result<JobId, pb::Refusal> {
    let index = turn.index;
    let names = core::iter::once(format!("job-{index}"))
        .chain((2..=JOB_ID_TRIES).map(|n| format!("job-{index}-{n}")));
    let mut ids = names.filter_map(|name| JobId::parse(&name));
    mark::hit_when(
        || {
            JobId::parse(&format!("job-{index}"))
                .is_some_and(|id| turn.records.tables().jobs.job(&id).is_some())
        },
        Mark::JobIdTaken,
    );
    ids.find(|id| turn.records.tables().jobs.job(id).is_none()).ok_or_else(|| {
        exhausted(format!("every id like job-{index}-2 is taken: give the job an id, or try again"))
    })
}
