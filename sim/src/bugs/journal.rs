//! The file in which the gate notes each bug that it has found, so that an interrupted run goes on where it was.
//!
//! A line counts only for the build that wrote it. For another build it is a hint, because a seed that has noticed a bug mostly still does.

use super::{Seed, Trial};
use crate::oracle::Invariant;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{Read as _, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

/// One line of JSON.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    /// The program, and the arguments that decide what a seed does.
    build: String,
    bug: String,
    seed: u64,
    rule: String,
    events: u64,
    cost_ms: u64,
}

/// An open journal.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    file: File,
    build: String,
    /// The last line of each bug.
    lines: BTreeMap<String, Line>,
}

impl Journal {
    /// Opens the file, or creates it.
    pub(crate) fn open(path: &Path, build: String) -> anyhow::Result<Self> {
        let named = || format!("--journal {}", path.display());
        let mut file = File::options().read(true).append(true).create(true).open(path).with_context(named)?;
        let mut text = String::new();
        file.read_to_string(&mut text).with_context(named)?;

        let mut lines = BTreeMap::new();
        for (line, number) in text.lines().zip(1..) {
            let line: Line = serde_json::from_str(line)
                .with_context(|| format!("{}: line {number} is not one of a journal of the gate", named()))?;
            lines.insert(line.bug.clone(), line);
        }
        Ok(Self { path: path.to_owned(), file, build, lines })
    }

    /// The seed that has last noticed a bug, in any build.
    pub(crate) fn hint(&self, bug: &str) -> Option<u64> {
        self.lines.get(bug).map(|line| line.seed)
    }

    /// The run in which this very build has noticed a bug.
    pub(crate) fn found(&self, bug: &str) -> Option<Trial> {
        let line = self.lines.get(bug).filter(|line| line.build == self.build)?;
        let rule = Invariant::ALL.iter().copied().find(|rule| rule.name() == line.rule)?;

        let seed = Seed {
            seed: line.seed,
            rule: Some(rule.closest_rule()),
            events: line.events,
            cost: Duration::from_millis(line.cost_ms),
            faults: BTreeSet::new(),
        };
        let mut trial = Trial::default();
        trial.add_result(seed, Some(rule));
        Some(trial)
    }

    /// Notes a trial, if it has noticed its bug.
    pub(crate) fn note(&self, bug: &str, trial: &Trial) -> anyhow::Result<()> {
        let Some((seed, rule)) = trial.first_detection() else { return Ok(()) };
        let line = Line {
            build: self.build.clone(),
            bug: bug.to_owned(),
            seed: seed.seed,
            rule: rule.name().to_owned(),
            events: seed.events,
            cost_ms: seed.cost.as_millis() as u64,
        };

        // One write, so that the lines of threads and processes do not mix.
        let text = serde_json::to_string(&line)? + "\n";
        (&self.file).write_all(text.as_bytes()).with_context(|| format!("--journal {}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::Invariant;

    fn trial(rule: Option<Invariant>) -> Trial {
        let mut trial = Trial::default();
        let seed = Seed {
            seed: 17,
            rule: rule.map(Invariant::closest_rule),
            events: 5,
            cost: Duration::from_millis(3),
            faults: BTreeSet::new(),
        };
        trial.add_result(seed, rule);
        trial
    }

    #[test]
    fn a_find_counts_for_its_build_and_is_a_hint_for_others() {
        let path = std::env::temp_dir().join(format!("quorate-journal-{}", std::process::id()));
        let rule = Invariant::TailExact;

        let journal = Journal::open(&path, "one".into()).unwrap();
        journal.note("found", &trial(Some(rule))).unwrap();
        journal.note("missed", &trial(None)).unwrap();

        let same = Journal::open(&path, "one".into()).unwrap();
        let resumed = same.found("found").unwrap();
        assert_eq!((resumed.first(), resumed.rules()), (Some(17), vec![(rule, 1)]));
        assert!(same.found("missed").is_none() && same.hint("missed").is_none());

        let other = Journal::open(&path, "two".into()).unwrap();
        assert!(other.found("found").is_none());
        assert_eq!(other.hint("found"), Some(17));

        std::fs::write(&path, "notes\n").unwrap();
        assert!(Journal::open(&path, "one".into()).unwrap_err().to_string().contains("line 1"));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "notes\n");
        std::fs::remove_file(path).unwrap();
    }
}
