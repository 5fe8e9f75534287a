//! Turns the rows of the log into statements for a table of the target.

use super::{
    json,
    layout::{Column, Kind, Layout},
    log::RowsEvent,
    misread, sql,
    trail::Trail,
    zoned,
};
use crate::{
    binlog::{bytes::Input, rows::Image, table::Layout as Stored, value::Cell},
    mysql::Flavor,
};
use quorate_migration::{
    cascades::Losses,
    error::{Error, Outcome},
    name::{TableName, quote},
    order::Ties,
    servers::Expectation,
};
use serde_json::Value;
use std::{collections::BTreeSet, io::Write as _, ops::Range, sync::Arc};

/// What a statement needs of its session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Modes {
    /// Foreign keys are checked only where they must cascade. All else the source has checked, with tables that the target may lack.
    pub(super) cascades: bool,
    /// An `ENUM` has the value that stands for a wrong one, which a strict session refuses.
    pub(super) has_invalid_enum: bool,
}

/// A statement that changes rows.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub(super) sql: Vec<u8>,
    /// For an insert, where its values begin. Inserts with the same beginning can be joined.
    pub(super) values_at: Option<usize>,
    /// How many rows it must find.
    pub(super) must_find: Option<u64>,
    pub(super) modes: Modes,
    /// How many empty values of an `ENUM` it writes. The target warns of each.
    pub(super) empty_enums: usize,
    /// Whether its table has generated columns. The target warns where it rounds those, as the source has.
    pub(super) may_round: bool,
    /// The columns that must not be cut, whatever other warnings are expected.
    pub(super) texts: Option<Arc<[String]>>,
    /// `None`: it must keep its place among all other statements.
    pub(super) row: Option<RowParts>,
}

/// What a statement is made of, so that it can be merged with others. All of it is SQL.
#[derive(Debug)]
pub(super) struct RowParts {
    pub(super) table: String,
    pub(super) key_column: String,
    pub(super) key: String,
    pub(super) change: RowChange,
}

#[derive(Debug)]
pub(super) enum RowChange {
    Insert,
    Delete,
    /// Each column that is set, and where the statement has its value.
    Update(Vec<(String, Range<usize>)>),
}

/// A table of the target.
pub(super) struct TargetTable {
    pub(super) name: TableName,
    pub(super) layout: Layout,
    pub(super) flavor: Flavor,
    /// The places of the columns that foreign keys refer to. `None`: that was not asked yet.
    pub(super) referenced: Option<Vec<usize>>,
    /// `None`: that was not asked yet, or the table has a key.
    pub(super) losses: Option<Losses>,
    /// The places of the [columns whose values are checked](zoned).
    pub(super) zoned: Vec<usize>,
    /// The places of the [columns whose JSON is examined](misread::columns).
    pub(super) documents: Vec<usize>,
    /// Whether the operator accepts that its columns change values.
    pub(super) is_trusted: bool,
}

impl TargetTable {
    /// Whether a column is generated, and may get another value than a source of this flavor has stored.
    fn recomputes(&self, place: usize, source: Flavor) -> bool {
        let Column { is_generated, is_virtual, .. } = self.layout.columns[place];
        self.zoned.contains(&place)
            || (source != self.flavor && is_generated && !is_virtual && !self.is_trusted)
    }
}

/// A column that both the log and the target have.
struct Shared<'a> {
    in_log: usize,
    in_target: usize,
    column: &'a Column,
    quoted: String,
}

