//! A connection to a target, which sends many statements in one packet.

use super::{
    changes::{Modes, Statement},
    sql, zoned,
};
use crate::{
    endpoint::{Endpoint, quoted},
    mysql::Settings,
};
use mysql_async::{Conn, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    fit::Warning,
};
use std::{collections::BTreeMap, io::Write as _, sync::Arc};

/// A packet is sent when it has this many bytes.
const PACKET_BYTES: usize = 256 * 1024;

/// The most empty values of an `ENUM` that are joined into one statement. A server counts its warnings in 16 bits.
pub(super) const EMPTY_ENUMS: usize = 30_000;
/// The most warnings of one statement that a server can list.
const LISTED_WARNINGS: usize = 65_535;
/// `ER_SPECIFIC_ACCESS_DENIED_ERROR`.
const LACKS_PRIVILEGE: u16 = 1227;
const SHOW_WARNINGS: &str = "SHOW WARNINGS";

/// Rows are written as they are, and one that the target cannot hold is an error.
const STRICT: &str = "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,STRICT_ALL_TABLES'";
const LENIENT: &str = "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'";
/// The variables on which the data depends. A task cannot set them.
pub(super) const OWN_VARIABLES: [(&str, &str); 10] = [
    ("character_set_client", "utf8mb4"),
    ("character_set_connection", "utf8mb4"),
    ("character_set_results", "utf8mb4"),
    ("time_zone", "'+00:00'"),
    ("sql_mode", STRICT),
    ("foreign_key_checks", "0"),
    ("autocommit", "1"),
    ("sql_safe_updates", "0"),
    ("sql_select_limit", "18446744073709551615"),
    // The first lane is idle while the others load.
    ("wait_timeout", "604800"),
];

/// Whether the worker sets this variable of its sessions itself, so that a task cannot.
#[must_use]
pub fn is_own_variable(name: &str) -> bool {
    OWN_VARIABLES.iter().any(|(own, _)| own.eq_ignore_ascii_case(name))
}

/// A statement in the packet that is not sent yet.
#[derive(Default)]
struct Queued {
    start: usize,
    /// See [`Statement::values_at`].
    values_at: Option<usize>,
    must_find: Option<u64>,
    /// How many warnings it is expected to have. `None`: they do not count.
    warnings: Option<usize>,
    /// See [`Statement::texts`].
    texts: Option<Arc<[String]>>,
}

/// A line of [`SHOW_WARNINGS`], which may quote any bytes.
fn warning((level, code, text): (String, u16, Vec<u8>)) -> Warning {
    Warning::new(&level, code, String::from_utf8_lossy(&text).into_owned())
}

/// What is wrong with a statement that the target has run.
enum Flaw {
    MissedRow,
    Warning(String),
    /// It has warnings, and a later statement has cleared their list.
    Unlisted,
}

impl Queued {
    /// `count` is that of its warnings, of which a server lists only the first.
    fn flaw(&self, sql: &[u8], found: u64, count: usize, listed: Option<&[Warning]>) -> Option<Flaw> {
        if self.must_find.is_some_and(|rows| rows != found) {
            return Some(Flaw::MissedRow);
        }
        let texts = self.texts.as_deref().unwrap_or_default();
        let expected = self.warnings.unwrap_or(0);
        if count <= expected || (self.warnings.is_none() && texts.is_empty()) {
            return None;
        }
        let Some(listed) = listed else { return Some(Flaw::Unlisted) };

        let cut = listed.iter().find(|warning| texts.iter().any(|column| warning.cuts(column)));
        let is_partial = listed.len() < count || count == LISTED_WARNINGS;
        match cut.or_else(|| Warning::about_rows(listed, self.warnings?)) {
            Some(warning) => Some(Flaw::Warning(format!("the {warning}"))),
            // A session that is not strict only warns where it cuts a value.
            None if is_partial && (expected > 0 || (!texts.is_empty() && sql::may_have_padding(sql))) => {
                let advice = "on MySQL, grant SESSION_VARIABLES_ADMIN so that it lists more";
                Some(Flaw::Warning(format!("more warnings than it lists ({advice})")))
            }
            None => None,
        }
    }
}

