//! The target: a database with sessions, transactions and locks.
//!
//! Rows are not locked. Only the lock of the checkpoint and those of the lanes keep writers apart, so nothing else can hide a
//! hole in the fence.

use crate::database::{Database, Row, RowChange};
use quorate_migration::{
    error::{Error, Outcome},
    name::TableName,
    servers::{Expectation, Halt},
};
use std::collections::BTreeMap;

/// What a transaction does.
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Record { name: String, value: Option<String> },
    Insert { table: TableName, columns: u64, rows: Vec<Row>, replaces: bool },
    Change { table: TableName, columns: u64, change: RowChange, expectation: Expectation },
}

/// What the server finishes even if its client is gone.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Commit,
    Execute(String),
}

#[derive(Debug, Default)]
pub(crate) struct Connection {
    pub(crate) lane: Option<u32>,
    pub(crate) transaction: Option<Vec<Operation>>,
    pub(crate) locks_checkpoint: bool,
    pub(crate) running: Option<Request>,
    /// The result of the last request.
    pub(crate) result: Option<Outcome>,
    /// Whether its last statement has a warning.
    pub(crate) has_warning: bool,
    /// It ends when nothing runs on it.
    pub(crate) is_closing: bool,
}

/// What is committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stored {
    pub(crate) database: Database,
    pub(crate) records: BTreeMap<String, String>,
}

impl Stored {
    /// This with the operations applied.
    pub(crate) fn with(&self, operations: &[Operation]) -> Result<Self, String> {
        let mut stored = self.clone();
        operations.iter().try_for_each(|operation| stored.apply(operation))?;
        Ok(stored)
    }

    fn apply(&mut self, operation: &Operation) -> Result<(), String> {
        let database = &mut self.database;
        if let Operation::Insert { table, columns, .. } | Operation::Change { table, columns, .. } = operation
            && database.table(table)?.columns != *columns
        {
            return Err(format!("{table} has other columns than its rows"));
        }

        match operation {
            Operation::Record { name, value: Some(value) } => {
                _ = self.records.insert(name.clone(), value.clone());
            }
            Operation::Record { name, value: None } => _ = self.records.remove(name),
            Operation::Insert { table, rows, replaces, .. } => {
                rows.iter().try_for_each(|row| database.insert(table, *row, *replaces))?;
            }
            Operation::Change { table, change, expectation: Expectation::AnyRows, .. } => {
                database.change(table, RowChange { new: None, ..*change }, false)?;
                change.new.map(|row| database.insert(table, row, true)).transpose()?;
            }
            Operation::Change { table, change, expectation, .. } => {
                if !database.change(table, *change, true)? && *expectation == Expectation::SameRows {
                    return Err(format!("{table} lacks the row of {change:?}"));
                }
            }
        }
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct Target {
    pub(crate) stored: Stored,
    pub(crate) connections: BTreeMap<u64, Connection>,
    /// How many connections were opened.
    pub(crate) opened: u64,
    /// It rejects each statement and change with this in its table's name, until an operator mends it.
    pub(crate) rejects: Option<String>,
    /// How many transactions the checkpoint had when a statement was last run.
    pub(crate) executed_at: Option<usize>,
    /// It has warned of a statement, and no operator has been told.
    pub(crate) has_untold_warning: bool,
    /// What a comparison asks of the sync.
    pub(crate) halt: Option<Halt>,
}

impl Target {
    /// Carries out what runs on a connection. Returns whether that was a commit.
    pub(crate) fn finish(&mut self, id: u64) -> bool {
        let connection = self.connections.get_mut(&id).expect("the connection is open");
        let Some(request) = connection.running.take() else { return false };

        connection.result = Some(match &request {
            Request::Commit => {
                connection.locks_checkpoint = false;
                let operations = connection.transaction.take().expect("a transaction is open");
                self.stored.with(&operations).map(|stored| self.stored = stored).map_err(Error::Deadlock)
            }
            Request::Execute(text) => {
                let result = self.stored.database.execute(text).map_err(Error::Rejected);
                self.has_untold_warning |= connection.has_warning && result.is_ok();
                result
            }
        });
        matches!(request, Request::Commit)
    }

    /// Ends the connections that are closing and idle, which rolls their transactions back and frees their locks.
    pub(crate) fn close_idle(&mut self) {
        self.connections.retain(|_, connection| !connection.is_closing || connection.running.is_some());
    }
}
