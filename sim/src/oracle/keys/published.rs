//! The keys that say where the tasks of services listen, in the model.

use super::model::Model;
use crate::oracle::{Invariant, Ledger, reading::record};
use bytes::Bytes;
use pb::client_reply::Body;
use quorate_core::{
    state::{RecordId, State},
    types::TaskKey,
};
use quorate_proto::{etcd::PutRequest, v1 as pb};
use std::collections::{BTreeMap, BTreeSet};

/// The keys that each serving task has got, with their revisions.
#[derive(Default)]
pub(super) struct Published(BTreeMap<TaskKey, Vec<(Bytes, i64)>>);

impl Published {
    /// Puts and deletes the keys of the tasks that an entry has changed, and compares them with the state's.
    pub(super) fn follow(
        &mut self,
        ledger: &mut Ledger,
        model: &mut Model,
        state: &State,
        touched: &[RecordId],
    ) {
        let known = model.events.len();
        let tasks = touched.iter().filter_map(|key| match key {
            RecordId::Task(key) | RecordId::Ports(key) => Some(key),
            _ => None,
        });

        for task in BTreeSet::from_iter(tasks) {
            match entries(state, task) {
                Some(_) if self.0.contains_key(task) => {}
                Some(entries) => {
                    let put = |(key, value): (String, String)| {
                        model.put(model.revision + 1, &PutRequest::of(key.clone(), value));
                        (key.into(), model.revision)
                    };
                    self.0.insert(task.clone(), entries.into_iter().map(put).collect());
                }
                None => withdraw(model, self.0.remove(task).unwrap_or_default()),
            }
        }

        for key in model.events[known..].iter().filter_map(|event| Some(&event.kv.as_ref()?.key)) {
            let get = pb::GetRequest { key: key.clone(), stale: true };
            let Some(Body::Get(got)) = state.query(&pb::ClientRequest { body: Some(get.into()) }).body else {
                continue;
            };

            let found = got.item.map(|item| item.value);
            let expected = model.keys.get(key).map(|item| &item.value);
            ledger.check(Invariant::Published, found.as_ref() == expected, || {
                format!("after entry {}, {key:?} is {found:?}; the model says {expected:?}", state.index())
            });
        }
    }

    /// Deletes the keys of all tasks, because a new cluster counts them as lost.
    pub(super) fn withdraw_all(&mut self, model: &mut Model) {
        core::mem::take(&mut self.0).into_values().for_each(|keys| withdraw(model, keys));
    }
}

fn withdraw(model: &mut Model, keys: Vec<(Bytes, i64)>) {
    for (key, revision) in keys {
        model.delete(model.revision + 1, |it| it.key == key && it.mod_revision == revision);
    }
}

/// The keys and values of a task, if it serves. Simulated jobs have at most one rule of their own.
fn entries(state: &State, key: &TaskKey) -> Option<Vec<(String, String)>> {
    let job = state.job(&key.job).filter(|job| job.progress.is_some())?;
    let task = state.task(key).filter(|it| it.state() == pb::TaskState::Online && it.stopping.is_empty())?;
    if state.readiness_failure(task).is_some() {
        return None;
    }
    let ports = record::<pb::TaskPorts>(state, &RecordId::Ports(key.clone())).filter(|it| !it.stopping)?;

    let replaced = record::<pb::JobVersion>(state, &RecordId::JobVersion((key.job.clone(), task.version)));
    let specification =
        replaced.and_then(|it| it.specification).unwrap_or_else(|| job.specification().clone());
    let extension = specification.options().extension();

    let host = state.executor(quorate_core::types::ExecutorId(task.executor))?.host();
    let address =
        |name: &str| Some(format!("{host}:{}", ports.ports.iter().find(|it| it.name == name)?.number));
    let own = extension.ports.iter().map(|port| {
        Some((format!("/_services/{}/{}/{}", key.job, port.name, key.number), address(&port.name)?))
    });
    let chosen = extension
        .publish
        .iter()
        .map(|rule| Some((format!("proxy/{}", key.number), format!("to {}", address(&rule.port)?))));
    own.chain(chosen).collect()
}
