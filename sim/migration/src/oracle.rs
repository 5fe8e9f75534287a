//! Holds the target against the source's past, after each commit.

use crate::{
    database::{KeyKind, Row, foreign_table, prepared_tables},
    source::{Source, shard_of},
    target::Stored,
};
use quorate_migration::{
    name::TableName,
    record::{self, CHECKPOINT, Checkpoint},
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The name in the target of a table, by the rules that the simulated task has. `None`: it is left out.
fn routed(name: &TableName) -> Option<TableName> {
    match name.schema.as_str() {
        "ignored" => None,
        "online" if name.table.starts_with('_') => None,
        "shard" => Some(TableName::new("merged", "t")),
        "app" => Some(TableName::new("renamed", &name.table)),
        _ => Some(name.clone()),
    }
}

pub(crate) fn checkpoint(stored: &Stored) -> Option<Checkpoint> {
    stored.records.get(CHECKPOINT).map(|text| record::decode(text).expect("a checkpoint can be read"))
}

#[derive(Default)]
pub(crate) struct Oracle {
    /// The checkpoint after the commit before.
    last: Checkpoint,
}

impl Oracle {
    /// # Errors
    /// The rule that is broken.
    pub(crate) fn check(&mut self, source: &Source, stored: &Stored) -> Result<(), String> {
        let now = checkpoint(stored).ok_or("a commit has left no checkpoint")?;
        let last = std::mem::replace(&mut self.last, now.clone());
        let count = |checkpoint: &Checkpoint| checkpoint.position.as_ref().map(Source::count);

        if now.claim.epoch < last.claim.epoch || now.claim.run < last.claim.run {
            return Err(format!("MG1: {:?} has written after {:?}", now.claim, last.claim));
        }
        if count(&now) < count(&last) {
            return Err(format!("MG2: the checkpoint has gone back from {last:?} to {now:?}"));
        }
        if !stored.database.tables.contains_key(&foreign_table()) {
            return Err("MG5: a table of the user's is gone".to_owned());
        }

        // While statements are pending, or tables are planned, the target is between two positions.
        let is_settled =
            now.pending.is_none() && stored.records.values().all(|text| !text.contains("\"planned\""));
        let Some(count) = count(&now).filter(|_| is_settled) else { return Ok(()) };
        check_tables(source, count, stored, now.is_loading)
    }
}

/// Checks the target against the source after `count` transactions.
fn check_tables(source: &Source, count: usize, stored: &Stored, is_loading: bool) -> Result<(), String> {
    let mut expected = BTreeSet::from_iter(prepared_tables().into_iter().chain([foreign_table()]));

    for (name, truth) in &source.states[count].tables {
        let Some(target) = routed(name) else { continue };
        let copy = stored
            .database
            .tables
            .get(&target)
            .ok_or_else(|| format!("MG4: {name} is missing at {count}"))?;
        expected.insert(target);
        if (copy.key, copy.columns) != (truth.key, truth.columns) {
            return Err(format!("MG4: {name} at {count} is defined as {truth:?}, and its copy as {copy:?}"));
        }

        let misses_cascades = truth.parent.as_ref().is_some_and(|parent| routed(parent).is_none());
        if !copy.rows.is_empty() && (misses_cascades || copy.is_reordered != truth.is_reordered) {
            return Err(format!("MG8: {name} is {truth:?}, and its rows are written into {copy:?}"));
        }

        let rows = Vec::from_iter(copy.rows.iter().copied().filter(|row| row.shard == shard_of(name)));
        let record = stored.records.get(&format!("table/{name}")).and_then(|text| text.parse::<Value>().ok());
        let state =
            record.map(|record| record["state"].clone()).filter(|_| is_loading).unwrap_or("loaded".into());

        // The rows up to the watermark must be there, unless a cascade can have moved one below it.
        let watermark = state["partial"][0].as_str().and_then(|key| key.parse().ok());
        let is_due = |row: &&Row| truth.key != KeyKind::ParentAndId && Some(truth.order(row)) <= watermark;
        let is_right = match state.as_str() {
            Some("loaded") => rows == truth.rows,
            Some(_) => rows.is_empty(),
            None => {
                rows.iter().all(|row| truth.rows.contains(row))
                    && truth.rows.iter().filter(is_due).all(|row| rows.contains(row))
            }
        };
        if !is_right {
            return Err(format!(
                "MG3: {name} is {state} at {count}: the source has {:?}, the target {rows:?}",
                truth.rows
            ));
        }
    }

    match stored.database.tables.keys().find(|name| !expected.contains(name)) {
        Some(name) => Err(format!("MG4: the target has {name} at {count}, and the source has not")),
        None => Ok(()),
    }
}
