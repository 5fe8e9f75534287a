//! The bounds of sources, migration workers and subtasks.

/// Sources, and migration workers whether online or not: so many of each.
pub const SOURCES: usize = 20_000;
/// Sources that one request names.
pub const NAMED_SOURCES: usize = 1_000;
/// The name of a source, as in DM.
pub const SOURCE_NAME_BYTES: usize = 32;
/// Subtasks of one source.
pub const SOURCE_SUBTASKS: usize = 256;
/// Subtasks of the cluster.
pub const SUBTASKS: usize = 100_000;
/// What the subtasks of one source are configured with, in bytes: the answer to each heartbeat has all of it.
pub const SOURCE_SUBTASK_BYTES: usize = 512 * 1024;
/// What one request may add in subtasks, in bytes: each has a copy of the migration task's configuration.
pub const TASK_BYTES: usize = 16 * 1024 * 1024;
/// Migration workers that relay one source.
pub const SOURCE_RELAYS: usize = 16;
/// A password, a host, a path, a position or an error of a source or a subtask, in bytes.
pub const SOURCE_TEXT_BYTES: usize = 1_024;
/// The certificates of the authorities that vouch for a source's server, in bytes of PEM.
pub const SOURCE_AUTHORITY_BYTES: usize = 16 * 1024;
/// Notes in the answer to one change.
pub const SOURCE_NOTES: usize = 100;
/// Sources that one rebalance moves: at most, and by default.
pub const REBALANCED: (u32, u32) = (1_000, 16);
/// A migration worker's lease: at least, at most, and by default, in milliseconds.
pub const WORKER_TTL_MS: (u64, u64, u64) = (1_000, 3_600_000, 5_000);
/// The time that a migration worker has, after its lease, to stop everything or to end its process, in milliseconds.
pub const WORKER_STOP_MS: u64 = 1_000;
/// After a lease, the leader waits [`WORKER_STOP_MS`], and 1/N of the lease for the drift of both clocks. This is N.
pub const WORKER_GRACE_SHARE: u64 = 4;
/// The time between two heartbeats of a migration worker, in milliseconds.
pub const WORKER_HEARTBEAT_MS: u64 = 250;
/// The time that a relay or a subtask has to stop while its migration worker holds its lease, in milliseconds.
pub const UNIT_STOP_MS: u64 = 30_000;
/// The pause before a unit that has failed begins again: the first, and the longest, in milliseconds.
pub const UNIT_BACKOFF_MS: (u64, u64) = (1_000, 300_000);
/// Statements that run in the place of one transaction.
pub const ORDER_STATEMENTS: usize = 256;
