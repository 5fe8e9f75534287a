//! The entry point to the reader of binary logs, for the targets in `fuzz/`.

pub use crate::binlog::fuzzing::binlog_records;
