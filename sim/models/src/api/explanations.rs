//! What the API says about a job agrees with the job's tasks: the counts, the history, the reasons to wait, and the
//! warnings of a plan.

use crate::judge::{Judge, Promise};
use quorate_core::{
    limits::JOB_EVENTS,
    state::{RecordId, State},
    types::{ExecutorId, JobId},
};
use quorate_proto::v1::{
    self as pb, JobEffect, JobState, TaskState, client_reply::Body as Reply, client_request::Body as Request,
};

/// Checks one of the jobs that a log entry has changed.
pub(super) fn check(judge: &mut Judge<'_>, state: &State, touched: &[RecordId]) {
    let changed = touched.iter().find_map(|key| match key {
        RecordId::Job(id) => Some(id),
        RecordId::Task(task) => Some(&task.job),
        _ => None,
    });
    let Some((id, job)) = changed.and_then(|id| Some((id, state.job(id)?))) else { return };
    let request = pb::GetJobRequest { id: id.to_string(), tasks: true, limit: TASKS, ..Default::default() };
    let status = match ask(state, request) {
        Some(Reply::Job(status)) => status,
        other => {
            return judge.check(Promise::ExplanationTrue, false, || {
                format!("job {id} exists, and a request for its status gets {other:?}")
            });
        }
    };

    let mut errors = Vec::from_iter(wrong_count(&status));
    // A submitted job may be older than the feature level that has histories. Its first event is then a user's change.
    let is_older = job.events.len() < JOB_EVENTS && job.events.first().is_some_and(|it| it.text != "created");
    let has_history = job.progress.is_some() && !is_older;

    for task in &status.tasks {
        errors.extend(wrong_reason(state, job, task, &status.waiting));
        errors.extend(has_history.then(|| wrong_attempts(task)).flatten());
    }
    if has_history {
        errors.extend(wrong_events(state, job));
        errors.extend(wrong_plan(state, id, job, &status.tasks));
    }
    judge.check(Promise::ExplanationTrue, errors.is_empty(), || format!("job {id}: {}", errors.join("; ")));
}

/// The size of the page of tasks that is checked.
const TASKS: u32 = 16;

fn ask(state: &State, request: impl Into<Request>) -> Option<Reply> {
    state.query(&pb::ClientRequest { body: Some(request.into()) }).body
}

fn wrong_count(status: &pb::JobStatus) -> Option<String> {
    let count = |state| status.tasks.iter().filter(|task| task.state() == state).count() as u32;
    let counted = pb::TaskCounts {
        pending: count(TaskState::Pending),
        assigned: count(TaskState::Assigned),
        online: count(TaskState::Online),
        finished: count(TaskState::Finished),
        failed: count(TaskState::Failed),
        canceled: count(TaskState::Canceled),
    };
    (!status.more_tasks && status.counts != Some(counted))
        .then(|| format!("{:?} should be {counted:?}", status.counts))
}

/// A pending task has a reason to wait, and it is the first reason that applies.
fn wrong_reason(
    state: &State,
    job: &pb::Job,
    task: &pb::Task,
    waiting: &[pb::WaitingTasks],
) -> Option<String> {
    let given = waiting.iter().find(|it| it.tasks.contains(&task.number));
    let says = |text: &str| given.is_some_and(|it| it.reason.contains(text));
    let slots = job.specification().slots_per_task;

    let is_right = if task.state() != TaskState::Pending {
        let executor = ExecutorId(task.executor);
        let may_wait = state.is_cut_off(executor) || state.executor(executor).is_some_and(|it| it.drain != 0);
        let is_unready = state.readiness_failure(task).is_some() && !state.is_cut_off(executor);
        task.not_before_ms == 0 && if is_unready { says("not ready") } else { given.is_none() || may_wait }
    } else if task.not_before_ms == u64::MAX {
        says("earlier job") || says("before the retry")
    } else if task.not_before_ms > state.time().0 {
        given.is_some_and(|it| it.next_ms == task.not_before_ms - state.time().0)
    } else if job.progress.is_none() {
        let is_too_large = state.executors().map(|it| it.slots).max().is_some_and(|most| most < slots);
        given.is_some() && says("the largest executor") == is_too_large
    } else if job.progress().paused {
        says("paused") || says("stopping for it")
    } else {
        given.is_some()
            && job.progress().awaits.iter().all(|other| says(other))
            && !says("the largest executor")
    };
    (!is_right).then(|| format!("task {} is {:?}, with the reason {given:?}", task.number, task.state()))
}

