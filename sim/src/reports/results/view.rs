//! Groups results by commit and by failure.

use super::{
    commit::UNKNOWN,
    record::{Failing, Record, Search},
    timestamp::Timestamp,
};
use serde::Serialize;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// Selects results.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// Commits with this prefix.
    pub commit: Option<String>,
    /// Failures whose rule or signature contains this text, ignoring case.
    pub rule: Option<String>,
    /// `core` or `stack`.
    pub level: Option<String>,
    /// Results since this time.
    pub since: Option<Timestamp>,
}

impl Query {
    fn takes(&self, record: &Record) -> bool {
        let origin = record.origin();
        self.since.is_none_or(|since| origin.at >= since)
            && self.commit.as_ref().is_none_or(|commit| origin.commit.starts_with(commit.as_str()))
            && self.level.as_ref().is_none_or(|level| origin.level == *level)
    }

    fn takes_rule(&self, failing: &Failing) -> bool {
        let Some(rule) = self.rule.as_ref().map(|rule| rule.to_lowercase()) else { return true };
        failing.rule.to_lowercase().contains(&rule) || failing.signature.contains(&rule)
    }
}

/// The tested code.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Code {
    /// The commit, or `unknown`.
    pub commit: String,
    /// Whether the work tree differed from the commit.
    pub dirty: bool,
}

impl Code {
    fn of(record: &Record) -> Self {
        let origin = record.origin();
        Self { commit: origin.commit.clone(), dirty: origin.dirty }
    }

    /// The first characters of the commit, with a plus if the work tree differed.
    #[must_use]
    pub fn short(&self) -> String {
        const SHORT: usize = 10;
        // An id has only ASCII characters, so it can be cut anywhere.
        let end = self.commit.len().min(SHORT);
        format!("{}{}", &self.commit[..end], if self.dirty { "+" } else { "" })
    }
}

/// What kind of search it was. Results of different kinds are not compared.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Kind {
    /// `core` or `stack`.
    pub level: String,
    /// The planted bug.
    pub bug: Option<String>,
}

impl Kind {
    fn of(record: &Record) -> Self {
        let origin = record.origin();
        Self { level: origin.level.clone(), bug: origin.bug.clone() }
    }

    /// A short description.
    #[must_use]
    pub fn text(&self) -> String {
        self.bug.as_ref().map_or_else(|| self.level.clone(), |bug| format!("{}, {bug}", self.level))
    }
}

/// All searches of one kind on one commit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CommitRow {
    /// The code.
    #[serde(flatten)]
    pub code: Code,
    /// The kind.
    #[serde(flatten)]
    pub kind: Kind,
    /// When the first search ended.
    pub first: Timestamp,
    /// When the last search ended.
    pub last: Timestamp,
    /// How many searches there were.
    pub searches: u64,
    /// How many seeds they ran.
    pub seeds: u64,
    /// The simulated time, in seconds.
    pub simulated_seconds: f64,
    /// Seeds per second.
    pub seeds_per_second: f64,
    /// Simulated seconds per second and thread.
    pub speed: f64,
    /// How many seeds failed.
    pub failed: u64,
    /// Marks that no search reached.
    pub marks_missing: BTreeSet<String>,
}

/// A group of failures over all commits.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GroupRow {
    /// The signature, which identifies the group.
    pub signature: String,
    /// The violated rule.
    pub rule: String,
    /// The kind of search.
    #[serde(flatten)]
    pub kind: Kind,
    /// The first code with this failure.
    pub first: Code,
    /// When it was found there.
    pub first_at: Timestamp,
    /// The last code with this failure.
    pub last: Code,
    /// When it was found there.
    pub last_at: Timestamp,
    /// How many commits had this failure.
    pub commits: u64,
    /// How many seeds failed like this, in all kept searches.
    pub seeds: u64,
    /// How many seeds later searches ran without this failure.
    pub clean_since: u64,
    /// The fastest failing seed of the last code.
    pub fastest: Failing,
}

impl GroupRow {
    /// The commands that repeat its fastest seed: on its commit, and with the kept plan on any commit.
    #[must_use]
    pub fn commands(&self) -> Vec<String> {
        let replay = &self.fastest.replay;
        let own = if self.last.commit == UNKNOWN {
            format!("{replay}  # on a commit that is not known")
        } else if self.last.dirty {
            format!("git checkout {} && {replay}  # on a changed work tree", self.last.commit)
        } else {
            format!("git checkout {} && {replay}", self.last.commit)
        };
        std::iter::once(own).chain(self.fastest.replay_plan()).collect()
    }
}

