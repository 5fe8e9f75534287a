//! Connects to a MySQL or MariaDB server, and checks what DM checks before it follows one
//! (<https://docs.pingcap.com/tidb/v6.1/dm-precheck>): the version, `server_id`, the binary log, and the rights to read it.

use super::{
    Outcome, Position,
    endpoint::{ANSWER_TIMEOUT, Endpoint, to_worker},
};
use futures::TryStreamExt as _;
use mysql_async::{
    BinlogStream, BinlogStreamRequest, Conn, Error, GnoInterval, Row, Sid,
    binlog::{
        BinlogVersion, EventType,
        events::{Event, RotateEvent},
    },
    prelude::{FromRow, Queryable as _},
};
use quorate_migration::{
    gtid::GtidSet,
    task::{Database, Tls},
};
use quorate_net::{rt, worker::WorkerError};
use quorate_proto::v1::source_config::Upstream;
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

/// How long a server may send nothing of its log before it sends a heartbeat.
const HEARTBEAT: Duration = Duration::from_secs(ANSWER_TIMEOUT.as_secs() / 3);
/// Where the first event of a log is.
pub(super) const FIRST_OFFSET: u64 = 4;
/// Settings, with what they must be where the server has them.
const NEEDED: [(&str, &[&str]); 5] = [
    ("log_bin", &["ON"]),
    ("binlog_format", &["ROW"]),
    ("binlog_row_image", &["FULL", "FULL_NODUP"]),
    // Otherwise the log has neither signs nor character sets.
    ("binlog_row_metadata", &["FULL", "MINIMAL"]),
    ("binlog_row_value_options", &[""]),
];

