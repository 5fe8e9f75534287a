//! Follows the events of one transaction: where it ends, what its savepoints undo, and whether it can be copied.

use super::{
    bytes::{Input, inflate},
    charsets::Charsets,
    output::{Output, Unread},
    rows::{Format, Rows},
    table::Table,
};
use crate::mysql::Flavor;
use mysql_async::binlog::events::{Event, QueryEvent};
use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

pub(super) const XA: &str = "it is an XA transaction, which may yet be rolled back";
pub(super) const STATEMENT: &str = "it has a statement in the place of rows, or one with variables: binlog_format must be ROW in every session";
const INSIDE: &str = "its beginning is missing: a task must begin between two transactions";

#[derive(Default)]
pub(super) struct Transaction {
    /// Whether the transaction lasts until an event ends it. Otherwise it ends with its first statement.
    pub(super) is_open: bool,
    /// Whether the events come out of one of MySQL's compressed payloads, and so have neither positions nor checksums.
    pub(super) is_unpacked: bool,
    /// Why the transaction cannot be copied. Its further events are then only read to find its end.
    pub(super) problem: Option<String>,
    /// Whether this is the start of an `ALTER` that MariaDB logs in two phases, or its rollback. Neither has content.
    is_void: bool,
    /// Whether the log has given variables for the next statement.
    pub(super) has_variables: bool,
    /// `None`: the output does not take the table.
    tables: BTreeMap<u64, Option<Arc<Table>>>,
    /// The length of the output at each savepoint, by the savepoint's name.
    savepoints: BTreeMap<String, usize>,
}

impl Transaction {
    /// Marks the transaction as one that cannot be copied. The first reason is kept.
    pub(super) fn fail(&mut self, why: String) {
        self.problem.get_or_insert(why);
    }

    /// Reads the flags of MariaDB's GTID, which follow its sequence number and domain.
    pub(super) fn begin_in_mariadb(&mut self, gtid: &[u8]) {
        /// One statement, without `COMMIT`.
        const STANDALONE: u8 = 1;
        /// Eight more bytes follow.
        const GROUP_COMMIT: u8 = 2;
        const OF_XA: u8 = 64 | 128;
        /// In the extra flags, which come next.
        const START_OR_ROLLBACK_OF_ALTER: u8 = 2 | 8;

        let flags = gtid.get(12).copied().unwrap_or(STANDALONE);
        let extra = gtid.get(if flags & GROUP_COMMIT == 0 { 13 } else { 21 }).filter(|_| flags & OF_XA == 0);

        self.is_open = flags & STANDALONE == 0;
        self.is_void = extra.is_some_and(|extra| extra & START_OR_ROLLBACK_OF_ALTER != 0);
    }

    /// Rows come only inside a transaction. If none is open, the reader has begun in the middle of one.
    fn require_open(&mut self) -> Result<(), Unread> {
        if std::mem::replace(&mut self.is_open, true) { Ok(()) } else { Err(INSIDE.to_owned().into()) }
    }

    const fn has_content(&self) -> bool {
        self.problem.is_none() && !self.is_void
    }

    pub(super) fn table(
        &mut self,
        event: &Event,
        flavor: Flavor,
        output: &impl Output,
    ) -> Result<(), Unread> {
        self.require_open()?;
        let (id, table) = Table::read(event.data(), flavor, |schema, name| output.takes(schema, name))?;
        self.tables.insert(id, table.map(Arc::new));
        Ok(())
    }

    /// Whether the output does not take the table of these rows.
    pub(super) fn leaves_out(&self, rows: &Event) -> bool {
        Input(rows.data()).little_endian(6).is_ok_and(|id| matches!(self.tables.get(&id), Some(None)))
    }

    pub(super) async fn rows(
        &mut self,
        event: &Event,
        format: Format,
        charsets: &mut Charsets,
        output: &mut impl Output,
    ) -> Result<(), Unread> {
        self.require_open()?;
        let rows = Rows::read(event.data(), format)?;

        // MariaDB may end a statement with an event that has neither rows nor a table.
        if rows.images.is_empty() || !self.has_content() {
            return Ok(());
        }

        // The output does not take this table, so its columns were not read.
        let Some(table) = self.tables.get(&rows.table_id).ok_or_else(|| INSIDE.to_owned())? else {
            return Ok(());
        };
        output.rows(table, format, rows, charsets).await
    }

    /// Returns whether the statement ends the transaction, or is one by itself.
    pub(super) async fn statement(
        &mut self,
        whole: &Event,
        is_compressed: bool,
        charsets: &mut Charsets,
        output: &mut impl Output,
    ) -> Result<bool, Unread> {
        let event: QueryEvent<'_> = whole.read_event().map_err(|error| error.to_string())?;
        let bytes =
            if is_compressed { Cow::from(inflate(event.query_raw())?) } else { event.query_raw().into() };

        match String::from_utf8_lossy(&bytes).trim() {
            "BEGIN" => self.is_open = true,
            "COMMIT" => return Ok(true),
            // Undone rows stay in the log if a table without transactions was changed too. That change is logged apart.
            "ROLLBACK" => {
                output.truncate(0);
                return Ok(true);
            }
            query if let Some(name) = query.strip_prefix("SAVEPOINT ") => {
                self.savepoints.insert(savepoint(name), output.length());
            }
            query if query.starts_with("ROLLBACK TO ") && output.length() == 0 => {}
            query if let Some(name) = query.strip_prefix("ROLLBACK TO ") => {
                // The server ignores accents in these names (é equals e), which `savepoint` does not imitate.
                if !name.is_ascii() || !self.savepoints.keys().all(|name| name.is_ascii()) {
                    return Err("it rolls back to a savepoint, and not all their names are ASCII"
                        .to_owned()
                        .into());
                }
                let length = self.savepoints.get(&savepoint(name));
                output.truncate(*length.ok_or_else(|| format!("it has no savepoint {name}"))?);
            }
            query if query.starts_with("XA ") => {
                self.is_open |= query.starts_with("XA START");
                return if output.passes_xa(query).await? {
                    Ok(!self.is_open)
                } else {
                    Err(XA.to_owned().into())
                };
            }
            query if output.passes_over(&event, query)? => {
                self.has_variables = false;
                return Ok(!self.is_open);
            }
            _ if event.error_code() != 0 && !self.is_void => {
                return Err(format!(
                    "it has a statement that failed halfway, with error {}",
                    event.error_code()
                )
                .into());
            }
            query if self.is_open && !is_definition(query) => {
                if !output.ignores(&event, query).await? {
                    return Err(STATEMENT.to_owned().into());
                }
                self.has_variables = false;
            }
            _ if self.has_variables => return Err(STATEMENT.to_owned().into()),
            _ => {
                if self.has_content() {
                    output.statement(&event, bytes.trim_ascii(), charsets).await?;
                }
                return Ok(!self.is_open);
            }
        }
        Ok(false)
    }
}

/// The name of a savepoint, as the server compares it.
fn savepoint(name: &str) -> String {
    name.trim_matches(['`', '"']).to_lowercase()
}

/// Whether a statement is one that a server writes among rows: for `CREATE … SELECT`, for temporary tables, and to empty a table
/// in memory after a restart. The effect of any other statement depends on the session that ran it.
fn is_definition(query: &str) -> bool {
    let first = query.split(|letter: char| !letter.is_ascii_alphabetic()).next().unwrap_or_default();
    ["CREATE", "DROP", "TRUNCATE"].iter().any(|word| first.eq_ignore_ascii_case(word))
        || query.ends_with("/* generated by server, implicitly emptying in-memory table */")
}
