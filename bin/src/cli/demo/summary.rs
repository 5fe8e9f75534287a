//! The summary of a demo: the guarantees, and whether they were kept.

use crate::{failure::Failure, output, output::Format};
use serde_json::{Value, json};
use std::time::Duration;

/// One guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Check {
    /// A short name for JSON.
    pub(super) name: &'static str,
    /// Whether the guarantee was kept.
    pub(super) ok: bool,
    /// The result with its figures, for people.
    pub(super) text: String,
}

/// The result of the demo.
#[derive(Debug)]
pub(super) struct Summary {
    pub(super) checks: Vec<Check>,
    pub(super) figures: Value,
}

impl Summary {
    /// Whether all guarantees were kept.
    pub(super) fn ok(&self) -> bool {
        self.checks.iter().all(|check| check.ok)
    }

    /// Prints the summary to stdout.
    ///
    /// # Errors
    /// Stdout cannot be written.
    pub(super) fn print(&self, format: Format) -> Result<(), Failure> {
        if format == Format::Json {
            let check = |check: &Check| json!({ "name": check.name, "ok": check.ok, "text": check.text });
            let checks: Vec<Value> = self.checks.iter().map(check).collect();
            return output::json(&json!({ "ok": self.ok(), "checks": checks, "figures": self.figures }));
        }

        output::line("")?;
        for check in &self.checks {
            output::line(&format!("  {:<6}  {}", if check.ok { "ok" } else { "FAILED" }, check.text))?;
        }
        output::line("")
    }
}

/// Milliseconds, for people and for JSON.
pub(super) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
