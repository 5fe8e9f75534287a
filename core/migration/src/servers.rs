//! What a migration asks of its source and its target. The worker answers with MySQL's protocol, and the simulator with models.

use crate::{
    error::Outcome,
    fit::{Gate, Warning},
    name::TableName,
    position::Position,
    rules::{Event, Rules},
    statement::{Crossing, Dialect, Statement},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The values of a row's key, as the source writes them in SQL. Only the source compares them.
pub type Key = Vec<String>;

/// A table of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// Its name.
    pub name: TableName,
    /// Its `CREATE TABLE`, without the next value of `AUTO_INCREMENT`.
    pub definition: String,
    /// When the table was made. It helps to tell the table from an equal one that takes its name.
    pub created: String,
    /// Columns that identify a row and order the table. Empty: there are none.
    pub key: Vec<String>,
    /// Whether a foreign key can change the key of a row, which the log does not show.
    pub has_cascading_key: bool,
    /// The tables whose changes cascade into this one without being logged.
    pub cascade_parents: Vec<TableName>,
    /// What `definition` may have lost, so that the table must be created by hand.
    pub loss: Option<&'static str>,
    /// Why the table cannot be copied.
    pub obstacle: Option<String>,
}

impl Table {
    /// Says why the table cannot be copied under these rules, if so.
    #[must_use]
    pub fn refusal(&self, rules: &Rules) -> Option<String> {
        let left_out = self.cascade_parents.iter().find(|parent| !rules.selects(parent));
        let misses = left_out
            .map(|parent| format!("it would miss what cascades from {parent}, which the task leaves out"));
        self.obstacle.clone().or(misses).map(|why| format!("{} cannot be copied: {why}", self.name))
    }
}

/// What a task takes from a source.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The schemas, each with its `CREATE DATABASE`.
    pub schemas: Vec<(TableName, String)>,
    /// The tables, by their names.
    pub tables: Vec<Table>,
    /// The `CREATE TABLE` of those tables whose `definition` lacks something, such as the next value of `AUTO_INCREMENT`.
    pub with_counters: BTreeMap<TableName, String>,
    /// About how many rows the tables have.
    pub rows: u64,
}

/// Consecutive rows of a table.
#[derive(Debug)]
pub struct Chunk<R> {
    /// The rows.
    pub rows: R,
    /// How many they are.
    pub count: u64,
    /// The key of the last.
    pub last: Key,
}

/// A transaction of the source. It may have no content, and only move the position.
#[derive(Clone, Debug)]
pub struct Transaction<S: Servers> {
    /// The position after it.
    pub end: Position,
    /// The statement with which it begins.
    pub definition: Option<Definition<S::Context>>,
    /// Its changes of rows, in their order.
    pub changes: Vec<Change<S::Changes>>,
    /// Why its events cannot be understood. It then has no content.
    pub problem: Option<String>,
}

/// A statement in the log.
#[derive(Clone, Debug)]
pub struct Definition<C> {
    /// The statement.
    pub text: String,
    /// The schema that its session was using, or empty.
    pub schema: String,
    /// How the source has read it.
    pub dialect: Dialect,
    /// The variables of its session.
    pub context: C,
}

/// A part of the source's log, without its rows.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct History {
    /// Its statements that may concern the task.
    pub definitions: Vec<Definition<()>>,
    /// Where it ends.
    pub end: Position,
}

impl History {
    /// One without statements.
    #[must_use]
    pub fn up_to(end: Position) -> Self {
        Self { definitions: Vec::new(), end }
    }

    /// Its statements, with their meanings.
    pub fn statements(&self) -> impl Iterator<Item = Statement<'_>> {
        self.definitions.iter().map(|it| Statement::parse(&it.text, &it.schema, it.dialect))
    }
}

/// A request that the sync stand still, so that source and target can be read as of one position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Halt {
    /// Where it is. This comes before the source's snapshot, so that the sync cannot pass that.
    Now,
    /// When it has all transactions up to this position.
    At(Position),
}

