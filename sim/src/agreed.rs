//! The names and numbers that a workload has in common with the plans that use it, or with the oracles that check it.

/// The key from which jobs get their secret.
pub(crate) const SECRET_KEY: &str = "secret";

/// Users whose rights change, and as many roles.
pub(crate) const GUESTS: [&str; 2] = ["ann", "bob"];

/// The leader's key.
pub(crate) const ELECTION_KEY: &str = "election/members/leader";

/// Leaders write their tokens here.
pub(crate) const ELECTION_WORK: &str = "election/work";

/// The length of a string in a row: 65 rows fit into the smallest segment.
pub(crate) const TEXT_BYTES: u32 = 1_000;

/// What these rows take, each with its key.
pub(crate) const SEGMENT_BYTES: u64 = 65 * (TEXT_BYTES as u64 + 8);

/// The tick that nobody can have reached.
pub(crate) const UNREACHED: u64 = u64::MAX;

/// Clients choose ids up to this one, and use them again.
pub(crate) const CHOSEN_IDS: i64 = 2;
