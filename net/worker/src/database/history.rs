//! What a source has logged between two positions, as far as it concerns a task.

use super::{context, programs::Reach, source::Source, xa::Prepared};
use crate::{
    Position as FilePosition,
    binlog::skim::{Seen, Skim},
    endpoint::from_worker,
};
use quorate_migration::{
    error::Outcome,
    position::Position,
    record::Checkpoint,
    rules::Rules,
    servers::{Definition, History},
    statement::Statement,
};

fn in_file(Position { log, offset, fingerprint, .. }: Position) -> FilePosition {
    FilePosition { log, offset, fingerprint }
}

impl Source {
    /// `None`: nothing lies between the two.
    async fn skim(&self, after: &Position, end: &Position) -> Outcome<Option<Skim>> {
        if after.has_reached(end) && end.has_reached(after) {
            return Ok(None);
        }

        // A server searches a whole file for transaction ids. They count only where the file is another server's.
        let server = &self.server;
        let opened = match (server.log(&in_file(after.clone())).await, &after.gtids) {
            (opened, Some(gtids)) if opened.is_err() || after.log.is_empty() => server.log_after(gtids).await,
            (opened, _) => opened,
        };
        Ok(Some(Skim::new(server, opened.map_err(from_worker)?, in_file(end.clone()))))
    }

    /// The statements that have defined the task's tables since a position.
    pub(super) async fn history(&mut self, rules: &Rules, after: &Position) -> Outcome<History> {
        let mut history = History::up_to(self.end_of_file().await?);
        let Some(mut skim) = self.skim(after, &history.end).await? else { return Ok(history) };

        while let Some(seen) = skim.next().await.map_err(from_worker)? {
            let Seen::Statement { text, schema, variables } = seen else { continue };
            let dialect = context::dialect(&variables, &self.settings);

            if Statement::parse(&text, &schema, dialect)
                .subjects()
                .iter()
                .any(|name| rules.selects(name) || rules.is_helper(name))
            {
                history.definitions.push(Definition { text, schema, dialect, context: () });
            }
        }
        Ok(history)
    }

    /// Whether the task's tables may have changed between two positions.
    pub(super) async fn has_changes(&self, rules: &Rules, after: &Position, end: &Position) -> Outcome<bool> {
        let Some(mut skim) = self.skim(after, end).await? else { return Ok(false) };
        let mut prepared = Prepared::default();
        let mut reach = Reach::default();

        while let Some(seen) = skim.next().await.map_err(from_worker)? {
            let is_change = match seen {
                Seen::Beginning => false,
                Seen::Unknown => true,
                Seen::Table(name) => rules.selects(&name) && !rules.ignores_statements_for(&name),
                Seen::Statement { ref text, .. } if let Some(id) = text.strip_prefix("XA COMMIT ") => {
                    !prepared
                        .is_harmless(id, &self.server, rules, in_file(after.clone()))
                        .await
                        .map_err(from_worker)?
                }
                Seen::Statement { text, .. } if text.starts_with("XA ") => {
                    prepared.note(&text, false);
                    false
                }
                Seen::Statement { text, schema, variables } => {
                    let dialect = context::dialect(&variables, &self.settings);
                    let at = in_file(after.clone());
                    Statement::parse(&text, &schema, dialect).concerns(rules)
                        && reach.doubt((&text, &schema, dialect), &self.server, rules, &at).await?.is_some()
                }
            };
            if is_change {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Why a target with this checkpoint need not be as the source was at a position. `None`: it must be.
    pub(super) async fn gap(
        &self,
        rules: &Rules,
        checkpoint: Option<&Checkpoint>,
        position: &Position,
    ) -> Option<String> {
        let Some(Checkpoint { position: Some(reached), is_loading, pending, .. }) = checkpoint else {
            return Some("the target has no checkpoint of this task".to_owned());
        };
        let apart = format!("the task is at {reached}, and its source at {position}");

        if *is_loading {
            return Some("the task is still loading".to_owned());
        }
        if pending.is_some() || !position.has_reached(reached) {
            return Some(apart);
        }
        match self.has_changes(rules, reached, position).await {
            Ok(has_changes) => has_changes.then_some(apart),
            Err(error) => Some(format!("{apart}: {error}")),
        }
    }
}
