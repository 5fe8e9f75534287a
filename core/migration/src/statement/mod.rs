//! Finds the kind of a data definition statement, and the tables that it names.
//!
//! The rest of the statement is the target's to understand, and stays as it was written. A parser of all SQL would refuse what
//! a newer server takes.

mod crossing;
mod new_columns;
mod parser;
mod reach;
mod shape;
#[cfg(test)]
mod tests;
mod tokens;
mod types;

pub use crossing::Crossing;
pub use reach::Programs;
pub(crate) use shape::{Cascade, Column, Place, Shape};
pub use tokens::Dialect;

use crate::{
    error::Outcome,
    name::TableName,
    rules::{Event, Rules},
};
use core::ops::Range;
use tokens::{Kind, Token};

/// What a statement does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// `CREATE DATABASE`.
    CreateSchema(TableName),
    /// `ALTER DATABASE`.
    AlterSchema(TableName),
    /// `DROP DATABASE`.
    DropSchema(TableName),
    /// `CREATE TABLE`.
    CreateTable {
        /// The new table.
        table: TableName,
        /// MariaDB's `OR REPLACE`.
        replaces: bool,
    },
    /// `ALTER TABLE`, `CREATE INDEX` or `DROP INDEX`.
    AlterTable {
        /// Which of the three.
        event: Event,
        /// The table.
        table: TableName,
        /// Its new name.
        renamed: Option<TableName>,
        /// A table that gets or gives the rows of a partition.
        partner: Option<TableName>,
        /// Whether it adds a column whose values each server chooses for itself: by `AUTO_INCREMENT`, or by chance.
        invents_values: bool,
    },
    /// `RENAME TABLE`: old and new names, in the order in which they change.
    RenameTables(Vec<(TableName, TableName)>),
    /// `TRUNCATE TABLE`.
    TruncateTable(TableName),
    /// `DROP TABLE`.
    DropTables(Vec<TableName>),
    /// It changes no table: it is about accounts, views, stored programs, statistics or temporary tables. Has its keyword.
    NoTable(&'static str),
    /// None of these.
    Unknown,
}

/// A foreign key, as the table that has it defines it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignKey {
    /// The columns that refer to the parent.
    pub columns: Vec<String>,
    /// The table that they refer to.
    pub parent: TableName,
    /// Whether a delete of a parent deletes or changes its children.
    pub cascades_deletes: bool,
    /// Whether a change of a parent's key changes its children.
    pub cascades_updates: bool,
}

/// The foreign keys in what `SHOW CREATE TABLE` prints for a table of `schema`. `None`: the text is not understood.
#[must_use]
pub fn foreign_keys(definition: &str, schema: &str) -> Option<Vec<ForeignKey>> {
    parser::foreign_keys(&tokens::tokens(definition, Dialect::default())?, schema)
}

/// The collations that a definition names.
#[must_use]
pub fn collations(definition: &str) -> Vec<String> {
    parser::collations(&tokens::tokens(definition, Dialect::default()).unwrap_or_default())
}

/// The table of an `INSERT`, `REPLACE`, `UPDATE` or `DELETE`. `None`: the statement is another, or may name several.
#[must_use]
pub fn changed_table(text: &str, schema: &str, dialect: Dialect) -> Option<TableName> {
    parser::changed_table(&tokens::tokens(text, dialect)?, schema, dialect)
}

/// Whether a statement may take the bytes of a text that is not ASCII as they are. In another character set it then means
/// something else.
#[must_use]
pub fn depends_on_encoding(text: &str, dialect: Dialect) -> bool {
    let tokens = tokens::tokens(text, dialect).unwrap_or_default();
    let has_bytes = tokens.iter().any(|token| token.is_any(&types::OF_BYTES));

    tokens.array_windows().any(|[before, token]| {
        let is_introduced =
            matches!(&before.kind, Kind::Word(word) if word.starts_with('_')) || before.is("N");
        let is_value = token.kind == Kind::Text && !before.is("COMMENT");
        is_value && !text[token.span.clone()].is_ascii() && (is_introduced || has_bytes)
    })
}

