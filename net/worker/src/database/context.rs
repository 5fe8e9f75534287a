//! The session in which a source has run a statement, and the same session in the target.

use super::sql;
use crate::{
    binlog::{charsets::Charsets, variables::Variables},
    mysql::{Flavor, Settings},
};
use quorate_migration::{
    error::{Error, Outcome, excerpt},
    statement::{Dialect, depends_on_encoding},
};

const ANSI_QUOTES: u32 = 2;
const NO_BACKSLASH_ESCAPES: u32 = 20;
const STRICT: [u32; 2] = [21, 22];
/// Only MySQL has this bit.
const TIME_TRUNCATE_FRACTIONAL: u32 = 32;
/// Only MariaDB has this one.
const TIME_ROUND_FRACTIONAL: u32 = 34;
/// The bits of `sql_mode` that MySQL, MariaDB and TiDB share, and that bear on a definition.
const MODES: [(u32, &str); 15] = [
    (0, "REAL_AS_FLOAT"),
    (1, "PIPES_AS_CONCAT"),
    (ANSI_QUOTES, "ANSI_QUOTES"),
    (3, "IGNORE_SPACE"),
    (6, "NO_UNSIGNED_SUBTRACTION"),
    (7, "NO_DIR_IN_CREATE"),
    (19, "NO_AUTO_VALUE_ON_ZERO"),
    (NO_BACKSLASH_ESCAPES, "NO_BACKSLASH_ESCAPES"),
    (STRICT[0], "STRICT_TRANS_TABLES"),
    (STRICT[1], "STRICT_ALL_TABLES"),
    (23, "NO_ZERO_IN_DATE"),
    (24, "NO_ZERO_DATE"),
    (25, "ALLOW_INVALID_DATES"),
    (26, "ERROR_FOR_DIVISION_BY_ZERO"),
    (30, "NO_ENGINE_SUBSTITUTION"),
];
/// `OPTION_EXPLICIT_DEF_TIMESTAMP` among the flags of MariaDB, from 10.10 on.
const EXPLICIT_DEFAULTS_FLAG: u64 = 1 << 24;
const EXPLICIT_DEFAULTS: &str = "explicit_defaults_for_timestamp";

pub(super) struct Context {
    variables: Variables,
    pub(super) flavor: Flavor,
    /// When the statement began, in seconds since 1970.
    began: u32,
    /// The name of the source's own time zone, such as `CET`.
    system_time_zone: String,
    /// The default for a new schema: a character set and its collation.
    pub(super) server_collation: Option<(String, String)>,
    pub(super) dialect: Dialect,
    /// Whether the source has got other bytes for the statement than the target gets.
    pub(super) is_transcoded: bool,
    /// The source's answer to [`query_for_local_time`](Self::query_for_local_time).
    pub(super) local_time: Option<String>,
}

/// How a source has read a statement.
pub(super) fn dialect(variables: &Variables, source: &Settings) -> Dialect {
    Dialect {
        has_ansi_quotes: variables.sql_mode >> ANSI_QUOTES & 1 == 1,
        has_plain_backslashes: variables.sql_mode >> NO_BACKSLASH_ESCAPES & 1 == 1,
        folds_names: source.get("lower_case_table_names") == Some("1"),
    }
}

impl Context {
    pub(super) fn new(mut variables: Variables, began: u32, source: &Settings, charsets: &Charsets) -> Self {
        let flavor = source.flavor();
        if flavor == Flavor::MariaDb && source.is_at_least([10, 10, 0]) {
            variables.explicit_defaults_for_timestamp = Some(variables.flags & EXPLICIT_DEFAULTS_FLAG != 0);
        }
        variables.explicit_defaults_for_timestamp.get_or_insert(source.get(EXPLICIT_DEFAULTS) == Some("ON"));

        let collation = variables.server_collation.and_then(|id| charsets.collation(id));
        let dialect = dialect(&variables, source);
        Self {
            variables,
            flavor,
            began,
            system_time_zone: source.get("system_time_zone").unwrap_or_default().to_owned(),
            server_collation: collation.map(|it| (it.charset.clone(), it.name.clone())),
            dialect,
            is_transcoded: false,
            local_time: None,
        }
    }

    pub(super) fn is_strict(&self) -> bool {
        STRICT.iter().any(|bit| self.variables.sql_mode >> bit & 1 == 1)
    }

