//! What subtasks and relays are expected to do, and what is known of them.

use super::{Change, Step, orders::has_database};
use crate::oracle::{Invariant, Ledger};
use pb::{Stage, StageAction};
use quorate_core::level::V2_LEVEL;
use quorate_proto::v1 as pb;

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>) {
    let Step { before, after, .. } = step;
    for (key, old) in &before.subtasks {
        let (new, wanted) = (after.subtasks.get(key), expected(step, old));
        step.check(ledger, Invariant::StageFollows, new.map(pb::Subtask::expected) == wanted, old);
        let Some(new) = new else { continue };
        let bound = before.bounds.get(&old.source);
        let beat = bound.and_then(|bound| step.heartbeat_of(bound));
        let is_current = |it: &&pb::UnitReport| {
            (&it.source, &it.task, it.serial, Some(it.epoch))
                == (&old.source, &old.task, old.serial, bound.map(|it| it.epoch))
        };
        let report = beat
            .and_then(|beat| beat.reports.iter().find(is_current))
            .filter(|_| old.stage() != Stage::Finished);
        let stage =
            report.and_then(|it| it.observed.as_ref()).map_or_else(|| old.stage(), pb::Observed::stage);
        let has_moved = after.bounds.get(&old.source).map(|it| it.epoch) != bound.map(|it| it.epoch);
        let stage = if has_moved && stage != Stage::Finished { Stage::New } else { stage };
        let is_loaded = old.loaded || stage == Stage::Finished || report.is_some_and(|it| it.loaded);
        let has_begun = old.begun || report.is_some_and(|it| it.begun);
        step.check(
            ledger,
            Invariant::StageFollows,
            (new.stage(), new.loaded, new.begun) == (stage, is_loaded, has_begun),
            old,
        );
        // Simulated sources grow without end, so only a load can finish.
        let finishes = new.stage() == Stage::Finished && old.stage() != Stage::Finished;
        step.check(ledger, Invariant::TargetWhole, !finishes || old.mode() == pb::TaskMode::Full, old);

        let is_freed = has_database(new) && step.level >= V2_LEVEL;
        let may_change = is_freed || new.loaded || !after.workers.contains_key(&old.load_worker);
        step.check(ledger, Invariant::LoadPinned, may_change || new.load_worker == old.load_worker, old);
    }
    for subtask in after.subtasks.values() {
        let (source, runs) = (after.sources.get(&subtask.source), subtask.expected() == Stage::Running);
        let same_target = after
            .subtasks
            .values()
            .filter(|it| (&it.source, &it.target) == (&subtask.source, &subtask.target));
        let is_alone = has_database(subtask) || same_target.count() == 1;
        let is_allowed = source.is_some_and(|it| !it.disabled || !runs || subtask.stage() == Stage::Finished);
        step.check(ledger, Invariant::SourcesWhole, is_allowed && is_alone, subtask);
        let pinned = match after.bounds.get(&subtask.source).filter(|it| !it.releasing) {
            _ if !subtask.is_loading() => subtask.load_worker.is_empty(),
            // Below feature level 10, it depends on the level and on the config whether such a load is pinned.
            _ if has_database(subtask) && subtask.load_worker.is_empty() => true,
            Some(bound) if runs => subtask.load_worker == bound.worker,
            _ => subtask.load_worker.is_empty() || after.workers.contains_key(&subtask.load_worker),
        };
        step.check(ledger, Invariant::LoadPinned, pinned, subtask);
    }
    relays(ledger, step);
}

/// `None`: it is stopped.
fn expected(step: &Step<'_>, old: &pb::Subtask) -> Option<Stage> {
    let action = match step.change() {
        _ if step.skip.is_some_and(|it| (&it.source, &it.task) == (&old.source, &old.task)) => {
            return Some(Stage::Running);
        }
        Some(Change::Delete(it)) if it.name == old.source && it.force => StageAction::Stop,
        Some(Change::Enable(it)) if it.name == old.source && !it.enabled => StageAction::Pause,
        Some(Change::UpdateTask(it))
            if it.name == old.task && it.sources.iter().all(|it| it.name != old.source) =>
        {
            StageAction::Stop
        }
        Some(Change::ControlTask(it))
            if (it.task.is_empty() || it.task == old.task)
                && (it.sources.is_empty() || it.sources.contains(&old.source))
                && (it.workers.is_empty()
                    || step
                        .before
                        .bounds
                        .get(&old.source)
                        .is_some_and(|bound| it.workers.contains(&bound.worker))) =>
        {
            it.action()
        }
        _ => StageAction::Unspecified,
    };
    match action {
        StageAction::Stop => None,
        StageAction::Pause if old.stage() != Stage::Finished => Some(Stage::Paused),
        StageAction::Resume if old.stage() != Stage::Finished => Some(Stage::Running),
        _ => Some(old.expected()),
    }
}

fn relays(ledger: &mut Ledger, step: &Step<'_>) {
    let Step { before, after, .. } = step;
    for worker in after.workers.values() {
        step.check(
            ledger,
            Invariant::SourcesWhole,
            worker.relay.is_empty() || after.sources.contains_key(&worker.relay),
            worker,
        );
    }
    for (name, source) in &after.sources {
        let ways =
            u8::from(source.relay_follows) + u8::from(after.workers.values().any(|it| it.relay == *name));
        step.check(
            ledger,
            Invariant::SourcesWhole,
            ways == u8::from(source.relay() != Stage::Unspecified),
            source,
        );
        let Some(old) = before.sources.get(name) else { continue };
        let wanted = match step.change() {
            _ if old.relay() == Stage::Unspecified => Stage::Running,
            Some(Change::Relay(it)) if it.source == *name && it.action() == StageAction::Pause => {
                Stage::Paused
            }
            Some(Change::Relay(it)) if it.source == *name && it.action() == StageAction::Resume => {
                Stage::Running
            }
            _ => old.relay(),
        };
        step.check(
            ledger,
            Invariant::StageFollows,
            [wanted, Stage::Unspecified].contains(&source.relay()),
            source,
        );
    }
}