pub(super) struct Connection {
    pub(super) endpoint: Endpoint,
    pub(super) conn: Conn,
    pub(super) settings: Settings,
    /// The modes that the session has after the packet. `None`: a packet has failed, so they are not known.
    modes: Option<Modes>,
    packet: Vec<u8>,
    queued: Vec<Queued>,
    /// Whether the operator accepts that the target's types round values.
    pub(super) may_round: bool,
    /// Whether the warnings of each statement are listed, and not only those of a packet's last.
    lists_all: bool,
}

impl Connection {
    /// Connects, and sets the task's variables and then its own.
    pub(super) async fn open(endpoint: &Endpoint, variables: &BTreeMap<String, String>) -> Outcome<Self> {
        let mut conn = endpoint.connect().await?;
        let settings = endpoint.in_time(Settings::read(&mut conn)).await?;

        // MySQL requires a privilege for this, without which it lists 1,024 warnings.
        match conn.query_drop(format!("SET max_error_count = {LISTED_WARNINGS}")).await {
            Err(mysql_async::Error::Server(error)) if error.code == LACKS_PRIVILEGE => {}
            other => other.map_err(|error| endpoint.failed(&error))?,
        }

        let mut assignments = Vec::new();
        for (name, value) in variables {
            if !sql::is_word(name) {
                return Err(Error::Permanent(format!("session has {name:?}, which is no variable")));
            }
            let value = if sql::is_number(value.as_bytes()) { value.clone() } else { sql::text(value) };
            assignments.push(format!("{name} = {value}"));
        }
        assignments.extend(OWN_VARIABLES.map(|(name, value)| format!("{name} = {value}")));
        // It would give a table without a key a column that the source does not have.
        if settings.get("sql_generate_invisible_primary_key") == Some("ON") {
            assignments.push("sql_generate_invisible_primary_key = 0".to_owned());
        }

        // Without locks on gaps, lanes hardly wait for each other. A server that logs statements cannot do without.
        let mut set_up = format!("SET {}", assignments.join(", "));
        let logs_statements =
            settings.get("binlog_format") == Some("STATEMENT") && settings.get("log_bin") == Some("ON");
        if !logs_statements || settings.is_tidb() {
            set_up += "; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
        }

        let modes = Some(Modes::default());
        let mut connection = Self {
            endpoint: endpoint.clone(),
            conn,
            settings,
            modes,
            packet: Vec::new(),
            queued: Vec::new(),
            may_round: false,
            lists_all: false,
        };
        connection.run(set_up.as_bytes()).await.map_err(lasting)?;
        Ok(connection)
    }

    /// Runs statements at once.
    pub(super) async fn run(&mut self, statements: &[u8]) -> Outcome {
        self.check_size(statements)?;
        self.conn.query_drop(statements).await.map_err(|error| self.endpoint.refused(&error, statements))
    }

    /// The warnings of the statement that was just run.
    pub(super) async fn warnings(&mut self) -> Outcome<Vec<Warning>> {
        if self.conn.get_warnings() == 0 {
            return Ok(Vec::new());
        }
        self.endpoint.in_time(self.conn.query_map(SHOW_WARNINGS, warning)).await
    }

    /// A server ends the connection at a packet that is too large, which would look like a passing error.
    fn check_size(&self, packet: &[u8]) -> Outcome {
        let most =
            self.settings.get("max_allowed_packet").and_then(|it| it.parse().ok()).unwrap_or(usize::MAX);
        if packet.len() < most {
            return Ok(());
        }
        Err(Error::Rejected(format!(
            "a statement has {} bytes, and max_allowed_packet of {} is {most}: {}",
            packet.len(),
            self.endpoint.name,
            quoted(packet)
        )))
    }

    /// Adds a statement to the packet, and sends that if it is full.
    pub(super) async fn queue(&mut self, statement: &Statement) -> Outcome {
        let Statement { sql, values_at, must_find, modes, empty_enums, .. } = statement;
        let warnings =
            (modes.has_invalid_enum || !(self.may_round || statement.may_round)).then_some(*empty_enums);
        if self.packet.len() + sql.len() > PACKET_BYTES {
            self.flush().await?;
        }
        self.set_modes(*modes);

        match (self.queued.last_mut(), *values_at) {
            (Some(last), Some(at))
                if last.values_at == Some(at)
                    && last.warnings < Some(EMPTY_ENUMS)
                    && self.packet[last.start..].starts_with(&sql[..at]) =>
            {
                last.warnings = last.warnings.map(|count| count + empty_enums);
                self.packet.push(b',');
                self.packet.extend_from_slice(&sql[at..]);
            }
            _ => {
                let texts = statement.texts.clone().filter(|_| !self.may_round);
                self.push(
                    sql,
                    Queued { start: 0, values_at: *values_at, must_find: *must_find, warnings, texts },
                );
            }
        }
        Ok(())
    }

