//! Where TiDB as a target differs from MySQL.

use super::connection::Connection;
use crate::mysql::Settings;
use mysql_async::prelude::Queryable as _;
use quorate_migration::{
    error::{Error, Outcome},
    name::TableName,
};
use std::time::Duration;

/// Before this version, foreign keys are experimental, and `information_schema` may name the wrong parent.
const OLDEST: [u32; 2] = [8, 5];
/// TiDB keeps `latin1` as if it were UTF-8, and takes no literal of the other character sets.
const CHARSETS: [&str; 5] = ["utf8mb4", "utf8mb3", "utf8", "ascii", "binary"];
/// How often earlier sessions are looked for before the run pauses for a while, and the time between.
const EVICTION: (u32, Duration) = (100, Duration::from_millis(100));

/// Fails for a TiDB that is too old.
pub(super) fn require_version(name: &str, settings: &Settings) -> Outcome {
    let Some(version) = settings.tidb_version() else { return Ok(()) };
    let parts = version.trim_start_matches('v').split(['.', '-']).map_while(|part| part.parse::<u32>().ok());

    if Vec::from_iter(parts)[..] >= OLDEST[..] {
        return Ok(());
    }
    Err(Error::Permanent(format!(
        "{name} is TiDB {version}: it must be {}.{} or newer",
        OLDEST[0], OLDEST[1]
    )))
}

/// Says why a target cannot get text in these character sets, if so.
pub(super) fn refusal<'a>(
    settings: &Settings,
    table: &TableName,
    charsets: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let charset =
        charsets.into_iter().find(|charset| !CHARSETS.contains(charset)).filter(|_| settings.is_tidb())?;
    Some(format!("{table} has text in {charset}, which TiDB does not convert: make it utf8mb4 in the source"))
}

/// Ends the sessions whose aliases have this prefix, and waits until they are gone.
///
/// TiDB's `IS_USED_LOCK` does not name the holder of a lock, and its locks end after an hour. A `KILL` that fails is only a warning.
pub(super) async fn evict(connection: &mut Connection, prefix: &str) -> Outcome {
    let Connection { conn, endpoint, .. } = connection;
    let query =
        format!("SELECT ID FROM information_schema.CLUSTER_PROCESSLIST WHERE SESSION_ALIAS LIKE '{prefix}%'");

    let earlier: Vec<u64> = endpoint.in_time(conn.query(&query)).await?;
    for id in &earlier {
        endpoint.in_time(conn.query_drop(format!("KILL {id}"))).await?;
    }

    for _ in 0..EVICTION.0 {
        let left: Vec<u64> = endpoint.in_time(conn.query(&query)).await?;
        if !left.iter().any(|id| earlier.contains(id)) {
            return Ok(());
        }
        tokio::time::sleep(EVICTION.1).await;
    }
    Err(Error::Transient(format!(
        "{}: a session of an earlier run does not end; is enable-global-kill on?",
        endpoint.name
    )))
}
