//! Computes when a schedule is due. Only a leader asks: time zones change with the program, so its answers go into the log as
//! facts.
//!
//! Patterns, and the hours that daylight saving leaves out or repeats, are as croner's README describes them.

use crate::limits::CLOCK_CORRECTION_MS;
use croner::{
    Cron,
    parser::{CronParser, FixedTimeRule},
};
use jiff::{
    Timestamp, ZonedDateTime,
    tz::{TimeZone, TimeZoneDatabase},
};
use quorate_proto::v1 as pb;

/// The next run of a schedule that has no more.
pub const NEVER: u64 = u64::MAX;
/// What a run adds to the id of its schedule, in bytes.
pub(crate) const RUN_SUFFIX: usize = ".20261231-235959".len();

/// A pattern in a time zone. All times are Unix milliseconds.
#[derive(Clone, Debug)]
pub struct Calendar {
    cron: Cron,
    zone: TimeZone,
}

impl Calendar {
    /// Reads a schedule.
    ///
    /// # Errors
    /// The field that is wrong, and what would be right.
    pub fn of(pb::Schedule { cron, time_zone, .. }: &pb::Schedule) -> Result<Self, String> {
        let wrong = |why: &str| format!("schedule.cron is {cron:?}: {why}");
        let form = "write minute, hour, day, month and weekday, such as \"30 2 * * MON-FRI\"";
        if cron.split_whitespace().count() > 6 {
            return Err(wrong(form));
        }

        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let calendar = Self {
            cron: parser.parse(cron).map_err(|error| wrong(&format!("{error}; {form}")))?,
            zone: TimeZoneDatabase::bundled().get(time_zone).map_err(|_| {
                format!("schedule.time_zone is {time_zone:?}: it must be a name such as \"Europe/Berlin\" or \"UTC\"")
            })?,
        };

        // Patterns have no years, so a time that comes once comes again.
        if calendar.next(0) == NEVER { Err(wrong("that time never comes")) } else { Ok(calendar) }
    }

    /// The first run after a time.
    #[must_use]
    pub fn next(&self, after: u64) -> u64 {
        self.cron.find_next_occurrence(&zoned(after, &self.zone), false).map_or(NEVER, |run| unix(&run))
    }

    /// A time as the clocks of the zone show it.
    #[must_use]
    pub fn shown(&self, time: u64) -> String {
        zoned(time, &self.zone).strftime("%a %Y-%m-%d %H:%M:%S %Z").to_string()
    }
}

/// Translates a crontab line into croner's dialect, which differs in two things. Patterns are stored in that dialect, so they
/// keep their times.
///
/// * `0/5` is `0-59/5`.
/// * If day or weekday begins with `*`, both must hold, which a `+` before the weekday says. Otherwise either is enough.
pub(crate) fn from_crontab(line: &str) -> String {
    const HIGHEST: [u32; 6] = [59, 59, 23, 31, 12, 6];

    let written = Vec::from_iter(line.split_whitespace());
    let Some(highest) = HIGHEST
        .len()
        .checked_sub(written.len())
        .filter(|left_out| *left_out <= 1)
        .map(|left_out| &HIGHEST[left_out..])
    else {
        return line.to_owned();
    };

    let mut fields =
        Vec::from_iter(written.iter().zip(highest).map(|(field, highest)| with_ranges(field, *highest)));

    if let [.., day, _, weekday] = &mut fields[..] {
        let is_any = |field: &str| ["*", "?"].contains(&field);
        let has_star = day.starts_with('*') || weekday.starts_with('*');
        if has_star && !is_any(day) && !is_any(weekday) && !weekday.starts_with('+') {
            weekday.insert(0, '+');
        }
    }

    if fields == written { line.to_owned() } else { fields.join(" ") }
}

/// Rewrites each step of a field that has only a start, such as `0/5`, as a range up to the highest value.
fn with_ranges(field: &str, highest: u32) -> String {
    let item = |item: &str| match item.split_once('/') {
        Some((start, step)) if !start.is_empty() && start.chars().all(|it| it.is_ascii_alphanumeric()) => {
            format!("{start}-{highest}/{step}")
        }
        _ => item.to_owned(),
    };
    Vec::from_iter(field.split(',').map(item)).join(",")
}

