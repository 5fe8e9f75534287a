//! What subtasks are expected to do. A migration task has no record of its own: it is its subtasks, one for each source.
//!
//! The transitions are those of `dm/pkg/ha/doc.go` in TiFlow. Only Running and Paused are expected; a stop deletes the subtask.
//! Where a stage cannot follow, nothing is done, and a note says so.

use super::{
    Notes,
    compat::TargetKind,
    tables::{SubtaskKey, Tables, Txn},
};
use crate::{
    level::SAFEGUARDS_LEVEL,
    limits::{SOURCE_SUBTASK_BYTES, SOURCE_SUBTASKS, SUBTASKS},
    refuse::{already_exists, exhausted, not_found, precondition},
    state::RecordId,
};
use pb::{Stage, StageAction, source_config::Upstream};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

pub(crate) fn key(subtask: &pb::Subtask) -> SubtaskKey {
    (subtask.source.clone(), subtask.task.clone())
}

/// The id of the record that holds a subtask's password.
pub(crate) fn password_of((source, task): &SubtaskKey) -> String {
    format!("{source}/{task}")
}

pub(crate) fn note(subtask: &pb::Subtask, what: &str) -> String {
    format!("task {} on {} {what}", subtask.task, subtask.source)
}

/// The note for a subtask that is to run. It warns if what the source commits now may not be copied.
fn note_of_start(txn: &Txn<'_>, subtask: &pb::Subtask, what: &str) -> String {
    let source = txn.tables().sources.get(&subtask.source);
    if txn.level() >= SAFEGUARDS_LEVEL && source.is_some_and(|source| subtask.lacks_beginning_in(source)) {
        return note(
            subtask,
            &format!(
                "{what}; without a checkpoint, it begins where the log ends when its worker first connects"
            ),
        );
    }
    note(subtask, what)
}

impl Tables {
    /// The subtasks of a migration task. Refuses if there are none.
    pub(crate) fn task(&self, task: &str) -> Result<Vec<&pb::Subtask>, pb::Refusal> {
        let all =
            self.tasks.of(task).filter_map(|source| self.subtasks.get(&(source.clone(), task.to_owned())));
        let all: Vec<_> = all.map(AsRef::as_ref).collect();

        if all.is_empty() {
            return Err(not_found(format!(
                "task {task:.80}: there is none; `quorate task status` shows all"
            )));
        }
        Ok(all)
    }

