//! Finds where a target would get other data than its source has, without an error from either server.

use super::{Target, layout::Layout, session::Session, source::Source, tidb};
use mysql_async::prelude::Queryable as _;
use quorate_migration::{
    error::{Error, Outcome},
    name::TableName,
    servers::Table,
    statement::{ForeignKey, foreign_keys},
};
use quorate_net::rt;

/// What to do about [`mismatches`].
pub(super) const ADVICE: &str = "alter the target's table, or add table_schema to ignore-checking-items";

/// Fails if the target is the source, and the task would read what it writes.
pub(super) async fn require_no_loop(
    source: &mut Source,
    session: &mut Session,
    target: &Target,
    tables: &[Table],
) -> Outcome {
    let rules = &target.rules;
    let mut targets = tables.iter().filter_map(|table| rules.route(&table.name).ok());

    // The task reads no table that it writes, so even one server makes no loop.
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

    // A table that is gone has no definition, and `describe` says so.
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
            Some(own) if !keeps_values(&column.declared, &own.declared) => wrong.push(format!(
                "{name} has {} as {}, which would change values of {}",
                column.name, own.declared, column.declared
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

/// What is wrong with a table for this target, however the target defines it.
pub(super) fn refusal(session: &Session, table: &Table, layout: &Layout) -> Option<String> {
    tidb::refusal(&session.connection.settings, &table.name, layout.charsets())
}

/// Whether a column of the type `own` takes each value of the type `wanted` as it is, or else refuses it. Even a strict session
/// rounds fractions, pads bytes and drops spaces.
fn keeps_values(wanted: &str, own: &str) -> bool {
    let [(wanted, wanted_sizes), (own, own_sizes)] = [wanted, own].map(|declared| {
        let sizes = declared.split(['(', ')']).nth(1).unwrap_or_default().split(',');
        (
            declared.split(['(', ' ']).next().unwrap_or_default(),
            Vec::from_iter(sizes.map_while(|it| it.parse::<u32>().ok())),
        )
    });
    let has_decimals = |place| own_sizes.get(place).unwrap_or(&0) >= wanted_sizes.get(place).unwrap_or(&0);
    let is_text = |name: &str| name.ends_with("text") || ["varchar", "json"].contains(&name);
    let is_bytes = |name: &str| name.ends_with("blob") || name == "varbinary";
    let is_integer = |name: &str| ["tinyint", "smallint", "mediumint", "int", "bigint"].contains(&name);

    match (wanted, own) {
        ("decimal", "decimal") => has_decimals(1),
        ("float", "float") | ("float" | "double", "double") => {
            own_sizes.is_empty() || own_sizes == wanted_sizes
        }
        ("date" | "datetime" | "timestamp", "datetime" | "timestamp") | ("time", "time") => has_decimals(0),
        ("binary", "binary") => own_sizes == wanted_sizes,
        // MySQL and MariaDB name this type differently.
        ("geomcollection" | "geometrycollection", "geomcollection" | "geometrycollection") => true,
        _ if is_integer(wanted) => is_integer(own) || own == "decimal",
        _ if is_text(own) => is_text(wanted) || wanted == "char",
        _ if is_bytes(own) => is_bytes(wanted) || wanted == "binary",
        _ => own == wanted,
    }
}

/// The foreign keys of a table that cascade, sorted, and without their parents, which a route may have renamed.
fn cascades(definition: &str, name: &TableName) -> Vec<(Vec<String>, bool, bool)> {
    let keys = foreign_keys(definition, &name.schema).into_iter().flatten();
    let parts = |key: ForeignKey| (key.columns, key.cascades_deletes, key.cascades_updates);

    let mut cascades = Vec::from_iter(keys.map(parts).filter(|(_, deletes, updates)| *deletes || *updates));
    cascades.sort();
    cascades
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_fits_if_it_changes_no_value_without_an_error() {
        for (wanted, own, fits) in [
            ("int(11) unsigned", "tinyint", true),
            ("bigint", "decimal(20,0)", true),
            ("bigint", "double", false),
            ("decimal(10,4)", "decimal(8,4)", true),
            ("decimal(10,4)", "decimal(20,2)", false),
            ("decimal(10,4)", "bigint", false),
            ("float", "double", true),
            ("double", "float", false),
            ("double", "double(10,2)", false),
            ("timestamp(3)", "datetime(6)", true),
            ("datetime(6)", "datetime", false),
            ("datetime", "date", false),
            ("char(3)", "longtext", true),
            ("varchar(3)", "char(3)", false),
            ("json", "longtext", true),
            ("binary(3)", "binary(4)", false),
            ("varbinary(3)", "binary(3)", false),
            ("uuid", "char(36)", false),
            ("enum('a')", "enum('a','b')", true),
        ] {
            assert_eq!(keeps_values(wanted, own), fits, "{wanted} as {own}");
        }
    }
}
