//! Checks what JobMasters and job workers ask for, as far as that needs no state.

use super::{
    LogCommand,
    field::{Checked, above_zero, at_most, require, value},
    jobs,
    options::{is_relative_path, name, resources, selectors},
};
use crate::limits::{DETAIL_BYTES, KEY_BYTES, NAME_BYTES, OPTION_ITEMS, SPECIFICATION_BYTES};
use pb::{engine_change::Change, engine_request::Call};
use quorate_proto::{v1 as pb, wire::Wire};

/// The command for a request; `None` if the request only reads.
pub(super) fn command(request: &pb::EngineRequest) -> Checked<Option<LogCommand>> {
    let mut request = request.clone();
    match &mut request.call {
        Some(Call::Query(_) | Call::GarbageAfter(_)) => return Ok(None),
        Some(Call::Cleaned(_)) => {}
        Some(Call::Change(pb::EngineChange { change: Some(it) })) => {
            above_zero("sequence", request.sequence).and(change(it))?;
        }
        _ => require(false, "change is missing: there is nothing asked")?,
    }
    Ok(Some(jobs::command(request)))
}

fn change(change: &mut Change) -> Checked<()> {
    match change {
        Change::StartWorker(worker) => {
            name("name", &worker.name)?;
            bytes("the worker with its config", worker.encoded_len(), SPECIFICATION_BYTES / 4)?;
            at_most("opens", &worker.opens, OPTION_ITEMS)?;
            worker.opens.iter().try_for_each(|id| resource(id))?;
            selectors("required", &worker.required).and(resources("resources", &mut worker.resources))
        }
        Change::StopWorker(worker) | Change::ForgetWorker(worker) => name("name", worker),
        Change::Detail(detail) => bytes("detail", detail.len(), DETAIL_BYTES),
        Change::Fail(_) => Ok(()),
        Change::OpenResource(id) | Change::PersistResource(id) | Change::RemoveResource(id) => resource(id),
        Change::Put(entry) => value("value", &entry.value).and(key(&entry.key)),
        Change::Delete(name) => key(name),
    }
}

fn bytes(field: &str, bytes: usize, limit: usize) -> Checked<()> {
    require(bytes <= limit, &format!("{field} has {bytes} bytes: {limit} is the limit"))
}

/// Checks a key of the job's own store. Part of the limit is left for the prefix that the job's keys get.
fn key(key: &str) -> Checked<()> {
    require(!key.is_empty(), "key is empty: it needs a byte at least").and(bytes(
        "key",
        key.len(),
        KEY_BYTES - NAME_BYTES,
    ))
}

fn resource(id: &str) -> Checked<()> {
    let name = id.strip_prefix("/local/").or_else(|| id.strip_prefix("/s3/"));
    require(
        name.is_some_and(is_relative_path),
        &format!("resource is \"{id:.80}\": it must be /local/NAME or /s3/NAME"),
    )
}
