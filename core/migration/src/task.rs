//! What a migration task into a database is to do. The masters keep it as JSON, in the `config` of each subtask.

use crate::{
    gtid::GtidSet,
    limits::{BATCH_TRANSACTIONS, CHUNK_BYTES, LANES},
    name::TableName,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The key of a [`Task`] in a subtask's config.
pub(crate) const CONFIG_KEY: &str = "migration";
/// The schema of the target that has the checkpoints, unless the task names another.
pub const META_SCHEMA: &str = "dm_meta";

/// A migration task whose target is a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    /// The target.
    pub target: Database,
    /// The schema of the target that has the checkpoints.
    pub meta_schema: String,
    /// Whether patterns tell upper from lower case.
    pub case_sensitive: bool,
    /// The checks that the operator has turned off.
    pub ignored: BTreeSet<Precondition>,
    /// The time zone of a source whose own is `SYSTEM`, or empty.
    pub time_zone: String,
    /// What is taken from each source, by the source's name.
    pub instances: BTreeMap<String, Instance>,
}

impl Task {
    /// Reads the task in a subtask's config. `None`: the config has none.
    ///
    /// # Errors
    /// Names what is wrong in the task.
    pub fn of_config(config: &str) -> Result<Option<Self>, String> {
        let config: serde_json::Value = serde_json::from_str(config).unwrap_or_default();
        Option::deserialize(&config[CONFIG_KEY]).map_err(|error| format!("config: {CONFIG_KEY}: {error}"))
    }

    /// Whether the operator has turned a check off.
    #[must_use]
    pub fn ignores(&self, check: Precondition) -> bool {
        self.ignored.contains(&check)
    }

    /// The config of the task's subtasks.
    #[must_use]
    pub fn to_config(&self) -> String {
        serde_json::json!({ CONFIG_KEY: self }).to_string()
    }
}

/// A check before a task begins, which an operator can turn off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Precondition {
    /// The target's tables have no rows before the load.
    TargetEmpty,
    /// They are defined so that they take the source's values as they are.
    TableSchema,
    /// The source logs all changes of the task's schemas.
    BinlogDb,
}

impl Precondition {
    /// The checks among DM's `ignore-checking-items`.
    #[must_use]
    pub fn among(items: &[String]) -> BTreeSet<Self> {
        let all = [
            ("target_empty", Self::TargetEmpty),
            ("table_schema", Self::TableSchema),
            ("binlog_db", Self::BinlogDb),
        ];
        let named =
            all.into_iter().filter(|(name, _)| items.iter().any(|item| item == "all" || item == name));
        named.map(|(_, check)| check).collect()
    }
}

/// The address and the login of a server, without the password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Database {
    /// A name or an address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The account.
    pub user: String,
    /// `None`: the connection is not encrypted.
    pub tls: Option<Tls>,
    /// Variables that each session sets.
    pub session: BTreeMap<String, String>,
}

/// The files of a TLS connection, on the machine that connects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The authority of the server's certificate, as a path or as [PEM](is_pem); empty: the public authorities.
    pub ca: String,
    /// The client's certificate, or empty.
    pub certificate: String,
    /// The key of that certificate.
    pub key: String,
}

/// Whether a text is certificates, and not the path of their file.
#[must_use]
pub fn is_pem(text: &str) -> bool {
    text.contains("-----BEGIN CERTIFICATE-----")
}

/// What a task takes from one source, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Instance {
    /// Where the mode `incremental` begins in a source that is followed by transaction ids.
    pub start_gtids: Option<GtidSet>,
    /// Which tables are taken.
    pub selection: Selection,
    /// Which tables get other names.
    pub routes: Vec<Route>,
    /// Which changes are left out.
    pub filters: Vec<Filter>,
    /// How many connections load rows at once.
    pub lanes: u32,
    /// The size of a chunk of the load.
    pub chunk_bytes: u32,
    /// Whether a loaded row replaces one with the same key.
    pub load_replaces: bool,
    /// The most transactions of the source that are applied in one of the target.
    pub batch: u32,
    /// Whether changes are applied whatever the target has under their keys.
    pub safe_mode: bool,
}

impl Instance {
    /// Whether a value of DM's `on-duplicate` lets the load replace rows.
    ///
    /// # Errors
    /// Names the values that are supported.
    pub fn replaces(on_duplicate: &str) -> Result<bool, String> {
        match on_duplicate.to_lowercase().as_str() {
            "" | "error" => Ok(false),
            "replace" | "overwrite" => Ok(true),
            _ => Err(format!("{on_duplicate:?} is not supported: it must be error or replace")),
        }
    }
}

impl Default for Instance {
    fn default() -> Self {
        Self {
            start_gtids: None,
            selection: Selection::default(),
            routes: Vec::new(),
            filters: Vec::new(),
            lanes: LANES.1,
            chunk_bytes: CHUNK_BYTES.1,
            load_replaces: false,
            batch: BATCH_TRANSACTIONS.1,
            safe_mode: false,
        }
    }
}

/// DM's `block-allow-list`. All names are patterns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// If there are any, only these schemas are taken.
    pub do_schemas: Vec<String>,
    /// Otherwise all but these.
    pub ignore_schemas: Vec<String>,
    /// If there are any, only these tables of those schemas are taken.
    pub do_tables: Vec<TableName>,
    /// Otherwise all but these.
    pub ignore_tables: Vec<TableName>,
}

/// One of DM's `routes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// Patterns. Without a table, the route is for those tables of the schema that have no route of their own.
    pub from: TableName,
    /// An empty part keeps the source's.
    pub to: TableName,
}

/// One of DM's `filters`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    /// Patterns. Without a table, the filter is for the schema and all its tables.
    pub tables: TableName,
    /// Kinds of changes, by DM's names.
    pub events: Vec<String>,
    /// Regular expressions for statements.
    pub statements: Vec<String>,
    /// What happens to a change that matches.
    pub action: Action,
}

/// What a filter does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Only what matches is applied.
    #[default]
    Do,
    /// What matches is left out.
    Ignore,
    /// What matches pauses the subtask.
    Error,
}

/// An operator's order about the place at which a subtask has paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Tells this order from others, so that it is obeyed once.
    pub id: u64,
    /// The order counts only while the subtask is at this position.
    pub at: String,
    /// Where the subtask goes on. `None`: after the next transaction.
    pub to: Option<String>,
    /// Statements that the target runs in the place of that transaction.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replace: Vec<String>,
}
