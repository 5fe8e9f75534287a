//! Collects all failures of a start or a stop, so that an operator can fix them in one go.

use super::ServerError;
use std::fmt;

/// One line for each part that has failed.
#[derive(Debug, Default)]
pub struct Failures {
    /// The first reason for which the master did not start, or why it stopped by itself.
    pub cause: Option<ServerError>,
    /// What else has failed.
    pub others: Vec<String>,
}

impl Failures {
    /// Returns the value of a result, or records its error.
    #[cfg(not(madsim))]
    pub(super) fn note<T>(&mut self, result: Result<T, ServerError>) -> Option<T> {
        match (result, &self.cause) {
            (Ok(value), _) => return Some(value),
            (Err(error), None) => self.cause = Some(error),
            (Err(error), Some(_)) => self.others.push(error.to_string()),
        }
        None
    }

    /// Whether nothing has failed.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.cause.is_none() && self.others.is_empty()
    }
}

impl<E: Into<ServerError>> From<E> for Failures {
    fn from(error: E) -> Self {
        Self { cause: Some(error.into()), others: Vec::new() }
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<_> =
            self.cause.iter().map(ToString::to_string).chain(self.others.iter().cloned()).collect();
        formatter.write_str(&lines.join("\n"))
    }
}

impl std::error::Error for Failures {}
