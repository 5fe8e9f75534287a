//! Reads a source's log ahead, as the transactions that the sync applies.

use super::{
    Databases,
    context::{self, Context},
    programs::Reach,
    progress::Meter,
    source::Source,
    xa::Prepared,
};
use crate::{
    Position as FilePosition,
    binlog::{
        self,
        bytes::Input,
        charsets::Charsets,
        event,
        output::{Output, Unread},
        rows::{Change as Kind, Format, Rows, ends_statement},
        table::Table,
        variables::Variables,
    },
    endpoint::{from_worker, to_worker},
    mysql::{Flavor, Server, Settings},
};
use mysql_async::binlog::events::{Event, QueryEvent};
use quorate_migration::{
    error::{Error, Outcome, excerpt},
    gtid::{Gtid, GtidSet},
    limits::BATCH_TRANSACTIONS,
    name::TableName,
    position::Position,
    rules::{self, Rules},
    servers::{self, Change, Definition, Transaction},
    statement::{Effect, Statement},
};
use quorate_net::{rt::Tasks, worker::WorkerError};
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The most bytes that the events of one transaction may have: it is held in memory until its end is read.
const TRANSACTION_BYTES: usize = 1024 * 1024 * 1024;
/// What is read ahead and being applied, in bytes. A larger transaction is applied alone.
const AHEAD_BYTES: usize = 32 * 1024 * 1024;
/// What an event takes in memory beside its rows, about.
const EVENT_BYTES: usize = 512;
/// What it takes for each column of its table.
const COLUMN_BYTES: usize = 160;

/// `LOG_EVENT_THREAD_SPECIFIC_F`: the statement has used a temporary table.
const OF_SESSION: u16 = 4;

/// The rows of one event.
pub(super) struct RowsEvent {
    pub(super) table: Arc<Table>,
    pub(super) rows: Rows<'static>,
    /// The source's.
    pub(super) flavor: Flavor,
    /// The character set of each column, if it has text and the log says which.
    pub(super) charsets: Arc<[Option<String>]>,
    /// Whether foreign keys may have changed rows that the log does not have.
    pub(super) may_cascade: bool,
    /// Whether their statement has deleted from another table before. A server may log a row as it was before
    /// that delete cascaded.
    pub(super) follows_delete: bool,
    /// Whether the log has the rows that foreign keys change. They come without checks of foreign keys.
    pub(super) logs_cascades: bool,
    /// A number that only the events of one statement share.
    pub(super) statement: u64,
}

enum Item {
    /// A transaction with the time of its commit, and its share of what may be read ahead.
    Transaction(Box<Transaction<Databases>>, u32, OwnedSemaphorePermit),
    Idle,
    Failed(Error),
}

pub(super) struct Log {
    items: mpsc::Receiver<Item>,
    /// The shares of the transactions that are being applied.
    shares: Vec<OwnedSemaphorePermit>,
    /// The error that ended reading. It is returned after the transactions that were read before it.
    error: Option<Error>,
    meter: Arc<Meter>,
    _task: Tasks,
}

impl Log {
    pub(super) async fn open(
        mut source: Source,
        rules: Rules,
        after: &Position,
        meter: Arc<Meter>,
    ) -> Outcome<Self> {
        let Position { log, offset, fingerprint, gtids } = after.clone();
        let at = FilePosition { log, offset, fingerprint };
        let server = source.server.clone();

        // The source may have been changed since the checkpoint was written.
        let gtids = match gtids {
            None if server.enable_gtid => source.identify(at.clone(), None).await?.gtids,
            Some(_) if !server.enable_gtid && at.log.is_empty() => {
                return Err(Error::Permanent(
                    "the task has begun at transaction ids: it needs enable-gtid".to_owned(),
                ));
            }
            gtids => gtids.filter(|_| server.enable_gtid),
        };
        let opened = match &gtids {
            Some(gtids) => {
                source.require_history(gtids).await?;
                server.log_after(gtids).await
            }
            None => server.log(&at).await,
        };
        let (log, begun) = opened.map_err(from_worker)?;

        let (sender, items) = mpsc::channel(BATCH_TRANSACTIONS.0 as usize);
        let collector = Collector::new(sender.clone(), source, rules, begun.clone(), gtids);
        let mut task = Tasks::default();
        task.spawn(async move {
            if let Err(error) = binlog::read(server, log, begun, collector).await {
                let _gone = sender.send(Item::Failed(from_worker(error))).await;
            }
        });
        Ok(Self { items, shares: Vec::new(), error: None, meter, _task: task })
    }
}

