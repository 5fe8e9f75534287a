//! The bounds of a migration.

/// Number of connections that load rows into the target concurrently: (maximum, default).
pub const LANES: (u32, u32) = (32, 4);
/// Number of source transactions batched into one target transaction: (maximum, default).
pub const BATCH_TRANSACTIONS: (u32, u32) = (10_000, 1_000);
/// Size of one chunk of SQL during a full load, in bytes: (maximum, default). A chunk can exceed this size
/// because of its last row.
pub const CHUNK_BYTES: (u32, u32) = (16 * 1024 * 1024, 1024 * 1024);
/// How often a chunk or a batch is written before a deadlock ends the run.
pub const CHUNK_TRIES: u32 = 10;
/// Snapshots that one run takes because tables were defined anew, before it pauses for a while.
pub const SNAPSHOTS: u32 = 20;
/// Transactions that may pass without a write before the checkpoint is moved all the same.
pub const UNSAVED_TRANSACTIONS: usize = 10_000;
/// What an error says about the cause of a pause, in bytes. The rest of what the masters keep is for its position and advice.
pub const CAUSE_BYTES: usize = quorate_base::limits::SOURCE_TEXT_BYTES - 200;
/// What an error quotes of a statement or a row, in bytes.
pub const EXCERPT_BYTES: usize = 300;