/// The history of a task ends with its latest attempt, and shows how far that has come.
fn wrong_attempts(task: &pb::Task) -> Option<String> {
    let is_right = match task.attempts.split_last() {
        None => task.epoch == 0,
        Some((last, earlier)) => {
            let is_held = task.executor != 0;
            (last.epoch, last.version) == (task.epoch, task.version)
                && last.executor == if is_held { task.executor } else { task.last_executor }
                && (!is_held || (last.online_wall_ms != 0) == (task.state() == TaskState::Online))
                && last.end.is_empty() == is_held
                && earlier.iter().all(|it| it.epoch < last.epoch && it.ended_wall_ms != 0)
        }
    };
    (!is_right)
        .then(|| format!("task {} is {:?}, with the history {:?}", task.number, task.state(), task.attempts))
}

/// The events of a job name each of its states once until it is retried, and a job runs as soon as one of its children does.
fn wrong_events(state: &State, job: &pb::Job) -> Option<String> {
    let count = |text: &str| job.events.iter().filter(|event| event.text == text).count();
    let last = job.events.iter().rev().find_map(|event| match event.text.as_str() {
        "created" | "retried" => Some(JobState::Created),
        "running" => Some(JobState::Running),
        "finished" => Some(JobState::Finished),
        "canceled" => Some(JobState::Canceled),
        "asked to end" => Some(JobState::Canceling),
        text => text.starts_with("failed: ").then_some(JobState::Failed),
    });
    let is_ahead_of_parent = job.state() == JobState::Running
        && super::job(state, &job.progress().parent)
            .is_some_and(|parent| parent.state() == JobState::Created);

    // Old events make way for new ones.
    let is_right = last.map_or(job.events.len() > 1, |last| last == job.state())
        && count("created") <= 1
        && count("running") <= 1 + count("retried");
    (!is_right || is_ahead_of_parent)
        .then(|| format!("it is {:?}, with the events {:?}", job.state(), job.events))
}

/// Applying a job's own specification would change nothing, and the plan warns only of what no executor offers.
fn wrong_plan(state: &State, id: &JobId, job: &pb::Job, tasks: &[pb::Task]) -> Option<String> {
    let specification = job.specification();
    let request = pb::PlanJobRequest {
        id: id.to_string(),
        specification: Some(specification.clone()),
        with: Vec::new(),
    };
    let plan = match ask(state, request) {
        Some(Reply::PlanJob(plan)) => plan,
        other => return has_plan(state, id, job).then(|| format!("a request for its plan gets {other:?}")),
    };
    let warns = |field: &str| plan.warnings.iter().any(|warning| warning.starts_with(field));

    let is_placed = tasks.iter().any(|task| task.executor != 0 && task.version == job.progress().version);
    let spread = &specification.options().placement().spread;
    let executors = || state.executors().filter(|it| it.label(quorate_core::offer::OPTIONS).is_some());
    let lacks_label = !spread.is_empty() && executors().all(|it| it.label(spread).is_none());

    let is_right = plan.change.as_ref().is_some_and(|change| change.effect() == JobEffect::Unspecified)
        && !(is_placed
            && ["placement.required", "placement holds", "image", "project"].into_iter().any(warns))
        && warns("placement.spread") == lacks_label;
    (!is_right).then(|| format!("its plan is {:?}, with the warnings {:?}", plan.change, plan.warnings))
}

/// Whether a user could apply the job's specification again through `quorate.v1`.
fn has_plan(state: &State, id: &JobId, job: &pb::Job) -> bool {
    // The masters create runs and steps, whose ids have a dot, and add the command of a custom job.
    let is_as_applied = !job.id.contains('.') && job.specification().options().engine.is_none();
    let needs_v2 = job.specification().tasks == 0 || state.job_tail(id, job.progress().version).is_some();
    job.state() == JobState::Running && is_as_applied && !needs_v2
}
