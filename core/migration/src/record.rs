//! What a subtask keeps in its target, as JSON.

use crate::{
    error::{Error, Outcome, excerpt},
    name::TableName,
    position::Position,
    servers::Key,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The name of the [`Checkpoint`].
pub const CHECKPOINT: &str = "checkpoint";
/// The name of the record of which tables the subtask takes, and where they go.
pub(crate) const SCOPE: &str = "scope";
/// The name of the record that says that the target is cut over, and takes nothing more from the subtask.
pub const CUT_OVER: &str = "cut-over";
/// What the name of each [`TableRecord`] begins with.
pub(crate) const TABLES: &str = "table/";

/// The right to write to a target. Each run of a subtask takes it from the run before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// The epoch under which the masters have bound the source to the worker.
    pub epoch: u64,
    /// Counts the runs.
    pub run: u64,
}

/// How far a subtask is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checkpoint {
    /// Who may write.
    pub claim: Claim,
    /// Each row in the target is as the source had it at this position. `None`: the subtask has not begun.
    pub position: Option<Position>,
    /// Whether tables may still lack rows.
    pub is_loading: bool,
    /// How far the statements of the next transaction are.
    pub pending: Option<Pending>,
    /// The id of the last order that was obeyed.
    pub obeyed: Option<u64>,
}

/// Statements that define data cannot share a transaction with the checkpoint. This is written before each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pending {
    /// The order whose statements these are. `None`: they are the source's.
    pub order: Option<u64>,
    /// How many of the statements are done.
    pub done: usize,
    /// A hash of what the next statement changes, as it was before. `None`: that statement has failed, or was not begun.
    pub before: Option<u64>,
}

/// A table of the source that the subtask copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TableRecord {
    pub(crate) name: TableName,
    pub(crate) target: TableName,
    pub(crate) state: TableState,
    /// About how many rows were loaded; only shown.
    pub(crate) rows: u64,
}

/// Which rows of a table the target has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum TableState {
    /// None, and the table may not exist yet. This statement creates it as of the checkpoint's position.
    Planned(String),
    /// None.
    Waiting,
    /// All up to this key, and perhaps others.
    Partial(Option<Key>),
    /// All.
    Loaded,
}

pub(crate) fn table_key(name: &TableName) -> String {
    format!("{TABLES}{name}")
}

pub(crate) fn encode(record: &impl Serialize) -> String {
    serde_json::to_string(record).expect("a record has only texts and numbers")
}

/// Reads a record.
///
/// # Errors
/// The text is not what this version writes.
pub fn decode<T: DeserializeOwned>(text: &str) -> Outcome<T> {
    serde_json::from_str(text).map_err(|error| {
        Error::Permanent(format!(
            "a record in the target's meta schema cannot be read: {error}: {}",
            excerpt(text)
        ))
    })
}
