//! Stops subtasks so that nothing more is written. The cluster forgets a subtask at once, so it is paused first: only while it
//! exists can its worker say that it has ended.

use super::{Change, POLL, Shared, Subtasks, not_obeyed, submit};
use crate::failure::Failure;
use pb::{Stage, StageAction};
use quorate_net::worker::TargetKind;
use quorate_proto::{v1 as pb, v2};
use std::time::Instant;

/// Changes the stage of the subtasks that a request names.
pub(super) async fn control(
    shared: &Shared,
    chosen: &pb::ControlTask,
    action: StageAction,
) -> Result<pb::ChangeSourcesReply, Failure> {
    submit(shared, Change::ControlTask(pb::ControlTask { action: action.into(), ..chosen.clone() })).await
}

/// The subtasks of a source that a request names.
pub(super) fn chosen_of<'a>(
    chosen: &'a pb::ControlTask,
    status: &'a pb::SourceStatus,
) -> impl Iterator<Item = &'a pb::Subtask> {
    let is_there = chosen.workers.is_empty()
        || status.bound.as_ref().is_some_and(|it| chosen.workers.contains(&it.worker));
    status
        .subtasks
        .iter()
        .filter(move |it| is_there && (chosen.sources.is_empty() || chosen.sources.contains(&it.source)))
}

/// What is known of a subtask that was told to pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rest {
    /// Its worker has not said that it has ended.
    Running,
    /// No worker runs it, but one that was lost may have left a write under way.
    Unfenced,
    Still,
}

impl Rest {
    fn of(subtask: &pb::Subtask, has_worker: bool, progress: Option<&v2::Progress>) -> Self {
        // An error pauses a subtask too, and its worker may try again. An older worker says no more than its stage.
        let typed = progress.filter(|progress| progress.takes_orders);
        let has_obeyed =
            typed.map_or(subtask.stage() == Stage::Paused, |it| it.paused == Some(subtask.resumed));
        let needs_fence = subtask.begun && TargetKind::of(subtask) == TargetKind::Database;

        if subtask.stage() == Stage::Finished {
            Self::Still
        } else if has_worker && !has_obeyed {
            Self::Running
        } else if needs_fence && !typed.is_some_and(|it| it.is_fenced) {
            Self::Unfenced
        } else {
            Self::Still
        }
    }
}

/// Waits until the chosen subtasks have paused, or the time is over. Returns each with what is known of it.
async fn wait(shared: &Shared, chosen: &pb::ControlTask) -> Result<Vec<(pb::Subtask, Rest)>, Failure> {
    let cluster = shared.cluster()?;
    let deadline = Instant::now() + shared.timeout;

    loop {
        let listed = Subtasks::of_task(&cluster, &chosen.task).await?;
        let mut all = Vec::new();
        for status in &listed.statuses {
            let rest = |it| Rest::of(it, status.bound.is_some(), listed.progress(it));
            all.extend(chosen_of(chosen, status).map(|it| (it.clone(), rest(it))));
        }

        if all.iter().all(|(_, rest)| *rest != Rest::Running) || Instant::now() > deadline {
            return Ok(all);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the chosen subtasks have paused, and fails if one has not.
pub(super) async fn paused(shared: &Shared, chosen: &pb::ControlTask) -> Result<(), Failure> {
    match wait(shared, chosen).await?.iter().find(|(_, rest)| *rest == Rest::Running) {
        None => Ok(()),
        Some((it, _)) => {
            Err(not_obeyed(&format!("task {} on {} has not paused yet", it.task, it.source), "task status"))
        }
    }
}

/// Stops the chosen subtasks. A note says "stopped" only of one that is known to write no more.
pub(super) async fn stop(
    shared: &Shared,
    mut chosen: pb::ControlTask,
) -> Result<pb::ChangeSourcesReply, Failure> {
    // A worker may lose its source meanwhile.
    let listed = Subtasks::of_task(&shared.cluster()?, &chosen.task).await?;
    let sources = Vec::from_iter(
        listed.statuses.iter().filter_map(|it| Some(chosen_of(&chosen, it).next()?.source.clone())),
    );

    let paused = control(shared, &chosen, StageAction::Pause).await?;
    if sources.is_empty() {
        return Ok(paused);
    }
    if !chosen.workers.is_empty() {
        chosen = pb::ControlTask { sources, workers: Vec::new(), ..chosen };
    }

    let note = |(subtask, rest): (pb::Subtask, Rest)| {
        let what = match rest {
            Rest::Still => "is stopped",
            Rest::Unfenced => {
                "is deleted, but no worker has fenced its target: a write that is under way may still arrive"
            }
            Rest::Running => {
                "is deleted, but its worker has not answered, and may write until its lease ends"
            }
        };
        format!("task {} on {} {what}", subtask.task, subtask.source)
    };
    let notes = wait(shared, &chosen).await?.into_iter().map(note).collect();
    Ok(pb::ChangeSourcesReply { notes, ..control(shared, &chosen, StageAction::Stop).await? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subtask_is_still_only_after_this_pause_and_a_fence() {
        let observed = Some(pb::Observed { stage: Stage::Paused.into(), ..Default::default() });
        let config = quorate_migration::task::Task::default().to_config();
        let subtask = pb::Subtask { resumed: 7, begun: true, config, observed, ..Default::default() };

        for (paused, is_fenced, rest) in [
            (None, true, Rest::Running),
            (Some(3), true, Rest::Running),
            (Some(7), false, Rest::Unfenced),
            (Some(7), true, Rest::Still),
        ] {
            let mut progress = v2::Progress::default();
            progress.takes_orders = true;
            progress.paused = paused;
            progress.is_fenced = is_fenced;
            assert_eq!(Rest::of(&subtask, true, Some(&progress)), rest);
        }
        assert_eq!(Rest::of(&subtask, false, None), Rest::Unfenced);
    }
}
