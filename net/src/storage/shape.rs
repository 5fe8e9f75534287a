//! The rules of the log: where it starts and ends, and the term of each entry. Contains no data of entries.

use quorate_core::{
    contract::{Entry, LogPosition},
    types::{Index, Term},
};

/// Where the log starts and ends, and the terms of its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogMetadata {
    /// The position before the first entry.
    pub start: LogPosition,
    /// The position before the first known entry. It is after `start` while a log is read from the middle on; its term
    /// may then be unknown, and is 0.
    pub before: LogPosition,
    /// The first position of each run of entries with the same term.
    runs: Vec<LogPosition>,
    last: Index,
}

/// The former name of [`LogMetadata`].
pub use LogMetadata as Shape;

impl LogMetadata {
    /// An empty log that starts after `start`, and of which only the part after `before` is known.
    #[must_use]
    pub const fn new(start: LogPosition, before: LogPosition) -> Self {
        Self { start, before, runs: Vec::new(), last: before.index }
    }

    /// The position of the last entry, or `before` if there is none.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        let term = self.runs.last().map_or(self.before.term, |run| run.term);
        LogPosition { term, index: self.last }
    }

    /// The position at an index, if it is known.
    #[must_use]
    pub fn position(&self, index: Index) -> Option<LogPosition> {
        if index == self.before.index {
            return Some(self.before);
        }
        let run = self.runs.iter().rev().find(|run| run.index <= index);
        run.filter(|_| index <= self.last).map(|run| LogPosition { term: run.term, index })
    }

    /// Drops the entries after an index.
    pub fn cut(&mut self, index: Index) {
        if index < self.before.index {
            let at = LogPosition { term: Term(0), index };
            self.before = if index == self.start.index { self.start } else { at };
        }
        self.last = self.last.min(index).max(self.before.index);
        let last = self.last;
        self.runs.retain(|run| run.index <= last);
    }

    /// Adds entries, after dropping those from the first one's index on.
    ///
    /// # Errors
    /// Why the entries contradict the log. The metadata is then invalid.
    pub fn add(&mut self, entries: &[Entry]) -> Result<(), String> {
        let Some(first) = entries.first() else { return Ok(()) };
        self.cut_for(first.index)?;
        entries.iter().try_for_each(|entry| self.push(entry.position()))
    }

    /// Drops the entries from an index on, so that others can be added there.
    ///
    /// # Errors
    /// There is a gap before this index, or it is not after the start.
    pub fn cut_for(&mut self, first: Index) -> Result<(), String> {
        if first <= self.start.index {
            return Err(format!("entry {first} is below the log's start {}", self.start.index));
        }
        if first > self.last.next() {
            return Err(format!("entry {first} does not follow the log's last entry {}", self.last));
        }

        self.cut(Index(first.0 - 1));
        Ok(())
    }

    /// Adds an entry.
    ///
    /// # Errors
    /// The entry does not follow the last one.
    pub fn push(&mut self, entry: LogPosition) -> Result<(), String> {
        let last = self.last();
        if entry.index.0 != last.index.0 + 1 {
            return Err(format!("entry {} follows entry {}", entry.index, last.index));
        }
        if entry.term < last.term {
            return Err(format!(
                "entry {} of term {} follows one of term {}",
                entry.index, entry.term, last.term
            ));
        }

        if entry.term > last.term || self.runs.is_empty() {
            self.runs.push(entry);
        }
        self.last = entry.index;
        Ok(())
    }

    /// Whether the log contains this position; its start counts.
    #[must_use]
    pub fn holds(&self, at: LogPosition) -> bool {
        at == self.start || self.position(at.index) == Some(at)
    }

    /// Makes the log start after `at`. With `dropped`, all its entries are dropped.
    ///
    /// # Errors
    /// `at` contradicts the log.
    pub fn begin(&mut self, at: LogPosition, dropped: bool) -> Result<(), String> {
        if at.index < self.start.index {
            return Err(format!("the log's start goes back from {:?} to {at:?}", self.start));
        }

        if dropped {
            *self = Self::new(at, at);
            return Ok(());
        }

        let unknown =
            at.index < self.before.index || (at.index == self.before.index && self.before.term.0 == 0);
        if !unknown && !self.holds(at) {
            return Err(format!("the log's start {at:?} is not in the log, which ends at {:?}", self.last()));
        }

        if let Some(later) = self.runs.first().filter(|first| unknown && first.term < at.term) {
            return Err(format!("the log's start {at:?} has a higher term than its entry {later:?}"));
        }

        self.start = at;
        if at.index >= self.before.index {
            self.before = at;
            let at_run = self.runs.iter().rposition(|run| run.index <= at.index);
            let gone = at_run.unwrap_or(0);
            self.runs.drain(..gone);
            if let Some(run) = self.runs.first_mut().filter(|run| run.index <= at.index) {
                run.index = at.index.next();
            }
            let last = self.last;
            self.runs.retain(|run| run.index <= last);
        }
        Ok(())
    }
}
