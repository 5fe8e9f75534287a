//! The bounds of sources, migration workers and subtasks.

/// Maximum number of sources. The same limit applies to migration workers, including offline workers.
pub const SOURCES: usize = 20_000;
/// Maximum number of sources in one request.
pub const NAMED_SOURCES: usize = 1_000;
/// Maximum length of a source name, in bytes.
///
/// DM has the same limit.
pub const SOURCE_NAME_BYTES: usize = 32;
/// Maximum number of subtasks per source.
pub const SOURCE_SUBTASKS: usize = 256;
/// Maximum number of subtasks in the cluster.
pub const SUBTASKS: usize = 100_000;
/// Maximum total size of the subtask configurations of one source, in bytes.
///
/// Every heartbeat response contains all of them.
pub const SOURCE_SUBTASK_BYTES: usize = 512 * 1024;
/// Maximum total size of the subtasks that one request creates, in bytes. Each subtask holds a copy of the
/// migration task's configuration.
pub const TASK_BYTES: usize = 16 * 1024 * 1024;
/// Maximum number of migration workers that relay the same source.
pub const SOURCE_RELAYS: usize = 16;
/// Maximum length of a password, host, path, position or error message in a source or subtask, in bytes.
pub const SOURCE_TEXT_BYTES: usize = 1_024;
/// Maximum size of a source's CA certificates in PEM format, in bytes.
pub const SOURCE_AUTHORITY_BYTES: usize = 16 * 1024;
/// Notes in the answer to one change.
pub const SOURCE_NOTES: usize = 100;
/// Number of sources that one rebalance may move: (maximum, default).
pub const REBALANCED: (u32, u32) = (1_000, 16);
/// Lease TTL of a migration worker, in milliseconds: (minimum, maximum, default).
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
/// Maximum number of SQL statements that replace one skipped transaction.
pub const ORDER_STATEMENTS: usize = 256;
