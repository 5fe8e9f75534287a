//! Looks through a part of a binary log, without reading its rows.

use super::{bytes::inflate, charsets::Charsets, event, table::Table, variables::Variables};
use crate::{
    Outcome, Position,
    mysql::{FIRST_OFFSET, Log, Server},
};
use mysql_async::binlog::events::{Event, QueryEvent, RotateEvent};
use quorate_migration::name::TableName;
use quorate_net::worker::WorkerError;
use serde_json::Value;

pub(crate) enum Seen {
    /// A transaction begins.
    Beginning,
    /// The rows that follow may be of this table.
    Table(TableName),
    /// A statement, other than those that begin and end a plain transaction.
    Statement { text: String, schema: String, variables: Variables },
    /// A change of which no table is known.
    Unknown,
}

pub(crate) struct Skim {
    server: Server,
    log: Log,
    at: Position,
    end: Position,
    /// The events of a compressed transaction follow the one that has its position.
    is_unpacking: bool,
    charsets: Option<Charsets>,
}

impl Skim {
    /// Takes a log that was opened at a position.
    pub(crate) fn new(server: &Server, (log, at): (Log, Position), end: Position) -> Self {
        Self { server: server.clone(), log, at, end, is_unpacking: false, charsets: None }
    }

    /// `None`: the end is reached.
    pub(crate) async fn next(&mut self) -> Outcome<Option<Seen>> {
        while self.is_unpacking || order(&self.at) < order(&self.end) {
            let closed = || WorkerError::Passing("the source has closed the connection".to_owned());
            let event = self.log.next().await?.ok_or_else(closed)?;

            if !self.is_unpacking {
                self.at.offset = self.at.offset.max(event.header().log_pos().into());
            }
            if let Some(seen) = self.read(&event).await? {
                return Ok(Some(seen));
            }
        }
        Ok(None)
    }

    async fn read(&mut self, event: &Event) -> Outcome<Option<Seen>> {
        match event.header().event_type_raw() {
            event::TABLE_MAP => {
                return Ok(Some(Table::name(event.data()).map_or(Seen::Unknown, Seen::Table)));
            }
            kind @ (event::QUERY | event::QUERY_COMPRESSED) => {
                return self.statement(event, kind != event::QUERY).await;
            }
            kind if kind == event::INCIDENT || event::OF_LOAD_DATA.contains(&kind) => {
                return Ok(Some(Seen::Unknown));
            }
            kind if event::GTIDS.contains(&kind) => {
                self.is_unpacking = false;
                return Ok(Some(Seen::Beginning));
            }

            event::ROTATE => {
                let log = event.read_event::<RotateEvent<'_>>()?.name().into_owned();
                self.at = Position { log, offset: FIRST_OFFSET, fingerprint: None };
            }
            event::TRANSACTION_PAYLOAD => self.is_unpacking = true,
            kind if kind == event::XID || event::HEARTBEATS.contains(&kind) => self.is_unpacking = false,
            // Rows follow the event that names their table, and the others change no data.
            _ => {}
        }
        Ok(None)
    }

    async fn statement(&mut self, event: &Event, is_compressed: bool) -> Outcome<Option<Seen>> {
        let event: QueryEvent<'_> = event.read_event()?;
        let variables = Variables::of(&event).map_err(WorkerError::Lasting)?;
        let bytes = if is_compressed {
            inflate(event.query_raw()).map_err(WorkerError::Lasting)?
        } else {
            event.query_raw().into()
        };

        let mut text = String::from_utf8_lossy(&bytes).into_owned();
        if ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT "].iter().any(|word| text.starts_with(word)) {
            return Ok(None);
        }

        if !bytes.is_ascii() {
            let charsets = match &mut self.charsets {
                Some(charsets) => charsets,
                unknown => unknown.insert(Charsets::of(&self.server).await?),
            };
            if let Value::String(decoded) = charsets.decode_statement(&variables, &bytes).await? {
                text = decoded;
            }
        }
        Ok(Some(Seen::Statement { text, schema: event.schema().into(), variables }))
    }
}

/// Logs are numbered, and the numbers outgrow their six digits.
fn order(position: &Position) -> (usize, &str, u64) {
    (position.log.len(), &position.log, position.offset)
}
