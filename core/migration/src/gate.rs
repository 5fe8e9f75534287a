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
    statement::{Effect, Shape, Statement},
    writer::Writer,
};

const ADVICE: &str = "alter the target's table and resume, or add table_schema to ignore-checking-items";

/// The name of the record that has the source's order of columns, for a table of the target that has another.
fn order_key(target: &TableName) -> String {
    format!("columns/{target}")
}

/// Checks a table on what the target has now. `between`: the `ALTER`s that lie between the two.
pub(crate) async fn admit<S: Servers>(
    gate: Gate,
    rules: &Rules,
    writer: &mut Writer<S>,
    mut wanted: Wanted<'_>,
    between: &[Shape],
) -> Outcome {
    let target = rules.route(wanted.name)?;
    // The log may yet create the table. Otherwise its first row pauses the task.
    let Some(definition) = writer.session().definition(&target).await? else { return Ok(()) };

    between.iter().for_each(|change| wanted.shape.forget(change));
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
    between.iter().for_each(|change| copy.forget(change));
    let gate = Gate { tells_case: !writer.session().folds_names(), ..gate };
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

    let history = match position {
        Some(position) => Some(servers.history(position).await?),
        None => None,
    };
    let statements = Vec::from_iter(history.iter().flat_map(|history| history.statements()));

    for Table { name, definition, .. } in tables {
        let mut shape = shape_of(name, definition).map_err(Error::Permanent)?;
        let Some((name, between)) = trace_back(rules, name, &statements) else { continue };

        for key in &mut shape.cascades {
            if let Some((parent, _)) = trace_back(rules, &key.parent, &statements) {
                key.parent = parent;
            }
        }
        if rules.selects(&name) {
            admit(gate, rules, writer, Wanted { name: &name, shape, has_run: false }, &between).await?;
        }
    }
    Ok(())
}

/// The name that a table had before these statements, and its `ALTER`s among them. `None`: one of them creates it, and takes it
/// through the gate.
fn trace_back(
    rules: &Rules,
    name: &TableName,
    statements: &[Statement<'_>],
) -> Option<(TableName, Vec<Shape>)> {
    let mut name = name;
    let mut changes = Vec::new();

    for statement in statements.iter().rev() {
        match &statement.effect {
            Effect::RenameTables(pairs) => {
                name = pairs.iter().rev().fold(name, |name, (old, new)| if new == name { old } else { name });
            }
            Effect::AlterTable { table, renamed, .. } if renamed.as_ref().unwrap_or(table) == name => {
                changes.extend(statement.shape());
                name = table;
            }
            // The copy of an online change is the table that it has replaced.
            Effect::CreateTable { table, .. } if table == name && !statement.is_conditional() => {
                name = statement.model().filter(|_| rules.is_helper(table))?;
            }
            Effect::DropTables(dropped) if dropped.contains(name) => return None,
            _ => {}
        }
    }
    Some((name.clone(), changes))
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
