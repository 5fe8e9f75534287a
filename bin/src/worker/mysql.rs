//! Connects to a MySQL or MariaDB server, and checks what DM checks before it follows one
//! (<https://docs.pingcap.com/tidb/v6.1/dm-precheck>): the version, `server_id`, the binary log, and the rights to read it.

use super::{Outcome, Position};
use futures::TryStreamExt as _;
use mysql_async::{
    BinlogStream, BinlogStreamRequest, Conn, Error, Opts, OptsBuilder, Row,
    binlog::{EventType, events::Event},
    prelude::{FromRow, Queryable as _},
};
use quorate_net::{rt, worker::WorkerError};
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

/// The time limit for a connection with its checks, and between two packets of the log. The server is asked for a heartbeat
/// every third of this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Server errors that no retry mends: a wrong password, a missing right (twice), and a position that the log does not have.
const LASTING: [u16; 4] = [1045, 1044, 1227, 1236];
/// `ER_PARSE_ERROR`.
const SYNTAX: u16 = 1064;
/// The largest event. It can be larger than the server's own `max_allowed_packet`: an update has its row twice.
const EVENT_BYTES: usize = 1024 * 1024 * 1024;
/// Settings, with what they must be where the server has them.
const NEEDED: [(&str, &[&str]); 5] = [
    ("log_bin", &["ON"]),
    ("binlog_format", &["ROW"]),
    ("binlog_row_image", &["FULL", "FULL_NODUP"]),
    // Otherwise the log has neither signs nor character sets.
    ("binlog_row_metadata", &["FULL", "MINIMAL"]),
    ("binlog_row_value_options", &[""]),
];

type Settings = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flavor {
    MySql,
    MariaDb,
}

impl Flavor {
    fn of(settings: &Settings) -> Self {
        if settings.get("version").is_some_and(|it| it.contains("MariaDB")) {
            Self::MariaDb
        } else {
            Self::MySql
        }
    }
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

#[derive(Clone)]
pub(crate) struct Server {
    options: Opts,
    /// `user@host:port`.
    name: String,
    flavor: String,
    enable_gtid: bool,
}

impl Server {
    pub(crate) fn new(upstream: &pb::MysqlUpstream, password: &str) -> Self {
        let pb::MysqlUpstream { host, port, user, flavor, enable_gtid } = upstream;
        let options = OptsBuilder::default().ip_or_hostname(host).tcp_port(*port as u16).prefer_socket(false);
        let options = options.user(Some(user)).pass(Some(password).filter(|it| !it.is_empty()));
        let options = options.max_allowed_packet(Some(EVENT_BYTES)).into();

        Self {
            options,
            name: format!("{user}@{host}:{port}"),
            flavor: flavor.clone(),
            enable_gtid: *enable_gtid,
        }
    }

    /// Sorts an error of the library into lasting and passing.
    fn classify(&self, error: &Error) -> WorkerError {
        match error {
            Error::Server(it) if LASTING.contains(&it.code) => {
                WorkerError::Lasting(format!("{}: {it}", self.name))
            }
            _ => WorkerError::Passing(format!("{}: {error}", self.name)),
        }
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Outcome<T> {
        let silent = || WorkerError::Passing(format!("{}: no answer within {ANSWER_TIMEOUT:?}", self.name));
        rt::timeout(ANSWER_TIMEOUT, work).await.ok_or_else(silent)?.map_err(|error| self.classify(&error))
    }

    /// Connects, and checks the server's settings. Returns the connection and the settings.
    async fn connect(&self) -> Outcome<(Conn, Settings)> {
        if self.enable_gtid {
            let why =
                "enable-gtid is true: the worker that comes with Quorate follows positions; set it to false";
            return Err(WorkerError::Lasting(why.to_owned()));
        }

        let mut connection = self.in_time(Conn::new(self.options.clone())).await?;
        let settings: Vec<(String, Option<String>)> =
            self.in_time(connection.query("SHOW GLOBAL VARIABLES")).await?;
        let settings: BTreeMap<_, _> =
            settings.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect();

        let wrong = mistakes(&settings, &self.flavor);
        if wrong.is_empty() {
            Ok((connection, settings))
        } else {
            Err(WorkerError::Lasting(format!("{}: {}", self.name, wrong.join("; "))))
        }
    }

    /// Runs a query on a connection of its own.
    pub(super) async fn ask<T: FromRow + Send + 'static>(&self, query: &str) -> Outcome<Vec<T>> {
        self.in_time(async {
            let mut connection = Conn::new(self.options.clone()).await?;
            let rows = connection.query(query).await?;
            connection.disconnect().await.map(|()| rows)
        })
        .await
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
        let (mut connection, _) = self.connect().await?;
        let status = async {
            match connection.query_first::<Row, _>("SHOW MASTER STATUS").await {
                // MySQL 8.4 has renamed the statement.
                Err(Error::Server(it)) if it.code == SYNTAX => {
                    connection.query_first("SHOW BINARY LOG STATUS").await
                }
                row => row,
            }
        };

        let position = |row: Row| {
            Some(Position { log: row.get_opt(0)?.ok()?, offset: row.get_opt(1)?.ok()?, fingerprint: None })
        };
        let missing = || WorkerError::Lasting(format!("{}: it names no binary log", self.name));
        self.in_time(status).await?.and_then(position).ok_or_else(missing)
    }