impl servers::Log<Databases> for Log {
    async fn next(&mut self) -> Outcome<Vec<Transaction<Databases>>> {
        self.shares.clear();
        self.meter.applied();
        if let Some(error) = self.error.take() {
            return Err(error);
        }

        let mut items = Vec::new();
        if self.items.recv_many(&mut items, BATCH_TRANSACTIONS.0 as usize).await == 0 {
            return Err(Error::Transient("the source has closed the connection".to_owned()));
        }

        let mut transactions = Vec::new();
        let mut times = None;
        for item in items {
            match item {
                Item::Transaction(transaction, time, share) => {
                    transactions.push(*transaction);
                    self.shares.push(share);
                    times = Some((times.map_or(time, |(first, _)| first), time));
                }
                Item::Idle => {}
                Item::Failed(error) => self.error = Some(error),
            }
        }

        if times.is_some() || self.error.is_none() {
            self.meter.applying(times);
        }
        Ok(transactions)
    }
}

/// Collects the transaction that is being read.
struct Collector {
    sender: mpsc::Sender<Item>,
    ahead: Arc<Semaphore>,
    server: Server,
    settings: Settings,
    rules: Rules,
    /// The end of the last transaction that was sent.
    sent: FilePosition,
    /// All transactions up to there, if the source is followed by their ids.
    gtids: Option<GtidSet>,
    /// The file that is being read.
    file: String,
    prepared: Prepared,
    reach: Reach,

    gtid: Option<Gtid>,
    /// The time of the last event.
    time: u32,
    /// Its flags.
    flags: u16,
    /// Where it begins, or the payload that it was packed in.
    offset: u64,
    definition: Option<Definition<Context>>,
    changes: Vec<Change<RowsEvent>>,
    /// Counts the statements that change rows.
    statement: u64,
    /// Whether the last event has ended one.
    has_statement_ended: bool,
    /// The tables from which the current statement has deleted, with cascades that the log lacks.
    deleted_from: Vec<TableName>,
    bytes: usize,
}

impl Collector {
    fn new(
        sender: mpsc::Sender<Item>,
        Source { server, settings, .. }: Source,
        rules: Rules,
        sent: FilePosition,
        gtids: Option<GtidSet>,
    ) -> Self {
        Self {
            sender,
            ahead: Arc::new(Semaphore::new(AHEAD_BYTES)),
            server,
            settings,
            rules,
            file: sent.log.clone(),
            prepared: Prepared::default(),
            reach: Reach::default(),
            flags: 0,
            offset: 0,
            sent,
            gtids,
            gtid: None,
            time: 0,
            definition: None,
            changes: Vec::new(),
            statement: 0,
            has_statement_ended: false,
            deleted_from: Vec::new(),
            bytes: 0,
        }
    }

    async fn send(&mut self, end: FilePosition, problem: Option<String>) -> crate::Outcome {
        self.sent = end.clone();
        let FilePosition { log, offset, fingerprint } = end;
        let transaction = Transaction {
            end: Position { log, offset, fingerprint, gtids: self.gtids.clone() },
            definition: self.definition.take(),
            changes: std::mem::take(&mut self.changes),
            problem,
        };

        let bytes = (std::mem::take(&mut self.bytes) + EVENT_BYTES).min(AHEAD_BYTES);
        let share = Arc::clone(&self.ahead).acquire_many_owned(bytes as u32).await?;
        Ok(self.sender.send(Item::Transaction(Box::new(transaction), self.time, share)).await?)
    }