/// The result of a query.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct View {
    /// The commits, the newest first.
    pub commits: Vec<CommitRow>,
    /// The failures, the last found first.
    pub groups: Vec<GroupRow>,
    /// Seeds and failing seeds by kind and day, which is counted from 1970.
    #[serde(skip)]
    pub days: BTreeMap<Kind, BTreeMap<u64, (u64, u64)>>,
}

impl View {
    /// Applies a query to results.
    #[must_use]
    pub fn new(records: &[Record], query: &Query) -> Self {
        let records: Vec<&Record> = records.iter().filter(|record| query.takes(record)).collect();
        let mut view = Self::default();
        for record in &records {
            if let Record::Search(search) = record {
                let days = view.days.entry(Kind::of(record)).or_default();
                let day = days.entry(search.origin.at.day()).or_default();
                *day = (day.0.saturating_add(search.seeds), day.1.saturating_add(search.failed));
            }
        }
        view.commits = commits(&records);
        view.groups = groups(&records, query);
        view
    }
}

fn commits(records: &[&Record]) -> Vec<CommitRow> {
    let mut all: BTreeMap<(Code, Kind), Vec<&Search>> = BTreeMap::new();
    for record in records {
        if let Record::Search(search) = record {
            all.entry((Code::of(record), Kind::of(record))).or_default().push(search);
        }
    }
    let mut rows: Vec<CommitRow> =
        all.into_iter().filter_map(|((code, kind), searches)| row(code, kind, &searches)).collect();
    rows.sort_by_key(|row| (Reverse(row.first), row.code.clone(), row.kind.clone()));
    rows
}

fn row(code: Code, kind: Kind, searches: &[&Search]) -> Option<CommitRow> {
    let total =
        |of: fn(&Search) -> u64| searches.iter().map(|search| of(search)).fold(0, u64::saturating_add);
    let sum = |of: fn(&Search) -> f64| searches.iter().map(|search| of(search)).sum::<f64>();
    let missing = |search: &&Search| search.marks_missing.iter().cloned().collect::<BTreeSet<_>>();
    let (seeds, simulated) = (total(|search| search.seeds), sum(|search| search.simulated_seconds));
    let wall = sum(|search| search.wall_seconds).max(1e-9);
    let of_threads = sum(|search| search.wall_seconds * search.threads as f64).max(1e-9);
    Some(CommitRow {
        first: searches.iter().map(|search| search.origin.at).min()?,
        last: searches.iter().map(|search| search.origin.at).max()?,
        searches: searches.len() as u64,
        seeds,
        simulated_seconds: simulated,
        seeds_per_second: seeds as f64 / wall,
        speed: simulated / of_threads,
        failed: total(|search| search.failed),
        marks_missing: searches.iter().map(missing).reduce(|one, other| &one & &other)?,
        code,
        kind,
    })
}

fn groups(records: &[&Record], query: &Query) -> Vec<GroupRow> {
    let mut all: BTreeMap<(String, Kind), Vec<(Code, &Failing)>> = BTreeMap::new();
    for record in records {
        if let Record::Failure(failing) = record
            && query.takes_rule(failing)
        {
            let key = (failing.signature.clone(), Kind::of(record));
            all.entry(key).or_default().push((Code::of(record), failing));
        }
    }
    let mut rows: Vec<GroupRow> =
        all.into_iter().filter_map(|((_, kind), failures)| group(kind, &failures, records)).collect();
    rows.sort_by_key(|row| (Reverse(row.last_at), row.signature.clone(), row.kind.clone()));
    rows
}

