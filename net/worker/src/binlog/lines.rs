//! Turns transactions into lines of JSON, one for each changed row and each statement. A record is one transaction, so that a
//! checkpoint is never inside one.

use super::{
    bytes::Input,
    charsets::Charsets,
    output::{Output, Unread},
    rows::{Change, Format, Rows},
    table::{Column, Table},
    value::{Cell, binary, hex},
    variables::Variables,
};
use crate::{Outcome, Position, Record, Sender, UnitOutcome};
use mysql_async::binlog::events::QueryEvent;
use quorate_migration::error::CAN_BE_SKIPPED;
use quorate_net::worker::{UnitError, WorkerError};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The most bytes that the lines of one transaction may have.
const TRANSACTION_BYTES: usize = 256 * 1024 * 1024;

pub(super) struct Lines {
    sender: Sender,
    /// The position of the transaction that is left out if it cannot be copied.
    skip: Option<String>,
    bytes: Vec<u8>,
}

impl Lines {
    pub(super) const fn new(sender: Sender, skip: Option<String>) -> Self {
        Self { sender, skip, bytes: Vec::new() }
    }

    fn add(&mut self, line: &Value) -> Result<(), Unread> {
        self.bytes.extend(line.to_string().as_bytes());
        self.bytes.push(b'\n');

        if self.bytes.len() > TRANSACTION_BYTES {
            return Err(format!("it has over {TRANSACTION_BYTES} bytes as JSON, which is the limit").into());
        }
        Ok(())
    }
}

impl Output for Lines {
    type Error = UnitError;

    async fn rows(
        &mut self,
        table: &Arc<Table>,
        format: Format,
        rows: Rows<'_>,
        charsets: &mut Charsets,
    ) -> Result<(), Unread> {
        let kind = match format.change {
            Change::Insert => "insert",
            Change::Update => "update",
            Change::Delete => "delete",
        };

        let mut input = Input(&rows.images);
        while !input.is_empty() {
            let mut line = json!({ "type": kind, "schema": table.schema, "table": table.name });
            for (key, image) in ["before", "after"].into_iter().zip(rows.next(table, &mut input)?) {
                line[key] = match image {
                    Some(cells) => decoded(&table.columns, cells, charsets).await?,
                    None => Value::Null,
                };
            }
            self.add(&line)?;
        }
        Ok(())
    }

    async fn statement(
        &mut self,
        event: &QueryEvent<'_>,
        text: &[u8],
        charsets: &mut Charsets,
    ) -> Result<(), Unread> {
        let query = charsets.decode_statement(&Variables::of(event)?, text).await?;
        self.add(&json!({ "type": "statement", "schema": event.schema(), "query": query }))
    }

    fn length(&self) -> usize {
        self.bytes.len()
    }

    fn truncate(&mut self, length: usize) {
        self.bytes.truncate(length);
    }

    /// Fails if the transaction cannot be copied, unless an operator has said to skip it.
    async fn finish(&mut self, begun: &Position, end: Position, problem: Option<String>) -> UnitOutcome {
        let mut bytes = std::mem::take(&mut self.bytes);

        if let Some(why) = problem {
            let begun = begun.to_string();
            if self.skip.as_ref() != Some(&begun) {
                return Err(UnitError::AtTransaction(format!(
                    "the transaction at {begun} cannot be copied: {why}; {CAN_BE_SKIPPED}"
                )));
            }
            tracing::warn!(from = begun, to = %end, why, "a transaction is skipped");
            bytes = skipped(&begun, &end.to_string(), &why);
        }

        Ok(self.sender.send(Ok(Record { end, bytes })).await.map_err(WorkerError::from)?)
    }

    async fn rotated(&mut self, start: Position) -> Outcome {
        Ok(self.sender.send(Ok(Record { end: start, bytes: Vec::new() })).await?)
    }
}

/// The line that stands in the target for a part of the log that is left out.
pub(crate) fn skipped(from: &str, to: &str, why: &str) -> Vec<u8> {
    format!("{}\n", json!({ "type": "skipped", "from": from, "to": to, "why": why })).into_bytes()
}

async fn decoded(
    columns: &[Column],
    cells: Vec<Option<Cell<'_>>>,
    charsets: &mut Charsets,
) -> Outcome<Value> {
    let mut values = Map::new();
    for (column, cell) in columns.iter().zip(cells) {
        let value = match cell {
            // The row's image leaves this column out.
            None => continue,
            Some(Cell::Ready(value)) => value,
            // By way of its shortest digits, so that 1.1 stays 1.1.
            Some(Cell::Float(number)) => number.to_string().parse::<f64>()?.into(),
            Some(Cell::Binary(bytes)) => binary(&bytes),
            Some(Cell::Text { collation: Some(collation), bytes }) => {
                charsets.decode(collation, &bytes).await?
            }
            // Even what looks like ASCII may be Chinese in UTF-16.
            Some(Cell::Text { collation: None, bytes }) => hex(&bytes),
        };
        values.insert(column.name.clone(), value);
    }
    Ok(values.into())
}