    /// Checks that these sources can take this migration task beside their others: its target, and the limits.
    fn admits(&self, task: &pb::PutTask, sources: &[&pb::TaskSource]) -> Result<(), pb::Refusal> {
        if self.subtasks.len() + sources.len() > SUBTASKS {
            return Err(exhausted(format!("{SUBTASKS} subtasks is the limit: stop some")));
        }

        for pb::TaskSource { name, .. } in sources {
            let obstacle = match self.source(name)?.upstream() {
                Some(Upstream::File(it)) if it.path == format!("{}/{name}", task.target) => {
                    Some("that is the file of the source itself")
                }
                // The subtask would be pinned to a worker that cannot do the load.
                Some(Upstream::Mysql(_) | Upstream::MysqlTls(_))
                    if task.mode() > pb::TaskMode::Incremental && !task.target.is_empty() =>
                {
                    Some("the tables of a server are not loaded into files; use the mode incremental")
                }
                _ => None,
            };
            if let Some(obstacle) = obstacle {
                return Err(precondition(format!(
                    "source {name} cannot be written to {}/{name}: {obstacle}",
                    task.target
                )));
            }

            let others: Vec<_> = self.subtasks_of(name).filter(|it| it.task != task.name).collect();
            if let Some(other) = others.iter().find(|it| it.target == task.target && !it.target.is_empty()) {
                return Err(precondition(format!(
                    "target is {:?}: {}",
                    task.target,
                    note(other, "writes there")
                )));
            }

            let bytes = others.iter().map(|it| it.config.len()).sum::<usize>() + task.config.len();
            if others.len() >= SOURCE_SUBTASKS || bytes > SOURCE_SUBTASK_BYTES {
                return Err(exhausted(format!(
                    "source {name} would have {} tasks with {bytes} bytes of config: {SOURCE_SUBTASKS} and \
                     {SOURCE_SUBTASK_BYTES} are the limits",
                    others.len() + 1
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn is_enabled(&self, source: &str) -> Result<(), pb::Refusal> {
        if self.source(source)?.disabled {
            return Err(precondition(format!("source {source} is disabled: enable it first")));
        }
        Ok(())
    }
}

/// Puts the subtask of a migration task on one source, with its password. Returns the note.
fn create(txn: &mut Txn<'_>, task: &pb::PutTask, source: &pb::TaskSource, expected: Stage) -> String {
    let subtask = pb::Subtask {
        source: source.name.clone(),
        task: task.name.clone(),
        mode: task.mode,
        target: task.target.clone(),
        from: source.from.clone(),
        config: task.config.clone(),
        expected: expected.into(),
        serial: txn.index.0,
        ..Default::default()
    };
    let what = match expected {
        Stage::Paused => "is created, and paused",
        _ if txn.tables().bounds.contains_key(&source.name) => "is started",
        _ => "is started, and waits for a worker",
    };

    let key = key(&subtask);
    let note = note_of_start(txn, &subtask, what);
    txn.put(&key, subtask);
    txn.set_password(&password_of(&key), task.password.clone());
    note
}

pub(crate) fn delete(txn: &mut Txn<'_>, key: &SubtaskKey) {
    txn.withdraw_order(key);
    txn.delete::<pb::Subtask>(key);
    txn.set_password(&password_of(key), String::new());
}

/// Starts a migration task, or adds sources to one that exists with the same mode, target and config.
pub(crate) fn start(txn: &mut Txn<'_>, task: &pb::PutTask) -> Notes {
    let tables = txn.tables();
    let name = &task.name;
    let has = |source: &&pb::TaskSource| tables.subtasks.contains_key(&(source.name.clone(), name.clone()));
    let (old, new): (Vec<_>, Vec<_>) = task.sources.iter().partition(has);

    // All subtasks of a migration task agree in mode, target and config, so it is enough to compare with one.
    let first = tables.tasks.of(name).find_map(|source| tables.subtasks.get(&(source.clone(), name.clone())));
    let differs =
        first.is_some_and(|it| (it.mode, &it.target, &it.config) != (task.mode, &task.target, &task.config));
    if new.is_empty() || differs {
        return Err(already_exists(format!("task {name} exists: resume it, or stop it first")));
    }
    tables.admits(task, &new)?;
    new.iter().filter(|_| !task.paused).try_for_each(|source| tables.is_enabled(&source.name))?;

    let expected = if task.paused { Stage::Paused } else { Stage::Running };
    let skipped = old.iter().map(|it| format!("task {name} on {} exists: nothing is done", it.name));
    Ok(skipped.chain(new.iter().map(|source| create(txn, task, source, expected))).collect())
}

/// Changes the config, the password and the sources of a migration task that does not run. New subtasks begin paused.
pub(crate) fn update(txn: &mut Txn<'_>, task: &pb::PutTask) -> Notes {
    let tables = txn.tables();
    let old: Vec<_> = tables.task(&task.name)?.into_iter().cloned().collect();
    for subtask in &old {
        if subtask.expected() == Stage::Running && subtask.stage() != Stage::Finished {
            return Err(precondition(note(subtask, "is Running: pause it first")));
        }
        let moved = task.sources.iter().any(|it| it.name == subtask.source && it.from != subtask.from);
        if moved || (subtask.mode, &subtask.target) != (task.mode, &task.target) {
            return Err(precondition(note(
                subtask,
                "keeps its mode, target and beginning: stop it, and start another",
            )));
        }
    }
    tables.admits(task, &Vec::from_iter(&task.sources))?;

    let kept = old.first().map(|it| tables.password(&password_of(&key(it)))).unwrap_or_default();
    // Otherwise whoever may change the config could have the password sent to a server of their own.
    if task.password.is_empty() && !kept.is_empty() && old.iter().any(|it| it.config != task.config) {
        return Err(precondition(format!(
            "task {} has a password, and its config changes: give the password again",
            task.name
        )));
    }
    let task = &pb::PutTask {
        password: if task.password.is_empty() { kept } else { task.password.clone() },
        ..task.clone()
    };

    let mut notes = Vec::new();
    let index = txn.index.0;
    for subtask in &old {
        let key = key(subtask);
        if task.sources.iter().all(|it| it.name != subtask.source) {
            delete(txn, &key);
            notes.push(note(subtask, "is stopped"));
            continue;
        }

        // An older command line gives its order in the config, and this one must not hide it.
        txn.withdraw_order(&key);
        txn.set_password(&password_of(&key), task.password.clone());
        txn.edit(&key, |it: &mut pb::Subtask| {
            it.config.clone_from(&task.config);
            it.resumed = index;
        });
        notes.push(note(subtask, "is updated"));
    }

    let new = task.sources.iter().filter(|it| old.iter().all(|subtask| subtask.source != it.name));
    notes.extend(new.map(|source| create(txn, task, source, Stage::Paused)));
    Ok(notes)
}

/// The subtasks that match the migration task, the sources and the workers of a request, as far as it names them.
fn chosen(tables: &Tables, request: &pb::ControlTask) -> Result<Vec<pb::Subtask>, pb::Refusal> {
    request.sources.iter().try_for_each(|source| tables.source(source).map(drop))?;
    request.workers.iter().try_for_each(|worker| tables.worker(worker).map(drop))?;

    let named: BTreeSet<_> = request.sources.iter().collect();
    let bound: BTreeSet<_> =
        request.workers.iter().filter_map(|it| tables.by_worker.get(it)).map(|it| &it.source).collect();
    let all = match request.task.as_str() {
        "" => named.union(&bound).flat_map(|source| tables.subtasks_of(source)).collect(),
        task => tables.task(task)?,
    };

    let fits = |it: &&pb::Subtask| {
        (named.is_empty() || named.contains(&it.source))
            && (request.workers.is_empty() || bound.contains(&it.source))
    };
    Ok(all.into_iter().filter(fits).cloned().collect())
}

/// Stops, pauses or resumes the subtasks that a request names.
pub(crate) fn control(txn: &mut Txn<'_>, request: &pb::ControlTask) -> Notes {
    let chosen = chosen(txn.tables(), request)?;
    if chosen.is_empty() {
        return Ok(vec!["nothing is done: there is no such subtask".to_owned()]);
    }
    if request.action() == StageAction::Resume {
        chosen.iter().try_for_each(|it| txn.tables().is_enabled(&it.source))?;
    }

    let each = |subtask: &pb::Subtask| match request.action() {
        StageAction::Stop => {
            delete(txn, &key(subtask));
            note(subtask, "is stopped")
        }
        StageAction::Resume => resume(txn, subtask),
        _ => pause(txn, subtask),
    };
    Ok(chosen.iter().map(each).collect())
}

pub(crate) fn pause(txn: &mut Txn<'_>, subtask: &pb::Subtask) -> String {
    match (subtask.stage(), subtask.expected()) {
        (Stage::Finished, _) => note(subtask, "is Finished: nothing is done"),
        (_, Stage::Paused) => note(subtask, "is Paused already: nothing is done"),
        _ => {
            txn.edit(&key(subtask), |it: &mut pb::Subtask| it.set_expected(Stage::Paused));
            note(subtask, "is paused")
        }
    }
}

/// Resumes a subtask that an operator or an error has paused. Returns the note.
fn resume(txn: &mut Txn<'_>, subtask: &pb::Subtask) -> String {
    match (subtask.stage(), subtask.expected()) {
        (Stage::Finished, _) => note(subtask, "is Finished: nothing is done"),
        (Stage::Paused, _) | (_, Stage::Paused) => {
            let expected = Stage::Running.into();
            let resumed = txn.index.0;
            let subtask = pb::Subtask { expected, resumed, ..subtask.clone() };
            let note = note_of_start(txn, &subtask, "is resumed");
            txn.put(&key(&subtask), subtask);
            note
        }
        _ => note(subtask, "is Running already: nothing is done"),
    }
}

/// Clears what was observed of a source's subtasks, when the source has lost its worker. Finished subtasks stay finished.
pub(crate) fn forget_reports(txn: &mut Txn<'_>, source: &str) {
    let open = txn.tables().subtasks_of(source).filter(|it| it.stage() != Stage::Finished);
    for key in open.map(key).collect::<Vec<_>>() {
        txn.edit(&key, |it: &mut pb::Subtask| it.observed = None);
    }
}

/// Pins each load from a dump that begins to the worker of its source. This happens in the entry that lets the load begin, so the cluster
/// knows of every dump.
pub(crate) fn pin_loads(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let touched = txn.touched().iter().filter_map(|key| match key {
        RecordId::Bound(source) | RecordId::Subtask((source, _)) => Some(source),
        _ => None,
    });

    let mut pins = Vec::new();
    for bound in BTreeSet::from_iter(touched).into_iter().filter_map(|it| tables.bounds.get(it)) {
        let dumps = |it: &pb::Subtask| TargetKind::at_level(it, txn.level()) != TargetKind::Database;
        let begins = |it: &&pb::Subtask| {
            it.is_loading() && dumps(it) && it.expected() == Stage::Running && !bound.releasing
        };
        pins.extend(
            tables.subtasks_of(&bound.source).filter(begins).map(|it| (key(it), bound.worker.clone())),
        );
    }

    for (key, worker) in pins {
        txn.edit(&key, |it: &mut pb::Subtask| it.load_worker = worker);
    }
}

/// Frees the loads into databases that a lower feature level has pinned.
pub(crate) fn unpin_databases(txn: &mut Txn<'_>) {
    let subtasks = txn.tables().subtasks.iter();
    let pinned =
        subtasks.filter(|(_, it)| !it.load_worker.is_empty() && TargetKind::of(it) == TargetKind::Database);

    for key in Vec::from_iter(pinned.map(|(key, _)| key.clone())) {
        txn.edit(&key, |it: &mut pb::Subtask| it.load_worker.clear());
    }
}
