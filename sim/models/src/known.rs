//! Faults that the product is known to have. The models detect them, but report one only if a run includes it by name.
//!
//! When a fault is fixed, delete it here, and turn its `check_known` into a `check`.

use crate::promise::Promise;

/// A way in which the product breaks a promise that users expect. `docs/internals/models.md` describes each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the table below has the name and the promise of each")]
#[non_exhaustive]
pub enum KnownFault {
    ChangeIgnoresAfter,
}

impl KnownFault {
    /// Each fault with its name, and the promise that it breaks.
    const TABLE: &[(Self, &str, Promise)] =
        &[(Self::ChangeIgnoresAfter, "change-ignores-after", Promise::AfterKept)];

    /// All known faults.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::TABLE.iter().map(|(fault, ..)| *fault)
    }

    /// The name by which a run includes the fault.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::TABLE[self as usize].1
    }

    pub(crate) const fn promise(self) -> Promise {
        Self::TABLE[self as usize].2
    }
}