    fn event_start(&self) -> FilePosition {
        FilePosition { log: self.file.clone(), offset: self.offset, fingerprint: None }
    }

    /// Moves the position without a transaction. Ids do not move so.
    async fn move_to(&mut self, position: FilePosition) -> crate::Outcome {
        if self.gtids.is_some() || position == self.sent { Ok(()) } else { self.send(position, None).await }
    }
}

impl Output for Collector {
    type Error = WorkerError;

    fn event(&mut self, event: &Event) -> Result<(), Unread> {
        let header = event.header();
        // The events that a server makes up have no time.
        self.time = if header.timestamp() == 0 { self.time } else { header.timestamp() };
        self.flags = header.flags_raw();
        self.offset = header.log_pos().checked_sub(header.event_size()).map_or(self.offset, u64::from);

        if self.has_statement_ended {
            self.statement += 1;
            self.deleted_from.clear();
        }
        self.has_statement_ended = ends_statement(header.event_type_raw(), event.data());
        if self.gtids.is_none() {
            return Ok(());
        }

        let mut input = Input(event.data());
        match header.event_type_raw() {
            event::GTID => {
                let _flags = input.take(1)?;
                let uuid = input.take(16)?.iter().fold(0, |sum, byte| sum << 8 | u128::from(*byte));
                self.gtid = Some(Gtid::MySql { uuid, number: input.little_endian(8)? });
            }
            event::MARIADB_GTID => {
                let sequence = input.little_endian(8)?;
                let domain = input.little_endian(4)? as u32;
                self.gtid = Some(Gtid::MariaDb { domain, server: header.server_id(), sequence });
            }
            event::ANONYMOUS_GTID | event::TAGGED_GTID => {
                let why = "the log has a transaction without an id, or with a tag: set enable-gtid to false";
                return Err(WorkerError::Lasting(why.to_owned()).into());
            }
            _ => {}
        }
        Ok(())
    }

    fn takes(&self, schema: &str, table: &str) -> bool {
        self.rules.selects(&TableName::new(schema, table))
    }

    async fn ignores(&mut self, event: &QueryEvent<'_>, text: &str) -> Result<bool, Unread> {
        let dialect = context::dialect(&Variables::of(event)?, &self.settings);
        let schema = event.schema();

        let at = self.event_start();
        match self.reach.doubt((text, &schema, dialect), &self.server, &self.rules, &at).await.map_err(to_worker)? {
            None => Ok(true),
            Some(why) => Err(format!(
                "it has a statement in the place of rows, and {why}: binlog_format must be ROW in every session, or a \
                 filter must ignore `all dml` of its table: {}",
                excerpt(text)
            )
            .into()),
        }
    }

    fn passes_over(&mut self, event: &QueryEvent<'_>, text: &str) -> Result<bool, Unread> {
        let dialect = context::dialect(&Variables::of(event)?, &self.settings);
        let statement = Statement::parse(text, &event.schema(), dialect);
        self.reach.note(&statement, &self.event_start());

        // The text is not decoded yet, so other names may be the task's.
        let has_plain_names = match statement.effect {
            Effect::NoTable(keyword) => {
                tracing::warn!("left out: a statement at {}: {keyword}", self.sent);
                true
            }
            Effect::Unknown => text.is_ascii(),
            _ => statement.subjects().iter().all(|name| name.to_string().is_ascii()),
        };
        Ok(has_plain_names && !statement.concerns(&self.rules))
    }

    async fn passes_xa(&mut self, text: &str) -> Result<bool, Unread> {
        if let Some(id) = text.strip_prefix("XA COMMIT ") {
            let at = self.event_start();
            if !self.prepared.is_harmless(id, &self.server, &self.rules, at).await? {
                return Err("it commits an XA transaction, which may have changed tables of the task"
                    .to_owned()
                    .into());
            }
        }

        self.prepared.note(text, self.length() > 0);
        Ok(true)
    }

