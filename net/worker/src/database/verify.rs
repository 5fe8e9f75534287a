//! Compares the tables of a target with those of its sources, chunk by chunk.
//!
//! Both may be written to meanwhile. So a chunk that differs is read again once the task has passed the sources' logs, and a row
//! counts only if it differs in the same way each time.

use super::{
    Target,
    layout::{self, Column, Kind, Layout},
    ranges::{self, Range},
    session::Session,
    source::{self, Described, Source},
};
use crate::{endpoint::Endpoint, mysql::Server};
use mysql_async::{Conn, Row, prelude::Queryable as _};
use quorate_migration::{
    error::{Outcome, excerpt},
    name::{TableName, quote},
    record::{self, CHECKPOINT, Checkpoint},
    servers::{Key, Session as _},
};
use serde::Serialize;
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use std::{
    collections::{BTreeMap, HashMap},
    hash::Hash as _,
    sync::Arc,
    time::{Duration, Instant},
};

/// The most rows of one table that are compared at once.
const CHUNK_ROWS: u64 = 100_000;
/// How often a chunk that differs is read.
const READS: u32 = 3;
/// How long a task is given to pass a source's log. It moves its checkpoint over other tables' changes every 5 seconds.
const CATCH_UP: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(50);
/// The most rows of a table that are named.
const NAMED_ROWS: usize = 100;

/// What was found about a table of the target.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct TableReport {
    /// Its name, with its schema.
    pub table: String,
    /// How many rows its sources have.
    pub rows: u64,
    /// How many rows differ.
    pub differing: u64,
    /// The first of them, or why the table cannot be compared.
    pub differences: Vec<String>,
    /// Whether the task was behind a source, which may explain differences.
    pub was_behind: bool,
}

/// A table on one of the servers.
struct Side {
    /// Which of the connections it is on. The last is the target's.
    server: usize,
    name: TableName,
    layout: Layout,
}

/// Each row's hash, with its name and by how many more times the sources have it than the target.
type Balance = HashMap<u128, (String, i64)>;

/// A part of a table: a range of its key, or, without a key, the rows whose hashes leave one remainder.
#[derive(Clone, Copy)]
struct Part<'a> {
    range: Range<'a>,
    divisor: u64,
    remainder: u64,
}

struct Verifier {
    sources: Vec<(Source, Session)>,
    target: (Endpoint, Conn),
    /// Whether a wait for the task was in vain. It is not waited for again.
    is_behind: bool,
}

/// Compares all tables of a task. Each of its sources comes with its target.
///
/// # Errors
/// A server cannot be reached, or refuses a query.
pub async fn verify(subtasks: &[(Server, Arc<Target>)]) -> Outcome<Vec<TableReport>> {
    // Without a source, there is no target either.
    let Some((_, first)) = subtasks.first() else { return Ok(Vec::new()) };

    let mut sources = Vec::new();
    let mut tables = BTreeMap::<TableName, Vec<Side>>::new();
    for (server, target) in subtasks {
        let mut source = Source::connect(server).await?;
        for status in source.statuses(&target.rules).await?.1.into_iter().filter(|status| !status.is_view) {
            // The table was dropped after it was listed.
            let Some(Described { table, layout, .. }) = source.table(status).await? else { continue };
            let routed = target.rules.route(&table.name)?;
            tables.entry(routed).or_default().push(Side { server: sources.len(), name: table.name, layout });
        }
        sources.push((source, Session::open(target).await?));
    }

    let endpoint = first.endpoint.clone();
    let mut connection = endpoint.connect().await?;
    endpoint.in_time(source::set_up_reading(&mut connection)).await?;
    let mut verifier = Verifier { sources, target: (endpoint, connection), is_behind: false };

    let mut reports = Vec::new();
    for (name, sides) in tables {
        reports.push(verifier.table(name, sides).await?);
    }
    Ok(reports)
}

impl Verifier {
    fn server(&mut self, number: usize) -> (&Endpoint, &mut Conn) {
        match self.sources.get_mut(number) {
            Some((source, _)) => (&source.server.endpoint, &mut source.connection),
            None => (&self.target.0, &mut self.target.1),
        }
    }

