//! Reads and checks the settings that tune a master: its timeouts, leases, threads, memory and disk space.

use crate::{
    config::{
        layer::Layer,
        values::{parse_drift, parse_duration, parse_number, parse_size},
    },
    failure::Failure,
};
use quorate_core::contract::{ConfigError, LeaseTimes, Timing};
use quorate_net::storage::{
    SpaceLimits,
    space::{QUOTA_BYTES_MIN, RESERVE_BYTES},
};
use std::time::Duration;

pub(super) fn timing(layer: &Layer) -> Result<Timing, Failure> {
    let default = Timing::default();
    let heartbeat = layer.read("timing.heartbeat", default.heartbeat, parse_duration)?;
    let election_max = layer.read("timing.election_max", default.election_max, parse_duration)?;
    let disk_stall = default.disk_stall.max(heartbeat).min(disk_stall_max(heartbeat, election_max));

    Ok(Timing {
        heartbeat,
        election_min: layer.read("timing.election_min", default.election_min, parse_duration)?,
        election_max,
        disk_stall: layer.read("timing.disk_stall", disk_stall, parse_duration)?,
        request_timeout: layer.read("timing.request_timeout", default.request_timeout, parse_duration)?,
        read_lease_drift_ppm: Some(layer.read("timing.read_lease_drift_ppm", 0, parse_drift)?)
            .filter(|drift| *drift > 0),
    })
}

pub(super) fn lease(layer: &Layer) -> Result<LeaseTimes, Failure> {
    let default = LeaseTimes::default();
    Ok(LeaseTimes {
        ttl: layer.read("executor.ttl", default.ttl, parse_duration)?,
        grace: layer.read("executor.grace", default.grace, parse_duration)?,
        check: layer.read("executor.check", default.check, parse_duration)?,
        kill: layer.read("executor.kill", default.kill, parse_duration)?,
        drift_ppm: layer.read("executor.drift_ppm", default.drift_ppm, parse_drift)?,
    })
}

/// Half of the processors, which leaves the others to the disk and the system. The node's loop does about a third of the work of
/// all these threads, so more than four would only wait for it.
pub(super) fn default_threads() -> u16 {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors / 2).clamp(1, 4) as u16
}

/// The most threads of a master.
const THREADS_MAX: u64 = 256;

pub(super) fn threads(text: &str) -> Result<u16, String> {
    let number = parse_number(text, 1, THREADS_MAX)?;
    u16::try_from(number).map_err(|error| error.to_string())
}

pub(super) fn size_or_0(text: &str) -> Result<u64, String> {
    if text.trim() == "0" { Ok(0) } else { parse_size(text) }
}

/// With a lower rate a follower would never catch up.
const SNAPSHOT_RATE_MIN: u64 = 64 * 1024;

pub(super) fn snapshot_rate(text: &str) -> Result<u64, String> {
    match size_or_0(text)? {
        rate if rate == 0 || rate >= SNAPSHOT_RATE_MIN => Ok(rate),
        _ => Err(format!(
            "`{text}` is too slow for a follower to catch up: it must be at least 64KiB, or 0 for no limit"
        )),
    }
}

pub(super) fn value_memory(text: &str) -> Result<u64, String> {
    const LEAST: u64 = 1024 * 1024;

    let bytes = size_or_0(text)?;
    if bytes < LEAST {
        return Err(format!("`{text}` is too small: it must be at least 1MiB"));
    }
    Ok(bytes)
}

pub(super) fn space(layer: &Layer) -> Result<SpaceLimits, Failure> {
    let least = QUOTA_BYTES_MIN;
    let quota = |text: &str| {
        size_or_0(text).and_then(|bytes| {
            let fits = bytes == 0 || bytes >= least;
            if fits { Ok(bytes) } else { Err(format!("`{text}` is too small: log files are preallocated, so it must be at least {least}, or 0 for no quota")) }
        })
    };

    let quota = layer.read("disk.quota", 0, quota)?;
    Ok(SpaceLimits {
        quota: (quota > 0).then_some(quota),
        reserve: layer.read("disk.reserve", RESERVE_BYTES, size_or_0)?,
    })
}

/// The limit of `timing.disk_stall`. A leader checks its writes with each heartbeat, and if its disk hangs it must step down
/// within one election timeout, as quickly as a crashed leader is replaced.
const fn disk_stall_max(heartbeat: Duration, election_max: Duration) -> Duration {
    election_max.saturating_sub(heartbeat)
}

pub(super) fn check_disk_stall(timing: &Timing) -> Result<(), ConfigError> {
    let field = "timing.disk_stall";
    let value = timing.disk_stall;
    let most = disk_stall_max(timing.heartbeat, timing.election_max);
    let why = "a leader checks its disk once per heartbeat, and must step down within timing.election_max if the disk hangs";
    if value > most { Err(ConfigError::TooLong { field, value, most, why }) } else { Ok(()) }
}