/// A statement with its meaning.
#[derive(Clone, Debug)]
pub struct Statement<'a> {
    /// What it does.
    pub effect: Effect,
    text: &'a str,
    dialect: Dialect,
    /// The place of the `OR REPLACE` of a table, which MySQL does not know. Otherwise empty.
    or_replace: Range<usize>,
    /// Each table or schema that it names, in their order, with the place of the name.
    names: Vec<(Range<usize>, TableName)>,
}

impl<'a> Statement<'a> {
    /// Reads a statement. `schema` is the one that its session was using, or empty.
    #[must_use]
    pub fn parse(text: &'a str, schema: &str, dialect: Dialect) -> Self {
        let parsed =
            tokens::tokens(text, dialect).and_then(|tokens| parser::parse(&tokens, text, schema, dialect));
        parsed.unwrap_or(Self { effect: Effect::Unknown, text, dialect, or_replace: 0..0, names: Vec::new() })
    }

    /// Whether the text has no second statement after a `;`. False as well if a quote is not closed.
    #[must_use]
    pub fn is_single(&self) -> bool {
        // A server runs each statement before the one with the open quote.
        let Some(tokens) = tokens::tokens(self.text, self.dialect) else { return false };

        tokens
            .iter()
            .all(|token| token.kind != Kind::Sign(';') || token.span.end == self.text.trim_end().len())
    }

    /// The tables or the schema that the statement changes.
    #[must_use]
    pub fn subjects(&self) -> Vec<&TableName> {
        match &self.effect {
            Effect::CreateSchema(name)
            | Effect::AlterSchema(name)
            | Effect::DropSchema(name)
            | Effect::CreateTable { table: name, .. }
            | Effect::TruncateTable(name) => vec![name],
            Effect::AlterTable { table, renamed, partner, .. } => {
                [table].into_iter().chain(renamed).chain(partner).collect()
            }
            Effect::RenameTables(pairs) => pairs.iter().flat_map(|(old, new)| [old, new]).collect(),
            Effect::DropTables(tables) => tables.iter().collect(),
            Effect::NoTable(_) | Effect::Unknown => Vec::new(),
        }
    }

    /// Whether the statement may change what a task takes. One that is not understood may, unless it is known what it is about.
    #[must_use]
    pub fn concerns(&self, rules: &Rules) -> bool {
        match self.effect {
            Effect::Unknown => self.names.first().is_none_or(|(_, name)| rules.selects(name)),
            _ => self.subjects().iter().any(|name| rules.selects(name) || rules.shadowed(name).is_some()),
        }
    }

    /// Whether it gives the rows of its subjects other names.
    pub(crate) const fn moves_rows(&self) -> bool {
        matches!(
            self.effect,
            Effect::RenameTables(_)
                | Effect::AlterTable { renamed: Some(_), .. }
                | Effect::AlterTable { partner: Some(_), .. }
        )
    }

    /// The old and the new names, if it renames tables and does nothing else.
    pub(crate) fn renames(&self) -> Option<Vec<(TableName, TableName)>> {
        match &self.effect {
            Effect::RenameTables(pairs) => Some(pairs.clone()),
            Effect::AlterTable { table, renamed: Some(new), .. }
                if self.body().iter().all(|token| token.kind != Kind::Sign(',')) =>
            {
                Some(vec![(table.clone(), new.clone())])
            }
            _ => None,
        }
    }

    /// The tokens before its first name, and those after it.
    fn head_and_body(&self) -> (Vec<Token>, Vec<Token>) {
        let end = self.names.first().map_or(0, |(span, _)| span.end);
        tokens::tokens(self.text, self.dialect)
            .into_iter()
            .flatten()
            .partition(|token| token.span.start < end)
    }

    fn body(&self) -> Vec<Token> {
        self.head_and_body().1
    }

    /// Whether it has `IF EXISTS` or `IF NOT EXISTS` for its table.
    pub(crate) fn is_conditional(&self) -> bool {
        self.head_and_body().0.iter().any(|token| token.is("EXISTS"))
    }

