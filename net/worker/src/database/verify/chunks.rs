//! Reads a table on all sides, in parts that fit into memory.

use super::{
    super::ranges::{self, Range},
    comparison::{Comparison, Side},
    moment::Moment,
    report::{Excuses, TableReport},
};
use mysql_async::{Row, prelude::Queryable as _};
use quorate_migration::{error::Outcome, servers::Key};
use std::collections::{BTreeMap, HashMap};

/// The most rows of one table that are compared at once.
const CHUNK_ROWS: u64 = 100_000;

/// Each row's hash, with its name and by how many more times the sources have it than the target.
type Balance = HashMap<u128, (String, i64)>;

/// A part of a table: a range of its key, or, without a key, the rows whose hashes leave one remainder.
#[derive(Clone, Copy)]
struct Part<'a> {
    range: Range<'a>,
    divisor: u64,
    remainder: u64,
}

/// Adds the rows that differ to a report.
pub(super) async fn compare(
    moment: &mut Moment,
    comparison: &Comparison<'_>,
    excuses: Excuses,
    report: &mut TableReport,
) -> Outcome {
    let divisor = if comparison.key.is_empty() {
        count(moment, &comparison.sides).await?.div_ceil(CHUNK_ROWS).max(1)
    } else {
        1
    };
    let remainders =
        if divisor == 1 { vec![0] } else { differing_parts(moment, comparison, divisor, report).await? };
    let mut after = None;

    loop {
        let up_to = end_of_chunk(moment, comparison, after.as_ref()).await?;
        for &remainder in &remainders {
            let range = Range { after: after.as_ref(), up_to: up_to.as_ref() };
            let (balance, rows) = balance(moment, comparison, Part { range, divisor, remainder }).await?;
            report.rows += if comparison.has_all_sources { rows } else { 0 };

            for (name, (missing, extra)) in by_name(balance) {
                if missing > 0 || comparison.has_all_sources {
                    report.add(&name, (missing, extra), excuses);
                }
            }
        }

        after = up_to;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Reads a table without a key once, and returns the remainders of the parts whose sums of hashes differ. It counts the rows of
/// the others.
async fn differing_parts(
    moment: &mut Moment,
    comparison: &Comparison<'_>,
    divisor: u64,
    report: &mut TableReport,
) -> Outcome<Vec<u64>> {
    let mut parts = vec![(0_u128, 0_u64); divisor as usize];
    let add = |_: &Row, hash: u128, is_source: bool| {
        let (sum, rows) = &mut parts[(hash as u64 % divisor) as usize];
        *sum = if is_source { sum.wrapping_add(hash) } else { sum.wrapping_sub(hash) };
        *rows += u64::from(is_source && comparison.has_all_sources);
    };
    read(moment, comparison, Range::default(), add).await?;

    report.rows += parts.iter().filter(|(sum, _)| *sum == 0).map(|(_, rows)| rows).sum::<u64>();
    Ok((0..divisor).filter(|remainder| parts[*remainder as usize].0 != 0).collect())
}

/// For each name of a row: how often only the sources have it, and how often only the target.
fn by_name(balance: Balance) -> BTreeMap<String, (u64, u64)> {
    let mut rows = BTreeMap::<String, (u64, u64)>::new();

    for (name, surplus) in balance.into_values() {
        let (missing, extra) = rows.entry(name).or_default();
        *(if surplus > 0 { missing } else { extra }) += surplus.unsigned_abs();
    }
    rows
}

/// The most rows that one side has.
async fn count(moment: &mut Moment, sides: &[&Side]) -> Outcome<u64> {
    let mut most = 0;
    for side in sides {
        let (endpoint, connection) = moment.server(side.server);
        let count = connection.query_first(format!("SELECT COUNT(*) FROM {}", side.name)).await;
        most = most.max(count.map_err(|error| endpoint.failed(&error))?.unwrap_or(0));
    }
    Ok(most)
}

/// The key up to which no side has more than a chunk of rows. `None`: that holds up to their ends.
async fn end_of_chunk(
    moment: &mut Moment,
    comparison: &Comparison<'_>,
    after: Option<&Key>,
) -> Outcome<Option<Key>> {
    let key = &comparison.key;
    let expressions = Vec::from_iter(key.iter().map(|column| column.selected()));

    let mut up_to = None;
    for side in comparison.sides.iter().filter(|_| !key.is_empty()) {
        let query = ranges::select(&expressions, &side.name, key, Range { after, up_to: up_to.as_ref() })?;
        let (endpoint, connection) = moment.server(side.server);
        let row = connection.query_first::<Row, _>(format!("{query} LIMIT {}, 1", CHUNK_ROWS - 1)).await;
        up_to =
            row.map_err(|error| endpoint.failed(&error))?.map(|row| ranges::key_of(&row, key, key)).or(up_to);
    }
    Ok(up_to)
}

/// Reads a part on all sides. Returns the rows that they do not share, and how many the sources have.
async fn balance(
    moment: &mut Moment,
    comparison: &Comparison<'_>,
    part: Part<'_>,
) -> Outcome<(Balance, u64)> {
    let mut balance = Balance::new();
    let mut rows = 0;

    let count = |row: &Row, hash: u128, is_source: bool| {
        if hash as u64 % part.divisor == part.remainder {
            rows += u64::from(is_source);
            let (_, surplus) = balance.entry(hash).or_insert_with(|| (comparison.name(row), 0));
            *surplus += if is_source { 1 } else { -1 };
        }
    };
    read(moment, comparison, part.range, count).await?;

    balance.retain(|_, (_, surplus)| *surplus != 0);
    Ok((balance, rows))
}

/// Shows each row of all sides to `see`, with its hash, and whether it is a source's.
async fn read(
    moment: &mut Moment,
    comparison: &Comparison<'_>,
    range: Range<'_>,
    mut see: impl FnMut(&Row, u128, bool),
) -> Outcome {
    for (side, expressions) in comparison.sides.iter().zip(&comparison.expressions) {
        let is_source = side.server < moment.sources.len();
        let query = ranges::select(expressions, &side.name, &comparison.key, range)?;
        let each = |row: Row| see(&row, comparison.hash(&row), is_source);

        let (endpoint, connection) = moment.server(side.server);
        let read = async { connection.query_iter(query).await?.for_each_and_drop(each).await };
        read.await.map_err(|error| endpoint.failed(&error))?;
    }
    Ok(())
}
