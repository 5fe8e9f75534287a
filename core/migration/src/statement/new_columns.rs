//! Finds the columns of an `ALTER TABLE` whose values each server chooses for itself. The log does not have those values.

use super::tokens::{Kind, Token};

/// Functions whose results differ from server to server.
const UNSTEADY_FUNCTIONS: [&str; 21] = [
    "UUID",
    "UUID_SHORT",
    "UUID_V4",
    "UUID_V7",
    "SYS_GUID",
    "RAND",
    "RANDOM_BYTES",
    "SYSDATE",
    "NEXTVAL",
    "USER",
    "SESSION_USER",
    "SYSTEM_USER",
    "DATABASE",
    "SCHEMA",
    "VERSION",
    "CONNECTION_ID",
    "LAST_INSERT_ID",
    "LASTVAL",
    "ENCRYPT",
    "MONTHNAME",
    "DAYNAME",
];
/// The same without parentheses. `FOR` is that of `NEXT VALUE FOR`.
const UNSTEADY_WORDS: [&str; 3] = ["CURRENT_USER", "CURRENT_ROLE", "FOR"];
pub(super) const CLOCKS: [&str; 12] = [
    "NOW",
    "CURRENT_TIMESTAMP",
    "CURRENT_DATE",
    "CURRENT_TIME",
    "CURDATE",
    "CURTIME",
    "LOCALTIME",
    "LOCALTIMESTAMP",
    "UNIX_TIMESTAMP",
    "UTC_DATE",
    "UTC_TIME",
    "UTC_TIMESTAMP",
];
const CLAUSE_VERBS: [&str; 5] = ["ADD", "ALTER", "CHANGE", "DROP", "MODIFY"];
/// After these words, `serial` is a name and no type.
const BEFORE_NAMES: [&str; 7] = ["ADD", "COLUMN", "EXISTS", "AFTER", "INDEX", "KEY", "UNIQUE"];

fn additions(clauses: &[Token]) -> impl Iterator<Item = &[Token]> {
    clauses.chunk_by(|_, next| !next.is_any(&CLAUSE_VERBS)).filter(|clause| clause[0].is("ADD"))
}

/// Each token from a clause's `DEFAULT` on, with the next.
fn default_of(clause: &[Token]) -> impl Iterator<Item = &[Token; 2]> {
    clause.array_windows().skip_while(|[token, _]| !token.is("DEFAULT"))
}

/// Whether these clauses add a column that counts, or whose default is a matter of chance or of the session.
pub(super) fn invent_values(clauses: &[Token]) -> bool {
    additions(clauses).any(|clause| counts(clause) || has_unsteady_default(clause))
}

/// Whether they add a column whose default is the time.
pub(super) fn depend_on_time(clauses: &[Token]) -> bool {
    additions(clauses)
        .flat_map(default_of)
        .any(|[before, token]| token.is_any(&CLOCKS) && !before.is("UPDATE"))
}

fn counts(clause: &[Token]) -> bool {
    // After a comma, `AUTO_INCREMENT` is the option of the table.
    clause.array_windows().any(|[before, token]| {
        let is_attribute = token.is("AUTO_INCREMENT") && before.kind != Kind::Sign(',');
        let follows_name = !matches!(before.kind, Kind::Sign(_)) && !before.is_any(&BEFORE_NAMES);
        is_attribute || (token.is("SERIAL") && follows_name)
    })
}

fn has_unsteady_default(clause: &[Token]) -> bool {
    default_of(clause).any(|[name, next]| {
        let is_call = next.kind == Kind::Sign('(') && name.is_any(&UNSTEADY_FUNCTIONS);
        is_call || next.is_any(&UNSTEADY_WORDS) || next.kind == Kind::Sign('@')
    })
}
