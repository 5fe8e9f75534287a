//! Merges the statements for many rows into few, which a server runs several times as fast.

use super::changes::{RowChange, RowParts, Statement};
use quorate_migration::order::Rounds;
use std::{collections::BTreeMap, io::Write as _};

/// The most rows of a merged statement. A `CASE` is searched for each of them.
const MERGED_ROWS: usize = 64;
/// The statement for a row is merged up to this size, so that the merged one fits a packet.
const ROW_BYTES: usize = 4 * 1024;
/// What is held before it is sent.
const HELD_BYTES: usize = 2 * 1024 * 1024;

#[derive(Default)]
pub(super) struct Merger {
    /// A row is known by its key and its table.
    rounds: Rounds<(String, String), Statement>,
    bytes: usize,
}

impl Merger {
    /// Takes the next statement. Returns those that are to be sent now.
    pub(super) fn add(&mut self, statement: Statement) -> Vec<Statement> {
        let row = statement.row.as_ref().filter(|_| statement.sql.len() <= ROW_BYTES);
        self.bytes += statement.sql.len();
        self.rounds.add(row.map(|row| (row.key.clone(), row.table.clone())), statement);

        if self.bytes < HELD_BYTES { Vec::new() } else { self.take() }
    }

    /// All statements that are held.
    pub(super) fn take(&mut self) -> Vec<Statement> {
        let mut statements = Vec::new();

        for round in std::mem::take(self).rounds.finish() {
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for statement in round {
                groups.entry(common_part(&statement)).or_default().push(statement);
            }

            for alike in groups.into_values() {
                // The connection joins inserts.
                if alike.len() == 1 || alike[0].values_at.is_some() {
                    statements.extend(alike);
                } else {
                    statements.extend(alike.chunks(MERGED_ROWS).map(merged));
                }
            }
        }
        statements
    }
}

/// What a statement has in common with those that it can be merged with.
fn common_part(statement: &Statement) -> Vec<u8> {
    // Such a statement is alone in its round.
    let Some(row) = &statement.row else { return Vec::new() };

    match &row.change {
        RowChange::Insert => statement.sql[..statement.values_at.unwrap_or(0)].to_vec(),
        RowChange::Delete => row.table.clone().into_bytes(),
        RowChange::Update(set) => {
            set.iter().fold(row.table.clone(), |text, (name, _)| text + " " + name).into_bytes()
        }
    }
}

/// One statement for alike deletes or updates.
fn merged(alike: &[Statement]) -> Statement {
    let rows =
        Vec::from_iter(alike.iter().filter_map(|statement| Some((&statement.sql, statement.row.as_ref()?))));
    debug_assert_eq!(rows.len(), alike.len(), "only statements for single rows are merged");
    debug_assert!(rows.len() <= MERGED_ROWS);

    let RowParts { table, key_column, change, .. } = rows[0].1;
    let mut sql = Vec::new();

    if let RowChange::Update(set) = change {
        _ = write!(sql, "UPDATE {table} SET ");
        for (place, (name, _)) in set.iter().enumerate() {
            _ = write!(sql, "{}{name}=CASE {key_column}", if place == 0 { "" } else { "," });
            for (own_sql, row) in &rows {
                let RowChange::Update(own) = &row.change else { unreachable!("the statements are alike") };
                _ = write!(sql, " WHEN {} THEN ", row.key);
                sql.extend_from_slice(&own_sql[own[place].1.clone()]);
            }
            sql.extend_from_slice(b" END");
        }
    } else {
        _ = write!(sql, "DELETE FROM {table}");
    }

    _ = write!(
        sql,
        " WHERE {key_column} IN ({})",
        Vec::from_iter(rows.iter().map(|(_, row)| &*row.key)).join(",")
    );
    Statement {
        sql,
        must_find: Some(rows.len() as u64),
        may_round: alike[0].may_round,
        texts: alike[0].texts.clone(),
        ..Statement::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_row(key: u32, change: RowChange, sql: &str) -> Statement {
        let row = RowParts { table: "t".into(), key_column: "k".into(), key: key.to_string(), change };
        Statement { sql: sql.into(), row: Some(row), ..Statement::default() }
    }

    #[test]
    fn changes_of_a_row_keep_their_order_and_none_passes_a_statement_that_is_not_merged() {
        let update = |key, value: &str| of_row(key, RowChange::Update(vec![("v".into(), 0..1)]), value);
        let delete = |key| of_row(key, RowChange::Delete, "delete");
        let other = Statement { sql: "other".into(), ..Statement::default() };

        let mut merger = Merger::default();
        let statements = [update(1, "a"), delete(1), delete(2), update(3, "b"), delete(3), other, delete(4)];
        let mut sent = Vec::from_iter(statements.into_iter().flat_map(|statement| merger.add(statement)));
        sent.extend(merger.take());

        assert_eq!(
            Vec::from_iter(sent.iter().map(|statement| str::from_utf8(&statement.sql).unwrap())),
            [
                "delete",
                "UPDATE t SET v=CASE k WHEN 1 THEN a WHEN 3 THEN b END WHERE k IN (1,3)",
                "DELETE FROM t WHERE k IN (1,3)",
                "other",
                "delete"
            ]
        );
        assert_eq!(sent[1].must_find, Some(2));
    }
}
