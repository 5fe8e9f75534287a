//! Why a migration cannot go on.

use core::fmt;

/// The result of a step of a migration.
pub type Outcome<T = ()> = Result<T, Error>;

/// The end of the error for a transaction that can be skipped. The command line of version 0.3.0 recognizes such an error by this
/// text, and later ones do so for its workers. The fact itself is
/// [`Servers::pauses_at_transaction`](crate::servers::Servers::pauses_at_transaction).
pub const CAN_BE_SKIPPED: &str = "`quorate task skip` leaves it out";

/// An error, sorted by what mends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// Time may mend it: a connection was lost, or a lock was held for too long.
    Transient(String),
    /// The target has rolled the transaction back to end a deadlock. The transaction can be repeated at once.
    Deadlock(String),
    /// A table of the source was defined anew after the snapshot. A newer snapshot can read it.
    Redefined(String),
    /// A change cannot be applied, and was not. An operator mends the target, or skips the change.
    Rejected(String),
    /// Only an operator can mend it.
    Permanent(String),
}

impl Error {
    /// The text for operators.
    #[must_use]
    pub fn text(&self) -> &str {
        let (Self::Transient(text)
        | Self::Deadlock(text)
        | Self::Redefined(text)
        | Self::Rejected(text)
        | Self::Permanent(text)) = self;
        text
    }

    /// Whether a later try may succeed without an operator.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        matches!(self, Self::Transient(_) | Self::Deadlock(_) | Self::Redefined(_))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.text())
    }
}

/// The beginning of a text that may be of any length, for an error.
#[must_use]
pub fn excerpt(text: &str) -> String {
    let end = text.floor_char_boundary(crate::limits::EXCERPT_BYTES);
    if end == text.len() { text.to_owned() } else { format!("{}…", &text[..end]) }
}