fn group(kind: Kind, failures: &[(Code, &Failing)], records: &[&Record]) -> Option<GroupRow> {
    let (first, earliest) =
        failures.iter().min_by_key(|(code, failing)| (failing.origin.at, code.clone()))?;
    let (last, latest) = failures.iter().max_by_key(|(code, failing)| (failing.origin.at, code.clone()))?;
    let of_last = failures.iter().filter(|(code, _)| code == last).map(|(_, failing)| *failing);
    let fastest = of_last.min_by(|one, other| one.better(other))?;
    let signature = &fastest.signature;
    let searches = || {
        records.iter().filter_map(|record| match record {
            Record::Search(search) if Kind::of(record) == kind => Some(search),
            _ => None,
        })
    };
    let failed = searches().filter_map(|search| search.failures.get(signature));
    let seeds = failed.copied().fold(0, u64::saturating_add);
    let later = searches()
        .filter(|search| search.origin.at > latest.origin.at && !search.failures.contains_key(signature));
    let codes: BTreeSet<&Code> = failures.iter().map(|(code, _)| code).collect();
    Some(GroupRow {
        signature: signature.clone(),
        rule: fastest.rule.clone(),
        first: first.clone(),
        first_at: earliest.origin.at,
        last: last.clone(),
        last_at: latest.origin.at,
        commits: codes.len() as u64,
        // If a search was dropped by a limit, only its failures are left.
        seeds: seeds.max(failures.len() as u64),
        clean_since: later.map(|search| search.seeds).fold(0, u64::saturating_add),
        fastest: fastest.clone(),
        kind,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::results::record::tests::{failing, search};

    const DAY: u64 = 24 * 3_600;

    fn results() -> Vec<Record> {
        let mut slow = search(2 * DAY, "bbb", &[]);
        slow.wall_seconds = 6.0;
        slow.marks_missing = vec!["one".to_owned(), "two".to_owned()];
        let mut slower = slow.clone();
        slower.origin.at = Timestamp(2 * DAY + 9);
        slower.marks_missing = vec!["two".to_owned()];
        let mut stack = search(3 * DAY, "bbb", &[]);
        stack.origin.level = "stack".to_owned();
        vec![
            Record::Search(slow),
            Record::Search(slower),
            Record::Search(stack),
            Record::Search(search(DAY, "aaa", &[("g1", 7), ("g2", 1)])),
            Record::Search(search(DAY + 5, "aab", &[("g1", 3)])),
            Record::Failure(failing(DAY, "aaa", "g1", 1, 50)),
            Record::Failure(failing(DAY, "aaa", "g2", 2, 50)),
            Record::Failure(failing(DAY + 5, "aab", "g1", 3, 90)),
            Record::Failure(failing(DAY + 5, "aab", "g1", 4, 70)),
        ]
    }

    #[test]
    fn searches_are_summed_by_commit_and_level() {
        let view = View::new(&results(), &Query::default());
        let rows: Vec<_> = view
            .commits
            .iter()
            .map(|row| {
                (row.code.commit.as_str(), row.kind.level.as_str(), row.searches, row.seeds, row.failed)
            })
            .collect();
        assert_eq!(
            rows,
            [
                ("bbb", "stack", 1, 100, 0),
                ("bbb", "core", 2, 200, 0),
                ("aab", "core", 1, 100, 3),
                ("aaa", "core", 1, 100, 8)
            ]
        );
        assert_eq!(view.commits[1].marks_missing, BTreeSet::from(["two".to_owned()]));
        assert!((view.commits[1].speed - 8_000.0 / 24.0).abs() < 1e-9);
        assert!((view.commits[1].seeds_per_second - 200.0 / 12.0).abs() < 1e-9);
        let days: Vec<_> = view.days.values().map(|days| days.iter().collect::<Vec<_>>()).collect();
        assert_eq!(days, [vec![(&1, &(200, 11)), (&2, &(200, 0))], vec![(&3, &(100, 0))]]);
    }

    #[test]
    fn groups_say_when_they_were_seen_first_and_last_and_how_much_was_clean_since() {
        let view = View::new(&results(), &Query::default());
        let rows: Vec<_> = view
            .groups
            .iter()
            .map(|row| {
                let (first, last) = (row.first.short(), row.last.short());
                (row.signature.as_str(), first, last, row.seeds, row.clean_since, row.fastest.seed)
            })
            .collect();
        let code = str::to_owned;
        assert_eq!(
            rows,
            [
                ("g1", code("aaa"), code("aab"), 10, 200, 4),
                // The next search, on the other commit, failed in another way.
                ("g2", code("aaa"), code("aaa"), 1, 300, 2)
            ]
        );
        assert_eq!((view.groups[0].commits, view.groups[1].commits), (2, 1));
    }

    #[test]
    fn a_query_takes_what_it_names() {
        let count = |query: Query| {
            let view = View::new(&results(), &query);
            (view.commits.len(), view.groups.len())
        };
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(count(Query { commit: text("aa"), ..Query::default() }), (2, 2));
        assert_eq!(count(Query { commit: text("aab"), ..Query::default() }), (1, 1));
        assert_eq!(count(Query { rule: text("G2"), ..Query::default() }), (4, 1));
        assert_eq!(count(Query { level: text("stack"), ..Query::default() }), (1, 0));
        assert_eq!(count(Query { since: Some(Timestamp(DAY + 1)), ..Query::default() }), (3, 1));
        assert_eq!(count(Query { commit: text("zzz"), ..Query::default() }), (0, 0));
    }
}
