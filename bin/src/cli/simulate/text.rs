//! A report for the terminal.

use super::{
    batch::{self, BATCH},
    report::{DEAD_ENTRIES, FEWEST, NOTES, PREEMPTED, Report, SERVICES, VERDICTS, WAITING},
};
use crate::output::{Table, harmless};
use std::path::Path;

/// `saved` is the file that has got the shortest story, if there is one.
pub(super) fn of(report: &Report<'_>, saved: Option<&Path>) -> String {
    let assumed = Vec::from_iter(report.assumptions().into_iter().map(|sentence| [sentence]));
    let replay = report.shortest().map(|_| match saved {
        Some(path) => {
            harmless(&format!("`--story {}` plays it again, on the same jobs and fleet.", path.display()))
        }
        None => "`--save FILE` keeps the story, and `--story FILE` plays it again.".to_owned(),
    });

    let parts = [
        Some(report.summary()),
        table(NOTES, report.notes()),
        table(SERVICES, report.services()),
        table(BATCH, batch::rows(&report.outcome.batch_jobs)),
        table(PREEMPTED, report.preempted()),
        table(WAITING, report.waiting()),
        table(["ASSUMED"], assumed),
        table(FEWEST, report.fewest_in_search()),
        table(VERDICTS, report.verdict_rows()),
        replay,
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("\n\n")
}

/// The table of dead tasks in service discovery. It is not part of [`of`], because released scripts parse that text.
pub(super) fn dead_entries(report: &Report<'_>) -> Option<String> {
    table(DEAD_ENTRIES, report.dead_entries())
}

/// `None` without rows.
fn table<const N: usize>(header: [&str; N], rows: Vec<[String; N]>) -> Option<String> {
    if rows.is_empty() {
        return None;
    }

    let mut table = Table::new(header);
    for row in rows {
        table.row(row);
    }
    Some(table.lines().join("\n"))
}
