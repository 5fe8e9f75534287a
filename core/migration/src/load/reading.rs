//! Reads tables from a snapshot, and notices one that has got the rows of another since.
//!
//! A snapshot finds a table by the name that it has now. After a swap of two equal tables, or an exchange of a partition, nothing
//! but the log tells. The load would copy the result, and the sync would then swap it back.

use crate::{
    error::{Error, Outcome},
    name::TableName,
    position::Position,
    servers::{Chunk, Key, Servers, Snapshot, Table},
};
use std::collections::BTreeSet;

pub(super) struct Reading<'a, S: Servers> {
    servers: &'a S,
    snapshot: S::Snapshot,
    /// The tables whose rows have moved between the snapshot and `searched`.
    moved: BTreeSet<TableName>,
    searched: Position,
    /// The open table, until its first chunk is read.
    unconfirmed: Option<TableName>,
}

impl<'a, S: Servers> Reading<'a, S> {
    pub(super) const fn new(servers: &'a S, snapshot: S::Snapshot, position: Position) -> Self {
        Self { servers, snapshot, moved: BTreeSet::new(), searched: position, unconfirmed: None }
    }

    pub(super) async fn open(&mut self, table: &Table, after: Option<&Key>) -> Outcome {
        self.unconfirmed = Some(table.name.clone());
        self.snapshot.open(table, after).await
    }

    pub(super) async fn next(&mut self) -> Outcome<Option<Chunk<S::Rows>>> {
        let chunk = self.snapshot.next().await?;

        // The snapshot has locked the table's name by now, so any later statement waits.
        if let Some(table) = self.unconfirmed.take() {
            let history = self.servers.history(&self.searched).await?;
            for statement in history.statements().filter(|statement| statement.moves_rows()) {
                self.moved.extend(statement.subjects().into_iter().cloned());
            }
            self.searched = history.end;

            if self.moved.contains(&table) {
                return Err(Error::Redefined(format!(
                    "{table} has got other rows while it was to be loaded"
                )));
            }
        }
        Ok(chunk)
    }
}
