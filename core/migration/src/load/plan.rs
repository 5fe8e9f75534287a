//! Prepares the target for a load, and decides in which order tables are loaded.

use crate::{
    error::{Error, Outcome},
    name::TableName,
    record::{TableRecord, TableState},
    servers::{Catalog, Servers, Session, Table},
    statement::{Dialect, Statement},
    subtask::Subtask,
    warned,
    writer::Writer,
};
use std::collections::{BTreeMap, BTreeSet};

/// Tables that are loaded as one.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unit<'a> {
    /// A table with a key: its chunks are committed one by one.
    Chunked(&'a Table),
    /// A table without a key, or tables that cascade into each other in a circle. The log cannot be applied to a part of their
    /// rows, so all are committed together.
    Whole(Vec<&'a Table>),
}

/// Plans the tables that have no record yet, and creates their schemas. Returns their records.
pub(super) async fn prepare<S: Servers>(
    servers: &S,
    subtask: &Subtask,
    writer: &mut Writer<S>,
    catalog: &Catalog,
) -> Outcome<Vec<TableRecord>> {
    let mut records = Vec::new();
    let unplanned = catalog.tables.iter().filter(|table| !writer.tables.contains_key(&table.name));
    for table in Vec::from_iter(unplanned) {
        if let Some(why) = table.refusal(&subtask.rules) {
            return Err(Error::Permanent(why));
        }

        let target = subtask.rules.route(&table.name)?;
        if let Some(loss) = table.loss
            && writer.session().definition(&target).await?.is_none()
        {
            return Err(Error::Permanent(format!(
                "{}: {loss}; create {target} yourself, and resume",
                table.name
            )));
        }

        let definition = catalog.with_counters.get(&table.name).unwrap_or(&table.definition);
        let statement = Statement::parse(definition, &table.name.schema, Dialect::default());
        let state = TableState::Planned(statement.rewritten(|name| subtask.rules.route(name))?);
        records.push(TableRecord { name: table.name.clone(), target, state, rows: 0 });
    }
    if !subtask.allows_rows_in_target {
        require_empty(writer, &records).await?;
    }

    for (schema, definition) in &catalog.schemas {
        // A schema is created where its tables go, and an empty one where its own route leads.
        let tables = records.iter().filter(|record| record.name.schema == schema.schema);
        let mut targets =
            BTreeSet::from_iter(tables.map(|record| TableName::of_schema(&record.target.schema)));
        if subtask.rules.takes_whole_schemas()
            && catalog.tables.iter().all(|table| table.name.schema != schema.schema)
        {
            targets.insert(subtask.rules.route(schema)?);
        }

        for target in targets {
            let text =
                Statement::parse(definition, "", Dialect::default()).rewritten(|_| Ok(target.clone()))?;
            create(servers, writer, &target, &text).await?;
        }
    }

    Ok(records)
}

/// Creates the tables that are planned. Their records come first, because the source may change them before a run goes on.
pub(super) async fn create_tables<S: Servers>(servers: &S, writer: &mut Writer<S>) -> Outcome {
    let mut created = Vec::new();

    for record in writer.tables.clone().into_values() {
        if let TableState::Planned(text) = &record.state {
            create(servers, writer, &record.target, text).await?;
            created.push(TableRecord { state: TableState::Waiting, ..record });
        }
    }
    writer.save_tables(created).await
}

/// Fails if one of these tables has rows in the target that are not from this task.
async fn require_empty<S: Servers>(writer: &mut Writer<S>, records: &[TableRecord]) -> Outcome {
    let mut filled = Vec::new();
    for TableRecord { target, .. } in records {
        if writer.session().definition(target).await?.is_some() && !writer.session().is_empty(target).await? {
            filled.push(target);
        }
    }

    // Records are read after the rows, because another source writes its records first.
    let mut ours = writer.targets_of_others().await?;
    ours.extend(writer.tables.values().map(|record| record.target.clone()));
    match filled.iter().find(|target| !ours.contains(target)) {
        None => Ok(()),
        Some(target) => Err(Error::Permanent(format!(
            "{target} has rows in the target: empty it, or add target_empty to ignore-checking-items"
        ))),
    }
}

/// Runs a `CREATE`, unless the target has that table or schema. Another source may create it meanwhile.
async fn create<S: Servers>(servers: &S, writer: &mut Writer<S>, target: &TableName, text: &str) -> Outcome {
    let session = writer.session();
    if session.definition(target).await?.is_some() {
        return Ok(());
    }

    match session.execute(text, None).await {
        Err(Error::Rejected(_)) if session.definition(target).await?.is_some() => Ok(()),
        Err(Error::Rejected(why)) => {
            Err(Error::Permanent(format!("{why}; create {target} yourself, and resume")))
        }
        Err(error) => Err(error),
        Ok(()) => warned::note(servers, writer, text).await?.map_or(Ok(()), Err),
    }
}

/// Sorts the tables that are still to be loaded into waves, each of which must be committed before the next begins.
///
/// A table comes after those that cascade into it. Otherwise a delete of a parent that the target lacks would leave its children.
/// `is_chunked` says whether a table has a key in both source and target.
pub(super) fn waves<'a>(
    mut tables: Vec<&'a Table>,
    is_chunked: impl Fn(&Table) -> bool,
) -> Vec<Vec<Unit<'a>>> {
    let by_name = BTreeMap::from_iter(tables.iter().map(|table| (&table.name, *table)));
    let ancestors = BTreeMap::from_iter(tables.iter().map(|table| (&table.name, ancestors(table, &by_name))));
    let in_circle = |one: &Table, other: &Table| {
        ancestors[&one.name].contains(&other.name) && ancestors[&other.name].contains(&one.name)
    };

    let mut waves = Vec::new();
    while !tables.is_empty() {
        let left = BTreeSet::from_iter(tables.iter().map(|table| &table.name));
        let is_ready = |table: &&Table| {
            ancestors[&table.name].iter().all(|name| !left.contains(name) || in_circle(table, by_name[name]))
        };
        let ready: Vec<_>;
        (ready, tables) = tables.into_iter().partition(is_ready);
        assert!(!ready.is_empty(), "some table has no ancestor outside its own circle");

        let mut wave = Vec::new();
        for &table in &ready {
            if in_circle(table, table) {
                let circle = Vec::from_iter(ready.iter().copied().filter(|other| in_circle(table, other)));
                wave.extend((circle[0].name == table.name).then_some(Unit::Whole(circle)));
            } else {
                wave.push(if is_chunked(table) { Unit::Chunked(table) } else { Unit::Whole(vec![table]) });
            }
        }
        waves.push(wave);
    }
    waves
}

