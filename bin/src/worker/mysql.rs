//! Connects to a MySQL or MariaDB server, and checks what DM checks before it follows one
//! (<https://docs.pingcap.com/tidb/v6.1/dm-precheck>): the version, `server_id`, the binary log, and the rights to read it.

use super::{Outcome, upstream::Position};
use futures::TryStreamExt as _;
use mysql_async::{
    BinlogStream, BinlogStreamRequest, Conn, Error, Opts, OptsBuilder, Row, prelude::Queryable as _,
};
use quorate_net::{rt, worker::Trouble};
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, time::Duration};

/// For a connection with its checks, and between two packets of the log: the server sends one every third of it.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);
/// Server errors that no retry mends: a wrong password, a missing right (twice), and a position that the log does not have.
const LASTING: [u16; 4] = [1045, 1044, 1227, 1236];
/// `ER_PARSE_ERROR`.
const SYNTAX: u16 = 1064;
/// Settings, with what they must be. Compressed events are MariaDB's own, and partial ones MySQL's.
const NEEDED: [(&str, &str); 5] = [
    ("log_bin", "ON"),
    ("binlog_format", "ROW"),
    ("binlog_row_image", "FULL"),
    ("log_bin_compress", "OFF"),
    ("binlog_row_value_options", ""),
];

#[derive(Clone)]
pub(crate) struct Server {
    options: Opts,
    /// `user@host:port`.
    name: String,
    flavor: String,
}

impl Server {
    pub(crate) fn new(upstream: &pb::MysqlUpstream, password: &str) -> Self {
        let pb::MysqlUpstream { host, port, user, flavor, .. } = upstream;
        let options = OptsBuilder::default().ip_or_hostname(host).tcp_port(*port as u16).prefer_socket(false);
        let options = options.user(Some(user)).pass(Some(password).filter(|it| !it.is_empty())).into();
        Self { options, name: format!("{user}@{host}:{port}"), flavor: flavor.clone() }
    }

    pub(super) fn trouble(&self, error: &Error) -> Trouble {
        match error {
            Error::Server(it) if LASTING.contains(&it.code) => {
                Trouble::Lasting(format!("{}: {it}", self.name))
            }
            _ => Trouble::Passing(format!("{}: {error}", self.name)),
        }
    }

    pub(super) async fn in_time<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Outcome<T> {
        let silent = || Trouble::Passing(format!("{}: no answer within {PATIENCE:?}", self.name));
        rt::timeout(PATIENCE, work).await.ok_or_else(silent)?.map_err(|error| self.trouble(&error))
    }

    /// A connection to a server whose settings are right, and what to say of it.
    async fn connect(&self) -> Outcome<(Conn, BTreeMap<String, String>)> {
        let mut connection = self.in_time(Conn::new(self.options.clone())).await?;
        let settings: Vec<(String, Option<String>)> =
            self.in_time(connection.query("SHOW GLOBAL VARIABLES")).await?;
        let settings: BTreeMap<_, _> =
            settings.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect();
        let wrong = mistakes(&settings, &self.flavor);
        if wrong.is_empty() {
            Ok((connection, settings))
        } else {
            Err(Trouble::Lasting(format!("{}: {}", self.name, wrong.join("; "))))
        }
    }

    /// The end of its log.
    pub(super) async fn position(&self) -> Outcome<Position> {
        let (mut connection, _) = self.connect().await?;
        let status = async {
            match connection.query_first::<Row, _>("SHOW MASTER STATUS").await {
                // Its name since MySQL 8.4.
                Err(Error::Server(it)) if it.code == SYNTAX => {
                    connection.query_first("SHOW BINARY LOG STATUS").await
                }
                row => row,
            }
        };
        let position =
            |row: Row| Some(Position { log: row.get_opt(0)?.ok()?, offset: row.get_opt(1)?.ok()? });
        let missing = || Trouble::Lasting(format!("{}: it names no binary log", self.name));
        self.in_time(status).await?.and_then(position).ok_or_else(missing)
    }

    pub(super) async fn log(&self, from: &Position) -> Outcome<BinlogStream> {
        let (mut connection, _) = self.connect().await?;
        let period = (PATIENCE / 3).as_nanos();
        self.in_time(connection.query_drop(format!("SET @master_heartbeat_period = {period}"))).await?;
        // A server ends the connection of a replica when another comes with its id.
        let id = rt::random() as u32 | 1 << 31;
        let request =
            BinlogStreamRequest::new(id).with_filename(from.log.as_bytes()).with_pos(from.offset.max(4));
        self.in_time(connection.get_binlog_stream(request)).await.map_err(|trouble| match trouble {
            Trouble::Lasting(why) => Trouble::Lasting(format!("{why}; the user needs REPLICATION SLAVE")),
            passing => passing,
        })
    }

    /// Tries all that a worker would do, and says what was found.
    ///
    /// # Errors
    /// What is wrong.
    pub(crate) async fn check(&self) -> Result<String, String> {
        let tried = async {
            let ((_, settings), position) = (self.connect().await?, self.position().await?);
            self.in_time(self.log(&position).await?.try_next()).await?;
            let has_names = settings.get("binlog_row_metadata").is_some_and(|it| it == "FULL");
            let note = if has_names {
                ""
            } else {
                "; without binlog_row_metadata=FULL columns have no names, and all numbers count as signed"
            };
            Ok(format!(
                "{} is {}, and its log is at {position}{note}",
                self.name,
                settings.get("version").map_or("", |it| it)
            ))
        };
        tried.await.map_err(|(Trouble::Passing(why) | Trouble::Lasting(why))| why)
    }
}

fn mistakes(settings: &BTreeMap<String, String>, flavor: &str) -> Vec<String> {
    let version = settings.get("version").map_or("", |it| it);
    let (found, least) =
        if version.contains("MariaDB") { ("mariadb", [10, 1, 2]) } else { ("mysql", [5, 6, 0]) };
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
        let found = settings.get(name).filter(|value| !value.eq_ignore_ascii_case(right));
        wrong.extend(found.map(|value| format!("{name} is {value}: it must be {right:?}")));
    }
    wrong
}