/// Converts Unix milliseconds to a time in a zone, rounded down to the second.
fn zoned(time: u64, zone: &TimeZone) -> ZonedDateTime {
    let second = i64::try_from(time - time % 1_000).ok().and_then(|it| Timestamp::from_millisecond(it).ok());
    second.unwrap_or(Timestamp::MAX).to_zoned_datetime(zone.clone())
}

/// A time in UTC, to the second, in the format of RFC 3339.
pub(crate) fn rfc_3339(time: u64) -> String {
    zoned(time, &TimeZone::UTC).strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

fn unix(time: &ZonedDateTime) -> u64 {
    time.timestamp().as_millisecond().try_into().unwrap_or(0)
}

/// The runs of a scheduled job that have come due since its cursor, and the time of the next run.
pub(crate) fn due(job: &pb::Job, now: u64) -> pb::DueRun {
    let cursor = job.progress().cursor.unwrap_or_default();
    // A cursor far ahead of the clock means that the clock was corrected: the schedule goes on from now.
    let is_corrected = cursor.done_wall_ms > now.saturating_add(CLOCK_CORRECTION_MS);
    let done_wall_ms = if is_corrected { now } else { now.max(cursor.done_wall_ms) };
    let mut due = pb::DueRun {
        job: job.id.clone(),
        cursor: cursor.index,
        done_wall_ms,
        next_wall_ms: NEVER,
        ..Default::default()
    };

    let Some(Ok(calendar)) = job.options().schedule.as_ref().map(Calendar::of) else { return due };
    due.next_wall_ms = calendar.next(done_wall_ms);

    let first = calendar.next(cursor.done_wall_ms);
    if first <= now {
        let last = calendar.cron.find_previous_occurrence(&zoned(now, &calendar.zone), true);
        due.first_wall_ms = first;
        due.last_wall_ms = last.map_or(first, |last| unix(&last).clamp(first, now));
        due.name = zoned(due.last_wall_ms, &TimeZone::UTC).strftime("%Y%m%d-%H%M%S").to_string();
    }
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(cron: &str, from: &str) -> [String; 2] {
        let schedule =
            pb::Schedule { cron: cron.into(), time_zone: "europe/berlin".into(), ..Default::default() };
        let calendar = Calendar::of(&schedule).unwrap();
        let first = calendar.next(from.parse::<Timestamp>().unwrap().as_millisecond().unsigned_abs());
        [first, calendar.next(first + 30)].map(|run| calendar.shown(run))
    }

    #[test]
    fn lines_mean_what_they_do_in_a_crontab() {
        for (line, days) in [
            ("0/5 * * * *", ["Fri 2027-01-01 13:05", "Fri 2027-01-01 13:10"]),
            ("0 16 */2 * SAT", ["Sat 2027-01-09 16:00", "Sat 2027-01-23 16:00"]),
            ("0 16 5 * */2", ["Tue 2027-01-05 16:00", "Sat 2027-06-05 16:00"]),
            ("0 16 5 * SAT", ["Sat 2027-01-02 16:00", "Tue 2027-01-05 16:00"]),
            ("0 16 * FEB/3 MON/2", ["Mon 2027-02-01 16:00", "Wed 2027-02-03 16:00"]),
        ] {
            let pattern = from_crontab(line);
            assert_eq!(from_crontab(&pattern), pattern);
            assert_eq!(runs(&pattern, "2027-01-01T12:00Z").map(|run| run[..20].to_owned()), days, "{line}");
        }
    }

    #[test]
    fn a_stored_pattern_keeps_its_times() {
        assert_eq!(runs("0 16 */2 * SAT", "2027-01-01T12:00Z")[0], "Fri 2027-01-01 16:00:00 CET");
    }

    #[test]
    fn a_nightly_job_runs_once_in_the_nights_in_which_the_clocks_change() {
        assert_eq!(
            runs("30 2 * * *", "2027-03-27T12:00Z"),
            ["Sun 2027-03-28 03:00:00 CEST", "Mon 2027-03-29 02:30:00 CEST"]
        );
        assert_eq!(
            runs("30 2 * * *", "2027-10-30T12:00Z"),
            ["Sun 2027-10-31 02:30:00 CEST", "Mon 2027-11-01 02:30:00 CET"]
        );
        assert_eq!(
            runs("30 * * * *", "2027-10-31T00:00Z"),
            ["Sun 2027-10-31 02:30:00 CEST", "Sun 2027-10-31 02:30:00 CET"]
        );
    }
}
