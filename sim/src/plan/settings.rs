//! The settings of a plan that the released structs have no field for, those of its disks too.
//!
//! A new one is a field here. The compiler then asks for its value in a plan that does not name it (`Settings::implied_by`), for
//! its harmless value, and for its bounds (`validate`).

use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, Error},
};
use serde_json::{Map, Value};

/// The field `settings` of a saved plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    /// How many items one piece of work takes at most, such as the tasks that one entry places; 0 = as in a shipped program.
    pub(crate) piece_items: usize,
    /// Whether the masters keep their values in files, if any program of the plan can.
    pub(crate) value_files: bool,
    /// On the stack level, the memory that a master with value files has for values, in bytes.
    pub(crate) value_memory_bytes: u64,
    /// On the stack level, the size of a segment of the log, in bytes. A plan that fills a disk always has the smallest.
    pub(crate) segment_bytes: u64,
    /// On the stack level, whether the clients are killed at the end. Otherwise they only drop their connections.
    pub(crate) clients_killed: bool,
    /// How many executors know `quorate.v2`. Those behind them run the program of version 0.3.0.
    pub(crate) new_executors: u8,
    /// How many of those have a durable identity. Those behind them run the program of version 0.4.0.
    pub(crate) durable_executors: u8,
    /// How many of those were made from one image, and so begin with the same directory id.
    pub(crate) cloned_executors: u8,
    /// Whether that image contains a volume, so that its copies do not look like new machines.
    pub(crate) image_has_volume: bool,
    /// How many names of migration workers know `quorate.v2`.
    pub(crate) new_workers: u8,
    /// On the core level, the longest rest of a client between an answer and its next request, in microseconds.
    pub(crate) client_rest_us: u64,
    /// On the core level, whether clients begin each request at any master. Otherwise they stay with one until it fails them, and so
    /// gather at the leader.
    pub(crate) clients_roam: bool,
    /// On the core level, after how many of a hundred changes a child process of the client reuses the request id.
    pub(crate) fork_percent: u8,
    /// On the core level, whether a disk does one sync at a time, which all waiting writes share. Otherwise syncs overlap.
    pub(crate) serial_syncs: bool,
    /// On the core level, whether the masters of a cluster that was given up return after its recovery.
    pub(crate) old_masters_return: bool,
}

impl Settings {
    /// The highest `client_rest_us`.
    pub(crate) const LONGEST_REST_US: u64 = 10_000;

    /// The values that the shrinker tries.
    pub(crate) const HARMLESS: Self = Self {
        piece_items: 0,
        value_files: false,
        value_memory_bytes: 64 << 10,
        segment_bytes: 1 << 20,
        clients_killed: false,
        new_executors: 0,
        durable_executors: 0,
        cloned_executors: 0,
        image_has_volume: false,
        new_workers: 0,
        client_rest_us: Self::LONGEST_REST_US,
        clients_roam: false,
        fork_percent: 0,
        serial_syncs: false,
        old_masters_return: false,
    };

    /// These settings, with the values of those that a saved plan names. It need not name all, because it may be older than some.
    pub(super) fn overridden(self, named: Value) -> serde_json::Result<Self> {
        let mut all: Map<String, Value> = serde_json::from_value(serde_json::to_value(self)?)?;
        all.extend(serde_json::from_value::<Map<String, Value>>(named)?);

        parse("settings.", Value::Object(all))
    }
}

/// Reads a part of a plan. An error begins with the path of the field, below `prefix`.
pub(super) fn parse<T: DeserializeOwned>(prefix: &str, json: Value) -> serde_json::Result<T> {
    serde_path_to_error::deserialize(json).map_err(|error| Error::custom(format!("{prefix}{error}")))
}
