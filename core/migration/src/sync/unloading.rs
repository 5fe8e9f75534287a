//! Lets the load of tables begin again, where the log can no longer keep their rows up to date.

use super::Applier;
use crate::{
    error::{Error, Outcome},
    fit::shape_of,
    name::TableName,
    record::{TableRecord, TableState},
    servers::{Servers, Session},
    statement::{Effect, Statement},
};
use std::collections::BTreeSet;

impl<S: Servers> Applier<'_, S> {
    fn is_open(&self, table: &TableName) -> bool {
        self.writer.checkpoint.is_loading
            && self.writer.tables.get(table).is_some_and(|record| record.state != TableState::Loaded)
    }

    /// Whether a statement lets a table cascade from one that is not loaded. The target lacks the rows that would cascade.
    pub(super) fn gets_open_parent(&self, statement: &Statement<'_>) -> bool {
        statement.shape().is_some_and(|shape| shape.cascades.iter().any(|key| self.is_open(&key.parent)))
    }

    /// Empties tables before an `ALTER` that gives them such a parent, or finds them partly loaded: it may change their keys, or move
    /// rows between them.
    pub(super) async fn unload(
        &mut self,
        statement: &Statement<'_>,
        of_others: &BTreeSet<TableName>,
    ) -> Outcome {
        let Effect::AlterTable { table, partner, .. } = &statement.effect else { return Ok(()) };
        let names = Vec::from_iter([table].into_iter().chain(partner));
        if !names.iter().any(|name| self.is_open(name)) && !self.gets_open_parent(statement) {
            return Ok(());
        }

        // Children come first, so that a run which is interrupted finds them again by their parent.
        for record in self.with_descendants(&names).await?.into_iter().rev() {
            let has_other_rows =
                self.subtask.allows_rows_in_target || self.tables(of_others).is_merged(&record.name)?;

            let record = TableRecord { state: TableState::Partial(None), rows: 0, ..record };
            self.save_position().await?;
            self.writer.save_tables([record.clone()]).await?;
            if !has_other_rows {
                self.writer.session().execute(&format!("TRUNCATE TABLE {}", record.target), None).await?;
                self.writer.save_tables([TableRecord { state: TableState::Waiting, ..record }]).await?;
            }
        }
        Ok(())
    }

    /// Those of these tables that have rows, and then all with rows that they cascade into.
    async fn with_descendants(&mut self, names: &[&TableName]) -> Outcome<Vec<TableRecord>> {
        let filled =
            self.writer.tables.values().filter(|record| record.state != TableState::Waiting).cloned();
        let (mut found, others): (Vec<_>, Vec<_>) = filled.partition(|record| names.contains(&&record.name));

        // No child is loaded before its parent is.
        if found.iter().all(|record| record.state != TableState::Loaded) {
            return Ok(found);
        }

        let mut children = Vec::new();
        for record in others {
            if let Some(definition) = self.writer.session().definition(&record.target).await? {
                children.push((
                    shape_of(&record.target, &definition).map_err(Error::Permanent)?.cascades,
                    record,
                ));
            }
        }

        let folds = self.writer.session().folds_names();
        let mut next = 0;
        while let Some(parent) = found.get(next).map(|record| record.target.clone()) {
            let own = children
                .extract_if(.., |(keys, _)| keys.iter().any(|key| key.parent.is_same(&parent, folds)));
            found.extend(own.map(|(_, record)| record));
            next += 1;
        }
        Ok(found)
    }
}
