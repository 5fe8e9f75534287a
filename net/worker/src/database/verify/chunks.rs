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
    let mut after = None;

    loop {
        let up_to = end_of_chunk(moment, comparison, after.as_ref()).await?;
        for remainder in 0..divisor {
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

    for (side, expressions) in comparison.sides.iter().zip(&comparison.expressions) {
        let is_source = side.server < moment.sources.len();
        let query = ranges::select(expressions, &side.name, &comparison.key, part.range)?;
        let count = |row: Row| {
            let hash = comparison.hash(&row);

            // The row is of another part, which is read by itmoment.
            if hash as u64 % part.divisor != part.remainder {
                return;
            }

            rows += u64::from(is_source);
            let (_, surplus) = balance.entry(hash).or_insert_with(|| (comparison.name(&row), 0));
            *surplus += if is_source { 1 } else { -1 };
        };

        let (endpoint, connection) = moment.server(side.server);
        let read = async { connection.query_iter(query).await?.for_each_and_drop(count).await };
        read.await.map_err(|error| endpoint.failed(&error))?;
    }

    balance.retain(|_, (_, surplus)| *surplus != 0);
    Ok((balance, rows))
}
