//! Checks the stored generated columns of a load between MariaDB and MySQL. The target computes them again, and some of its
//! functions have other results than the source's.

use super::{
    connection::Connection,
    layout::{Column, Kind, Layout},
    ranges, zoned,
};
use mysql_async::{Row, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    name::{TableName, quote},
};
use siphasher::sip::SipHasher13;
use std::hash::{Hash as _, Hasher as _};

/// The rows that one query names by their keys.
const QUERY_ROWS: usize = 500;

/// What some rows have in those columns.
#[derive(Clone, Default)]
pub(super) struct Recomputed {
    /// Each column, with the sum of the hashes of its values.
    columns: Vec<(Column, u64)>,
    rows: u64,
    /// The condition that finds each row. Empty: the table has no key, and these are all its rows.
    conditions: Vec<String>,
}

impl Recomputed {
    fn of_columns<'a>(columns: impl Iterator<Item = &'a Column>) -> Option<Self> {
        let columns = Vec::from_iter(columns.map(|column| (column.clone(), 0)));
        (!columns.is_empty()).then(|| Self { columns, ..Self::default() })
    }

    /// `None`: the table has no such column.
    pub(super) fn of(layout: &Layout) -> Option<Self> {
        Self::of_columns(layout.columns.iter().filter(|column| column.is_generated && !column.is_virtual))
    }

    /// What a query must select last.
    pub(super) fn expressions(&self) -> impl Iterator<Item = String> {
        self.columns.iter().map(|(column, _)| match column.kind {
            Kind::Text(_) | Kind::Json => format!("CONVERT({} USING utf8mb4)", quote(&column.name)),
            _ => column.selected(),
        })
    }

    /// Adds a row whose first values are those of `stored`.
    pub(super) fn add(&mut self, row: &Row, stored: &[&Column], key: &[&Column]) {
        for (place, (column, sum)) in self.columns.iter_mut().enumerate() {
            let mut hasher = SipHasher13::new();
            ranges::bytes_at(row, stored.len() + place).map(|it| column.canonical(it)).hash(&mut hasher);
            *sum = sum.wrapping_add(hasher.finish());
        }
        self.rows += 1;

        if !key.is_empty() {
            let parts = key.iter().zip(ranges::key_of(row, stored, key));
            let parts = parts.map(|(column, value)| format!("{}={value}", quote(&column.name)));
            self.conditions.push(Vec::from_iter(parts).join(" AND "));
        }
    }

    /// Fails if the target has other values in these rows, which it has just got.
    pub(super) async fn check(
        &self,
        connection: &mut Connection,
        table: &TableName,
        layout: &Layout,
    ) -> Outcome {
        let wanted = Vec::from_iter(self.columns.iter().filter(|(it, _)| layout.place(&it.name).is_some()));
        let Some(mut found) = Self::of_columns(wanted.iter().map(|(column, _)| column)) else {
            return Ok(());
        };

        let selected = Vec::from_iter(found.expressions()).join(",");
        let mut conditions = Vec::from_iter(self.conditions.chunks(QUERY_ROWS).map(|some| some.join(" OR ")));
        conditions.extend(self.conditions.is_empty().then(|| "TRUE".to_owned()));
        for condition in conditions {
            let query =
                connection.conn.query_iter(format!("SELECT {selected} FROM {table} WHERE {condition}"));
            let read = async { query.await?.for_each_and_drop(|row| found.add(&row, &[], &[])).await };
            read.await.map_err(|error| connection.endpoint.failed(&error))?;
        }

        // Without a key, these rows cannot be told from those of a merged table.
        match wanted.iter().zip(&found.columns).find(|(own, copy)| own.1 != copy.1) {
            Some(((column, _), _)) if found.rows == self.rows => {
                Err(Error::Permanent(format!("in {} of {table}, {}", column.name, zoned::CAUSE)))
            }
            _ => Ok(()),
        }
    }
}
