//! The model of a database. The source and the target are one each.

use quorate_migration::{
    name::TableName,
    statement::{Dialect, Effect, Statement},
};
use std::collections::{BTreeMap, BTreeSet};

/// The ids of rows are below this.
pub(crate) const IDS: u64 = 40;

/// So many statements run within a second, which is all that a server tells of when a table was made.
pub(crate) const STATEMENTS_PER_SECOND: u64 = 24;

/// Tables that the user may have made in the target beforehand. The source has the first from the start.
pub(crate) fn prepared_tables() -> [TableName; 2] {
    ["early", "late"].map(|name| TableName::new("prepared", name))
}

/// A table of the target that is the user's, in a schema that the source drops now and then.
pub(crate) fn foreign_table() -> TableName {
    TableName::new("extra", "users_own")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    /// Tells the rows of merged tables apart.
    pub(crate) shard: u64,
    pub(crate) id: u64,
    /// The id of its row in the parent table.
    pub(crate) parent: Option<u64>,
    pub(crate) value: u64,
}

/// A change of one row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowChange {
    pub(crate) old: Option<Row>,
    pub(crate) new: Option<Row>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    None,
    Id,
    /// The key begins with the column that refers to the parent.
    ParentAndId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    pub(crate) key: KeyKind,
    /// Grows with each `ALTER`. Rows fit only a table with the number that they were read with.
    pub(crate) columns: u64,
    /// The table whose deletes and changes of ids cascade into this one.
    pub(crate) parent: Option<TableName>,
    /// Its `ENUM` lists its values in another order. A server takes each row all the same, and it then means something else.
    pub(crate) is_reordered: bool,
    /// Sorted.
    pub(crate) rows: Vec<Row>,
    /// When it was created, or its rows were last rewritten by a statement.
    pub(crate) created: u64,
}

impl Table {
    pub(crate) const fn new(key: KeyKind, parent: Option<TableName>) -> Self {
        Self { key, columns: 1, parent, is_reordered: false, rows: Vec::new(), created: 0 }
    }

    /// The number by which the table orders a row.
    pub(crate) fn order(&self, row: &Row) -> u64 {
        let parent = row.parent.filter(|_| self.key == KeyKind::ParentAndId);
        (row.shard * IDS + parent.unwrap_or(0)) * IDS + row.id
    }

    pub(crate) fn definition(&self, name: &TableName) -> String {
        let parent = self
            .parent
            .as_ref()
            .map(|parent| format!(" REFERENCES {parent} (id) ON DELETE CASCADE"))
            .unwrap_or_default();
        let members = if self.is_reordered { "'b','a'" } else { "'a','b'" };
        format!("CREATE TABLE {name} (up INT{parent}, value ENUM({members})) {:?} {}", self.key, self.columns)
    }

