//! Formats times for people.

use jiff::civil::{DateTime, datetime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A duration in its largest suitable unit.
pub(crate) fn length(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms}ms"),
        1_000..120_000 => format!("{}s", ms / 1_000),
        120_000..7_200_000 => format!("{}m", ms / 60_000),
        7_200_000..172_800_000 => format!("{}h", ms / 3_600_000),
        _ => format!("{}d", ms / 86_400_000),
    }
}

/// A time in UTC, to the millisecond, as in RFC 3339.
pub(crate) fn utc(unix_ms: u64) -> String {
    const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
    /// After 400 years the calendar repeats.
    const ERA_MS: u64 = 146_097 * 86_400_000;

    // jiff ends with the year 9999, and a number from outside may not.
    let time = EPOCH + Duration::from_millis(unix_ms % ERA_MS);
    let year = unix_ms / ERA_MS * 400 + u64::from(time.year().unsigned_abs());
    format!("{year}-{}.{:03}Z", time.strftime("%m-%dT%H:%M:%S"), time.millisecond())
}

/// Unix milliseconds by this machine's clock.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as u64)
}

/// How long ago a time was by this machine's clock; a dash if it is unknown.
pub(crate) fn ago(wall_ms: u64) -> String {
    if wall_ms == 0 { "-".to_owned() } else { length(now().saturating_sub(wall_ms)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_printed_in_utc() {
        let shown = [0, 951_782_399_999, 951_782_400_000, 1_798_675_200_123, 253_402_300_800_000].map(utc);
        assert_eq!(
            shown,
            [
                "1970-01-01T00:00:00.000Z",
                "2000-02-28T23:59:59.999Z",
                "2000-02-29T00:00:00.000Z",
                "2026-12-31T00:00:00.123Z",
                "10000-01-01T00:00:00.000Z",
            ]
        );
    }

    #[test]
    fn a_duration_is_printed_in_its_largest_exact_unit() {
        let said = [0, 999, 1_000, 90_000, 300_000, 7_200_000, 604_800_000].map(length);
        assert_eq!(said, ["0ms", "999ms", "1s", "90s", "5m", "2h", "7d"]);
    }
}
