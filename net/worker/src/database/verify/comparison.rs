//! How the rows of a target's table and of its sources are read, so that equal values give equal bytes.

use super::super::{
    layout::{Column, Kind, Layout},
    ranges,
};
use mysql_async::Row;
use quorate_migration::{
    error::excerpt,
    name::{TableName, quote},
};
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use std::{borrow::Cow, hash::Hash as _};

/// A table on one of the servers.
pub(super) struct Side {
    /// Which of the connections it is on. The last is the target's.
    pub(super) server: usize,
    pub(super) name: TableName,
    pub(super) layout: Layout,
}

impl Side {
    fn column(&self, name: &str) -> Option<&Column> {
        self.layout.place(name).map(|place| &self.layout.columns[place])
    }
}

pub(super) struct Comparison<'a> {
    /// The last is the target's.
    pub(super) sides: Vec<&'a Side>,
    /// Otherwise the target also has the rows of other tables.
    pub(super) has_all_sources: bool,
    /// The columns that all sides have, as the first has them.
    columns: Vec<&'a Column>,
    /// Its key, if all sides order it alike. Otherwise empty.
    pub(super) key: Vec<&'a Column>,
    /// The places among `columns` that name a row.
    naming: Vec<usize>,
    /// For each side, what is selected for `columns`.
    pub(super) expressions: Vec<Vec<String>>,
}

impl<'a> Comparison<'a> {
    /// Comparisons that cover each column: one of all sources, and one more for each that has columns of its own.
    pub(super) fn all(sources: &'a [Side], copy: &'a Side) -> Result<Vec<Self>, String> {
        // A virtual column has no data, so the target may do without it.
        let mut columns = sources.iter().flat_map(|side| &side.layout.columns);
        if let Some(column) = columns.find(|column| !column.is_virtual && copy.column(&column.name).is_none())
        {
            return Err(format!("{} has no column {}", copy.name, column.name));
        }

        let common = Self::of(sources.iter().chain([copy]).collect(), true);
        let count = common.columns.len();
        let wider = sources
            .iter()
            .map(|side| Self::of(vec![side, copy], false))
            .filter(|it| it.columns.len() > count);
        Ok([common].into_iter().chain(wider).collect())
    }

    fn of(sides: Vec<&'a Side>, has_all_sources: bool) -> Self {
        let first = &sides[0].layout;
        let mut key = first.key();
        let mut columns = Vec::new();
        let mut expressions = vec![Vec::new(); sides.len()];

        for column in &first.columns {
            let all = Vec::from_iter(sides.iter().filter_map(|side| side.column(&column.name)));
            let is_alike = |own: &&&Column| (&own.kind, &own.collation) == (&column.kind, &column.collation);
            if all.iter().filter(is_alike).count() < sides.len()
                && key.iter().any(|part| part.name == column.name)
            {
                key.clear();
            }
            if all.len() < sides.len() {
                continue;
            }

            let has_other_text = all.iter().any(|own| matches!(own.kind, Kind::Text(_)))
                && all.iter().all(|own| own.kind != Kind::Binary)
                && all.iter().any(|own| own.charset() != column.charset());
            // An `ENUM` is copied by its number, which may stand for another value.
            let is_converted = has_other_text || !column.members.is_empty();
            for (own, selected) in all.iter().zip(&mut expressions) {
                let converted = || format!("CONVERT({} USING utf8mb4)", quote(&own.name));
                selected.push(if is_converted { converted() } else { own.selected() });
            }
            columns.push(column);
        }

        let mut naming = Vec::from_iter(
            first.key().iter().filter_map(|part| columns.iter().position(|it| it.name == part.name)),
        );
        if naming.is_empty() {
            naming.extend(0..columns.len());
        }
        Self { sides, has_all_sources, columns, key, naming, expressions }
    }

    fn value<'row>(&self, row: &'row Row, place: usize) -> Option<Cow<'row, [u8]>> {
        Some(self.columns[place].canonical(ranges::bytes_at(row, place)?))
    }

    pub(super) fn hash(&self, row: &Row) -> u128 {
        let mut hasher = SipHasher13::new();
        for place in 0..self.columns.len() {
            self.value(row, place).hash(&mut hasher);
        }
        hasher.finish128().as_u128()
    }

    pub(super) fn name(&self, row: &Row) -> String {
        let part = |place: &usize| {
            let column = self.columns[*place];
            let value = match self.value(row, *place).as_deref().map(|bytes| (bytes, str::from_utf8(bytes))) {
                None => "NULL".to_owned(),
                Some((_, Ok(number))) if column.charset().is_none() => number.to_owned(),
                Some((_, Ok(text))) => format!("{:?}", excerpt(text)),
                Some((bytes, Err(_))) => format!("\"{}\"", excerpt(&bytes.escape_ascii().to_string())),
            };
            format!("{}={value}", column.name)
        };
        excerpt(&Vec::from_iter(self.naming.iter().map(part)).join(", "))
    }
}
