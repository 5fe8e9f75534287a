//! What a comparison says about a table.

use quorate_migration::{
    name::TableName,
    rules::{Event, Rules},
};
use serde::Serialize;

/// The most rows of a table that are named.
const NAMED_ROWS: usize = 100;

/// Whether a table of the target is as its sources are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Verdict {
    /// Each column of each row was compared, and is equal.
    Equal,
    /// It is not, although it has the same transactions.
    Different,
    /// Something was not compared, or may differ for a good reason.
    Undecided,
}

/// What was found about a table of the target.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct TableReport {
    /// Its name, with its schema.
    pub table: String,
    /// How many rows its sources have.
    pub rows: u64,
    /// How many rows differ.
    pub differing: u64,
    /// How many of those differ as a filter of the task lets them.
    pub filtered: u64,
    /// The first of the others, or what the target lacks.
    pub differences: Vec<String>,
    /// Whether the task was behind a source, which may explain differences.
    pub was_behind: bool,
    /// Why the table was not compared, or its differences prove nothing.
    pub doubt: Option<String>,
}

/// The differences that the filters of a table explain.
#[derive(Clone, Copy)]
pub(super) struct Excuses {
    missing: bool,
    extra: bool,
    changed: bool,
}

/// Those of no table yet. Of merged tables, one that keeps rows explains more rows; anything else all must explain.
impl Default for Excuses {
    fn default() -> Self {
        Self { missing: true, extra: false, changed: true }
    }
}

impl Excuses {
    /// Adds those for a table of a source, which also keeps the rows that its `parents` would have deleted.
    pub(super) fn add(&mut self, rules: &Rules, name: &TableName, parents: &[TableName]) {
        let ignores = |event| rules.passes(name, Some(event), &[]) == Ok(false);

        self.missing &= ignores(Event::Insert);
        self.extra |= parents.iter().chain([name]).any(|name| rules.keeps_rows(name));
        self.changed &= ignores(Event::Update);
    }
}

impl TableReport {
    pub(super) fn undecided(table: &TableName, why: String) -> Self {
        Self { table: table.to_string(), doubt: Some(why), ..Self::default() }
    }

    /// Adds a row, with how often only the sources have it, and how often only the target.
    pub(super) fn add(&mut self, row: &str, (missing, extra): (u64, u64), excuses: Excuses) {
        let (what, is_excused) = match (missing, extra) {
            (_, 0) => ("is missing in the target", excuses.missing),
            (0, _) => ("is only in the target", excuses.extra),
            _ => ("has other values in the target", excuses.changed),
        };

        self.differing += missing.max(extra);
        if is_excused {
            self.filtered += missing.max(extra);
        } else if self.differences.len() < NAMED_ROWS {
            self.differences.push(format!("{row} {what}"));
        }
    }

    /// The answer.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        match (&self.doubt, self.differences.is_empty(), self.filtered) {
            (None, true, 0) => Verdict::Equal,
            (None, false, _) => Verdict::Different,
            _ => Verdict::Undecided,
        }
    }

    /// Whether all was compared, and filters explain each difference.
    #[must_use]
    pub fn is_equal_but_for_filters(&self) -> bool {
        self.doubt.is_none() && self.differences.is_empty()
    }
}
