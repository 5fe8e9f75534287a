//! The settings of a master's scheduled backups.

use super::{
    keys::{Key, key},
    layer::Layer,
    values::{parse_number, parse_period},
};
use crate::failure::Failure;
use quorate_maintenance::{
    backups::{Destination, Recipients, Schedule},
    limits::{BACKUP_POLL, BACKUPS_KEPT},
};
use quorate_net::agent::ObjectStore;
use std::{
    path::{self, Path},
    time::Duration,
};

const PERIOD: Duration = Duration::from_hours(12);
const KEEP: u64 = 6;

#[rustfmt::skip]
pub(super) const KEYS: [Key; 5] = [
    key("backup.to", "backup-to", "QUORATE_BACKUP_TO", "PLACE", "Take scheduled backups, and store them in this directory, or in the S3 bucket at https://HOST/BUCKET/PREFIX. S3 credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY [default: off]"),
    key("backup.every", "backup-every", "QUORATE_BACKUP_EVERY", "DURATION", "Interval between this master's scheduled backups [default: 12h]"),
    key("backup.keep", "backup-keep", "QUORATE_BACKUP_KEEP", "NUMBER", "Number of scheduled backups that this master keeps [default: 6]"),
    key("backup.region", "backup-region", "QUORATE_BACKUP_REGION", "NAME", "Region of the S3 bucket [default: us-east-1]"),
    key("backup.recipients", "backup-recipients", "QUORATE_BACKUP_RECIPIENTS", "LIST", "Public keys from `age-keygen`. Scheduled backups, and backups by users without the `root` role, are encrypted to these keys [default: none]"),
];

/// The keys to which backups are encrypted.
pub(crate) fn recipients(layer: &Layer) -> Result<Option<Recipients>, Failure> {
    layer.read("backup.recipients", None, |text| text.parse().map(Some))
}

/// Reads the schedule. `reserve` is the free space below which the master rejects writes.
///
/// # Errors
/// Wrong use: a setting is invalid, or would have no effect.
pub(crate) fn schedule(layer: &Layer, data_dir: &Path, reserve: u64) -> Result<Option<Schedule>, Failure> {
    let region = layer.read("backup.region", "us-east-1".to_owned(), |text| Ok(text.to_owned()))?;
    let destination = layer.read("backup.to", None, |text| match text.split_once("://") {
        _ if text.is_empty() || text.eq_ignore_ascii_case("off") => Ok(None),
        Some(_) => Ok(Some(Destination::Bucket(Box::new(bucket(text, &region)?)))),
        // With twice the reserve, a backup never makes the master reject writes.
        None => Ok(Some(Destination::Directory(directory(text, data_dir)?, reserve.saturating_mul(2)))),
    })?;

    let unused: &[&str] = match (&destination, layer.get("backup.to")) {
        (None, None) => &["backup.every", "backup.keep", "backup.region"],
        (Some(Destination::Directory(..)), _) => &["backup.region"],
        _ => &[],
    };
    if let Some(name) = unused.iter().find(|name| layer.get(name).is_some()) {
        return Err(Failure::usage(format!("{}{name} has no effect with this backup.to", layer.blame(name)))
            .with_next("set backup.to to a directory or an S3 bucket; only a bucket has a region"));
    }

    let period = layer.read("backup.every", PERIOD, |text| {
        let period = Some(parse_period(text)?).filter(|it| *it >= BACKUP_POLL);
        period.ok_or_else(|| format!("`{text}` is too short: it must be at least {BACKUP_POLL:?}"))
    })?;
    let keep = layer.read("backup.keep", KEEP, |text| parse_number(text, 1, BACKUPS_KEPT))?;

    let Some(destination) = destination else { return Ok(None) };
    let mut schedule = Schedule::new(destination, period, keep as usize);
    schedule.recipients = recipients(layer)?;
    Ok(Some(schedule))
}

fn bucket(url: &str, region: &str) -> Result<ObjectStore, String> {
    if !url.starts_with("https://") && !url.starts_with("http://") {
        return Err("write a directory, or a bucket as https://HOST/BUCKET/PREFIX".to_owned());
    }
    ObjectStore::new(url, region)
}

fn directory(text: &str, data_dir: &Path) -> Result<path::PathBuf, String> {
    let directory = path::absolute(super::paths::expand(text)?).map_err(|error| error.to_string())?;
    if path::absolute(data_dir).is_ok_and(|data_dir| directory.starts_with(data_dir)) {
        return Err(format!(
            "{text} is inside data_dir, which is deleted when a master is replaced or restored"
        ));
    }
    Ok(directory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{file, keys::Role as _, server::ServerRole};

    fn read(text: &str) -> Result<Option<Schedule>, Failure> {
        let layer =
            file::parse(&format!("[backup]\n{text}"), Path::new("q.toml"), ServerRole::KEYS, "").unwrap();
        schedule(&layer, Path::new("/var/lib/quorate"), 0)
    }

    #[test]
    fn a_destination_turns_backups_on() {
        let schedule = read("to = '/var/lib/quorate-backups'").unwrap().unwrap();
        assert_eq!((schedule.period, schedule.keep), (PERIOD, 6));
        assert!(read("").unwrap().is_none() && read("to = 'off'\nkeep = 3").unwrap().is_none());
    }

    #[test]
    fn a_setting_that_is_wrong_or_has_no_effect_is_rejected() {
        for (text, part) in [
            ("every = '1h'", "line 2: backup.every has no effect"),
            ("to = '/b'\nregion = 'x'", "backup.region has no effect"),
            ("to = '/b'\nkeep = 0", "from 1 to 1000"),
            ("to = '/b'\nevery = '1ms'", "too short"),
            ("to = '/b'\nrecipients = ['x']", "age1"),
            ("to = 's3://bucket/prefix'", "https://HOST/BUCKET"),
            ("to = '/var/lib/quorate/backups'", "inside data_dir"),
        ] {
            let failure = read(text).unwrap_err();
            assert!(failure.message.contains(part), "{failure}");
        }
    }
}
