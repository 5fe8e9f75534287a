//! Units of simulated time, which is counted in nanoseconds.

/// One millisecond in nanoseconds.
pub const MILLISECOND: u64 = 1_000_000;
/// One microsecond in nanoseconds.
pub(crate) const MICROSECOND: u64 = 1_000;
