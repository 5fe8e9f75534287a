//! The limits of a user's own state machine.

/// Maximum size of an application's command, query, reply or record as JSON, in bytes.
pub const APPLICATION_VALUE_BYTES: usize = 1024 * 1024;
/// Maximum size of an application's record key, timer or lease name, in bytes.
pub const APPLICATION_KEY_BYTES: usize = 1024;
/// Maximum number of records, timers and leases that one command or event of an application changes.
pub const APPLICATION_WRITES: usize = 10_000;
/// Maximum total size of the records that one command or event of an application writes, in bytes.
pub const APPLICATION_WRITE_BYTES: usize = 8 * 1024 * 1024;
/// Number of an application's timers and leases from which a command may add no more.
pub const APPLICATION_TIMERS: usize = 1_000_000;
/// Total size of the records under `/_frame/` from which an application's command may not increase it, in bytes.
pub const APPLICATION_STATE_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// Delay before an event that an application could not handle is tried again, in milliseconds.
pub const APPLICATION_RETRY_MS: u64 = 10_000;
/// The timers and leases of an application that one entry delivers.
pub const APPLICATION_EVENTS: usize = 128;
/// The failing timers that an application's status lists.
pub const APPLICATION_FAILURES: usize = 16;
