//! Turns a binary log into lines of JSON, one for each changed row and each statement. A record is one transaction, so that a
//! checkpoint is never inside one.

use super::{
    Outcome,
    columns::columns,
    mysql::Server,
    upstream::{Position, Record, Sender},
};
use futures::TryStreamExt as _;
use mysql_async::binlog::events::{EventData, RowsEventData, TableMapEvent};
use quorate_net::worker::Trouble;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The lines of one transaction.
const TRANSACTION_BYTES: usize = 256 * 1024 * 1024;
/// MariaDB has this comment in the place of an event that only its own replicas know, cut to the length of that.
const DUMMY: &str = "# Dummy event replacing event type";

/// The transaction that is being read.
#[derive(Default)]
struct Transaction {
    is_open: bool,
    lines: Vec<u8>,
    /// By their names: how long the lines were.
    savepoints: BTreeMap<String, usize>,
}

impl Transaction {
    fn add(&mut self, line: &Value) -> Outcome {
        serde_json::to_writer(&mut self.lines, line)?;
        self.lines.push(b'\n');
        if self.lines.len() > TRANSACTION_BYTES {
            return Err(Trouble::Lasting(format!(
                "a transaction has over {TRANSACTION_BYTES} bytes as JSON: that is the limit"
            )));
        }
        Ok(())
    }

    fn rows(&mut self, rows: &RowsEventData<'_>, table: &TableMapEvent<'_>) -> Outcome {
        for row in rows.rows(table) {
            let (before, after) = row.map_err(|error| {
                Trouble::Lasting(format!("a row of {} cannot be read: {error}", table.table_name()))
            })?;
            let kind = match (&before, &after) {
                (None, _) => "insert",
                (_, None) => "delete",
                _ => "update",
            };
            let (before, after) = (before.map(columns).transpose()?, after.map(columns).transpose()?);
            self.add(&json!({ "type": kind, "schema": table.database_name(), "table": table.table_name(), "before": before, "after": after }))?;
        }
        Ok(())
    }

    /// Returns whether the statement ends the transaction, or is one by itself.
    fn statement(&mut self, schema: &str, query: &str) -> Outcome<bool> {
        match query.trim() {
            "BEGIN" => self.is_open = true,
            "COMMIT" => return Ok(true),
            // Undone rows stay in the log if a table without transactions was changed too. That change is logged apart.
            "ROLLBACK" => {
                self.lines.clear();
                return Ok(true);
            }
            query if let Some(name) = query.strip_prefix("SAVEPOINT ") => {
                self.savepoints.insert(name.to_lowercase(), self.lines.len());
            }
            query
                if let Some(length) = query
                    .strip_prefix("ROLLBACK TO ")
                    .and_then(|name| self.savepoints.get(&name.to_lowercase())) =>
            {
                self.lines.truncate(*length);
            }
            comment if comment.starts_with(DUMMY) || DUMMY.starts_with(comment) => {}
            // Its rows are logged when it is prepared, and it may be rolled back.
            xa if xa.starts_with("XA ") => {
                return Err(Trouble::Lasting(
                    "the log has an XA transaction: those are not supported".to_owned(),
                ));
            }
            query => {
                self.add(&json!({ "type": "statement", "schema": schema, "query": query }))?;
                return Ok(!self.is_open);
            }
        }
        Ok(false)
    }
}

pub(super) async fn follow(server: Server, from: Position, sender: Sender) -> Outcome {
    let (mut stream, mut log, mut transaction) = (server.log(&from).await?, from.log, Transaction::default());
    // The events inside one of MySQL's compressed transactions have no position of their own.
    let (mut offset, mut knows_format) = (from.offset, false);
    while let Some(event) = server.in_time(stream.try_next()).await? {
        offset = Some(event.header().log_pos().into()).filter(|at| *at != 0).unwrap_or(offset);
        let is_end = match event.read_data()? {
            Some(EventData::FormatDescriptionEvent(_)) => {
                knows_format = true;
                false
            }
            // The one before the first description only repeats the request, and its checksum would be read as part of the name.
            Some(EventData::RotateEvent(next)) if knows_format => {
                // What is open at the end of a log was cut off by a crash, and rolled back.
                transaction = Transaction::default();
                (log, offset) = (next.name().into_owned(), next.position());
                true
            }
            Some(EventData::QueryEvent(it)) => transaction.statement(&it.schema(), &it.query())?,
            Some(EventData::XidEvent(_)) => true,
            Some(EventData::RowsEvent(rows)) => {
                let lost =
                    || Trouble::Lasting(format!("{log}:{offset} is inside a transaction: begin between two"));
                transaction.rows(&rows, stream.get_tme(rows.table_id()).ok_or_else(lost)?).map(|()| false)?
            }
            _ => false,
        };
        if is_end {
            let bytes = std::mem::take(&mut transaction).lines;
            sender.send(Ok(Record { end: Position { log: log.clone(), offset }, bytes })).await?;
        }
    }
    Ok(())
}