    /// Opens the server's log at `from`, and fails if `from` has the fingerprint of another log. Also returns `from` with its
    /// fingerprint.
    pub(super) async fn log(&self, from: &Position) -> Outcome<(Log, Position)> {
        let mut log = self.request_log(from).await?;

        // A server begins with the name of the log and with its description, wherever it is asked to begin.
        let description = loop {
            let event = log.next().await?;
            let event =
                event.ok_or_else(|| WorkerError::Passing(format!("{}: it sends no log", self.name)))?;
            if event.header().event_type_raw() == EventType::FORMAT_DESCRIPTION_EVENT as u8 {
                break event;
            }
        };

        let found = Log::fingerprint(&description);
        if let Some(known) = from.fingerprint.as_ref().filter(|known| **known != found) {
            return Err(WorkerError::Lasting(format!(
                "{} has another {} than the one that was read: it was begun by {found}, not by {known}. \
                 Bring that server back and resume, or name the same place in this log with `quorate task skip --to`",
                self.name, from.log
            )));
        }
        Ok((log, Position { fingerprint: Some(found), ..from.clone() }))
    }

    async fn request_log(&self, from: &Position) -> Outcome<Log> {
        let (mut connection, settings) = self.connect().await?;

        // With capability 4, MariaDB sends its own events as they are.
        let period = (ANSWER_TIMEOUT / 3).as_nanos();
        let variables = format!("SET @master_heartbeat_period = {period}, @mariadb_slave_capability = 4");
        self.in_time(connection.query_drop(variables)).await?;

        // The id is random, because a server ends the connection of a replica when another comes with the same id.
        let id = rt::random() as u32 | 1 << 31;
        let request =
            BinlogStreamRequest::new(id).with_filename(from.log.as_bytes()).with_pos(from.offset.max(4));
        let events =
            self.in_time(connection.get_binlog_stream(request)).await.map_err(|error| match error {
                WorkerError::Lasting(why) => {
                    WorkerError::Lasting(format!("{why}; the user needs REPLICATION SLAVE"))
                }
                passing => passing,
            })?;

        Ok(Log { server: self.clone(), events, flavor: Flavor::of(&settings) })
    }

    /// Tries all that a worker would do, and says what was found.
    ///
    /// # Errors
    /// A message that says why a worker could not follow this server.
    pub(crate) async fn check(&self) -> Result<String, String> {
        let tried = async {
            let (_, settings) = self.connect().await?;
            let position = self.position().await?;
            self.log(&position).await?;

            let note = match settings.get("binlog_row_metadata").map(String::as_str) {
                Some("FULL") => "",
                Some(_) => "; without binlog_row_metadata=FULL columns have no names",
                None => "; its log has no names, signs or character sets, so text is copied as hex",
            };
            Ok(format!(
                "{} is {}, and its log is at {position}{note}",
                self.name,
                settings.get("version").map_or("", |it| it)
            ))
        };
        tried.await.map_err(|(WorkerError::Passing(why) | WorkerError::Lasting(why))| why)
    }
}

/// Lists what keeps a worker from following a server with these settings.
fn mistakes(settings: &Settings, flavor: &str) -> Vec<String> {
    let version = settings.get("version").map_or("", |it| it);
    let (found, least) = match Flavor::of(settings) {
        Flavor::MariaDb => ("mariadb", [10, 1, 2]),
        Flavor::MySql => ("mysql", [5, 6, 0]),
    };
    let numbers: Vec<u32> = version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();

    let mut wrong = Vec::new();
    if numbers[..] < least[..] {
        wrong.push(format!(
            "version is {version}: it must be at least {}.{}.{}",
            least[0], least[1], least[2]
        ));
    }

    if !flavor.is_empty() && flavor != found {
        wrong.push(format!("flavor is {flavor}: the server is {found}"));
    }
    if settings.get("server_id").is_none_or(|id| id == "0") {
        wrong.push("server_id is 0: it must be set".to_owned());
    }
    for (name, right) in NEEDED {
        let found = settings.get(name).filter(|value| !right.iter().any(|it| value.eq_ignore_ascii_case(it)));
        wrong.extend(found.map(|value| format!("{name} is {value}: it must be {:?}", right[0])));
    }
    wrong
}
