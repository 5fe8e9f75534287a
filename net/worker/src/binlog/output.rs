//! What the reader of a binary log hands its transactions to.

use super::{
    charsets::Charsets,
    rows::{Format, Rows},
    table::Table,
};
use crate::{Outcome, Position};
use mysql_async::binlog::events::{Event, QueryEvent};
use quorate_net::worker::WorkerError;
use std::sync::Arc;

/// Why an event adds nothing to its transaction.
pub(crate) enum Unread {
    /// The event is not understood.
    Event(String),
    /// The server does not answer a query that decoding the event needs.
    Server(WorkerError),
}

impl From<String> for Unread {
    fn from(why: String) -> Self {
        Self::Event(why)
    }
}

impl From<WorkerError> for Unread {
    fn from(error: WorkerError) -> Self {
        Self::Server(error)
    }
}

/// Collects the content of one transaction after the other.
pub(crate) trait Output {
    /// Why reading ends. Only [`finish`](Self::finish) has more to say than a [`WorkerError`].
    type Error: From<WorkerError>;

    /// Sees each event of a transaction before it is read.
    fn event(&mut self, _: &Event) -> Result<(), Unread> {
        Ok(())
    }

    /// Whether the rows of a table are wanted.
    fn takes(&self, _schema: &str, _table: &str) -> bool {
        true
    }

    /// Whether a statement that is logged in the place of its rows can be left out.
    async fn ignores(&mut self, _: &QueryEvent<'_>, _text: &str) -> Result<bool, Unread> {
        Ok(false)
    }

    /// Whether a statement is known to change nothing that is wanted, whatever else is odd about it.
    fn passes_over(&mut self, _: &QueryEvent<'_>, _text: &str) -> Result<bool, Unread> {
        Ok(false)
    }

    /// Sees a statement that begins with `XA`. Returns whether it can be left out.
    async fn passes_xa(&mut self, _text: &str) -> Result<bool, Unread> {
        Ok(false)
    }

    async fn rows(
        &mut self,
        table: &Arc<Table>,
        format: Format,
        rows: Rows<'_>,
        charsets: &mut Charsets,
    ) -> Result<(), Unread>;

    /// Adds a statement. `text` is its query, unpacked.
    async fn statement(
        &mut self,
        event: &QueryEvent<'_>,
        text: &[u8],
        charsets: &mut Charsets,
    ) -> Result<(), Unread>;

    /// How much content the transaction has, for [`truncate`](Self::truncate).
    fn length(&self) -> usize;

    /// Forgets the content that came after [`length`](Self::length) had this value.
    fn truncate(&mut self, length: usize);

    /// Ends the transaction, which lies between two positions. With a `problem`, it has no content.
    async fn finish(
        &mut self,
        begun: &Position,
        end: Position,
        problem: Option<String>,
    ) -> Result<(), Self::Error>;

    /// The server has begun another file.
    async fn rotated(&mut self, start: Position) -> Outcome;

    /// The server has sent all that it has, which ends here.
    async fn idle(&mut self, _: Position) -> Outcome {
        Ok(())
    }
}
