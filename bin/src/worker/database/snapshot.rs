//! A consistent read of a source, as chunks of SQL.

use super::{
    Databases, json,
    layout::{self, Column, Kind, Layout},
    ranges::{self, Range},
    source::Source,
    sql,
};
use crate::worker::{
    Position as FilePosition,
    mysql::{Flavor, Server},
};
use mysql_async::{Row, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    name::quote,
    position::Position,
    servers::{self, Chunk, Key, Table},
};
use quorate_net::rt::Tasks;
use tokio::sync::mpsc;

/// How long MySQL may take to stop its commits for a snapshot, in seconds. Its writers wait meanwhile.
const LOCK_SECONDS: u32 = 5;
/// `ER_TABLE_DEF_CHANGED` and `ER_NO_SUCH_TABLE`.
const REDEFINED: [u16; 2] = [1412, 1146];

/// The rows of a chunk.
pub(super) struct Values {
    /// What follows the table's name in an `INSERT`.
    pub(super) sql: Vec<u8>,
    /// Whether an `ENUM` has the value that stands for a wrong one, which a strict session refuses.
    pub(super) has_invalid_enum: bool,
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
    pub(super) async fn begin(server: &Server, chunk_bytes: usize) -> Outcome<(Self, Position)> {
        let mut source = Source::connect(server).await?;
        let position = begin_transaction(&mut source).await?;

        let (tables, mut requests) = mpsc::channel::<(Table, Option<Key>)>(1);
        let (sender, chunks) = mpsc::channel(1);
        let mut reader = Reader { source: Some(source), chunk_bytes, sender };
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

/// Begins a transaction with a snapshot, and returns the snapshot's position.
async fn begin_transaction(source: &mut Source) -> Outcome<Position> {
    const BEGIN: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT";

    // MariaDB knows the position of a snapshot. MySQL must commit nothing until it has told where its log ends. All of that is
    // sent at once, so that a worker that freezes does not keep the lock.
    let statements = match source.settings.flavor() {
        Flavor::MariaDb => format!("{BEGIN}; SHOW STATUS LIKE 'binlog_snapshot_%'"),
        Flavor::MySql => format!(
            "SET lock_wait_timeout = {LOCK_SECONDS}; FLUSH TABLES WITH READ LOCK; {BEGIN}; {}; UNLOCK TABLES; \
             SET lock_wait_timeout = DEFAULT",
            source.settings.status_query()
        ),
    };
    let statements =
        format!("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; {statements}; SAVEPOINT start");

    let answered = source.server.endpoint.in_time(async {
        let mut result = source.connection.query_iter(statements).await?;
        let mut rows = Vec::<Row>::new();
        while !result.is_empty() {
            rows.extend(result.collect::<Row>().await?);
        }
        result.drop_result().await.map(|()| rows)
    });
    let rows = answered.await?;
    if source.settings.flavor() == Flavor::MySql {
        return source.position_in(rows.first()).await;
    }

    let value = |name: &str| {
        let row = rows.iter().find(|row| layout::field(row, "Variable_name").eq_ignore_ascii_case(name));
        row.map(|row| layout::field(row, "Value"))
    };
    let offset = value("binlog_snapshot_position").and_then(|text| text.parse().ok());
    let Some((log, offset)) = value("binlog_snapshot_file").zip(offset) else {
        return Err(Error::Permanent(format!(
            "{}: its snapshot has no position",
            source.server.endpoint.name
        )));
    };
    source.identify(FilePosition { log, offset, fingerprint: None }, None).await
}

struct Reader {
    /// `None` only while it is dropped.
    source: Option<Source>,
    chunk_bytes: usize,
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
        let layout = layout_of(source, table).await?;

        let columns = layout.stored();
        let key = layout.key();
        let expressions = Vec::from_iter(columns.iter().map(|column| column.selected()));
        let query = ranges::select(&expressions, &table.name, &key, Range { after, up_to: None })?;
        let head =
            format!(" ({}) VALUES ", Vec::from_iter(columns.iter().map(|it| quote(&it.name))).join(","));

        let mut result = source.connection.query_iter(query).await.map_err(failed)?;
        let mut next = result.next().await.map_err(failed)?;
        while next.is_some() {
            let rows = Values { sql: head.clone().into_bytes(), has_invalid_enum: false };
            let mut chunk = Chunk { rows, count: 0, last: Key::new() };

            while let Some(row) =
                next.take_if(|_| chunk.count == 0 || chunk.rows.sql.len() < self.chunk_bytes)
            {
                push_row(&mut chunk, &columns, &row)?;
                next = result.next().await.map_err(failed)?;
                if next.is_none() || chunk.rows.sql.len() >= self.chunk_bytes {
                    chunk.last = ranges::key_of(&row, &columns, &key);
                }
            }
            self.sender.send(Ok(Some(chunk))).await.map_err(|_| ended())?;
        }
        Ok(())
    }
}

fn redefined(table: &Table) -> Error {
    Error::Redefined(format!("{} was defined anew while it was to be loaded", table.name))
}

/// The columns of a table, if that is still as described.
async fn layout_of(source: &mut Source, table: &Table) -> Outcome<Layout> {
    let statuses =
        layout::statuses(&mut source.connection, &table.name).await.map_err(|error| source.failed(&error))?;
    let status =
        statuses.into_iter().find(|status| status.name == table.name).ok_or_else(|| redefined(table))?;

    let found = source.table(status).await?.filter(|(found, _)| found == table);
    found.map(|(_, layout)| layout).ok_or_else(|| redefined(table))
}

fn push_row(chunk: &mut Chunk<Values>, columns: &[&Column], row: &Row) -> Outcome {
    let Values { sql, has_invalid_enum } = &mut chunk.rows;
    sql.extend_from_slice(if chunk.count == 0 { b"(" } else { b",(" });
    chunk.count += 1;

    for (place, column) in columns.iter().enumerate() {
        sql.extend((place > 0).then_some(b','));
        match (ranges::bytes_at(row, place), column.charset()) {
            (None, _) => sql.extend_from_slice(b"NULL"),
            (Some(text), _) if column.kind == Kind::Json => json::push(sql, text),
            (Some(bytes), Some(charset)) => sql::push_string(sql, charset, bytes),
            (Some(digits), None) if sql::is_number(digits) => {
                sql.extend_from_slice(digits);
                *has_invalid_enum |= column.kind == Kind::Enum && digits == b"0";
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