    async fn table(&mut self, name: TableName, mut sides: Vec<Side>) -> Outcome<TableReport> {
        let mut report = TableReport { table: name.to_string(), ..TableReport::default() };
        let (endpoint, connection) = &mut self.target;
        if layout::definition(connection, &name).await.map_err(|error| endpoint.failed(&error))?.is_none() {
            return Ok(TableReport {
                differences: vec!["the target has no such table".to_owned()],
                ..report
            });
        }
        let layout = Layout::read(connection, &name).await.map_err(|error| endpoint.failed(&error))?;
        sides.push(Side { server: self.sources.len(), name, layout });

        let comparison = match Comparison::of(&sides) {
            Ok(comparison) => comparison,
            Err(why) => return Ok(TableReport { differences: vec![why], ..report }),
        };
        let divisor =
            if comparison.key.is_empty() { self.count(&sides).await?.div_ceil(CHUNK_ROWS).max(1) } else { 1 };

        let mut after = None;
        loop {
            let up_to = self.end_of_chunk(&comparison, after.as_ref()).await?;
            for remainder in 0..divisor {
                let range = Range { after: after.as_ref(), up_to: up_to.as_ref() };
                self.compare(&comparison, Part { range, divisor, remainder }, &mut report).await?;
            }

            after = up_to;
            if after.is_none() {
                return Ok(report);
            }
        }
    }

    /// The most rows that one side has.
    async fn count(&mut self, sides: &[Side]) -> Outcome<u64> {
        let mut most = 0;
        for side in sides {
            let (endpoint, connection) = self.server(side.server);
            let count = connection.query_first(format!("SELECT COUNT(*) FROM {}", side.name)).await;
            most = most.max(count.map_err(|error| endpoint.failed(&error))?.unwrap_or(0));
        }
        Ok(most)
    }

    /// The key up to which no side has more than a chunk of rows. `None`: that holds up to their ends.
    async fn end_of_chunk(
        &mut self,
        comparison: &Comparison<'_>,
        after: Option<&Key>,
    ) -> Outcome<Option<Key>> {
        let key = &comparison.key;
        let expressions = Vec::from_iter(key.iter().map(|column| column.selected()));

        let mut up_to = None;
        for side in comparison.sides.iter().filter(|_| !key.is_empty()) {
            let query =
                ranges::select(&expressions, &side.name, key, Range { after, up_to: up_to.as_ref() })?;
            let (endpoint, connection) = self.server(side.server);
            let row = connection.query_first::<Row, _>(format!("{query} LIMIT {}, 1", CHUNK_ROWS - 1)).await;
            up_to = row
                .map_err(|error| endpoint.failed(&error))?
                .map(|row| ranges::key_of(&row, key, key))
                .or(up_to);
        }
        Ok(up_to)
    }

    async fn compare(
        &mut self,
        comparison: &Comparison<'_>,
        part: Part<'_>,
        report: &mut TableReport,
    ) -> Outcome {
        let (mut balance, rows) = self.balance(comparison, part).await?;
        report.rows += rows;

        for _ in 1..READS {
            if !balance.is_empty() {
                self.wait_for_task().await?;
                let (again, _) = self.balance(comparison, part).await?;
                balance.retain(|hash, (_, surplus)| {
                    again.get(hash).is_some_and(|it| it.1.signum() == surplus.signum())
                });
            }
        }

        // For each name of a row: how often only the sources have it, and how often only the target.
        let mut rows = BTreeMap::<String, (u64, u64)>::new();
        for (name, surplus) in balance.into_values() {
            let (missing, extra) = rows.entry(name).or_default();
            *(if surplus > 0 { missing } else { extra }) += surplus.unsigned_abs();
        }
        for (name, (missing, extra)) in rows {
            let what = match (missing, extra) {
                (_, 0) => "is missing in the target",
                (0, _) => "is only in the target",
                _ => "has other values in the target",
            };
            report.differing += missing.max(extra);
            report.was_behind |= self.is_behind;
            if report.differences.len() < NAMED_ROWS {
                report.differences.push(format!("{name} {what}"));
            }
        }
        Ok(())
    }

