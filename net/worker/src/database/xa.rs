//! Tells the XA transactions that change nothing of a task from the others.
//!
//! The rows of such a transaction are logged when it is prepared, and its commit has only its id. It may have been prepared
//! before the place at which the log is read, as before the snapshot of a load.

use crate::{
    Outcome, Position,
    binlog::skim::{Seen, Skim},
    mysql::{FIRST_OFFSET, Server},
};
use quorate_migration::rules::Rules;
use quorate_net::worker::WorkerError;
use std::collections::BTreeMap;

/// The most transactions that are remembered. Those that are forgotten are looked up in the log.
const REMEMBERED: usize = 100_000;

/// The transactions that are prepared, by their ids, each with whether it changes the task's tables.
#[derive(Default)]
pub(super) struct Prepared(BTreeMap<String, bool>);

impl Prepared {
    /// Notes a statement that begins with `XA`. `has_changes`: its transaction has some so far.
    pub(super) fn note(&mut self, statement: &str, has_changes: bool) {
        if self.0.len() >= REMEMBERED {
            self.0.clear();
        }

        if let Some(id) = statement.strip_prefix("XA END ") {
            self.0.insert(id.to_owned(), has_changes);
        } else if let Some(id) =
            statement.strip_prefix("XA COMMIT ").or_else(|| statement.strip_prefix("XA ROLLBACK "))
        {
            self.0.remove(id);
        }
    }

    /// Whether the commit at a position is known to change nothing. Its beginning is looked for in this log and the one before.
    pub(super) async fn is_harmless(
        &mut self,
        id: &str,
        server: &Server,
        rules: &Rules,
        at: Position,
    ) -> Outcome<bool> {
        for log in [Some(at.log.clone()), log_before(&at.log)].into_iter().flatten() {
            if self.0.contains_key(id) {
                break;
            }

            match server.log(&Position { log, offset: FIRST_OFFSET, fingerprint: None }).await {
                // The server has deleted that log.
                Err(WorkerError::Lasting(_)) => break,
                opened => self.search(Skim::new(server, opened?, at.clone()), rules).await?,
            }
        }
        Ok(self.0.get(id) == Some(&false))
    }

    async fn search(&mut self, mut skim: Skim, rules: &Rules) -> Outcome {
        let mut has_changes = false;

        while let Some(seen) = skim.next().await? {
            match seen {
                Seen::Beginning => has_changes = false,
                Seen::Table(name) => has_changes |= rules.selects(&name),
                Seen::Statement { text, .. } if text.starts_with("XA ") => self.note(&text, has_changes),
                Seen::Statement { .. } | Seen::Unknown => has_changes = true,
            }
        }
        Ok(())
    }
}

fn log_before(log: &str) -> Option<String> {
    let (stem, number) = log.rsplit_once('.')?;
    Some(format!("{stem}.{:06}", number.parse::<u64>().ok()?.checked_sub(1)?))
}
