//! The runs of a schedule. The leader says which times have come ([`calendar`](crate::calendar)); what follows is decided here.

use super::family;
use crate::{
    calendar::rfc_3339,
    command::references,
    level::{JOB_ACTIONS_LEVEL, REPLACED_RUNS_LEVEL},
    limits::{CANCEL_TIMEOUT_MS, OPEN_RUNS},
    refuse::{invalid, precondition},
    state::jobs::{
        facts::Specification,
        lifecycle::{
            job,
            progress::{edit, find, note_missed_run},
            reservations,
        },
        placement::projects,
        states::{is_terminal, may_run},
        tables::Txn,
    },
    types::JobId,
};
use pb::Overlap;
use quorate_proto::v1 as pb;

/// The variable in which the tasks of a batch job find the logical time of their run.
pub(crate) const RUN_TIME: &str = "QUORATE_RUN_TIME";

/// What distinguishes one run of a job from another.
#[derive(Clone, Copy, Default)]
pub(crate) struct Inputs<'a> {
    /// Other values for variables of the job's environment.
    pub(crate) parameters: &'a [pb::Pair],
    /// The logical time, in Unix milliseconds. `None`: the time at which the run is created.
    pub(crate) wall_ms: Option<u64>,
}

/// Starts the latest due run of a schedule, or notes why it is left out, and advances the cursor. Ignores a proposal that was
/// made for an older cursor.
pub(crate) fn come_due(txn: &mut Txn<'_>, due: &pb::DueRun) {
    let Ok((id, job)) = find(txn.tables(), &due.job) else { return };
    let is_current = may_run(job) && job.progress().cursor.is_some_and(|cursor| cursor.index == due.cursor);
    let Some(schedule) = job.options().schedule.as_ref().filter(|_| is_current) else { return };

    let name = &due.name;
    let has_own_time = job.specification().environment.iter().any(|it| it.name == RUN_TIME);
    let wall_ms = (txn.level() >= JOB_ACTIONS_LEVEL && !has_own_time).then_some(due.last_wall_ms);
    let late_ms = txn.wall_ms.saturating_sub(due.last_wall_ms);
    let is_missed = schedule.skip_after_ms != 0 && late_ms > schedule.skip_after_ms;
    let started = (due.last_wall_ms != 0).then(|| {
        if is_missed {
            Err(format!("it is {} s late", late_ms / 1_000))
        } else if let Some(refusal) = txn.view().out_of_space() {
            Err(refusal.message)
        } else {
            start(txn, &id, name, Inputs { parameters: &[], wall_ms }).map_err(|it| it.message)
        }
    });

    let others = if due.first_wall_ms < due.last_wall_ms { "; those before it were missed" } else { "" };
    let event = started.map(|started| match started {
        Ok(_) => format!("run {name} begins{others}"),
        Err(why) => {
            note_missed_run(txn, &id, Some(format!("run {name} was left out: {why}")));
            format!("run {name} is left out: {why}{others}")
        }
    });

    let cursor = pb::ScheduleCursor {
        done_wall_ms: due.done_wall_ms,
        next_wall_ms: due.next_wall_ms,
        index: txn.index.0,
    };
    edit(txn, &id, event, |progress| progress.cursor = Some(cursor));
}

/// Starts a run, if the schedule's overlap rule allows it. Returns the run's id.
pub(crate) fn start(
    txn: &mut Txn<'_>,
    id: &JobId,
    name: &str,
    inputs: Inputs<'_>,
) -> Result<JobId, pb::Refusal> {
    let tables = txn.tables();
    let (_, job) = find(tables, id.as_str())?;
    let overlap = job
        .options()
        .schedule
        .as_ref()
        .ok_or_else(|| precondition(format!("job {id} has no schedule")))?
        .overlap();

    let mut open: Vec<_> = tables.relations.open_children(id).cloned().collect();
    let open_limit = if overlap == Overlap::Unspecified { 1 } else { OPEN_RUNS };
    if open.len() >= open_limit {
        return Err(precondition(format!("{} has not ended", open[0])));
    }
    if overlap == Overlap::Unspecified
        && let Some(stopping) = reservations::ending_below(tables, id).first()
    {
        return Err(precondition(format!("task {stopping} has not stopped")));
    }

    // The new run waits only for the runs that it replaces.
    open.retain(|_| overlap == Overlap::Replace);
    let run = family::child_id(id, name)?;
    let mut specification = family::derived(job.specification(), |options| {
        options.schedule = None;
        options.after.clone_from(&job.progress().awaits);
        options.after.extend(open.iter().map(JobId::to_string));
        family::keep_apart(options, id, &run);
    });
    set_inputs(&mut specification, inputs)?;
    family::has_room(tables, &run, &specification)?;

    if overlap == Overlap::Replace {
        cancel_replaced(txn, id, &open, specification.stop_timeout_ms);
    }
    family::create(txn, &run, &specification, Some(id));
    Ok(run)
}

