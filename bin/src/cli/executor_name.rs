//! Finds the executor that a user means. An id changes whenever its executor registers again, and a name does not.

use crate::{failure::Failure, output};
use quorate_proto::{v1 as pb, v2};
use std::str::FromStr;

/// Marks a name that would be read as an id.
const NAME_PREFIX: &str = "name:";

/// An executor as a user names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// Any number: scripts that name ids must never reach an executor whose name is that number.
    Id(u64),
    Name(String),
}

impl FromStr for Wanted {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(id) = text.parse() {
            return Ok(Self::Id(id));
        }

        match text.strip_prefix(NAME_PREFIX).unwrap_or(text) {
            "" => Err("it must be the id or the name of an executor".to_owned()),
            name => Ok(Self::Name(name.to_owned())),
        }
    }
}

/// An executor that the cluster knows, whether it is registered or away.
#[derive(Debug)]
pub(super) struct Known {
    id: u64,
    name: String,
    address: String,
    /// The id of its data directory, if it has told that.
    directory: Option<u64>,
    is_away: bool,
}

impl From<pb::Executor> for Known {
    fn from(pb::Executor { id, name, address, directory, .. }: pb::Executor) -> Self {
        Self { id, name, address, directory: (directory != 0).then_some(directory), is_away: false }
    }
}

impl From<pb::DrainedExecutor> for Known {
    fn from(pb::DrainedExecutor { executor, name, address, directory, .. }: pb::DrainedExecutor) -> Self {
        Self { id: executor, name, address, directory: (directory != 0).then_some(directory), is_away: true }
    }
}

impl From<v2::LostExecutor> for Known {
    fn from(v2::LostExecutor { executor, name, address, directory, .. }: v2::LostExecutor) -> Self {
        pb::DrainedExecutor { executor, name, address, directory, drain: 0 }.into()
    }
}

impl Known {
    /// Whether this is a later registration of the same executor. The earlier one stays until its lease ends.
    fn succeeds(&self, earlier: &Self) -> bool {
        let is_same = match (self.directory, earlier.directory) {
            (Some(own), Some(other)) => own == other,
            _ => self.address == earlier.address,
        };
        is_same && self.id > earlier.id
    }
}

impl Wanted {
    /// The id of the executor, and a note if the user may have meant another.
    ///
    /// # Errors
    /// No executor has the name, or it is not clear which one is meant.
    pub(super) fn find(&self, known: &[Known]) -> Result<(u64, Option<String>), Failure> {
        match self {
            Self::Id(id) => by_id(*id, known).map(|note| (*id, note)),
            Self::Name(name) => by_name(name, known).map(|id| (id, None)),
        }
    }
}

fn by_id(id: u64, known: &[Known]) -> Result<Option<String>, Failure> {
    let mut namesakes = called(&id.to_string(), known);
    namesakes.retain(|executor| executor.id != id);
    // An id that nobody has is for the cluster to refuse.
    if namesakes.is_empty() {
        return Ok(None);
    }

    let namesakes = listed(&namesakes);
    let next = format!("write {NAME_PREFIX}{id} to mean the name");
    if known.iter().any(|executor| executor.id == id) {
        return Ok(Some(format!(
            "note: {id} is taken as an id, but is also the name of {namesakes}; {next}"
        )));
    }
    Err(Failure::refused(format!(
        "executor {id}: there is none of this id, but it is the name of {namesakes}"
    ))
    .with_next(next))
}

fn by_name(name: &str, known: &[Known]) -> Result<u64, Failure> {
    let shown = output::word(name.as_bytes());

    match called(name, known).as_slice() {
        [only] => Ok(only.id),
        [] => Err(Failure::refused(format!("executor {shown}: there is none of this name"))
            .with_next("`quorate executor list` shows the ids and the names")),
        several => Err(Failure::refused(format!("executor {shown}: it is the name of {}", listed(several)))
            .with_next("name one of them by its id")),
    }
}

/// The executors of this name, each with its latest registration.
fn called<'a>(name: &str, known: &'a [Known]) -> Vec<&'a Known> {
    let all: Vec<&Known> = known.iter().filter(|executor| executor.name == name).collect();
    all.iter().copied().filter(|executor| !all.iter().any(|other| other.succeeds(executor))).collect()
}

fn listed(executors: &[&Known]) -> String {
    let mut parts = Vec::new();
    for Known { id, address, is_away, .. } in executors {
        let away = if *is_away { " (away)" } else { "" };
        parts.push(format!("executor {id} at {}{away}", output::harmless(address)));
    }
    parts.join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks among executors that are given by id, name and directory.
    fn find(text: &str, executors: &[(u64, &str, u64)]) -> Result<(u64, Option<String>), Failure> {
        let mut known = Vec::new();
        for &(id, name, directory) in executors {
            let name = name.to_owned();
            let address = format!("host:{id}");
            known.push(Known::from(pb::Executor { id, name, address, directory, ..Default::default() }));
        }
        text.parse::<Wanted>().unwrap().find(&known)
    }

    #[test]
    fn a_name_means_the_latest_registration_of_its_executor() {
        let executors = [(1, "one", 10), (2, "two", 20), (3, "one", 10)];

        assert_eq!(find("one", &executors), Ok((3, None)));
        assert_eq!(find("1", &executors), Ok((1, None)));
        assert!(find("three", &executors).unwrap_err().message.contains("three: there is none"));
    }

    #[test]
    fn a_name_of_several_executors_is_refused_with_all_of_them() {
        for executors in [[(1, "one", 10), (2, "one", 20)], [(1, "one", 0), (2, "one", 0)]] {
            let message = find("one", &executors).unwrap_err().message;
            assert!(message.ends_with("executor 1 at host:1 and executor 2 at host:2"), "{message}");
        }
    }

    #[test]
    fn a_number_never_means_a_name() {
        let executors = [(1, "2", 10), (2, "7", 20), (3, "3", 30)];

        let (id, note) = find("2", &executors).unwrap();
        assert_eq!(id, 2);
        assert!(note.unwrap().contains("the name of executor 1"));

        assert!(find("7", &executors).unwrap_err().message.contains("the name of executor 2"));
        assert_eq!(find("name:7", &executors), Ok((2, None)));
        assert_eq!(find("3", &executors), Ok((3, None)));
    }

    #[test]
    fn an_empty_name_is_refused() {
        assert!("".parse::<Wanted>().is_err());
        assert!("name:".parse::<Wanted>().is_err());
    }
}