    /// Reads a part on all sides. Returns the rows that they do not share, and how many the sources have.
    async fn balance(&mut self, comparison: &Comparison<'_>, part: Part<'_>) -> Outcome<(Balance, u64)> {
        let mut balance = Balance::new();
        let mut rows = 0;

        for (side, expressions) in comparison.sides.iter().zip(&comparison.expressions) {
            let is_source = side.server < self.sources.len();
            let query = ranges::select(expressions, &side.name, &comparison.key, part.range)?;
            let count = |row: Row| {
                let hash = comparison.hash(&row);

                // The row is of another part, which is read by itself.
                if hash as u64 % part.divisor != part.remainder {
                    return;
                }

                rows += u64::from(is_source);
                let (_, surplus) = balance.entry(hash).or_insert_with(|| (comparison.name(&row), 0));
                *surplus += if is_source { 1 } else { -1 };
            };

            let (endpoint, connection) = self.server(side.server);
            let read = async { connection.query_iter(query).await?.for_each_and_drop(count).await };
            read.await.map_err(|error| endpoint.failed(&error))?;
        }

        balance.retain(|_, (_, surplus)| *surplus != 0);
        Ok((balance, rows))
    }

    /// Waits until each subtask has what its source has now.
    async fn wait_for_task(&mut self) -> Outcome {
        let deadline = Instant::now() + CATCH_UP;

        for (source, session) in &mut self.sources {
            let end = source.end().await?;
            let has_records = session.definition(&session.records_table()).await?.is_some();

            while !self.is_behind {
                let text = if has_records { session.record(CHECKPOINT, false).await? } else { None };
                let checkpoint = text.as_deref().map(record::decode::<Checkpoint>).transpose()?;
                let position = checkpoint.filter(|it| !it.is_loading).and_then(|it| it.position);
                if position.as_ref().is_some_and(|position| position.has_reached(&end)) {
                    break;
                }

                self.is_behind = position.is_none() || Instant::now() > deadline;
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }
}

/// How the rows of a target's table and of its sources are read, so that equal values give equal bytes.
struct Comparison<'a> {
    sides: &'a [Side],
    /// The columns of the first source, except those that are computed when they are read.
    columns: Vec<&'a Column>,
    /// Its key, if all sides order it alike. Otherwise empty.
    key: Vec<&'a Column>,
    /// The places among `columns` that name a row.
    naming: Vec<usize>,
    /// For each side, what is selected for `columns`.
    expressions: Vec<Vec<String>>,
}

impl<'a> Comparison<'a> {
    fn of(sides: &'a [Side]) -> Result<Self, String> {
        let first = &sides[0].layout;
        let columns = Vec::from_iter(first.columns.iter().filter(|column| !column.is_virtual));
        let mut key = first.key();
        let place = |part: &&Column| columns.iter().position(|column| column.name == part.name);
        let naming = if key.is_empty() {
            (0..columns.len()).collect()
        } else {
            key.iter().filter_map(place).collect()
        };

        let mut expressions = vec![Vec::new(); sides.len()];
        for column in &columns {
            let own = |side: &'a Side| {
                let place = side.layout.place(&column.name);
                place
                    .map(|it| &side.layout.columns[it])
                    .ok_or_else(|| format!("{} has no column {}", side.name, column.name))
            };
            let all = sides.iter().map(own).collect::<Result<Vec<_>, _>>()?;

            let is_alike = |own: &&Column| (&own.kind, &own.collation) == (&column.kind, &column.collation);
            if !all.iter().all(is_alike) && key.iter().any(|part| part.name == column.name) {
                key.clear();
            }
            let has_other_text = all.iter().any(|own| matches!(own.kind, Kind::Text(_)))
                && all.iter().any(|own| own.charset() != column.charset());
            // An `ENUM` is copied by its number, which may stand for another value.
            let is_converted = has_other_text || !column.members.is_empty();
            for (own, selected) in all.iter().zip(&mut expressions) {
                let converted = || format!("CONVERT({} USING utf8mb4)", quote(&own.name));
                selected.push(if is_converted { converted() } else { own.selected() });
            }
        }
        Ok(Self { sides, columns, key, naming, expressions })
    }

    fn hash(&self, row: &Row) -> u128 {
        let mut hasher = SipHasher13::new();
        for place in 0..self.columns.len() {
            ranges::bytes_at(row, place).hash(&mut hasher);
        }
        hasher.finish128().as_u128()
    }

    fn name(&self, row: &Row) -> String {
        let part = |place: &usize| {
            let column = self.columns[*place];
            let value = match ranges::bytes_at(row, *place).map(|bytes| (bytes, str::from_utf8(bytes))) {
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
