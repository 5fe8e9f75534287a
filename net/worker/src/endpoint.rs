//! A server that speaks MySQL's protocol: how it is reached, and how its errors are sorted.

use mysql_async::{ClientIdentity, Conn, Opts, OptsBuilder, SslOpts};
use quorate_migration::{
    error::{Error, Outcome},
    task::{Database, is_pem},
};
use quorate_net::{rt, worker::WorkerError};
use std::{path::PathBuf, time::Duration};

/// The time limit for a connection, for a query about a server, and between two packets of its log.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// A statement may take hours. So only TCP's probes, which begin after this silence, find a server that is gone meanwhile.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// The largest packet. An event can be larger than the server's own `max_allowed_packet`: an update has its row twice.
const PACKET_BYTES: usize = 1024 * 1024 * 1024;

/// `ER_SOURCE_FATAL_ERROR_READING_BINLOG`.
const LOG_UNREADABLE: u16 = 1236;
/// Other server errors that no retry mends: a wrong password, a missing right (four times), and a connection without the TLS that
/// the server demands.
const LASTING: [u16; 6] = [1045, 1044, 1142, 1143, 1227, 3159];
/// Server errors that say nothing against the statement: too many connections (twice), a shutdown, a lock that was held for too
/// long, a server that is read-only (twice), a session that was killed (twice) or idle, and TiDB's own timeouts and conflicts.
const PASSING: [u16; 18] = [
    1040, 1203, 1053, 1205, 1290, 1836, 1317, 1927, 4031, 8022, 8027, 8028, 9001, 9002, 9003, 9004, 9005,
    9007,
];
/// `ER_LOCK_DEADLOCK`.
const DEADLOCK: u16 = 1213;

#[derive(Clone)]
pub(super) struct Endpoint {
    options: Opts,
    /// The files of its TLS.
    files: Vec<PathBuf>,
    /// `user@host:port`.
    pub(super) name: String,
}

impl Endpoint {
    pub(super) fn new(database: &Database, password: &str) -> Self {
        let Database { host, port, user, tls, .. } = database;
        let file = |path: &String| (!path.is_empty() && !is_pem(path)).then(|| PathBuf::from(path));

        let ssl = tls.as_ref().map(|tls| {
            let identity = file(&tls.certificate).zip(file(&tls.key));
            let pem = is_pem(&tls.ca).then(|| tls.ca.clone().into_bytes().into());
            SslOpts::default()
                .with_root_certs(Vec::from_iter(file(&tls.ca).map(Into::into).or(pem)))
                .with_disable_built_in_roots(!tls.ca.is_empty())
                .with_client_identity(
                    identity.map(|(chain, key)| ClientIdentity::new(chain.into(), key.into())),
                )
        });
        let options = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(*port)
            .prefer_socket(false)
            .tcp_keepalive(Some(KEEPALIVE))
            .ssl_opts(ssl)
            .user(Some(user))
            .pass(Some(password).filter(|it| !it.is_empty()))
            .client_found_rows(true)
            .max_allowed_packet(Some(PACKET_BYTES));

        let files =
            tls.iter().flat_map(|tls| [&tls.ca, &tls.certificate, &tls.key]).filter_map(file).collect();
        Self { options: options.into(), files, name: format!("{user}@{host}:{port}") }
    }

    pub(super) async fn connect(&self) -> Outcome<Conn> {
        // The library's error would not name the file.
        for path in &self.files {
            let unreadable = |error| Error::Permanent(format!("{}: {}: {error}", self.name, path.display()));
            std::fs::File::open(path).map_err(unreadable)?;
        }
        self.in_time(Conn::new(self.options.clone())).await
    }

    /// Waits for an answer that takes no time. An error that is not known to last is taken to pass.
    pub(super) async fn in_time<T>(&self, work: impl Future<Output = mysql_async::Result<T>>) -> Outcome<T> {
        let silent = || Error::Transient(format!("{}: no answer within {ANSWER_TIMEOUT:?}", self.name));
        rt::timeout(ANSWER_TIMEOUT, work).await.ok_or_else(silent)?.map_err(|error| self.failed(&error))
    }

    /// Sorts an error that is not about the user's data.
    pub(super) fn failed(&self, error: &mysql_async::Error) -> Error {
        match error {
            mysql_async::Error::Server(it) if it.code == LOG_UNREADABLE => Error::Permanent(format!(
                "{}: {it}; if the server has deleted this part of its log, the target must be loaded anew",
                self.name
            )),
            mysql_async::Error::Server(it) if LASTING.contains(&it.code) => {
                Error::Permanent(format!("{}: {it}", self.name))
            }
            // The outer error would say the same beginning again.
            mysql_async::Error::Io(cause) => Error::Transient(format!("{}: {cause}", self.name)),
            _ => Error::Transient(format!("{}: {error}", self.name)),
        }
    }

    /// Sorts the error of a statement that writes the user's data.
    pub(super) fn refused(&self, error: &mysql_async::Error, statement: &[u8]) -> Error {
        match error {
            mysql_async::Error::Server(it) if it.code == DEADLOCK => {
                Error::Deadlock(format!("{}: {it}", self.name))
            }
            mysql_async::Error::Server(it) if !PASSING.contains(&it.code) => {
                Error::Rejected(format!("{} says {it}: {}", self.name, quoted(statement)))
            }
            _ => self.failed(error),
        }
    }
}

/// The beginning of a statement, for an error.
pub(super) fn quoted(statement: &[u8]) -> String {
    let beginning = &statement[..statement.len().min(2 * quorate_migration::limits::EXCERPT_BYTES)];
    quorate_migration::error::excerpt(&String::from_utf8_lossy(beginning))
}

pub(super) fn to_worker(error: Error) -> WorkerError {
    if error.is_transient() {
        WorkerError::Passing(error.to_string())
    } else {
        WorkerError::Lasting(error.to_string())
    }
}

pub(super) fn from_worker(error: WorkerError) -> Error {
    match error {
        WorkerError::Passing(why) => Error::Transient(why),
        WorkerError::Lasting(why) => Error::Permanent(why),
    }
}