/// Changes of one kind to rows of one table.
#[derive(Clone, Debug)]
pub struct Change<R> {
    /// The table, by its name in the source.
    pub table: TableName,
    /// An insert, an update or a delete.
    pub event: Event,
    /// The rows.
    pub rows: R,
}

/// What the target may have when a change is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expectation {
    /// What the source had before the change. A missing row, or one in the way, is an error.
    SameRows,
    /// A row may be missing, because a filter has left it out. It stays missing.
    FilteredRows,
    /// Anything. The old row is deleted if it is there, and the new one replaces what is in its way.
    AnyRows,
}

/// Changes with their place in the target.
#[derive(Debug)]
pub struct Write<'a, R> {
    /// The table, by its name in the target.
    pub table: TableName,
    /// The changes.
    pub rows: &'a R,
    /// What they may meet.
    pub expectation: Expectation,
}

/// What the worker tells about a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The target has all changes up to this position.
    Reached(Position),
    /// A load begins, or is resumed.
    Preparing,
    /// The load has written `rows` of about `total`.
    #[expect(missing_docs, reason = "the variant says it")]
    Loading { rows: u64, total: u64 },
    /// The load is done.
    Loaded,
    /// Something was left out on purpose.
    LeftOut(String),
}

/// The source and the target of one subtask.
pub trait Servers: Sized + Sync {
    /// The rows of a chunk.
    type Rows: Send + Sync;
    /// The rows of a change.
    type Changes: Send + Sync;
    /// The variables of a session that has run a statement.
    type Context: Send + Sync;
    /// A consistent read of the source.
    type Snapshot: Snapshot<Self>;
    /// A reader of the source's log.
    type Log: Log<Self>;
    /// A connection to the target.
    type Session: Session<Self>;

    /// The schemas and tables that the task's rules select, as they are now.
    fn catalog(&self) -> impl Future<Output = Outcome<Catalog>> + Send;

    /// Fails if the target cannot take one of these tables, for a reason that the [gate](Self::gate) does not see.
    fn require_fit(&self, tables: &[&Table]) -> impl Future<Output = Outcome> + Send;

    /// By what the target's definitions are compared with the source's. `None`: they are not.
    fn gate(&self) -> impl Future<Output = Outcome<Option<Gate>>> + Send {
        async { Ok(None) }
    }

    /// The source's log from a position to its end.
    fn history(&self, after: &Position) -> impl Future<Output = Outcome<History>> + Send {
        async { Ok(History::up_to(after.clone())) }
    }

    /// Ends the snapshots of earlier runs. That of a frozen worker would keep the source from altering a table, and so from
    /// writing to it.
    fn end_snapshots(&self) -> impl Future<Output = Outcome> + Send;

    /// Begins a consistent read, and returns it with the position up to which it has all transactions, and none after.
    fn snapshot(&self) -> impl Future<Output = Outcome<(Self::Snapshot, Position)>> + Send;

    /// Checks a position that an operator has named. An empty text is where the task is to begin.
    fn position(&self, text: &str) -> impl Future<Output = Outcome<Position>> + Send;

    /// Starts to read the transactions after a position.
    fn log(&self, after: &Position) -> impl Future<Output = Outcome<Self::Log>> + Send;

    /// Connects to the target.
    fn session(&self) -> impl Future<Output = Outcome<Self::Session>> + Send;

    /// Whether a statement of such a session fails where it would change a value. Otherwise it only warns.
    fn is_strict(_: &Self::Context) -> bool {
        true
    }

    /// A number that changes whenever an operator starts or resumes the subtask.
    fn resumed(&self) -> u64 {
        0
    }

    /// Takes note of progress.
    fn report(&self, report: Report);

    /// Takes note that the run is about to fail at the transaction after the position that it has last reported. An operator's
    /// order can leave that transaction out.
    fn pauses_at_transaction(&self) {}
}

/// A consistent read of the source.
pub trait Snapshot<S: Servers>: Send {
    /// Begins to read a table in the order of its key, after the row with the key `after`. Fails with `Error::Redefined` if
    /// the table is not as described.
    fn open(&mut self, table: &Table, after: Option<&Key>) -> impl Future<Output = Outcome> + Send;