/// Writes the statements for the rows of one event.
pub(super) struct Renderer<'a> {
    event: &'a RowsEvent,
    table: &'a TargetTable,
    table_sql: String,
    expectation: Expectation,
    columns: Vec<Shared<'a>>,
    zoned: Vec<Shared<'a>>,
    /// Which of `columns` identify a row. `None`: all of them, and several rows may be equal.
    key: Option<Vec<usize>>,
    input: Input<'a>,
    /// The columns that have got JSON which the target [will misread](misread).
    pub(super) misread: BTreeSet<String>,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(
        event: &'a RowsEvent,
        table: &'a TargetTable,
        expectation: Expectation,
    ) -> Outcome<Self> {
        let counts = [event.table.columns.len(), table.layout.columns.len()];
        if !event.table.has_names && counts[0] != counts[1] {
            return Err(Error::Rejected(format!(
                "a row has {} columns, and {} has {}; to match them by name, the source needs binlog_row_metadata=FULL",
                counts[0], table.name, counts[1]
            )));
        }

        let mut columns = Vec::new();
        let mut zoned = Vec::new();
        for (in_log, logged) in event.table.columns.iter().enumerate() {
            let place = if event.table.has_names { table.layout.place(&logged.name) } else { Some(in_log) };

            match place.and_then(|place| Some((place, table.layout.columns.get(place)?))) {
                Some((in_target, column)) if table.recomputes(in_target, event.flavor) => {
                    zoned.push(Shared { in_log, in_target, column, quoted: quote(&column.name) });
                }
                Some((_, column)) if column.is_generated => {}
                Some((in_target, column)) => {
                    columns.push(Shared { in_log, in_target, column, quoted: quote(&column.name) });
                }
                // MariaDB logs the hidden hash of a long unique key.
                None if logged.name.starts_with("DB_ROW_HASH_") => {}
                None => return Err(Error::Rejected(format!("{} has no column {}", table.name, logged.name))),
            }
        }

        let shared = |place: &usize| columns.iter().position(|it| it.in_target == *place);
        let key = table.layout.keys.iter().find_map(|key| key.iter().map(shared).collect());
        let input = Input(&event.rows.images);
        Ok(Self {
            event,
            table,
            table_sql: table.name.to_string(),
            expectation,
            columns,
            zoned,
            key,
            input,
            misread: BTreeSet::new(),
        })
    }

    /// The statements for the next row; none after the last.
    pub(super) fn next(&mut self, trail: &mut Trail) -> Outcome<Vec<Statement>> {
        if self.input.is_empty() {
            return Ok(Vec::new());
        }

        let [before, mut after] =
            self.event.rows.next(&self.event.table, &mut self.input).map_err(Error::Rejected)?;
        // With `binlog_row_image=FULL_NODUP`, an update leaves out what it has not changed.
        for (old, new) in
            before.iter().flatten().zip(after.iter_mut().flatten()).filter(|(_, new)| new.is_none())
        {
            new.clone_from(old);
        }

        if let Some(new) = after.as_ref().filter(|_| self.event.flavor == Flavor::MariaDb) {
            self.examine_documents(new);
        }

        let replaces = self.expectation == Expectation::AnyRows && self.key.is_some();
        let mut statements = match (&before, &after) {
            (None, Some(new)) => vec![self.insert(new, replaces)?],
            (Some(old), None) => vec![self.delete(old, trail)?],
            (Some(old), Some(new)) if replaces => vec![self.delete(old, trail)?, self.insert(new, true)?],
            (Some(old), Some(new)) => vec![self.update(old, new)?],
            (None, None) => unreachable!("a row has an image"),
        };

        if let Some(new) = after.as_ref().filter(|_| self.event.logs_cascades && self.key.is_none()) {
            match before.filter(|_| !self.event.rows.checks_foreign_keys) {
                Some(old) => trail.change(&self.deletion(&old)?.sql, self.deletion(new)?.sql),
                None if trail.has_changes() => trail.revive(&self.deletion(new)?.sql),
                None => {}
            }
        }
        if let Some(new) = after.filter(|_| !self.zoned.is_empty()) {
            statements.push(self.check_zoned(&new)?);
        }
        Ok(statements)
    }

    fn examine_documents(&mut self, row: &Image<'_>) {
        for shared in self.columns.iter().filter(|it| self.table.documents.contains(&it.in_target)) {
            if matches!(&row[shared.in_log], Some(Cell::Text { bytes, .. }) if misread::is_misread(bytes)) {
                self.misread.insert(format!("{}.{}", self.table_sql, shared.quoted));
            }
        }
    }

    /// The statement that fails if the target has computed other values for a row than the source.
    fn check_zoned(&self, row: &Image<'_>) -> Outcome<Statement> {
        let mut statement = Statement::default();
        _ = write!(statement.sql, "{}(SELECT TRUE", zoned::CHECK);
        for shared in &self.zoned {
            statement.sql.extend_from_slice(b" AND ");
            self.push_exact_match(&mut statement, shared, row)?;
        }
        _ = write!(statement.sql, " AS same FROM {}", self.table_sql);

        let mut sql = self.with_condition(statement, row)?.sql;
        sql.extend_from_slice(b") AS written WHERE same IS NOT TRUE)");
        Ok(Statement { sql, ..Statement::default() })
    }

    fn insert(&self, row: &Image<'_>, replaces: bool) -> Outcome<Statement> {
        let mut statement = Statement::default();
        let verb = if replaces { "REPLACE" } else { "INSERT" };
        _ = write!(statement.sql, "{verb} INTO {} (", self.table_sql);
        for (place, shared) in self.columns.iter().enumerate() {
            _ = write!(statement.sql, "{}{}", if place == 0 { "" } else { "," }, shared.quoted);
        }
        statement.sql.extend_from_slice(b") VALUES ");
        statement.values_at = Some(statement.sql.len());

        statement.sql.push(b'(');
        for (place, shared) in self.columns.iter().enumerate() {
            if place > 0 {
                statement.sql.push(b',');
            }
            self.push_value(&mut statement, shared, row)?;
        }
        statement.sql.push(b')');
        Ok(self.with_parts(statement, row, RowChange::Insert, false))
    }

    /// The statement that deletes a row as the log has it.
    fn deletion(&self, row: &Image<'_>) -> Outcome<Statement> {
        let mut statement = Statement::default();
        statement.modes.cascades = self.cascades(|_| true);

        _ = write!(statement.sql, "DELETE FROM {}", self.table_sql);
        self.with_condition(statement, row)
    }

    fn delete(&self, row: &Image<'_>, trail: &mut Trail) -> Outcome<Statement> {
        let mut statement = self.deletion(row)?;

        // No equal row can be deleted in the place of one that is gone: a cascade takes all that are equal.
        let may_be_gone = if self.event.logs_cascades {
            trail.delete(&mut statement.sql)
        } else {
            self.event.follows_delete
                && (self.key.is_some() || self.losses().is_some_and(|it| it.explains_absence))
        };
        if may_be_gone {
            return Ok(Statement { must_find: None, ..statement });
        }
        Ok(self.with_parts(statement, row, RowChange::Delete, false))
    }

    fn update(&self, old: &Image<'_>, new: &Image<'_>) -> Outcome<Statement> {
        let is_changed = |shared: &Shared<'_>| old[shared.in_log] != new[shared.in_log];
        let mut statement = Statement::default();
        statement.modes.cascades = self.cascades(|place| {
            self.table.layout.columns[place].is_generated
                || self.columns.iter().any(|it| it.in_target == place && is_changed(it))
        });

        // A target that may have other values gets all.
        let sets_all = self.expectation != Expectation::SameRows || !self.columns.iter().any(is_changed);
        let set = self.columns.iter().filter(|it| sets_all || is_changed(it) || it.column.updates_itself);
        _ = write!(statement.sql, "UPDATE {} SET ", self.table_sql);
        let mut values = Vec::new();
        for (place, shared) in set.clone().enumerate() {
            _ = write!(statement.sql, "{}{}=", if place == 0 { "" } else { "," }, shared.quoted);
            let start = statement.sql.len();
            self.push_value(&mut statement, shared, new)?;
            values.push((shared.quoted.clone(), start..statement.sql.len()));
        }
        let statement =
            Statement { empty_enums: statement.empty_enums, ..self.with_condition(statement, old)? };

        // A `CASE` gives its values one type, which leaves only those of these kinds as they are.
        let is_plain =
            |it: &Shared<'_>| matches!(it.column.kind, Kind::Number | Kind::Printed | Kind::Text(_));
        if !set.into_iter().all(is_plain) {
            return Ok(statement);
        }

        let changes_key = self.key.iter().flatten().any(|place| is_changed(&self.columns[*place]));
        Ok(self.with_parts(statement, old, RowChange::Update(values), changes_key))
    }

    /// Lets a statement be merged, if nothing ties it to other rows. Its key must be an integer: equal keys then have equal texts.
    fn with_parts(
        &self,
        statement: Statement,
        row: &Image<'_>,
        change: RowChange,
        changes_key: bool,
    ) -> Statement {
        let Some(&[place]) = self.key.as_deref() else { return statement };
        let shared = &self.columns[place];
        let Some(Cell::Ready(Value::Number(key))) = &row[shared.in_log] else { return statement };

        let Modes { cascades, has_invalid_enum } = statement.modes;
        let ties = Ties { has_sole_key: self.table.layout.unique_keys == 1, changes_key, cascades };
        let is_integer = !key.is_f64() && shared.column.kind == Kind::Number;
        if !ties.is_free() || !is_integer || has_invalid_enum || self.expectation != Expectation::SameRows {
            return statement;
        }

        let row = RowParts {
            table: self.table_sql.clone(),
            key_column: shared.quoted.clone(),
            key: key.to_string(),
            change,
        };
        Statement { row: Some(row), ..statement }
    }

    /// Whether a change of the columns at these places may cascade. A table that is partly loaded has no children yet.
    fn cascades(&self, is_changed: impl Fn(usize) -> bool) -> bool {
        let is_referenced = self.table.referenced.iter().flatten().any(|place| is_changed(*place));
        is_referenced && self.event.may_cascade && self.expectation != Expectation::AnyRows
    }

    /// What cascades that the log lacks may have done to these rows since their statement has read them.
    fn losses(&self) -> Option<&Losses> {
        self.table.losses.as_ref().filter(|_| self.event.follows_delete)
    }

    /// Ends a statement with the condition that finds a row.
    fn with_condition(&self, mut statement: Statement, row: &Image<'_>) -> Outcome<Statement> {
        statement.must_find = (self.expectation == Expectation::SameRows).then_some(1);
        statement.sql.extend_from_slice(b" WHERE ");

        if let Some(key) = &self.key {
            for (place, shared) in key.iter().map(|place| &self.columns[*place]).enumerate() {
                _ = write!(statement.sql, "{}{}=", if place == 0 { "" } else { " AND " }, shared.quoted);
                self.push_value(&mut statement, shared, row)?;
            }
            return Ok(statement);
        }

        let mut nulls = Vec::new();
        for (place, shared) in self.columns.iter().enumerate() {
            statement.sql.extend_from_slice(if place == 0 { b"" } else { b" AND " });
            if self.losses().is_some_and(|it| it.nulled.contains(&shared.column.name.to_lowercase())) {
                _ = write!(statement.sql, "({} IS NULL OR ", shared.quoted);
                self.push_exact_match(&mut statement, shared, row)?;
                statement.sql.push(b')');
                nulls.push(format!("ISNULL({})", shared.quoted));
            } else {
                self.push_exact_match(&mut statement, shared, row)?;
            }
        }
        // While a row still has the logged value, its parent exists, and a row with NULL is another one.
        if !nulls.is_empty() {
            _ = write!(statement.sql, " ORDER BY {}", nulls.join("+"));
        }
        statement.sql.extend_from_slice(b" LIMIT 1");
        Ok(statement)
    }

    /// Writes a condition that only the very value meets, and not one that its collation takes for equal.
    fn push_exact_match(&self, statement: &mut Statement, shared: &Shared<'_>, row: &Image<'_>) -> Outcome {
        let name = &shared.quoted;
        let comparisons = match &shared.column.kind {
            _ if row[shared.in_log] == Some(Cell::Ready(Value::Null)) => {
                vec![(format!("{name}<=>"), String::new())]
            }
            Kind::Number | Kind::Real | Kind::Printed => vec![(format!("{name}="), String::new())],
            Kind::Enum | Kind::Bits => vec![(format!("{}=", shared.column.selected()), String::new())],
            Kind::Json => vec![(format!("{name}=CAST("), " AS JSON)".to_owned())],
            Kind::Binary => vec![(format!("CAST({name} AS BINARY)="), String::new())],
            // The first can use an index.
            Kind::Text(charset) => vec![
                (format!("{name}="), String::new()),
                (
                    format!(" AND CAST({name} AS BINARY)=CAST(CONVERT("),
                    format!(" USING {charset}) AS BINARY)"),
                ),
            ],
        };

        for (before, after) in comparisons {
            statement.sql.extend_from_slice(before.as_bytes());
            self.push_value(statement, shared, row)?;
            statement.sql.extend_from_slice(after.as_bytes());
        }
        Ok(())
    }

    fn push_value(&self, statement: &mut Statement, shared: &Shared<'_>, row: &Image<'_>) -> Outcome {
        let Statement { sql, modes, empty_enums, .. } = statement;
        let Some(cell) = &row[shared.in_log] else {
            return Err(Error::Rejected(format!(
                "the log lacks the column {} of {}: binlog_row_image must be FULL in every session",
                shared.quoted, self.table.name
            )));
        };

        match (cell, self.event.table.columns[shared.in_log].layout) {
            (Cell::Ready(Value::Null), _) => sql.extend_from_slice(b"NULL"),
            (Cell::Float(number), _) => _ = write!(sql, "{:e}", f64::from(*number)),
            (Cell::Binary(bytes), _) => sql::push_string(sql, sql::BINARY, bytes),
            // The gate does not see this if MariaDB's statement says `JSON`, or if an older version has created the table.
            (Cell::Text { .. }, _) if shared.column.kind == Kind::Json && !self.table.is_trusted => {
                return Err(Error::Rejected(format!(
                    "{} has {} as json, which would change values of the source's text; alter it to LONGTEXT and resume, or \
                     add table_schema to ignore-checking-items",
                    self.table.name, shared.column.name
                )));
            }
            (Cell::Text { bytes, .. }, _) => {
                let charset = self.event.charsets[shared.in_log].as_deref().or(shared.column.charset());
                sql::push_string(
                    sql,
                    sql::charset_for(self.table.flavor, charset.unwrap_or(sql::BINARY)),
                    bytes,
                );
            }

            (Cell::Ready(value), Stored::Timestamp { .. } | Stored::OldTimestamp) => {
                let seconds = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                _ = if seconds == "0" {
                    write!(sql, "'0000-00-00 00:00:00'")
                } else {
                    write!(sql, "FROM_UNIXTIME({seconds})")
                };
            }
            (Cell::Ready(Value::String(digits)), Stored::Decimal { .. } | Stored::Year) => {
                sql.extend(digits.bytes());
            }
            (Cell::Ready(Value::String(text)), Stored::Json { .. }) if shared.column.kind != Kind::Json => {
                sql::push_string(sql, "utf8mb4", json::printed(text).as_bytes());
            }
            (Cell::Ready(Value::String(text)), Stored::Json { .. }) => {
                json::push(sql, json::printed(text).as_bytes());
            }
            (Cell::Ready(Value::String(text)), _) => sql::push_string(sql, "utf8mb4", text.as_bytes()),
            (Cell::Ready(value), Stored::Double) if let Some(number) = value.as_f64() => {
                _ = write!(sql, "{number:e}");
            }
            // The log does not say whether the integer has a sign.
            (Cell::Ready(Value::Object(readings)), _) => {
                _ = write!(
                    sql,
                    "{}",
                    readings[if shared.column.is_unsigned { "unsigned" } else { "signed" }]
                );
            }
            (Cell::Ready(number), _) => {
                *empty_enums += usize::from(shared.column.kind == Kind::Enum && *number == 0);
                modes.has_invalid_enum = *empty_enums > 0;
                _ = write!(sql, "{number}");
            }
        }
        Ok(())
    }
}