    /// Whether it fills its table by a query, whose rows the log then lacks.
    pub(crate) fn has_query(&self) -> bool {
        self.body().iter().any(|token| token.is("SELECT"))
    }

    /// Whether a server may change values or keep a cascade, and say so by no more than a warning.
    pub(crate) fn may_only_warn(&self, is_strict: bool) -> bool {
        let (head, body) = self.head_and_body();
        let may_keep_key =
            body.array_windows().any(|[foreign, _, next]| foreign.is("FOREIGN") && next.is("IF"));

        matches!(self.effect, Effect::AlterTable { event: Event::AlterTable, .. })
            && (!is_strict || may_keep_key || head.iter().any(|token| token.is("IGNORE")))
    }

    /// The table that a `CREATE TABLE … LIKE` takes for its model.
    #[must_use]
    pub fn model(&self) -> Option<&TableName> {
        let has_model = matches!(self.effect, Effect::CreateTable { .. })
            && self.body().iter().take(2).any(|token| token.is("LIKE"));
        self.names.get(1).filter(|_| has_model).map(|(_, name)| name)
    }

    /// Whether rows that a tool copies into a table with this change may get other values than the change itself gives them.
    pub(crate) fn differs_from_copying(&self) -> bool {
        let body = self.body();
        let empties_partition = body
            .array_windows()
            .any(|[verb, next]| verb.is_any(&["DROP", "TRUNCATE"]) && next.is("PARTITION"));
        // The tools copy by the names of columns, and know only `CHANGE` for a new name.
        let renames = body.array_windows().any(|[verb, next]| verb.is("RENAME") && next.is("COLUMN"));

        empties_partition
            || renames
            || new_columns::depend_on_time(&body)
            || self.shape().is_some_and(|shape| shape.renews_column())
    }

    /// The kind by which filters know the statement.
    #[must_use]
    pub const fn event(&self) -> Option<Event> {
        Some(match self.effect {
            Effect::CreateSchema(_) => Event::CreateSchema,
            Effect::AlterSchema(_) => Event::AlterSchema,
            Effect::DropSchema(_) => Event::DropSchema,
            Effect::CreateTable { .. } => Event::CreateTable,
            Effect::AlterTable { event, .. } => event,
            Effect::RenameTables(_) => Event::RenameTable,
            Effect::TruncateTable(_) => Event::TruncateTable,
            Effect::DropTables(_) => Event::DropTable,
            Effect::NoTable(_) | Effect::Unknown => return None,
        })
    }

    /// The statement with each name replaced by what `rename` makes of it, and written with its schema. It lacks
    /// an `OR REPLACE`: that table is dropped by itself.
    ///
    /// # Errors
    /// Those of `rename`.
    pub fn rewritten(&self, rename: impl Fn(&TableName) -> Outcome<TableName>) -> Outcome<String> {
        let mut text = self.text[..self.or_replace.start].to_owned();
        let mut copied = self.or_replace.end;

        for (span, name) in &self.names {
            text.push_str(&self.text[copied..span.start]);
            // `ALTER DATABASE` may leave its name out.
            let space = if span.is_empty() { " " } else { "" };
            text.push_str(&format!("{space}{}", rename(name)?));
            copied = span.end;
        }
        Ok(text + &self.text[copied..])
    }

    /// Whether tables may be defined after the statement as before it, although running it twice is not running it once.
    #[must_use]
    pub fn swaps_rows(&self) -> bool {
        match &self.effect {
            Effect::AlterTable { partner, .. } => partner.is_some(),
            Effect::RenameTables(pairs) => {
                let count = |name, side: fn(&(TableName, TableName)) -> &TableName| {
                    pairs.iter().filter(|pair| side(pair) == name).count()
                };
                pairs.iter().all(|(old, _)| count(old, |pair| &pair.0) == count(old, |pair| &pair.1))
            }
            _ => false,
        }
    }
}