    async fn rows(
        &mut self,
        table: &Arc<Table>,
        format: Format,
        rows: Rows<'_>,
        charsets: &mut Charsets,
    ) -> Result<(), Unread> {
        let name = TableName::new(&table.schema, &table.name);
        self.bytes += rows.images.len() + EVENT_BYTES + table.columns.len() * COLUMN_BYTES;
        if self.bytes > TRANSACTION_BYTES {
            return Err(format!("it has over {TRANSACTION_BYTES} bytes, which is the limit").into());
        }

        let charset = |id: usize| {
            let known =
                charsets.collation(id).map(|it| it.charset.clone()).filter(|it| super::sql::is_word(it));
            known.ok_or_else(|| format!("{name} has the collation {id}, which the server does not list"))
        };
        let charsets = table.columns.iter().map(|column| column.collation.map(charset).transpose());
        let logs_cascades = self.settings.logs_cascades();
        let may_cascade = rows.checks_foreign_keys && !logs_cascades;

        if may_cascade && format.change == Kind::Delete && !self.deleted_from.contains(&name) {
            self.deleted_from.push(name.clone());
        }

        let rows = RowsEvent {
            follows_delete: format.change == Kind::Delete && self.deleted_from.len() > 1,
            logs_cascades,
            statement: self.statement,
            table: Arc::clone(table),
            flavor: self.settings.flavor(),
            charsets: charsets.collect::<Result<_, _>>()?,
            may_cascade,
            rows: rows.into_owned(),
        };

        let event = match format.change {
            Kind::Insert => rules::Event::Insert,
            Kind::Update => rules::Event::Update,
            Kind::Delete => rules::Event::Delete,
        };
        self.changes.push(Change { table: name, event, rows });
        Ok(())
    }

    async fn statement(
        &mut self,
        event: &QueryEvent<'_>,
        bytes: &[u8],
        charsets: &mut Charsets,
    ) -> Result<(), Unread> {
        if self.length() > 0 {
            return Err("it has a statement after other changes".to_owned().into());
        }
        let variables = Variables::of(event)?;
        let Value::String(text) = charsets.decode_statement(&variables, bytes).await? else {
            return Err("it has a statement with bytes that are no text".to_owned().into());
        };

        let mut context = Context::new(variables, self.time, &self.settings, charsets);
        context.is_transcoded = text.as_bytes() != bytes;
        if let Some(query) = context.query_for_local_time("SYSTEM") {
            context.local_time = self.server.ask::<Option<String>>(&query).await?.pop().flatten();
        }

        // A temporary table hides the table of its name. Only `CREATE` and `DROP` say which they mean.
        let statement = Statement::parse(&text, &event.schema(), context.dialect);
        let is_plain = matches!(
            statement.effect,
            Effect::DropTables(_) | Effect::DropSchema(_) | Effect::CreateTable { .. }
        ) && statement.model().is_none();
        if self.flags & OF_SESSION != 0 && !is_plain && statement.concerns(&self.rules) {
            return Err(format!(
                "it names a temporary table; skip it if it changes no other: {}",
                excerpt(&text)
            )
            .into());
        }

        self.bytes += text.len();
        self.definition =
            Some(Definition { text, schema: event.schema().into(), dialect: context.dialect, context });
        Ok(())
    }

    fn length(&self) -> usize {
        usize::from(self.definition.is_some()) + self.changes.len()
    }

    fn truncate(&mut self, length: usize) {
        if length == 0 {
            self.definition = None;
            self.bytes = 0;
        }
        self.changes.truncate(length - usize::from(self.definition.is_some()));
    }

    async fn finish(
        &mut self,
        _: &FilePosition,
        end: FilePosition,
        problem: Option<String>,
    ) -> crate::Outcome {
        if let Some((gtids, gtid)) = self.gtids.as_mut().zip(self.gtid.take()) {
            gtids.add(gtid);
        }
        self.send(end, problem).await
    }

    async fn rotated(&mut self, start: FilePosition) -> crate::Outcome {
        self.file.clone_from(&start.log);
        self.move_to(start).await
    }

    async fn idle(&mut self, end: FilePosition) -> crate::Outcome {
        self.move_to(end).await?;
        Ok(self.sender.send(Item::Idle).await?)
    }
}
