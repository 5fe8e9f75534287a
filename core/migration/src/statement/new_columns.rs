//! Finds the columns of an `ALTER TABLE` whose values each server chooses for itself. The log does not have those values.

use super::tokens::{Kind, Token};

/// Functions whose results differ from server to server.
const UNSTEADY_FUNCTIONS: [&str; 11] = [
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
    "CURRENT_USER",
];
const CLAUSE_VERBS: [&str; 5] = ["ADD", "ALTER", "CHANGE", "DROP", "MODIFY"];
/// After these words, `serial` is a name and no type.
const BEFORE_NAMES: [&str; 7] = ["ADD", "COLUMN", "EXISTS", "AFTER", "INDEX", "KEY", "UNIQUE"];

fn is_any(token: &Token, words: &[&str]) -> bool {
    words.iter().any(|word| token.is(word))
}

/// Whether these clauses add a column that counts, or whose default is a matter of chance.
pub(super) fn invent_values(clauses: &[Token]) -> bool {
    let clauses = clauses.chunk_by(|_, next| !is_any(next, &CLAUSE_VERBS));
    clauses.filter(|clause| clause[0].is("ADD")).any(|clause| counts(clause) || has_unsteady_default(clause))
}

fn counts(clause: &[Token]) -> bool {
    // After a comma, `AUTO_INCREMENT` is the option of the table.
    clause.array_windows().any(|[before, token]| {
        let is_attribute = token.is("AUTO_INCREMENT") && before.kind != Kind::Sign(',');
        let follows_name = !matches!(before.kind, Kind::Sign(_)) && !is_any(before, &BEFORE_NAMES);
        is_attribute || (token.is("SERIAL") && follows_name)
    })
}

fn has_unsteady_default(clause: &[Token]) -> bool {
    let mut default = clause.array_windows().skip_while(|[token, _]| !token.is("DEFAULT"));
    default.any(|[name, next]| next.kind == Kind::Sign('(') && is_any(name, &UNSTEADY_FUNCTIONS))
}
