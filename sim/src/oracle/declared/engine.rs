//! The calls of JobMasters and workers, and the lives of resources.

use super::{Step, is_active, job};
use crate::oracle::{Invariant, Ledger, pages::records, reading::record};
use pb::{client_request::Body as Ask, engine_change::Change, engine_request::Call};
use quorate_core::{
    command::LogCommand,
    state::{RecordId, State},
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Engine {
    /// The last change of each attempt, with its number.
    sequences: BTreeMap<(String, u64), (u64, Option<Change>)>,
    pub(super) removed: BTreeSet<u64>,
}

pub(in crate::oracle) const fn change_of(request: &pb::EngineRequest) -> Option<&Change> {
    if let Some(Call::Change(it)) = &request.call { it.change.as_ref() } else { None }
}

fn holds(state: &State, attempt: Option<&pb::AttemptKey>) -> bool {
    let task = attempt.and_then(|it| state.task(&TaskKey { job: JobId::parse(&it.job)?, number: it.number }));
    task.zip(attempt).is_some_and(|(task, attempt)| task.executor != 0 && task.epoch == attempt.epoch)
}

fn has_owner(state: &State, resource: &pb::Resource) -> bool {
    job(state, &resource.job).is_some() && (resource.persisted || holds(state, resource.creator.as_ref()))
}

fn is_lost(state: &State, resource: &pb::Resource) -> bool {
    resource.executor != 0 && state.executor(ExecutorId(resource.executor)).is_none()
}

impl Engine {
    pub(super) fn check(&mut self, ledger: &mut Ledger, step: &Step<'_>, took_effect: bool) {
        let request = match &step.proposal.command {
            LogCommand::Jobs { request } if took_effect && let Some(Ask::Engine(request)) = &request.body => {
                Some(request)
            }
            _ => None,
        };
        if let Some(request @ pb::EngineRequest { attempt: Some(attempt), sequence, .. }) = request {
            let change = (*sequence, change_of(request).cloned());
            let last = self.sequences.insert((attempt.job.clone(), attempt.epoch), change.clone());

            // Only a repetition has the same number: otherwise a late copy of one change could undo the next.
            let is_in_order = last.is_none_or(|last| last.0 < *sequence || last == change);
            ledger.check(Invariant::EngineFenced, holds(step.before, Some(attempt)) && is_in_order, || {
                step.says(format_args!("{request:?} is taken"))
            });
        }
        if let Some(Change::PersistResource(id)) = request.and_then(change_of) {
            let written = step.touched.iter().filter(|key| matches!(key, RecordId::Resource(_)));
            let all: Vec<pb::Resource> = records(step.after, b"/_frame/resources/");
            let mut named = all.iter().filter(|it| it.id == *id && it.garbage_from_ms == 0);

            let is_kept = named.clone().any(|it| it.persisted)
                && written
                    .filter_map(|key| record::<pb::Resource>(step.after, key))
                    .all(|it| it.id != *id || it.persisted);
            ledger.check(Invariant::ResourceKept, is_kept, || {
                step.says(format_args!("{:?} is not persisted", named.next()))
            });
        }
        for key in step.touched.iter().filter(|key| matches!(key, RecordId::Resource(_))) {
            let Some(old) = record::<pb::Resource>(step.before, key) else { continue };
            let is_right = match record::<pb::Resource>(step.after, key) {
                None => {
                    is_lost(step.after, &old)
                        || request.is_some_and(|it| it.call == Some(Call::Cleaned(old.serial)))
                        // The rules of keys check that these are deleted.
                        || (old.id == "/business" && old.garbage_from_ms != 0)
                }
                Some(_) if request.and_then(change_of) == Some(&Change::RemoveResource(old.id.clone())) => {
                    self.removed.insert(old.serial)
                }
                Some(new) => new.garbage_from_ms == 0 || !has_owner(step.after, &new),
            };
            ledger
                .check(Invariant::ResourceKept, is_right, || step.says(format_args!("{old:?} is given up")));
        }
        if !self.sequences.is_empty() {
            owners(ledger, step);
        }
    }
}

fn owners(ledger: &mut Ledger, step: &Step<'_>) {
    let state = step.after;
    let all: Vec<pb::Resource> = records(state, b"/_frame/resources/");
    for it in &all {
        let is_right = !is_lost(state, it) && (it.garbage_from_ms != 0 || has_owner(state, it));
        ledger.check(Invariant::ResourceKept, is_right, || {
            step.says(format_args!("{it:?} outlives its owner"))
        });
    }
    for (id, worker) in state.jobs().filter(|(_, job)| is_active(job)) {
        for name in worker.options().engine.iter().flat_map(|engine| &engine.opens) {
            let given = all
                .iter()
                .find(|it| it.job == worker.progress().parent && it.id == *name && it.garbage_from_ms == 0);
            let says = || step.says(format_args!("worker {id} was started with {name}, which is {given:?}"));
            ledger.check(Invariant::ResourceKept, given.is_some(), says);
            let home = given.map_or(0, |it| it.executor);
            ledger.check(
                Invariant::Fits,
                home == 0 || state.tasks(id).all(|(_, task)| [0, home].contains(&task.executor)),
                says,
            );
        }
    }
}
