//! The one check of the target's tables. Whatever makes, changes or takes a table passes it before a row is written: the load,
//! a change of the task, and each statement of the sync, whether the target has run that or not.

use crate::{
    error::{Error, Outcome},
    fit::{self, Gate, Wanted, shape_of},
    name::TableName,
    position::Position,
    record,
    rules::Rules,
    servers::{Servers, Session, Table},
    statement::Effect,
    writer::Writer,
};
use std::collections::BTreeSet;

const ADVICE: &str = "alter the target's table and resume, or add table_schema to ignore-checking-items";

/// The name of the record that has the source's order of columns, for a table of the target that has another.
fn order_key(target: &TableName) -> String {
    format!("columns/{target}")
}

/// Checks a table on what the target has now. `unknown`: the words of statements that lie between the two.
pub(crate) async fn admit<S: Servers>(
    gate: Gate,
    rules: &Rules,
    writer: &mut Writer<S>,
    mut wanted: Wanted<'_>,
    unknown: &BTreeSet<String>,
) -> Outcome {
    let target = rules.route(wanted.name)?;
    // The log may yet create the table. Otherwise its first row pauses the task.
    let Some(definition) = writer.session().definition(&target).await? else { return Ok(()) };

    wanted.shape.forget(unknown);
    if let Some(key) = gate.cascades(&wanted.shape).find(|key| !rules.selects(&key.parent)) {
        return Err(Error::Permanent(format!(
            "{} cannot be copied: it would miss what cascades from {}, which the task leaves out",
            wanted.name, key.parent
        )));
    }
    if gate.trusts_target {
        return Ok(());
    }

    let mut copy = shape_of(&target, &definition).map_err(misfit)?;
    copy.forget(unknown);
    let misfits = gate.misfits(rules, &wanted, &target, &copy);
    if !misfits.is_empty() {
        return Err(misfit(misfits.join("; ")));
    }

    let order = fit::order(&wanted, &copy);
    if order != copy.names() {
        writer.save_record(&order_key(&target), Some(&record::encode(&order))).await?;
    }
    Ok(())
}

pub(crate) fn misfit(what: String) -> Error {
    Error::Permanent(format!("{what}; {ADVICE}"))
}

/// Checks tables of a catalog, which has them as they are defined now. The target has them as they were at `position`, if that
/// is given.
pub(crate) async fn admit_all<S: Servers>(
    servers: &S,
    rules: &Rules,
    writer: &mut Writer<S>,
    tables: &[&Table],
    position: Option<&Position>,
) -> Outcome {
    servers.require_fit(tables).await?;
    let Some(gate) = servers.gate().await? else { return Ok(()) };

    let mut history = None;
    for Table { name, definition, .. } in tables {
        let shape = shape_of(name, definition).map_err(Error::Permanent)?;
        let wanted = Wanted { name, shape, has_run: false };

        // The log since then may be long, so it is read only to excuse a table.
        let position = match (admit(gate, rules, writer, wanted.clone(), &BTreeSet::new()).await, position) {
            (Ok(()), _) => continue,
            (Err(Error::Permanent(_)), Some(position)) => position,
            (Err(error), _) => return Err(error),
        };
        if history.is_none() {
            history = Some(servers.history(position).await?);
        }

        let statements = history.iter().flat_map(|history| history.statements());
        let statements = Vec::from_iter(statements.filter(|statement| statement.subjects().contains(&name)));
        let is_another =
            statements.iter().any(|it| it.moves_rows() || matches!(it.effect, Effect::CreateTable { .. }));
        if !is_another {
            admit(gate, rules, writer, wanted, &statements.iter().flat_map(|it| it.words()).collect())
                .await?;
        }
    }
    Ok(())
}

/// Passes what is known of the order of a table's columns on to one that is made of it.
pub(crate) async fn inherit_order<S: Servers>(
    writer: &mut Writer<S>,
    old: &TableName,
    new: &TableName,
) -> Outcome {
    let Some(order) = writer.session().record(&order_key(old), false).await? else { return Ok(()) };
    writer.save_record(&order_key(new), Some(&order)).await
}

/// Checks that rows without names can be written into a table with these columns. It may have passed the gate while the log had
/// names.
///
/// # Errors
/// The source has the columns in another order.
pub async fn require_order<S: Servers>(
    session: &mut S::Session,
    target: &TableName,
    columns: &[String],
) -> Outcome {
    let Some(text) = session.record(&order_key(target), false).await? else { return Ok(()) };
    let order: Vec<String> = record::decode(&text)?;

    if order.iter().filter_map(|name| columns.iter().position(|own| own.to_lowercase() == *name)).is_sorted()
    {
        return Ok(());
    }
    Err(misfit(format!(
        "the log no longer has the names of columns, and {target} has them in another order than its source"
    )))
}
