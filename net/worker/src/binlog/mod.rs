//! Reads a binary log as transactions.
//!
//! The reader accepts an event that it understands, or that is known to change no data. Any other event becomes the problem of
//! its transaction, at which a subtask pauses.

pub(super) mod bytes;
pub(super) mod charsets;
mod decimal;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod jsonb;
mod lines;
pub(super) mod output;
pub(super) mod rows;
pub(super) mod skim;
pub(super) mod table;
mod transaction;
pub(super) mod value;
pub(super) mod variables;

pub(super) use lines::skipped;

use super::{
    Outcome, Position, Sender, UnitOutcome,
    mysql::{FIRST_OFFSET, Flavor, Log, Server},
};
use charsets::Charsets;
use lines::Lines;
use mysql_async::binlog::{
    BinlogChecksumAlg,
    events::{Event, RotateEvent},
};
use output::{Output, Unread};
use quorate_net::worker::WorkerError;
use rows::Format;
use transaction::{STATEMENT, Transaction, XA};

/// The types of events: `Log_event_type` in the sources of both servers. From 160 on they are MariaDB's own.
pub(super) mod event {
    pub(super) const QUERY: u8 = 2;
    pub(super) const ROTATE: u8 = 4;
    pub(super) const FORMAT_DESCRIPTION: u8 = 15;
    pub(super) const XID: u8 = 16;
    pub(super) const TABLE_MAP: u8 = 19;
    pub(super) const INCIDENT: u8 = 26;
    pub(super) const XA_PREPARE: u8 = 38;
    pub(super) const PARTIAL_UPDATE_ROWS: u8 = 39;
    pub(super) const TRANSACTION_PAYLOAD: u8 = 40;
    pub(crate) const GTID: u8 = 33;
    pub(crate) const ANONYMOUS_GTID: u8 = 34;
    pub(crate) const TAGGED_GTID: u8 = 42;
    pub(crate) const MARIADB_GTID: u8 = 162;
    pub(super) const QUERY_COMPRESSED: u8 = 165;

    /// Each of these begins a transaction.
    pub(super) const GTIDS: [u8; 4] = [GTID, ANONYMOUS_GTID, TAGGED_GTID, MARIADB_GTID];
    /// HEARTBEAT, in both versions. The server sends these events, but writes them to no file.
    pub(super) const HEARTBEATS: [u8; 2] = [27, 41];
    /// Events that change no data: STOP, IGNORABLE, ROWS_QUERY, PREVIOUS_GTIDS, TRANSACTION_CONTEXT, VIEW_CHANGE, ANNOTATE_ROWS,
    /// BINLOG_CHECKPOINT, GTID_LIST and START_ENCRYPTION.
    pub(super) const HARMLESS: [u8; 10] = [3, 28, 29, 35, 36, 37, 160, 161, 163, 164];
    /// The variables of the next statement: INTVAR, RAND and USER_VAR.
    pub(super) const VARIABLES: [u8; 3] = [5, 13, 14];
    /// A `LOAD DATA` with its file: APPEND_BLOCK, DELETE_FILE, BEGIN_LOAD_QUERY and EXECUTE_LOAD_QUERY.
    pub(super) const OF_LOAD_DATA: [u8; 4] = [9, 11, 17, 18];
}

/// After this many heartbeats in a row, the reader checks that the log is still the one that it waits for.
const IDLE_HEARTBEATS: u32 = 6;

struct Reader<O> {
    server: Server,
    flavor: Flavor,
    /// Heartbeats since the last event.
    heartbeats: u32,
    charsets: Charsets,
    output: O,
    /// The end of the last record, and so the beginning of the transaction.
    begun: Position,
    /// The end of the last event.
    offset: u64,
    /// The log that a rotation has named.
    next_log: Option<String>,
    transaction: Transaction,
}

/// Sends a record of JSON lines for each transaction after `from`, until the server closes the connection.
pub(super) async fn follow(
    server: Server,
    from: Position,
    skip: Option<String>,
    sender: Sender,
) -> UnitOutcome {
    let (log, begun) = server.log(&from).await?;
    read(server, log, begun, Lines::new(sender, skip)).await
}

/// Hands each transaction of a log that was opened at `begun` to `output`, until the server closes the connection.
pub(super) async fn read<O: Output>(
    server: Server,
    mut log: Log,
    begun: Position,
    output: O,
) -> Result<(), O::Error> {
    let charsets = Charsets::of(&server).await?;

    let mut reader = Reader::new(server, log.flavor, charsets, begun, output);
    while let Some(event) = log.next().await? {
        reader.take(&event).await?;
    }
    Ok(())
}

impl<O: Output> Reader<O> {
    fn new(server: Server, flavor: Flavor, charsets: Charsets, begun: Position, output: O) -> Self {
        Self {
            server,
            flavor,
            heartbeats: 0,
            charsets,
            output,
            offset: begun.offset,
            begun,
            next_log: None,
            transaction: Transaction::default(),
        }
    }

    /// Handles one event, and sends the transaction if the event ends it.
    async fn take(&mut self, event: &Event) -> Result<(), O::Error> {
        let kind = event.header().event_type_raw();
        if event::HEARTBEATS.contains(&kind) {
            return Ok(self.idle().await?);
        }
        self.heartbeats = 0;

        let is_intact = self.transaction.is_unpacked || has_right_checksum(event);
        if is_intact && [event::ROTATE, event::FORMAT_DESCRIPTION].contains(&kind) {
            return self.change_log(event).await;
        }

        if event::GTIDS.contains(&kind) && self.transaction.is_open {
            self.transaction.fail("it has no end".to_owned());
            self.finish().await?;
        }
        self.advance(event)?;

        let read = if is_intact {
            self.read(kind, event).await
        } else {
            Err(format!("an event of type {kind} has a wrong checksum").into())
        };

        let is_end = match read {
            Ok(is_end) => is_end,
            Err(Unread::Server(error)) => return Err(error.into()),
            Err(Unread::Event(why)) => {
                self.transaction.fail(why);
                self.output.truncate(0);
                let is_alone = !self.transaction.is_open && !event::OF_LOAD_DATA.contains(&kind);
                is_alone || [event::XID, event::XA_PREPARE].contains(&kind)
            }
        };
        if is_end { self.finish().await } else { Ok(()) }
    }

