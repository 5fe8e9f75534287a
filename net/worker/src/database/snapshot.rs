//! A consistent read of a source, as chunks of SQL.

use super::{
    Databases, Target,
    connection::EMPTY_ENUMS,
    json,
    layout::{self, Column, Kind},
    ranges::{self, Range},
    recomputed::Recomputed,
    source::Source,
    sql, zoned,
};
use crate::{
    Position as FilePosition,
    mysql::{Flavor, Server},
};
use mysql_async::{Row, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    name::quote,
    position::Position,
    rules::Rules,
    servers::{self, Chunk, Key, Table},
    task::Precondition,
};
use quorate_net::rt::Tasks;
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use tokio::sync::mpsc;

pub(super) const BEGIN: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT; \
    SAVEPOINT start";
/// How long MySQL waits for the lock of a table, and keeps it for a silent worker, in seconds. Its writers wait meanwhile.
const LOCK_SECONDS: u32 = 5;
/// How often MariaDB must name a position, beyond twice as often as any other, and how often it is asked at most.
const POSITION_LEAD: u32 = 20;
const POSITION_READINGS: u32 = 1_000;
/// `ER_TABLE_DEF_CHANGED` and `ER_NO_SUCH_TABLE`.
const REDEFINED: [u16; 2] = [1412, 1146];

/// The rows of a chunk.
pub(super) struct Values {
    /// What follows the table's name in an `INSERT`.
    pub(super) sql: Vec<u8>,
    /// How often an `ENUM` has the value that stands for a wrong one, which a strict session refuses.
    pub(super) empty_enums: usize,
    /// What the target must have computed once it has these rows.
    pub(super) recomputed: Option<Recomputed>,
}

impl Values {
    const fn is_full(&self, bytes: usize) -> bool {
        self.sql.len() >= bytes || self.empty_enums >= EMPTY_ENUMS
    }
}

/// The next chunk of a table, or its end.
type Read = Outcome<Option<Chunk<Values>>>;

/// A task reads one chunk ahead, so that the source works while the target does.
pub(super) struct Snapshot {
    tables: mpsc::Sender<(Table, Option<Key>)>,
    chunks: mpsc::Receiver<Read>,
    _task: Tasks,
}

impl Snapshot {
    /// `flavor` is the target's.
    pub(super) async fn begin(server: &Server, target: &Target, flavor: Flavor) -> Outcome<(Self, Position)> {
        let mut source = Source::connect(server).await?;
        // By this lock, a later run finds the session. Galera has no such locks, and the load does not depend on it.
        let mark = format!("DO GET_LOCK({}, {LOCK_SECONDS})", lock_name(target));
        if let Err(error) = server.endpoint.in_time(source.connection.query_drop(mark)).await {
            tracing::warn!("a later worker cannot end this snapshot: {error}");
        }

        let position = match source.settings.flavor() {
            Flavor::MariaDb => begin_in_mariadb(&mut source).await?,
            Flavor::MySql => begin_in_mysql(&mut source, &target.rules).await?,
        };

        let (tables, mut requests) = mpsc::channel::<(Table, Option<Key>)>(1);
        let (sender, chunks) = mpsc::channel(1);
        let mut reader = Reader {
            source: Some(source),
            chunk_bytes: target.instance.chunk_bytes as usize,
            trusts_target: target.task.ignores(Precondition::TableSchema),
            flavor,
            sender,
        };
        let mut task = Tasks::default();
        task.spawn(async move {
            while let Some((table, after)) = requests.recv().await {
                let end = reader.read(&table, after.as_ref()).await;
                let _gone = reader.sender.send(end.map(|()| None)).await;
            }
        });
        Ok((Self { tables, chunks, _task: task }, position))
    }
}

/// The lock that the session of a snapshot holds. Equal tasks may copy one source into several targets.
fn lock_name(target: &Target) -> String {
    format!("'{}{:016x}'", target.lock_prefix(), SipHasher13::new().hash(target.endpoint.name.as_bytes()))
}

/// Ends the session of the subtask's earlier snapshot, if the source still has it and allows that.
pub(super) async fn end_earlier(server: &Server, target: &Target) -> Outcome {
    let mut connection = server.endpoint.connect().await?;
    let end = async {
        let holder =
            connection.query_first::<Option<u64>, _>(format!("SELECT IS_USED_LOCK({})", lock_name(target)));

        // Each snapshot holds this lock, so without a holder none is left.
        let Some(id) = holder.await?.flatten() else { return Ok(()) };
        connection.query_drop(format!("KILL {id}")).await
    };

    if let Err(error) = server.endpoint.in_time(end).await {
        tracing::warn!("an earlier snapshot may still be open: {error}");
    }
    Ok(())
}

fn ended() -> Error {
    Error::Transient("the snapshot has ended".to_owned())
}

