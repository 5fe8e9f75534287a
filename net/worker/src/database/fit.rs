//! What only real servers can say about whether a target fits its source.

use super::{Target, layout::Layout, session::Session, source::Source, tidb};
use crate::mysql::{Flavor, Settings};
use mysql_async::prelude::Queryable as _;
use quorate_migration::{
    error::{Error, Outcome},
    fit::Gate,
    name::TableName,
    servers::{Session as _, Table},
    task::Precondition,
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
    let folds = session.folds_names();
    let mut targets = tables.iter().filter_map(|table| rules.route(&table.name).ok());

    // The task reads no table that it writes, so even one server makes no loop.
    let Some(read_back) =
        targets.find(|name| rules.selects(name) || (folds && rules.selects(&name.folded())))
    else {
        return Ok(());
    };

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

/// What is wrong with a table for this target, however the target defines its columns.
pub(super) async fn refusal(
    session: &mut Session,
    table: &Table,
    layout: &Layout,
    name: &TableName,
) -> Outcome<Option<String>> {
    let of_tidb = tidb::refusal(&session.connection.settings, &table.name, layout.charsets());
    if of_tidb.is_some() || session.text_of_definition(name).await?.is_none() {
        return Ok(of_tidb);
    }

    match session.describe(name).await {
        Err(Error::Rejected(why)) => Ok(Some(why)),
        described => described.map(|_| None),
    }
}

/// The gate for the tables of a source with these settings.
pub(super) fn gate(source: &Settings, target: &Target) -> Gate {
    let first_with_inline = if source.flavor() == Flavor::MariaDb { [10, 5, 0] } else { [9, 0, 0] };

    let mut gate = Gate::default();
    gate.has_names = source.get("binlog_row_metadata") == Some("FULL");
    gate.logs_cascades = source.logs_cascades();
    gate.ignores_inline_references = !source.is_at_least(first_with_inline);
    gate.trusts_target = target.task.ignores(Precondition::TableSchema);
    gate
}