    /// Counts a heartbeat, and now and then checks the log's fingerprint: a server whose log is reset may go on waiting at the
    /// end of the deleted file, and send nothing but heartbeats.
    async fn idle(&mut self) -> Outcome {
        self.heartbeats += 1;
        if self.heartbeats.is_multiple_of(IDLE_HEARTBEATS) {
            let end = self.server.position().await?;
            if (&end.log, end.offset) != (&self.begun.log, self.offset) {
                self.server.log(&self.begun).await?;
            }
        }

        let offset = if self.transaction.is_open { self.begun.offset } else { self.offset };
        self.output.idle(Position { offset, ..self.begun.clone() }).await
    }

    /// Moves the offset to the end of an event, if the event has a position.
    fn advance(&mut self, event: &Event) -> Outcome {
        let end = u64::from(event.header().log_pos());

        // An event that the server has made up, or that was inside a compressed one, has no place of its own in the log.
        if end == 0 || self.transaction.is_unpacked {
            return Ok(());
        }

        if end < self.offset {
            return Err(WorkerError::Lasting(format!(
                "{} has over 4 GiB, where positions end",
                self.begun.log
            )));
        }
        self.offset = end;
        Ok(())
    }

    /// Adds an event to the transaction. Returns whether the event ends it.
    async fn read(&mut self, kind: u8, event: &Event) -> Result<bool, Unread> {
        let Self { transaction, charsets, output, .. } = self;
        let not_understood = |why: &str| Err(why.to_owned().into());
        output.event(event)?;

        match kind {
            event::XID => return Ok(true),
            event::QUERY | event::QUERY_COMPRESSED => {
                return transaction.statement(event, kind == event::QUERY_COMPRESSED, charsets, output).await;
            }
            event::TABLE_MAP => transaction.table(event, self.flavor, output)?,
            _ if let Some(format) = Format::of(kind) => {
                transaction.rows(event, format, charsets, output).await?;
            }

            event::MARIADB_GTID => transaction.begin_in_mariadb(event.data()),
            // The library yields the payload's events next. If it cannot unpack them it yields none, and the transaction has no
            // end.
            event::TRANSACTION_PAYLOAD => {
                transaction.is_open = true;
                transaction.is_unpacked = true;
            }
            _ if event::VARIABLES.contains(&kind) => transaction.has_variables = true,
            _ if event::GTIDS.contains(&kind) || event::HARMLESS.contains(&kind) => {}

            // The first byte says that this is a commit in one phase.
            event::XA_PREPARE if event.data().first() == Some(&1) || output.length() == 0 => return Ok(true),
            event::PARTIAL_UPDATE_ROWS if transaction.leaves_out(event) => {}

            event::XA_PREPARE => return not_understood(XA),
            event::INCIDENT => {
                return not_understood("the server says that its log lacks changes here (an INCIDENT event)");
            }
            event::PARTIAL_UPDATE_ROWS => {
                return not_understood(
                    "it has only the changed part of a JSON value: binlog_row_value_options must be empty",
                );
            }
            _ if event::OF_LOAD_DATA.contains(&kind) => {
                return not_understood(STATEMENT);
            }
            _ => {
                return not_understood(&format!(
                    "it has an event of type {kind}, which this worker does not know"
                ));
            }
        }
        Ok(false)
    }

    /// Handles a rotation, which names the next log, or the format description that follows it and begins that log.
    async fn change_log(&mut self, event: &Event) -> Result<(), O::Error> {
        // A transaction that is open at the end of a log was cut off by a crash, and rolled back. A compressed payload is
        // written whole, so its transaction was not rolled back.
        if self.transaction.is_unpacked {
            self.transaction.fail("its compressed events cannot be unpacked".to_owned());
            self.finish().await?;
        }
        self.transaction = Transaction::default();
        self.output.truncate(0);

        if event.header().event_type_raw() == event::ROTATE {
            // No rotation has ended the last log: the server was restarted, or that log was reset and another has its name.
            if event.header().log_pos() == 0 && self.next_log.is_none() {
                self.server.log(&self.begun).await?;
            }
            let rotation = event.read_event::<RotateEvent<'_>>().map_err(WorkerError::from)?;
            self.next_log = Some(rotation.name().into_owned());
        } else if let Some(log) = self.next_log.take() {
            self.offset = FIRST_OFFSET;
            self.begun = Position { log, offset: FIRST_OFFSET, fingerprint: Some(Log::fingerprint(event)) };
            self.output.rotated(self.begun.clone()).await?;
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<(), O::Error> {
        let end = Position { offset: self.offset, ..self.begun.clone() };
        let begun = std::mem::replace(&mut self.begun, end.clone());

        let problem = std::mem::take(&mut self.transaction).problem;
        if problem.is_some() {
            self.output.truncate(0);
        }
        self.output.finish(&begun, end, problem).await
    }
}

fn has_right_checksum(event: &Event) -> bool {
    let crc = BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32;
    let has_one = event.footer().get_checksum_alg() == Ok(Some(crc));
    !has_one || event.checksum() == Some(event.calc_checksum(crc).to_le_bytes())
}