    /// Adds what changes the session's modes to the packet.
    pub(super) fn set_modes(&mut self, modes: Modes) {
        if self.modes.replace(modes) != Some(modes) {
            let mode = if modes.has_invalid_enum { LENIENT } else { STRICT };
            let set = format!("SET foreign_key_checks = {}, sql_mode = {mode}", u8::from(modes.cascades));
            self.push(set.as_bytes(), Queued::default());
        }
    }

    fn push(&mut self, sql: &[u8], queued: Queued) {
        debug_assert!(
            !self.queued.is_empty() || self.packet.is_empty(),
            "each byte of the packet is of a queued statement"
        );

        if !self.queued.is_empty() {
            if self.lists_all {
                _ = write!(self.packet, ";{SHOW_WARNINGS}");
            }
            self.packet.push(b';');
        }
        self.queued.push(Queued { start: self.packet.len(), ..queued });
        self.packet.extend_from_slice(sql);
    }

    /// Forgets the packet, and rolls the transaction back.
    pub(super) async fn roll_back(&mut self) -> Outcome {
        self.packet.clear();
        self.queued.clear();
        self.modes = None;
        self.run(b"ROLLBACK AND NO CHAIN NO RELEASE").await.map_err(lasting)
    }

    /// Sends the packet, and checks the result of each of its statements.
    pub(super) async fn flush(&mut self) -> Outcome {
        let mut packet = std::mem::take(&mut self.packet);
        let queued = std::mem::take(&mut self.queued);

        // A server refuses an empty query.
        if queued.is_empty() {
            return Ok(());
        }
        let modes = self.modes.take();
        _ = write!(packet, ";{SHOW_WARNINGS}");
        self.check_size(&packet)?;

        let text = |place: usize| {
            let end = queued.get(place + 1).map_or(packet.len(), |next| next.start - 1);
            let text = &packet[queued[place].start..end];
            text.strip_suffix(format!(";{SHOW_WARNINGS}").as_bytes()).unwrap_or(text)
        };
        let refused = |error, place: usize| match (&error, text(place).strip_prefix(zoned::CHECK.as_bytes()))
        {
            (mysql_async::Error::Server(it), Some(row)) if it.code == zoned::CHECK_FAILED => {
                Error::Rejected(format!("{}: {}", zoned::CAUSE, quoted(row)))
            }
            _ => self.endpoint.refused(&error, text(place)),
        };

        // All results are read, so that the connection can go on.
        let mut result = self.conn.query_iter(&packet[..]).await.map_err(|error| refused(error, 0))?;
        let mut flaw = None;
        for (place, statement) in queued.iter().enumerate() {
            let found = result.affected_rows();
            let count = result.warnings().into();
            // This ends the result, or returns its error, and reads that of the next statement.
            match result.next().await {
                Err(error) if flaw.is_none() => return Err(refused(error, place)),
                Err(_) => break,
                Ok(_) => {}
            }

            let mut listed = None;
            if self.lists_all || place + 1 == queued.len() {
                let lines = result.collect().await.map_err(|error| self.endpoint.failed(&error))?;
                listed = Some(Vec::from_iter(lines.into_iter().map(warning)));
            }
            flaw = flaw.or_else(|| {
                Some((statement.flaw(text(place), found, count, listed.as_deref())?, quoted(text(place))))
            });
        }

        self.modes = modes.filter(|_| flaw.is_none());
        let name = &self.endpoint.name;
        match flaw {
            None => Ok(()),
            Some((Flaw::MissedRow, text)) => Err(Error::Rejected(format!("{name} lacks a row of {text}"))),
            Some((Flaw::Warning(what), text)) => {
                Err(Error::Rejected(format!("{name} would change a value, with {what}: {text}")))
            }
            Some((Flaw::Unlisted, _)) => {
                self.lists_all = true;
                self.roll_back().await?;
                // As after a deadlock, the transaction is repeated at once.
                Err(Error::Deadlock("the target has warned, and is asked why".to_owned()))
            }
        }
    }
}

/// Makes a rejection permanent: it is of no change that could be skipped.
pub(super) fn lasting(error: Error) -> Error {
    if let Error::Rejected(why) = error { Error::Permanent(why) } else { error }
}
