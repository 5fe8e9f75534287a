//! The load: copies the rows that the source has at one position.
//!
//! A snapshot ends with its connection, so a load that is resumed has a newer one. Before it reads on, it applies the log up to
//! that snapshot to the rows that the target has. All rows in the target are thus of one position at any time, and no
//! change is applied twice.

mod lanes;
mod plan;
mod reading;

use crate::{
    case,
    error::{Error, Outcome},
    gate,
    record::{Checkpoint, TableRecord, TableState},
    servers::{Catalog, Report, Servers, Session, Table},
    subtask::Subtask,
    sync,
    writer::{self, TableEdits, Writer},
};
use plan::Unit;
use std::collections::BTreeSet;

/// Loads what the target still lacks.
pub(crate) async fn load<S: Servers>(servers: &S, subtask: &Subtask, writer: &mut Writer<S>) -> Outcome {
    servers.end_snapshots().await?;
    plan::create_tables(servers, writer).await?;

    // Definitions are not part of a snapshot. They are its own if they are the same before and after it.
    let catalog = servers.catalog().await?;
    let (snapshot, position) = servers.snapshot().await?;
    let again = servers.catalog().await?;
    if (&catalog.schemas, &catalog.tables) != (&again.schemas, &again.tables) {
        return Err(Error::Redefined("tables of the source are defined anew all the time".to_owned()));
    }

    if writer.checkpoint.position.is_some() {
        sync::follow(servers, subtask, writer, Some(&position)).await?;
    } else if catalog.schemas.is_empty() {
        let why = "the task takes no schema that the source's user can see: check block-allow-list, and the right SELECT";
        return Err(Error::Permanent(why.to_owned()));
    }
    admit_names(subtask, writer, &again).await?;
    let records = plan::prepare(servers, subtask, writer, &again).await?;
    let checkpoint =
        Checkpoint { position: Some(position.clone()), is_loading: true, ..writer.checkpoint.clone() };
    writer.save(checkpoint, writer::edits(records)).await?;
    servers.report(Report::Reached(position));
    case::review(&subtask.rules, writer).await?;
    plan::create_tables(servers, writer).await?;

    let is_waiting = |table: &&Table| writer.tables[&table.name].state == TableState::Waiting;
    let waiting = Vec::from_iter(catalog.tables.iter().filter(is_waiting));
    gate::admit_all(servers, &subtask.rules, writer, &waiting, None).await?;

    let waves = waves(writer, &catalog).await?;
    lanes::copy(servers, subtask, writer, snapshot, &waves, catalog.rows).await?;

    writer.save(Checkpoint { is_loading: false, ..writer.checkpoint.clone() }, TableEdits::new()).await
}

/// Begins a task without a load, at the position that it names.
pub(crate) async fn omit<S: Servers>(servers: &S, subtask: &Subtask, writer: &mut Writer<S>) -> Outcome {
    let position = servers.position("").await?;
    let catalog = servers.catalog().await?;
    admit_names(subtask, writer, &catalog).await?;
    gate::admit_all(servers, &subtask.rules, writer, &Vec::from_iter(&catalog.tables), Some(&position))
        .await?;

    let mut records = Vec::new();
    for Table { name, .. } in catalog.tables {
        records.push(TableRecord {
            target: subtask.rules.route(&name)?,
            name,
            state: TableState::Loaded,
            rows: 0,
        });
    }
    writer
        .save(Checkpoint { position: Some(position), ..writer.checkpoint.clone() }, writer::edits(records))
        .await?;
    case::review(&subtask.rules, writer).await
}

async fn admit_names<S: Servers>(subtask: &Subtask, writer: &mut Writer<S>, catalog: &Catalog) -> Outcome {
    let names = Vec::from_iter(catalog.tables.iter().map(|table| &table.name));
    case::admit(&subtask.rules, writer, &TableEdits::new(), &names).await
}

/// Plans the rest of the load, and checks that the rows in the target could be kept up to date until now.
async fn waves<'a, S: Servers>(writer: &mut Writer<S>, catalog: &'a Catalog) -> Outcome<Vec<Vec<Unit<'a>>>> {
    let Writer { lane, tables: records, .. } = writer;
    let state = |name| records.get(name).map(|record: &TableRecord| &record.state);
    let is_open = |name| state(name).is_some_and(|state| *state != TableState::Loaded);
    let cannot_go_on = |table: &Table, why: &str| {
        Err(Error::Permanent(format!(
            "{} {why} while the load was interrupted: stop the task, empty the target, and start it with --remove-meta",
            table.name
        )))
    };

    let mut chunked = BTreeSet::new();
    for table in &catalog.tables {
        if state(&table.name) != Some(&TableState::Waiting) && table.cascade_parents.iter().any(is_open) {
            return cannot_go_on(table, "has got a cascading foreign key to a table that is not loaded");
        }

        let may_be_chunked = is_open(&table.name) && !table.key.is_empty();
        if may_be_chunked && lane.session.has_key(&records[&table.name].target, &table.key).await? {
            chunked.insert(&table.name);
        } else if matches!(state(&table.name), Some(TableState::Partial(_))) {
            return cannot_go_on(table, "has lost its key");
        }
    }

    let open = catalog.tables.iter().filter(|table| is_open(&table.name));
    Ok(plan::waves(open.collect(), |table| chunked.contains(&table.name)))
}
