//! The keys that JobMasters and job workers write, in the model: `/_jobs/JOB/SERIAL/KEY`.

use super::model::Model;
use crate::oracle::{Invariant, Ledger, declared::change_of, pages::records};
use bytes::Bytes;
use pb::{client_reply::Body, client_request::Body as Ask, engine_change::Change};
use quorate_core::{state::State, types::JobId};
use quorate_proto::{
    etcd::{KeyValue, PutRequest},
    v1 as pb,
};

const PREFIX: Bytes = Bytes::from_static(b"/_jobs/");

fn all(model: &Model) -> impl Iterator<Item = &KeyValue> {
    model.keys.range(PREFIX..).map(|(_, item)| item).take_while(|item| item.key.starts_with(&PREFIX))
}

/// Whether the job that has written a key still exists. A serial is the index of an entry.
fn has_job(state: &State, key: &[u8]) -> bool {
    let key = String::from_utf8_lossy(&key[PREFIX.len()..]);
    let mut parts = key.split('/');

    let job = parts.next().and_then(JobId::parse).and_then(|id| state.job(&id));
    let serial = parts.next().and_then(|it| it.parse::<u64>().ok());
    job.zip(serial).is_some_and(|(job, serial)| job.created_index < serial)
}

/// A key that a state still has of a deleted job.
pub(crate) fn unswept_key(state: &State) -> Option<Bytes> {
    let list = pb::ListRequest { prefix: PREFIX, limit: 1_000, ..Default::default() };
    let Body::List(list) = state.query(&pb::ClientRequest { body: Some(list.into()) }).body? else {
        return None;
    };
    list.items.into_iter().map(|item| item.key).find(|key| !has_job(state, key))
}

/// The whole key that an attempt means.
fn key_of(state: &State, request: &pb::EngineRequest, key: &str) -> Option<Bytes> {
    let own = state.job(&JobId::parse(&request.attempt.as_ref()?.job)?)?;
    let root =
        if own.options().engine.as_ref()?.worker.is_empty() { &own.id } else { &own.progress().parent };

    let resources: Vec<pb::Resource> = records(state, b"/_frame/resources/");
    let keys =
        resources.iter().find(|it| it.job == *root && it.id == "/business" && it.garbage_from_ms == 0)?;
    Some(format!("/_jobs/{root}/{}/{key}", keys.serial).into())
}

/// Applies an accepted request, if it changes a key.
pub(super) fn change(model: &mut Model, state: &State, request: &pb::ClientRequest) {
    let Some(Ask::Engine(request)) = &request.body else { return };
    let next = model.revision + 1;

    match change_of(request) {
        Some(Change::Put(entry)) => {
            model.put(
                next,
                &PutRequest::of(key_of(state, request, &entry.key).unwrap_or_default(), entry.value.clone()),
            );
        }
        Some(Change::Delete(key)) => {
            let key = key_of(state, request, key).unwrap_or_default();
            model.delete(next, |it| it.key == key);
        }
        _ => {}
    }
}

/// Deletes the keys of jobs that an entry has deleted, each in a revision of its own. Their jobs must be gone. Returns whether there were any.
pub(super) fn sweep(ledger: &mut Ledger, model: &mut Model, state: &State) -> bool {
    let is_gone = |key: &&Bytes| {
        let get = pb::GetRequest { key: (*key).clone(), stale: true };
        matches!(state.query(&pb::ClientRequest { body: Some(get.into()) }).body, Some(Body::Get(got)) if got.item.is_none())
    };
    let gone: Vec<Bytes> = all(model).map(|item| &item.key).filter(is_gone).cloned().collect();

    for key in &gone {
        ledger.check(Invariant::ResourceKept, !has_job(state, key), || {
            format!("entry {} deletes {key:?}", state.index())
        });
        model.delete(model.revision + 1, |it| it.key == key);
    }
    !gone.is_empty()
}
