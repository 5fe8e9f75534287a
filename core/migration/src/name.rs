//! The names of tables and schemas.

use core::fmt;
use serde::{Deserialize, Serialize};

/// A table in its schema. With an empty `table`, it names the schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableName {
    /// The schema, which MySQL also calls a database.
    pub schema: String,
    /// The table, or empty.
    pub table: String,
}

impl TableName {
    /// The name of a table.
    pub fn new(schema: impl Into<String>, table: impl Into<String>) -> Self {
        Self { schema: schema.into(), table: table.into() }
    }

    /// The name of a schema.
    pub fn of_schema(schema: impl Into<String>) -> Self {
        Self::new(schema, "")
    }

    /// Whether this names a schema, and no table.
    #[must_use]
    pub const fn is_schema(&self) -> bool {
        self.table.is_empty()
    }

    /// The name as a server with `lower_case_table_names` compares it.
    #[must_use]
    pub fn folded(&self) -> Self {
        Self::new(fold(&self.schema), fold(&self.table))
    }

    /// Whether a server takes both for the same. `folds`: it ignores the case of names.
    #[must_use]
    pub fn is_same(&self, other: &Self, folds: bool) -> bool {
        self == other || (folds && self.folded() == other.folded())
    }
}

/// An identifier in lower case. Unlike `str::to_lowercase`, a server maps each letter to one letter, wherever it stands.
pub(crate) fn fold(identifier: &str) -> String {
    identifier.chars().filter_map(|letter| letter.to_lowercase().next()).collect()
}

/// Writes the name as SQL.
impl fmt::Display for TableName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&quote(&self.schema))?;
        if self.is_schema() { Ok(()) } else { write!(formatter, ".{}", quote(&self.table)) }
    }
}

/// Quotes an identifier for SQL.
#[must_use]
pub fn quote(identifier: &str) -> String {
    format!("`{}`", identifier.replace('`', "``"))
}