impl servers::Snapshot<Databases> for Snapshot {
    async fn open(&mut self, table: &Table, after: Option<&Key>) -> Outcome {
        self.tables.send((table.clone(), after.cloned())).await.map_err(|_| ended())
    }

    async fn next(&mut self) -> Read {
        self.chunks.recv().await.ok_or_else(ended)?
    }
}

/// Begins the snapshot, and returns its position. MySQL does not know that, so the tables are locked until it has told where
/// its log ends. Unlike `FLUSH TABLES WITH READ LOCK`, this lock is not held up by long reads, and holds up none.
pub(super) async fn begin_in_mysql(source: &mut Source, rules: &Rules) -> Outcome<Position> {
    let (_, statuses) = source.statuses(rules).await?;
    let tables =
        Vec::from_iter(statuses.iter().filter(|it| !it.is_view).map(|it| format!("{} READ", it.name)));
    let server = source.server.clone();
    let endpoint = &server.endpoint;

    // The server ends the session, and so the lock, if the worker freezes.
    let mut locker = endpoint.connect().await?;
    if !tables.is_empty() {
        let limits = format!("lock_wait_timeout = {LOCK_SECONDS}, wait_timeout = {LOCK_SECONDS}");
        let lock = format!("SET NAMES utf8mb4, {limits}; LOCK TABLES {}", tables.join(", "));
        endpoint.in_time(locker.query_drop(lock)).await.map_err(|error| match error {
            Error::Transient(why) => {
                Error::Transient(format!("the snapshot could not lock its tables: {why}"))
            }
            other => other,
        })?;
    }
    endpoint.in_time(source.connection.query_drop(BEGIN)).await?;
    let status = endpoint.in_time(source.connection.query_first(source.settings.status_query())).await?;

    // This fails unless the lock was held all the time.
    endpoint.in_time(locker.query_drop("UNLOCK TABLES")).await?;
    source.position_in(status.as_ref()).await
}

/// Begins the snapshot, and returns its position, which MariaDB knows without a lock.
pub(super) async fn begin_in_mariadb(source: &mut Source) -> Outcome<Position> {
    let endpoint = &source.server.endpoint;
    endpoint.in_time(source.connection.query_drop(BEGIN)).await?;

    let mut readings = Readings::default();
    for _ in 0..POSITION_READINGS {
        if let Some((log, offset)) = readings.add(read_position(source).await?) {
            return source.identify(FilePosition { log, offset, fingerprint: None }, None).await;
        }
    }
    Err(Error::Transient(format!(
        "{}: other sessions keep overwriting the position of its snapshot",
        source.server.endpoint.name
    )))
}

/// MariaDB shows the position of a snapshot through one variable for all sessions, and any session that looks at the status
/// overwrites that with its own. The right position is the one that keeps coming back.
#[derive(Default)]
struct Readings(BTreeMap<(String, u64), u32>);

impl Readings {
    /// Returns this position if it is far enough ahead of every other.
    fn add(&mut self, position: (String, u64)) -> Option<(String, u64)> {
        let count = self.0.remove(&position).unwrap_or(0) + 1;
        let rival = self.0.values().copied().max().unwrap_or(0);

        self.0.insert(position.clone(), count);
        (count >= 2 * rival + POSITION_LEAD).then_some(position)
    }
}

async fn read_position(source: &mut Source) -> Outcome<(String, u64)> {
    let endpoint = &source.server.endpoint;
    let rows: Vec<Row> =
        endpoint.in_time(source.connection.query("SHOW STATUS LIKE 'binlog_snapshot_%'")).await?;

    let value = |name: &str| {
        let row = rows.iter().find(|row| layout::field(row, "Variable_name").eq_ignore_ascii_case(name));
        row.map(|row| layout::field(row, "Value"))
    };
    let offset = value("binlog_snapshot_position").and_then(|text| text.parse().ok());
    let position = value("binlog_snapshot_file").zip(offset);
    position.ok_or_else(|| Error::Permanent(format!("{}: its snapshot has no position", endpoint.name)))
}

struct Reader {
    /// `None` only while it is dropped.
    source: Option<Source>,
    chunk_bytes: usize,
    trusts_target: bool,
    /// The target's.
    flavor: Flavor,
    sender: mpsc::Sender<Read>,
}

impl Drop for Reader {
    /// Inside a runtime, the library would read the rest of the table before it closes the connection.
    fn drop(&mut self) {
        let source = self.source.take();
        std::thread::spawn(move || drop(source));
    }
}