    /// Where the table has this row, or another with its key.
    pub(crate) fn find(&self, row: &Row) -> Option<usize> {
        let is_same = |own: &Row| {
            if self.key == KeyKind::None { own == row } else { self.order(own) == self.order(row) }
        };
        self.rows.iter().position(is_same)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Database {
    pub(crate) schemas: BTreeSet<String>,
    pub(crate) tables: BTreeMap<TableName, Table>,
    /// Counts statements.
    clock: u64,
}

impl Database {
    pub(crate) fn table(&mut self, name: &TableName) -> Result<&mut Table, String> {
        self.tables.get_mut(name).ok_or_else(|| format!("there is no table {name}"))
    }

    pub(crate) fn insert(&mut self, name: &TableName, row: Row, replaces: bool) -> Result<(), String> {
        let table = self.table(name)?;

        match table.find(&row).filter(|_| table.key != KeyKind::None) {
            Some(place) if replaces => table.rows[place] = row,
            Some(_) => return Err(format!("{name} has the key of {row:?}")),
            None => table.rows.push(row),
        }
        table.rows.sort_unstable();
        Ok(())
    }

    /// Applies a change. Returns whether it has found its row. `cascades`: foreign keys are checked.
    pub(crate) fn change(
        &mut self,
        name: &TableName,
        change: RowChange,
        cascades: bool,
    ) -> Result<bool, String> {
        let table = self.table(name)?;
        if let Some(old) = change.old {
            let Some(place) = table.find(&old) else { return Ok(false) };
            table.rows.remove(place);
        }
        change.new.map(|row| self.insert(name, row, false)).transpose()?;

        let new_id = change.new.map(|row| row.id);
        if let Some(old) = change.old.filter(|old| cascades && new_id != Some(old.id)) {
            for (child, row) in self.children(name, old.id) {
                let new = new_id.map(|id| Row { parent: Some(id), ..row });
                self.change(&child, RowChange { old: Some(row), new }, true)?;
            }
        }
        Ok(true)
    }

    fn children(&self, parent: &TableName, id: u64) -> Vec<(TableName, Row)> {
        let tables = self.tables.iter().filter(|(_, table)| table.parent.as_ref() == Some(parent));
        let rows = tables.flat_map(|(name, table)| table.rows.iter().map(|row| (name.clone(), *row)));
        rows.filter(|(_, row)| row.parent == Some(id)).collect()
    }

    /// Runs a statement, all of it or nothing. It names each table with its schema.
    pub(crate) fn execute(&mut self, text: &str) -> Result<(), String> {
        let mut changed = Self { clock: self.clock + 1, ..self.clone() };
        changed.define(text)?;
        *self = changed;
        Ok(())
    }

    fn define(&mut self, text: &str) -> Result<(), String> {
        let clock = self.clock;

        match Statement::parse(text, "", Dialect::default()).effect {
            Effect::CreateSchema(name) => _ = self.schemas.insert(name.schema),
            Effect::DropSchema(name) => {
                self.schemas.remove(&name.schema);
                self.tables.retain(|table, _| table.schema != name.schema);
            }
            Effect::CreateTable { table, .. } => self.add(table, parse_table(text, clock))?,
            Effect::DropTables(names) => names.iter().try_for_each(|name| self.remove(name).map(drop))?,
            Effect::RenameTables(pairs) => {
                for (old, new) in pairs {
                    let table = self.remove(&old)?;
                    self.add(new, table)?;
                }
            }
            Effect::TruncateTable(name) => {
                let table = self.table(&name)?;
                table.rows.clear();
                table.created = clock;
            }
            Effect::AlterTable { table, .. } => {
                let table = self.table(&table)?;
                table.columns += 1;
                // As a new collation does, this changes the order of the keys.
                if text.ends_with("REVERSE") {
                    table.rows.iter_mut().for_each(|row| row.id = IDS - 1 - row.id);
                    table.rows.sort_unstable();
                }
            }
            Effect::NoTable(_) => {}
            other => panic!("the model has no {other:?}: {text}"),
        }
        Ok(())
    }

    fn add(&mut self, name: TableName, table: Table) -> Result<(), String> {
        if !self.schemas.contains(&name.schema) || self.tables.contains_key(&name) {
            return Err(format!("{name} exists, or its schema does not"));
        }
        self.tables.insert(name, table);
        Ok(())
    }

    fn remove(&mut self, name: &TableName) -> Result<Table, String> {
        self.tables.remove(name).ok_or_else(|| format!("there is no table {name}"))
    }
}

/// Reads what [`Table::definition`] writes.
fn parse_table(text: &str, created: u64) -> Table {
    let words = Vec::from_iter(text.split(' '));
    let key = [KeyKind::None, KeyKind::Id, KeyKind::ParentAndId]
        .into_iter()
        .find(|it| format!("{it:?}") == words[words.len() - 2]);
    let parent = words.get(6).and_then(|name| name.trim_matches('`').split_once("`.`"));

    Table {
        key: key.expect("a definition names its key"),
        columns: words[words.len() - 1].parse().expect("a definition counts its columns"),
        parent: parent.map(|(schema, table)| TableName::new(schema, table)),
        is_reordered: text.contains("'b','a'"),
        rows: Vec::new(),
        created,
    }
}
