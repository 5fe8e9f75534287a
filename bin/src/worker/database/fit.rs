//! Finds where a target would get other data than its source has, without an error from either server.

use super::{Target, layout::Layout, session::Session, source::Source};
use mysql_async::prelude::Queryable as _;
use quorate_migration::{
    error::{Error, Outcome},
    name::TableName,
    servers::Table,
    statement::{ForeignKey, foreign_keys},
};
use quorate_net::rt;

/// Fails if the target is the source, and the task would read what it writes.
pub(super) async fn require_no_loop(
    source: &mut Source,
    session: &mut Session,
    target: &Target,
    tables: &[Table],
) -> Outcome {
    let rules = &target.rules;
    let mut targets = tables.iter().filter_map(|table| rules.route(&table.name).ok());
    let Some(read_back) = targets.find(|name| rules.selects(name)) else { return Ok(()) };

    // Addresses and ids prove nothing, but a lock is seen only on its own server.
    let lock = format!("'quorate/{:016x}'", rt::random());
    source.server.endpoint.in_time(source.connection.query_drop(format!("DO GET_LOCK({lock}, 0)"))).await?;
    if session.query::<Option<u64>>(&format!("SELECT IS_USED_LOCK({lock})")).await? == [None] {
        return Ok(());
    }
    Err(Error::Permanent(format!(
        "the target is the source's own server, and the task would both write and read {read_back}"
    )))
}

/// What is wrong with `name` in the target as the copy of a table.
pub(super) async fn mismatches(
    source: &Source,
    (table, layout): (&Table, &Layout),
    session: &mut Session,
    name: &TableName,
) -> Outcome<Vec<String>> {
    let has_names = source.settings.get("binlog_row_metadata") == Some("FULL");
    let definition = session.text_of_definition(name).await?.unwrap_or_default();
    let copy = match session.describe(name).await {
        Err(Error::Rejected(why)) => return Ok(vec![why]),
        described => &described?.layout,
    };

    let mut wrong = Vec::new();
    for column in layout.stored() {
        match copy.place(&column.name).map(|place| &copy.columns[place]) {
            None => wrong.push(format!("{name} has no column {} in the target", column.name)),
            Some(own) if !own.members.starts_with(&column.members) => wrong.push(format!(
                "{name} lists other values for {} than {}, or in another order; they are copied by their numbers",
                column.name, table.name
            )),
            Some(_) => {}
        }
    }

    let places = layout.columns.iter().map(|column| copy.place(&column.name));
    if wrong.is_empty() && !has_names && !places.eq((0..copy.columns.len()).map(Some)) {
        wrong.push(format!(
            "{name} must have the columns of {} in their order, or the source needs binlog_row_metadata=FULL",
            table.name
        ));
    }

    if !source.settings.logs_cascades()
        && cascades(&table.definition, &table.name) != cascades(&definition, name)
    {
        wrong.push(format!(
            "{name} must have the cascading foreign keys of {}: the log lacks what they change",
            table.name
        ));
    }
    Ok(wrong)
}

/// The foreign keys of a table that cascade, sorted, and without their parents, which a route may have renamed.
fn cascades(definition: &str, name: &TableName) -> Vec<(Vec<String>, bool, bool)> {
    let keys = foreign_keys(definition, &name.schema).into_iter().flatten();
    let parts = |key: ForeignKey| (key.columns, key.cascades_deletes, key.cascades_updates);

    let mut cascades = Vec::from_iter(keys.map(parts).filter(|(_, deletes, updates)| *deletes || *updates));
    cascades.sort();
    cascades
}