    /// A query for the time of the statement in a zone. `None`: the statement needs no zone whose name is unknown.
    pub(super) fn query_for_local_time(&self, zone: &str) -> Option<String> {
        let is_needed =
            self.variables.time_zone.as_deref() == Some("SYSTEM") && self.system_time_zone != "UTC";
        let began = format!("TIMESTAMP '1970-01-01 00:00:00' + INTERVAL {} SECOND", self.began);
        is_needed.then(|| format!("SELECT LEFT(CONVERT_TZ({began}, '+00:00', {}), 19)", sql::text(zone)))
    }

    /// The zones of the target that may be the source's own. In DM's files, the task's may be meant for something else.
    pub(super) fn zones<'a>(&self, target: &Settings, of_task: &'a str) -> Vec<&'a str> {
        let is_same = target.get("system_time_zone") == Some(&self.system_time_zone);
        [(!of_task.is_empty()).then_some(of_task), is_same.then_some("SYSTEM")]
            .into_iter()
            .flatten()
            .collect()
    }

    /// The variables that a session of the target sets, with their values. `own_zone` is the target's name for
    /// the source's own time zone, if it has one.
    pub(super) fn assignments(
        &self,
        statement: &str,
        target: &Settings,
        own_zone: Option<&str>,
    ) -> Outcome<Vec<(&'static str, String)>> {
        if self.is_transcoded && depends_on_encoding(statement, self.dialect) {
            return Err(Error::Rejected(format!(
                "it was not sent as UTF-8, and may mean the bytes of a text; replace it, and write that text in hex: {}",
                excerpt(statement)
            )));
        }

        let Variables { auto_increment, microseconds, .. } = self.variables;
        let mut all = vec![
            ("sql_mode", self.mode_in(target)),
            ("timestamp", format!("{}.{microseconds:06}", self.began)),
        ];

        if let Some(zone) = &self.variables.time_zone {
            all.push(("time_zone", sql::text(self.zone_in_target(zone, own_zone)?)));
        }
        if let Some((increment, offset)) = auto_increment {
            all.push(("auto_increment_increment", increment.to_string()));
            all.push(("auto_increment_offset", offset.to_string()));
        }

        // Older servers cannot set it for a session, and TiDB not at all.
        let explicit = self.variables.explicit_defaults_for_timestamp == Some(true);
        let differs = explicit != (target.get(EXPLICIT_DEFAULTS) == Some("ON"));
        if differs && !target.is_tidb() {
            all.push((EXPLICIT_DEFAULTS, u8::from(explicit).to_string()));
        } else if differs && statement.to_lowercase().contains("timestamp") {
            return Err(Error::Rejected(format!(
                "TiDB has no {EXPLICIT_DEFAULTS}=OFF; write out the NULL and the DEFAULT of each TIMESTAMP in: {}",
                excerpt(statement)
            )));
        }
        Ok(all)
    }

    /// The statement's `sql_mode`, as the target knows it.
    fn mode_in(&self, target: &Settings) -> String {
        let mode = self.variables.sql_mode;
        if [self.flavor, target.flavor()] == [Flavor::MariaDb; 2] {
            return mode.to_string();
        }

        let has = |bit: u32| mode >> bit & 1 == 1;
        let mut names = Vec::from_iter(MODES.iter().filter(|(bit, _)| has(*bit)).map(|(_, name)| *name));

        // By default, MySQL rounds the fraction of a second that a column loses, and MariaDB cuts it off.
        let rounds = match self.flavor {
            Flavor::MySql => !has(TIME_TRUNCATE_FRACTIONAL),
            Flavor::MariaDb => has(TIME_ROUND_FRACTIONAL),
        };
        names.extend(match target.flavor() {
            Flavor::MySql => (!rounds && target.is_at_least([8, 0, 1]) && !target.is_tidb())
                .then_some("TIME_TRUNCATE_FRACTIONAL"),
            Flavor::MariaDb => (rounds && target.is_at_least([10, 4, 1])).then_some("TIME_ROUND_FRACTIONAL"),
        });
        format!("'{}'", names.join(","))
    }

    fn zone_in_target<'a>(&self, zone: &'a str, own_zone: Option<&'a str>) -> Outcome<&'a str> {
        match (self.system_time_zone.as_str(), own_zone) {
            _ if zone != "SYSTEM" => Ok(zone),
            ("UTC", _) => Ok("+00:00"),
            (_, Some(zone)) => Ok(zone),
            (own, None) => Err(Error::Rejected(format!(
                "its statement depends on the source's own time zone {own}, and the target has another: name it as `timezone` \
                 in the task, by a name that the target knows"
            ))),
        }
    }
}
