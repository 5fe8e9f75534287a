//! Global transaction ids of both flavours. Unlike an offset in a file, they mean the same on each server of a replicated group.

use core::{fmt, str::FromStr};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The id of one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields have the names of the servers' manuals")]
pub enum Gtid {
    /// `3e11fa47-71ca-11e1-9e33-c80aa9429562:23`.
    MySql { uuid: u128, number: u64 },
    /// `0-1-23`.
    MariaDb { domain: u32, server: u32, sequence: u64 },
}

/// The transactions that a server has committed. A set has ids of one flavour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GtidSet {
    /// For each server of MySQL, the last number of each interval by its first. No two intervals touch.
    intervals: BTreeMap<u128, BTreeMap<u64, u64>>,
    /// For each domain of MariaDB, the server and the sequence number of its last transaction.
    domains: BTreeMap<u32, (u32, u64)>,
}

impl GtidSet {
    /// Adds a transaction.
    pub fn add(&mut self, gtid: Gtid) {
        match gtid {
            Gtid::MySql { uuid, number } => self.add_interval(uuid, number, number),
            Gtid::MariaDb { domain, server, sequence } => _ = self.domains.insert(domain, (server, sequence)),
        }
    }

    fn add_interval(&mut self, uuid: u128, mut first: u64, mut last: u64) {
        let intervals = self.intervals.entry(uuid).or_default();

        while let Some((&other_first, &other_last)) = intervals.range(..=last.saturating_add(1)).next_back()
            && other_last.saturating_add(1) >= first
        {
            intervals.remove(&other_first);
            first = first.min(other_first);
            last = last.max(other_last);
        }
        intervals.insert(first, last);
    }

    /// Whether this set has every transaction of the other.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let has_interval = |(uuid, first, last): (u128, u64, u64)| {
            let around = self.intervals.get(&uuid).and_then(|it| it.range(..=first).next_back());
            around.is_some_and(|(_, own_last)| *own_last >= last)
        };
        // The same number from another server is another transaction.
        let has_domain = |(domain, last): (&u32, &(u32, u64))| {
            self.domains.get(domain).is_some_and(|own| own == last || own.1 > last.1)
        };

        other.intervals().all(has_interval) && other.domains.iter().all(has_domain)
    }

    /// MySQL's intervals: the server, and the first and the last number of each.
    pub fn intervals(&self) -> impl Iterator<Item = (u128, u64, u64)> {
        self.intervals.iter().flat_map(|(uuid, all)| all.iter().map(|(first, last)| (*uuid, *first, *last)))
    }

    /// Whether the set has ids of MariaDB.
    #[must_use]
    pub fn is_of_mariadb(&self) -> bool {
        !self.domains.is_empty()
    }

    /// Adds what stands between two commas.
    fn add_text(&mut self, text: &str) -> Option<()> {
        let Some((uuid, intervals)) = text.split_once(':') else {
            let [domain, server, sequence] = Vec::from_iter(text.split('-'))[..] else { return None };
            self.domains.insert(domain.parse().ok()?, (server.parse().ok()?, sequence.parse().ok()?));
            return Some(());
        };

        let digits = Some(uuid.replace('-', "")).filter(|digits| digits.len() == 32)?;
        let uuid = u128::from_str_radix(&digits, 16).ok()?;
        for interval in intervals.split(':') {
            let (first, last) = interval.split_once('-').unwrap_or((interval, interval));
            let first: u64 = first.parse().ok().filter(|first| *first > 0)?;
            let last: i64 = last.parse().ok()?;
            self.add_interval(uuid, first, u64::try_from(last).ok().filter(|last| *last >= first)?);
        }
        Some(())
    }
}

impl FromStr for GtidSet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut set = Self::default();
        let mut parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());

        let is_right = parts.all(|part| set.add_text(part).is_some());
        if is_right && (set.intervals.is_empty() || set.domains.is_empty()) {
            return Ok(set);
        }
        Err(format!(
            "{:?} is no set of transaction ids: it must be such as 0-1-23, or 3e11fa47-71ca-11e1-9e33-c80aa9429562:1-23 \
             without tags",
            crate::error::excerpt(text)
        ))
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of_mysql = self.intervals.iter().map(|(uuid, intervals)| {
            let hex = format!("{uuid:032x}");
            let uuid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
            intervals.iter().fold(uuid, |text, (first, last)| {
                if first == last { format!("{text}:{first}") } else { format!("{text}:{first}-{last}") }
            })
        });
        let of_mariadb =
            self.domains.iter().map(|(domain, (server, sequence))| format!("{domain}-{server}-{sequence}"));

        formatter.write_str(&Vec::from_iter(of_mysql.chain(of_mariadb)).join(","))
    }
}

impl TryFrom<String> for GtidSet {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";

    fn set(text: &str) -> GtidSet {
        text.replace('U', UUID).parse().unwrap()
    }

    #[test]
    fn intervals_that_touch_become_one() {
        let mut gtids = set("U:7-9:1-3,\nU:5");
        assert_eq!(gtids.to_string(), format!("{UUID}:1-3:5:7-9"));

        let (uuid, ..) = gtids.intervals().next().unwrap();
        gtids.add(Gtid::MySql { uuid, number: 4 });
        gtids.add(Gtid::MySql { uuid, number: 6 });
        assert_eq!(gtids, set("U:1-9"));
    }

    #[test]
    fn a_set_with_a_gap_or_another_history_does_not_include_the_other() {
        assert!(set("U:1-9").includes(&set("U:2-4:9")) && set("U:1").includes(&set("")));
        assert!(!set("U:1-3:5-9").includes(&set("U:2-6")));

        assert!(set("0-2-8,1-1-3").includes(&set("0-1-7,1-1-3")));
        assert!(!set("0-2-7").includes(&set("0-1-7")) && !set("0-1-9").includes(&set("1-1-1")));
    }

    #[test]
    fn what_is_no_set_is_refused() {
        for text in ["0-1", "U", "U:0", "U:5-3", "U:tag:1", "U:1,0-1-1", "binlog.000001:4", "0-1-1'"] {
            assert!(text.replace('U', UUID).parse::<GtidSet>().is_err(), "{text}");
        }
    }
}