/// The global variables of a server.
#[derive(Clone, Debug)]
pub(super) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(super) async fn read(connection: &mut Conn) -> mysql_async::Result<Self> {
        let all: Vec<(String, Option<String>)> = connection.query("SHOW GLOBAL VARIABLES").await?;
        Ok(Self(all.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect()))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn flavor(&self) -> Flavor {
        if self.get("version").is_some_and(|it| it.contains("MariaDB")) {
            Flavor::MariaDb
        } else {
            Flavor::MySql
        }
    }

    /// TiDB's own version, from a text such as `8.0.11-TiDB-v8.5.1`.
    pub(super) fn tidb_version(&self) -> Option<&str> {
        Some(self.get("version")?.split_once("-TiDB-")?.1)
    }

    pub(super) fn is_tidb(&self) -> bool {
        self.tidb_version().is_some()
    }

    pub(super) fn is_at_least(&self, least: [u32; 3]) -> bool {
        let parts = self.get("version").unwrap_or_default().split(['.', '-']);
        Vec::from_iter(parts.map_while(|part| part.parse::<u32>().ok()))[..] >= least[..]
    }

    /// The statement that shows where the log ends. MySQL has renamed it.
    pub(super) fn status_query(&self) -> &'static str {
        let is_renamed = self.flavor() == Flavor::MySql && self.is_at_least([8, 2, 0]);
        if is_renamed { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
    }

    /// Whether the log has the rows that foreign keys change, as it has from MySQL 9.6 on.
    pub(super) fn logs_cascades(&self) -> bool {
        self.get("innodb_native_foreign_keys") == Some("OFF")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flavor {
    MySql,
    MariaDb,
}

/// A collation of a server, with its character set.
pub(super) struct Collation {
    pub(super) name: String,
    pub(super) charset: String,
}

/// The events of a server, from a position on.
pub(super) struct Log {
    server: Server,
    events: BinlogStream,
    pub(super) flavor: Flavor,
}

impl Log {
    /// `None`: the server has ended the connection.
    pub(super) async fn next(&mut self) -> Outcome<Option<Event>> {
        self.server.in_time(self.events.try_next()).await
    }

    /// Identifies a log by the server that began it and the time, both from the format description at its start.
    pub(super) fn fingerprint(description: &Event) -> String {
        format!("server {} at {}", description.header().server_id(), description.header().timestamp())
    }
}

/// A source that is a MySQL or MariaDB server.
#[derive(Clone)]
pub struct Server {
    pub(super) endpoint: Endpoint,
    flavor: String,
    /// Whether the source asks to be followed by transaction ids.
    pub(super) enable_gtid: bool,
}

impl Server {
    /// `None`: the source is no server.
    #[must_use]
    pub fn of(upstream: &Upstream, password: &str) -> Option<Self> {
        let server = upstream.server()?;
        let tls = upstream.tls().map(|it| Tls {
            ca: it.ca.clone(),
            certificate: it.certificate.clone(),
            key: it.key.clone(),
        });
        let database = Database {
            host: server.host.clone(),
            port: server.port as u16,
            user: server.user.clone(),
            tls,
            session: BTreeMap::new(),
        };

        let endpoint = Endpoint::new(&database, password);
        Some(Self { endpoint, flavor: server.flavor.clone(), enable_gtid: server.enable_gtid })
    }

    fn name(&self) -> &str {
        &self.endpoint.name
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Outcome<T> {
        self.endpoint.in_time(work).await.map_err(to_worker)
    }

    /// Connects, and checks the server's settings. Returns the connection and the settings.
    pub(super) async fn connect(&self) -> Outcome<(Conn, Settings)> {
        let mut connection = self.endpoint.connect().await.map_err(to_worker)?;
        let settings = self.in_time(Settings::read(&mut connection)).await?;

        let wrong = self.mistakes(&settings);
        if wrong.is_empty() {
            Ok((connection, settings))
        } else {
            Err(WorkerError::Lasting(format!("{}: {}", self.name(), wrong.join("; "))))
        }
    }

    /// Runs a query on a connection of its own.
    pub(super) async fn ask<T: FromRow + Send + 'static>(&self, query: &str) -> Outcome<Vec<T>> {
        let mut connection = self.endpoint.connect().await.map_err(to_worker)?;
        let rows = self.in_time(connection.query(query)).await?;
        self.in_time(connection.disconnect()).await.map(|()| rows)
    }

    /// The character set of each collation, by its id.
    pub(super) async fn collations(&self) -> Outcome<HashMap<usize, Collation>> {
        // Only MariaDB from 10.10 on runs the `/*M!` comment. It lists collations of several character sets in another table.
        let query = "SELECT ID, COLLATION_NAME, CHARACTER_SET_NAME FROM information_schema.COLLATIONS WHERE ID IS NOT NULL \
            /*M!101001 UNION SELECT ID, FULL_COLLATION_NAME, CHARACTER_SET_NAME \
            FROM information_schema.COLLATION_CHARACTER_SET_APPLICABILITY */";
        let rows = self.ask::<(usize, String, String)>(query).await?;
        Ok(rows.into_iter().map(|(id, name, charset)| (id, Collation { name, charset })).collect())
    }

    /// The position at which the server's log ends.
    pub(super) async fn position(&self) -> Outcome<Position> {
        let (mut connection, settings) = self.connect().await?;
        let status = self.in_time(connection.query_first(settings.status_query())).await?;
        self.position_in(status.as_ref())
    }

    /// The position in the answer to [`Settings::status_query`].
    pub(super) fn position_in(&self, status: Option<&Row>) -> Outcome<Position> {
        let position = |row: &Row| {
            Some(Position { log: row.get_opt(0)?.ok()?, offset: row.get_opt(1)?.ok()?, fingerprint: None })
        };
        let missing = || WorkerError::Lasting(format!("{}: it names no binary log", self.name()));
        status.and_then(position).ok_or_else(missing)
    }

    /// Opens the server's log at `from`, and fails if `from` has the fingerprint of another log. Also returns `from` with its
    /// fingerprint.
    pub(super) async fn log(&self, from: &Position) -> Outcome<(Log, Position)> {
        let (log, start) = self.request_log(from, None).await?;

        debug_assert!(start.fingerprint.is_some(), "a log is read up to its description when it is opened");
        let found = start.fingerprint.unwrap_or_default();
        if let Some(known) = from.fingerprint.as_ref().filter(|known| **known != found) {
            return Err(WorkerError::Lasting(format!(
                "{} has another {} than the one that was read: it was begun by {found}, not by {known}. \
                 Bring that server back and resume, or name the same place in this log with `quorate task skip --to`",
                self.name(),
                from.log
            )));
        }
        Ok((log, Position { fingerprint: Some(found), ..from.clone() }))
    }

    /// Opens the server's log at the first transaction that is not among `gtids`. Also returns the start of that file.
    pub(super) async fn log_after(&self, gtids: &GtidSet) -> Outcome<(Log, Position)> {
        self.request_log(&Position::default(), Some(gtids)).await
    }

    /// Returns the log, and the start of the file that it begins in.
    async fn request_log(&self, from: &Position, gtids: Option<&GtidSet>) -> Outcome<(Log, Position)> {
        let (mut connection, settings) = self.connect().await?;
        let flavor = settings.flavor();

        // With capability 4, MariaDB sends its own events as they are.
        let mut variables =
            format!("SET @master_heartbeat_period = {}, @mariadb_slave_capability = 4", HEARTBEAT.as_nanos());
        // The id is random, because a server ends the connection of a replica when another comes with the same id.
        let mut request = BinlogStreamRequest::new(rt::random() as u32 | 1 << 31)
            .with_filename(from.log.as_bytes())
            .with_pos(from.offset.max(FIRST_OFFSET));
        match (gtids, flavor) {
            (None, _) => {}
            (Some(gtids), Flavor::MySql) => request = request.with_gtid().with_gtid_set(sids(gtids)),
            (Some(gtids), Flavor::MariaDb) => {
                variables += &format!(", @slave_connect_state = '{gtids}', @slave_gtid_strict_mode = 1");
            }
        }
        self.in_time(connection.query_drop(variables)).await?;

        let events =
            self.in_time(connection.get_binlog_stream(request)).await.map_err(|error| match error {
                WorkerError::Lasting(why) => {
                    WorkerError::Lasting(format!("{why}; the user needs REPLICATION SLAVE"))
                }
                passing => passing,
            })?;
        let mut log = Log { server: self.clone(), events, flavor };

        // A server begins with the name of the log and with its description, wherever it is asked to begin.
        let mut start = Position { offset: FIRST_OFFSET, ..Position::default() };
        while start.fingerprint.is_none() {
            let event = log.next().await?;
            let event =
                event.ok_or_else(|| WorkerError::Passing(format!("{}: it sends no log", self.name())))?;

            let kind = event.header().event_type_raw();
            if kind == EventType::ROTATE_EVENT as u8 {
                start.log = first_log_name(&event)?;
            } else if kind == EventType::FORMAT_DESCRIPTION_EVENT as u8 {
                start.fingerprint = Some(Log::fingerprint(&event));
            }
        }
        Ok((log, start))
    }

    /// Tries all that a worker would do, and says what was found.
    ///
    /// # Errors
    /// A message that says why a worker could not follow this server.
    pub async fn check(&self) -> Result<String, String> {
        let tried = async {
            let (_, settings) = self.connect().await?;
            let position = self.position().await?;
            self.log(&position).await?;

            let note = match settings.get("binlog_row_metadata") {
                Some("FULL") => "",
                Some(_) => "; without binlog_row_metadata=FULL columns have no names",
                None => "; its log has no names, signs or character sets, so text is copied as hex",
            };
            Ok(format!(
                "{} is {}, and its log is at {position}{note}",
                self.name(),
                settings.get("version").unwrap_or_default()
            ))
        };
        tried.await.map_err(|(WorkerError::Passing(why) | WorkerError::Lasting(why))| why)
    }

    /// Lists what keeps a worker from following a server with these settings.
    fn mistakes(&self, settings: &Settings) -> Vec<String> {
        let (found, least) = match settings.flavor() {
            Flavor::MariaDb => ("mariadb", [10, 1, 2]),
            Flavor::MySql => ("mysql", [5, 6, 0]),
        };

        let mut wrong = Vec::new();
        if !settings.is_at_least(least) {
            let version = settings.get("version").unwrap_or_default();
            wrong.push(format!(
                "version is {version}: it must be at least {}.{}.{}",
                least[0], least[1], least[2]
            ));
        }

        if !self.flavor.is_empty() && self.flavor != found {
            wrong.push(format!("flavor is {}: the server is {found}", self.flavor));
        }
        if settings.get("server_id").is_none_or(|id| id == "0") {
            wrong.push("server_id is 0: it must be set".to_owned());
        }
        if let Some(mode) = settings.get("gtid_mode").filter(|mode| self.enable_gtid && *mode != "ON") {
            wrong.push(format!("gtid_mode is {mode}: it must be ON for enable-gtid"));
        }
        for (name, right) in NEEDED {
            let found =
                settings.get(name).filter(|value| !right.iter().any(|it| value.eq_ignore_ascii_case(it)));
            wrong.extend(found.map(|value| format!("{name} is {value}: it must be {:?}", right[0])));
        }
        wrong
    }
}

/// The name in the rotation with which a server begins. The library cannot know yet whether a checksum follows it.
fn first_log_name(rotation: &Event) -> Outcome<String> {
    let mut bytes = Vec::new();
    rotation.write(BinlogVersion::Version4, &mut bytes)?;
    let has_checksum = bytes.split_last_chunk().is_some_and(|(rest, last)| {
        let mut checksum = flate2::Crc::new();
        checksum.update(rest);
        checksum.sum() == u32::from_le_bytes(*last)
    });

    let rotation = rotation.read_event::<RotateEvent<'_>>()?;
    let name = rotation.name_raw();
    let length = name.len().saturating_sub(if has_checksum { size_of::<u32>() } else { 0 });
    Ok(String::from_utf8_lossy(&name[..length]).into_owned())
}

/// MySQL's transaction ids, as the request for its log has them.
fn sids(gtids: &GtidSet) -> Vec<Sid<'static>> {
    let mut intervals = BTreeMap::<u128, Vec<_>>::new();
    for (uuid, first, last) in gtids.intervals() {
        intervals.entry(uuid).or_default().push(GnoInterval::new(first, last + 1));
    }
    intervals
        .into_iter()
        .map(|(uuid, intervals)| Sid::new(uuid.to_be_bytes()).with_intervals(intervals))
        .collect()
}