/// Cancels the open runs of a schedule. The tasks of runs that have already ended are stopping anyway.
fn cancel_replaced(txn: &mut Txn<'_>, id: &JobId, open: &[JobId], new_stop_timeout_ms: u64) {
    let keeps_grace = txn.level() >= REPLACED_RUNS_LEVEL;

    for earlier in open {
        let own = txn.tables().jobs.job(earlier).filter(|_| keeps_grace);
        let stop_timeout_ms = own.map_or(new_stop_timeout_ms, |job| job.specification().stop_timeout_ms);
        job::begin_cancel(txn, earlier, CANCEL_TIMEOUT_MS.1.saturating_add(stop_timeout_ms));
    }
    if !keeps_grace {
        reservations::kill_ending(txn, id, txn.time);
    }
}

/// Runs a batch job that has ended again, as a job of its own beside it. Returns that job's id.
pub(crate) fn repeat(
    txn: &mut Txn<'_>,
    id: &JobId,
    name: &str,
    inputs: Inputs<'_>,
) -> Result<JobId, pb::Refusal> {
    let (_, job) = find(txn.tables(), id.as_str())?;
    let parent = &job.progress().parent;
    if !parent.is_empty() {
        return Err(precondition(format!("job {id} is a part of job {parent}: run that")));
    }

    if txn.tables().version_tail(id, job.progress().version).is_some_and(|tail| !tail.volumes.is_empty()) {
        return Err(precondition(format!(
            "job {id} has volumes, which a run under another id would not get: delete the job and apply it again"
        )));
    }

    let run = family::child_id(id, name)?;
    let mut specification = job.specification().owned();
    set_inputs(&mut specification, inputs)?;
    let Some(options) = &mut specification.options else { return job::submit(txn, Some(run), specification) };

    // What it came after has happened, and may be deleted.
    options.after.clear();
    family::keep_apart(options, id, &run);
    projects::exists(txn.tables(), &options.placement().project)?;
    family::has_room(txn.tables(), &run, &specification)?;
    family::create(txn, &run, &specification, None);
    Ok(run)
}

/// Gives variables of a run other values. Only those that the job has can be set, so that a misspelled name is noticed.
fn set_inputs(specification: &mut Specification, inputs: Inputs<'_>) -> Result<(), pb::Refusal> {
    let expands_ports = specification.borrowed().expands_ports();
    let variables = &mut specification.environment;

    for pb::Pair { name, value } in inputs.parameters {
        let Some(at) = variables.iter().position(|it| it.name == *name) else {
            let known = Vec::from_iter(variables.iter().map(|it| it.name.as_str())).join(", ");
            let known = if known.is_empty() { "none" } else { &known };
            return Err(invalid(format!(
                "parameters has {name}: it must be in the job's environment, which has {known:.500}"
            )));
        };
        variables[at].value =
            if expands_ports { references::escape(value, references::is_port) } else { value.clone() };
    }

    if let Some(wall_ms) = inputs.wall_ms {
        variables.retain(|it| it.name != RUN_TIME);
        let at = variables.partition_point(|it| it.name.as_str() < RUN_TIME);
        variables.insert(at, pb::Pair { name: RUN_TIME.to_owned(), value: rfc_3339(wall_ms) });
    }
    Ok(())
}

/// Deletes the oldest ended runs beyond the schedule's `history`.
pub(crate) fn forget_old(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    let Some(schedule) = tables.jobs.job(id).and_then(|job| job.options().schedule.as_ref()) else { return };

    let runs = tables.relations.children(id).filter_map(|run| Some((tables.jobs.job(run)?, run)));
    let mut ended: Vec<_> = runs
        .filter(|(job, _)| is_terminal(job.state()))
        .map(|(job, run)| (job.ended_ms, run.clone()))
        .collect();
    ended.sort_unstable();
    ended.truncate(ended.len().saturating_sub(schedule.history as usize));

    // A run that has only just ended stays, so that its watchers can see how it ended.
    ended.retain(|(ended_ms, _)| *ended_ms < txn.time.0);
    ended.iter().for_each(|(_, run)| job::delete_with_children(txn, run));
}
