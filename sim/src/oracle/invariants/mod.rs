//! The invariants, and the ledger that records their checks.

mod ledger;
mod released;
mod table;

pub use ledger::Ledger;
pub use released::{Rule, Violation};
pub use table::{Invariant, InvariantViolation, signature};
