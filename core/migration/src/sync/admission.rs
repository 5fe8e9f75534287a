//! Takes the tables of a statement through the gate.

use super::Applier;
use crate::{
    case,
    error::Outcome,
    fit::{Gate, Wanted, shape_of},
    gate,
    name::TableName,
    rules::Event,
    servers::{Servers, Session},
    statement::{Effect, Shape, Statement},
};
use std::collections::BTreeSet;

impl<S: Servers> Applier<'_, S> {
    /// Checks, before a statement runs, that the target can tell its tables from all others. To skip it would not help: the rows
    /// that follow would still go into the other table.
    pub(super) async fn admit_names(&mut self, statement: &Statement<'_>) -> Outcome {
        // A table without a record is never dropped.
        if matches!(statement.effect, Effect::DropTables(_)) {
            return Ok(());
        }

        let edits = self.tables(&BTreeSet::new()).edits(&statement.effect, &[])?;
        let renames =
            matches!(statement.effect, Effect::RenameTables(_) | Effect::AlterTable { renamed: Some(_), .. });
        let subjects = if renames { Vec::new() } else { statement.subjects() };
        case::admit(&self.subtask.rules, self.writer, &edits, &subjects).await
    }

    /// Checks that what the statement says is true of the target. `later`: the `ALTER`s that the target has run since.
    pub(super) async fn admit(
        &mut self,
        statement: &Statement<'_>,
        has_run: bool,
        later: &[Shape],
    ) -> Outcome {
        let rules = &self.subtask.rules;
        if !statement.concerns(rules) {
            return Ok(());
        }
        let Some(gate) = self.servers.gate().await? else { return Ok(()) };

        // A table that takes the name or the definition of another must be like the copy of that.
        let (name, models) = match &statement.effect {
            Effect::CreateTable { table, .. } if statement.is_conditional() && self.has_had(table) => {
                (None, Vec::new())
            }
            Effect::CreateTable { table, .. } if let Some(model) = statement.model() => {
                (None, vec![(model, table)])
            }
            Effect::AlterTable { table, renamed: Some(new), .. } => (Some(new), vec![(table, new)]),
            Effect::CreateTable { table, .. }
            | Effect::AlterTable { table, event: Event::AlterTable, .. } => (Some(table), Vec::new()),
            Effect::RenameTables(pairs) => (None, pairs.iter().map(|(old, new)| (old, new)).collect()),
            _ => (None, Vec::new()),
        };

        for (model, name) in
            models.into_iter().filter(|(model, name)| rules.selects(model) && rules.selects(name))
        {
            gate::inherit_order(self.writer, &rules.route(model)?, &rules.route(name)?).await?;
            if !has_run && let Some(shape) = self.shape_in_target(model).await? {
                // The copy names the parents of its foreign keys as the target does, so those are not compared.
                let gate = Gate { logs_cascades: true, ..gate };
                gate::admit(gate, rules, self.writer, Wanted { name, shape, has_run }, later).await?;
            }
        }

        let Some(name) = name.filter(|name| rules.selects(name) && !statement.has_query()) else {
            return Ok(());
        };
        match statement.shape() {
            Some(shape) => {
                gate::admit(gate, rules, self.writer, Wanted { name, shape, has_run }, later).await
            }
            None if gate.trusts_target => Ok(()),
            None => Err(gate::misfit(format!("the columns in a statement about {name} are not understood"))),
        }
    }

    /// Whether the source has had a table before this statement. MySQL logs a `CREATE TABLE IF NOT EXISTS` even then.
    fn has_had(&self, table: &TableName) -> bool {
        self.writer.tables.contains_key(table)
            && self.subtask.rules.passes(table, Some(Event::DropTable), &[]) == Ok(true)
    }

    async fn shape_in_target(&mut self, table: &TableName) -> Outcome<Option<Shape>> {
        let target = self.subtask.rules.route(table)?;
        let definition = self.writer.session().definition(&target).await?;
        definition.map(|text| shape_of(&target, &text).map_err(gate::misfit)).transpose()
    }
}
