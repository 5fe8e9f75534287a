//! A time in UTC with a resolution of seconds, written as `2026-03-01T12:30:00Z`.

use crate::common::arguments::length_of_time;
use jiff::civil::{DateTime, datetime};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const DAY: u64 = 24 * 3_600;
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
/// Days in 400 years, after which the calendar repeats.
const ERA_DAYS: u64 = 146_097;

/// Seconds since 1970, UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The present time of this machine.
    #[must_use]
    pub fn now() -> Self {
        Self(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs()))
    }

    /// Days since 1970.
    #[must_use]
    pub const fn day(self) -> u64 {
        self.0 / DAY
    }

    /// The beginning of a day, which is given in days since 1970.
    #[must_use]
    pub const fn of_day(day: u64) -> Self {
        Self(day * DAY)
    }

    /// The date alone, such as `2026-03-01`.
    #[must_use]
    pub fn date(self) -> String {
        // jiff ends with the year 9999, and a timestamp may not.
        let time = EPOCH + Duration::from_secs(self.day() % ERA_DAYS * DAY);
        let year = self.day() / ERA_DAYS * 400 + u64::from(time.year().unsigned_abs());
        format!("{year}-{:02}-{:02}", time.month(), time.day())
    }

    /// Parses a date, a full time, or a length of time before `now` such as `7d`, `12h` or `30m`.
    ///
    /// # Errors
    /// The text is none of these.
    pub fn since(text: &str, now: Self) -> Result<Self, String> {
        if let Some(timestamp) = Self::parse(text) {
            return Ok(timestamp);
        }
        let length = match text.strip_suffix('d') {
            Some(days) => days.parse::<u64>().ok().and_then(|days| days.checked_mul(DAY)),
            None => length_of_time(text).ok().map(|length: Duration| length.as_secs()),
        };
        let length = length.ok_or_else(|| {
            format!(
                "{text:?} is no time: give a date such as 2026-03-01, or a length of time such as 7d or 12h"
            )
        })?;
        Ok(Self(now.0.saturating_sub(length)))
    }

    /// Parses a date, or a date with a time in UTC.
    fn parse(text: &str) -> Option<Self> {
        let (date, time) = text.split_once('T').unwrap_or((text, "00:00:00Z"));
        let time = time.strip_suffix('Z')?;
        let text = format!("{date}T{time}");

        // jiff reads more forms than are written, and takes a leap second for the one before.
        let parsed: DateTime = text.parse().ok()?;
        if parsed.subsec_nanosecond() != 0 || parsed.to_string() != text {
            return None;
        }

        // A time before 1970 is negative.
        u64::try_from(parsed.duration_since(EPOCH).as_secs()).ok().map(Self)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of_day = self.0 % DAY;
        let (hours, minutes, seconds) = (of_day / 3_600, of_day / 60 % 60, of_day % 60);
        write!(formatter, "{}T{hours:02}:{minutes:02}:{seconds:02}Z", self.date())
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| {
            de::Error::custom(format!("{text:?} is no time in UTC, such as 2026-03-01T12:30:00Z"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_and_read_back() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (951_868_800, "2000-03-01T00:00:00Z"),
            (1_772_368_200, "2026-03-01T12:30:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(Timestamp(seconds).to_string(), text);
            assert_eq!(Timestamp::parse(text), Some(Timestamp(seconds)), "{text}");
        }
        for day in 0..60_000 {
            let begin = Timestamp::of_day(day);
            assert_eq!(Timestamp::parse(&begin.date()), Some(begin));
        }
        assert_eq!(Timestamp(253_402_300_800).date(), "10000-01-01");
    }

    #[test]
    fn invalid_times_are_refused() {
        for wrong in [
            "",
            "2026",
            "2026-13-01",
            "2026-00-10",
            "2026-02-30",
            "2026-02-00",
            "2026-1-1",
            "2026-01-01T",
            "2026-01-01T25:00:00Z",
            "2026-01-01T10:00:00",
            "2026-01-01T10:00:00+01:00",
            "2026-01-01T10:00:60Z",
            "2026-01-01T10:00:00.5Z",
            "2026-01-01T10:00Z",
            "20260101",
            "1969-12-31",
            "+026-01-01",
            "2026-01-01-01",
        ] {
            assert_eq!(Timestamp::parse(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn since_takes_dates_and_lengths_of_time() {
        let now = Timestamp(1_772_368_200);
        assert_eq!(Timestamp::since("2026-03-01", now), Ok(Timestamp(1_772_323_200)));
        assert_eq!(Timestamp::since("7d", now), Ok(Timestamp(now.0 - 7 * DAY)));
        assert_eq!(Timestamp::since("12h", now), Ok(Timestamp(now.0 - 12 * 3_600)));
        assert_eq!(Timestamp::since("99999999999d", now), Ok(Timestamp(0)));
        for wrong in ["yesterday", "d", "-1d", "99999999999999999999d"] {
            assert!(Timestamp::since(wrong, now).is_err_and(|why| why.contains(wrong)), "{wrong}");
        }
    }
}
