//! Checks the changes that an application has decided on against the limits.

use super::Stored;
use crate::{
    limits::{
        APPLICATION_KEY_BYTES, APPLICATION_STATE_BYTES, APPLICATION_TIMERS, APPLICATION_VALUE_BYTES,
        APPLICATION_WRITE_BYTES, APPLICATION_WRITES,
    },
    refuse::precondition,
};
use quorate_base::host::{Input, Output, Records as _};
use quorate_proto::v1 as pb;

/// How much of a key a refusal shows, in characters.
const SHOWN_CHARACTERS: usize = 64;

/// The refusal is final, unlike `Exhausted`, after which clients retry.
fn require(size: usize, limit: usize, what: impl FnOnce() -> String) -> Result<(), pb::Refusal> {
    if size <= limit {
        return Ok(());
    }
    Err(precondition(format!("nothing was changed, because {} is {size}, and the limit is {limit}", what())))
}

fn shown(key: &str) -> String {
    key.chars().take(SHOWN_CHARACTERS).collect()
}

pub(super) fn check(stored: Stored<'_>, input: Input<'_>, output: &Output) -> Result<(), pb::Refusal> {
    require(output.json.len(), APPLICATION_VALUE_BYTES, || "the size of the application's reply".to_owned())?;
    require(output.records.len() + output.timers.len(), APPLICATION_WRITES, || {
        "the number of records, timers and leases that the application changes at once".to_owned()
    })?;

    for key in output.records.keys().chain(output.timers.keys()) {
        require(key.len(), APPLICATION_KEY_BYTES, || format!("the size of the key {}...", shown(key)))?;
    }

    let mut written = 0;
    for (path, json) in output.records.iter().filter_map(|(path, json)| Some((path, json.as_ref()?))) {
        require(json.len(), APPLICATION_VALUE_BYTES, || format!("the size of the record {}", shown(path)))?;
        written += json.len();
    }
    require(written, APPLICATION_WRITE_BYTES, || {
        "the total size of the records that the application writes at once".to_owned()
    })?;

    // An event may be what frees space, and there is no client to refuse.
    if matches!(input, Input::Command(_)) { check_growth(stored, output) } else { Ok(()) }
}

/// A full state still takes the commands that do not make it larger.
fn check_growth(stored: Stored<'_>, output: &Output) -> Result<(), pb::Refusal> {
    let timers = stored.tables.timers.len();
    if timers + output.timers.len() > APPLICATION_TIMERS {
        let before = output.timers.keys().filter(|key| stored.has_timer(key)).count();
        let after = output.timers.values().flatten().count();
        require(timers + after - before, APPLICATION_TIMERS.max(timers), || {
            "the number of the application's timers and leases".to_owned()
        })?;
    }

    let bytes = stored.records.bytes();
    if bytes < APPLICATION_STATE_BYTES {
        return Ok(());
    }

    let (mut before, mut after) = (0, 0);
    for (path, json) in &output.records {
        before += stored.get(path).map_or(0, |old| path.len() + old.len());
        after += json.as_ref().map_or(0, |new| path.len() + new.len());
    }
    if after <= before {
        return Ok(());
    }
    Err(precondition(format!(
        "nothing was changed, because the records take {bytes} bytes, and the limit is {APPLICATION_STATE_BYTES}: \
         delete some of the application's records"
    )))
}