impl Reader {
    /// Sends the chunks of a table.
    async fn read(&mut self, table: &Table, after: Option<&Key>) -> Outcome {
        let source = self.source.as_mut().expect("the reader is not dropped");
        let endpoint = source.server.endpoint.clone();
        let failed = |error| match error {
            mysql_async::Error::Server(it) if REDEFINED.contains(&it.code) => redefined(table),
            other => endpoint.failed(&other),
        };

        // The first query locks the table's definition. Going back to the savepoint frees that of the table before.
        let lock = format!("ROLLBACK TO SAVEPOINT start; SELECT 1 FROM {} LIMIT 1", table.name);
        source.connection.query_drop(lock).await.map_err(failed)?;
        let layout = source.layout(table).await?.ok_or_else(|| redefined(table))?;

        if let Some(differs) = zoned::differs(&table.definition, &layout).filter(|_| !self.trusts_target) {
            let query = format!("SELECT 1 FROM {} WHERE {differs} LIMIT 1", table.name);
            if source.connection.query_first::<u8, _>(query).await.map_err(failed)?.is_some() {
                return Err(Error::Permanent(format!("in {}, {}", table.name, zoned::CAUSE)));
            }
        }

        let columns = layout.stored();
        let key = layout.key();
        let is_checked = source.settings.flavor() != self.flavor && !self.trusts_target;
        let blank = Recomputed::of(&layout).filter(|_| is_checked);
        let mut recomputed = blank.clone();
        let mut expressions = Vec::from_iter(columns.iter().map(|column| column.selected()));
        expressions.extend(blank.iter().flat_map(Recomputed::expressions));
        let query = ranges::select(&expressions, &table.name, &key, Range { after, up_to: None })?;
        let head =
            format!(" ({}) VALUES ", Vec::from_iter(columns.iter().map(|it| quote(&it.name))).join(","));

        let mut result = source.connection.query_iter(query).await.map_err(failed)?;
        let mut next = result.next().await.map_err(failed)?;
        while next.is_some() {
            let rows = Values { sql: head.clone().into_bytes(), empty_enums: 0, recomputed: None };
            let mut chunk = Chunk { rows, count: 0, last: Key::new() };

            while let Some(row) = next.take_if(|_| chunk.count == 0 || !chunk.rows.is_full(self.chunk_bytes))
            {
                push_row(&mut chunk, &columns, &row, self.flavor)?;
                if let Some(recomputed) = &mut recomputed {
                    recomputed.add(&row, &columns, &key);
                }
                next = result.next().await.map_err(failed)?;
                if next.is_none() || chunk.rows.is_full(self.chunk_bytes) {
                    chunk.last = ranges::key_of(&row, &columns, &key);
                }
            }
            // A table without a key is loaded in one transaction, and checked at its end.
            if !key.is_empty() || next.is_none() {
                chunk.rows.recomputed = std::mem::replace(&mut recomputed, blank.clone());
            }
            self.sender.send(Ok(Some(chunk))).await.map_err(|_| ended())?;
        }
        Ok(())
    }
}

fn redefined(table: &Table) -> Error {
    Error::Redefined(format!("{} was defined anew while it was to be loaded", table.name))
}

fn push_row(chunk: &mut Chunk<Values>, columns: &[&Column], row: &Row, target: Flavor) -> Outcome {
    let Values { sql, empty_enums, .. } = &mut chunk.rows;
    sql.extend_from_slice(if chunk.count == 0 { b"(" } else { b",(" });
    chunk.count += 1;

    for (place, column) in columns.iter().enumerate() {
        if place > 0 {
            sql.push(b',');
        }
        match (ranges::bytes_at(row, place), column.charset()) {
            (None, _) => sql.extend_from_slice(b"NULL"),
            (Some(text), _) if column.kind == Kind::Json && target == Flavor::MySql => json::push(sql, text),
            (Some(bytes), Some(charset)) => sql::push_string(sql, sql::charset_for(target, charset), bytes),
            (Some(digits), None) if sql::is_number(digits) => {
                sql.extend_from_slice(digits);
                *empty_enums += usize::from(column.kind == Kind::Enum && digits == b"0");
                // Without an exponent, the literal is a decimal.
                if column.kind == Kind::Real && !digits.contains(&b'e') {
                    sql.extend_from_slice(b"e0");
                }
            }
            (Some(other), None) => {
                return Err(Error::Permanent(format!(
                    "{} is {}, which is no number",
                    column.name,
                    other.escape_ascii()
                )));
            }
        }
    }
    sql.push(b')');
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_counts_only_if_it_keeps_coming_back() {
        let settle = |offset: fn(u64) -> u64| {
            let mut readings = Readings::default();
            (0..POSITION_READINGS.into())
                .find_map(|turn| Some(readings.add((String::new(), offset(turn)))?.1))
        };

        assert_eq!(settle(|turn| if turn < 10 { 9 } else { 4 }), Some(4));
        assert_eq!(settle(|turn| if turn % 5 == 1 { 4 } else { 100 + turn }), Some(4));
        assert_eq!(settle(|turn| turn % 2), None);
    }
}