    /// The next chunk of that table. `None`: the table has no more rows.
    fn next(&mut self) -> impl Future<Output = Outcome<Option<Chunk<S::Rows>>>> + Send;
}

/// A reader of the source's log.
pub trait Log<S: Servers>: Send {
    /// Waits for the next transactions. Returns none now and then while the source is idle.
    fn next(&mut self) -> impl Future<Output = Outcome<Vec<Transaction<S>>>> + Send;
}

/// A connection to the target. It is never opened again: what holds for it ends with it.
///
/// A subtask keeps *records* in a table of the target, each a text under a name. They are part of the session's transactions.
pub trait Session<S: Servers>: Send {
    /// Ends all sessions that hold a lane of this subtask.
    fn evict(&mut self) -> impl Future<Output = Outcome> + Send;
    /// Takes a lane until this session ends. Waits until the session that has it has ended, with all that it was running.
    fn hold(&mut self, lane: u32) -> impl Future<Output = Outcome> + Send;

    /// Begins a transaction.
    fn begin(&mut self) -> impl Future<Output = Outcome> + Send;
    /// Commits the transaction.
    fn commit(&mut self) -> impl Future<Output = Outcome> + Send;
    /// Rolls the transaction back.
    fn roll_back(&mut self) -> impl Future<Output = Outcome> + Send;

    /// Reads a record. With `locks`, nobody else can lock or change it until the transaction ends.
    fn record(&mut self, name: &str, locks: bool) -> impl Future<Output = Outcome<Option<String>>> + Send;
    /// Writes a record, or deletes it.
    fn set_record(&mut self, name: &str, value: Option<&str>) -> impl Future<Output = Outcome> + Send;
    /// The records whose names have a prefix, of all subtasks of the task. Each comes with whether it is of this subtask.
    fn records(&mut self, prefix: &str) -> impl Future<Output = Outcome<Vec<(bool, String)>>> + Send;

    /// Adds loaded rows to a table. With `replaces`, they take the place of rows that are in their way.
    fn insert(
        &mut self,
        table: &TableName,
        rows: &S::Rows,
        replaces: bool,
    ) -> impl Future<Output = Outcome> + Send;
    /// Applies changes in their order.
    fn apply(&mut self, writes: &[Write<'_, S::Changes>]) -> impl Future<Output = Outcome> + Send;
    /// Runs a statement. One that defines data commits by itself, so it must not be run inside a transaction.
    fn execute(&mut self, text: &str, context: Option<&S::Context>) -> impl Future<Output = Outcome> + Send;

    /// Takes the warnings of the last [`execute`](Self::execute).
    fn warnings(&mut self) -> Vec<Warning> {
        Vec::new()
    }

    /// Takes what an operator must be told once about the rows of the last [`apply`](Self::apply): each column, with the reason.
    fn caveats(&mut self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// The halt that somebody asks for, and still waits for. With `waits`, a moment passes first.
    fn halt(&mut self, _waits: bool) -> impl Future<Output = Outcome<Option<Halt>>> + Send {
        async { Ok(None) }
    }

    /// Whether the target takes names of tables and schemas that differ only in case for the same.
    fn folds_names(&self) -> bool {
        false
    }

    /// The direction, if a statement of such a session goes from MariaDB into MySQL, or back.
    fn crossing(&self, _: &S::Context) -> Option<Crossing> {
        None
    }

    /// Whether a row of a table may meet a condition in SQL.
    fn has_row(&mut self, table: &TableName, _condition: &str) -> impl Future<Output = Outcome<bool>> + Send {
        async { Ok(!self.is_empty(table).await?) }
    }

    /// The definition of a table or a schema, if it exists.
    fn definition(&mut self, name: &TableName) -> impl Future<Output = Outcome<Option<String>>> + Send;
    /// Whether a table has no rows, or a schema nothing in it.
    fn is_empty(&mut self, name: &TableName) -> impl Future<Output = Outcome<bool>> + Send;
    /// Whether a table has a unique key of exactly these columns.
    fn has_key(
        &mut self,
        table: &TableName,
        columns: &[String],
    ) -> impl Future<Output = Outcome<bool>> + Send;
}