/// Those of `tables` whose changes cascade into `table`, directly or through others.
fn ancestors<'a>(table: &'a Table, tables: &BTreeMap<&TableName, &'a Table>) -> BTreeSet<&'a TableName> {
    let mut found = BTreeSet::new();
    let mut children = vec![table];

    while let Some(child) = children.pop() {
        let parents = child.cascade_parents.iter().filter_map(|name| tables.get(name).copied());
        children.extend(parents.filter(|parent| found.insert(&parent.name)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parents_come_first_and_circles_are_loaded_whole() {
        let name = |table: char| TableName::new("s", table);
        let table = |(table, parents): (char, &str)| Table {
            name: name(table),
            cascade_parents: parents.chars().map(name).collect(),
            ..Table::default()
        };
        let tables = [('a', "b"), ('b', "c"), ('c', "bx"), ('d', "d"), ('e', ""), ('f', "a")].map(table);
        let [a, b, c, d, e, f] = &tables;

        assert_eq!(
            waves(tables.iter().collect(), |table| table != f),
            [
                vec![Unit::Whole(vec![b, c]), Unit::Whole(vec![d]), Unit::Chunked(e)],
                vec![Unit::Chunked(a)],
                vec![Unit::Whole(vec![f])]
            ]
        );
    }
}
