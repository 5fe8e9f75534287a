//! The list of public items, and its text.
//!
//! A line is `KEY := TEXT @ BUILDS`. It has no text if the key says all, and no builds if it holds in all. An item begins at the left
//! margin, with its kind and its name; the lines of its members are indented.

use crate::builds::BUILDS;
use std::{collections::BTreeMap, fmt};

/// The key of what is said of an item itself, among those of its members.
pub(crate) const HEAD: &str = "";
/// The head of a struct that programs can write as a literal, and of an enum that they can match in full, begins with this.
pub(crate) const EXHAUSTIVE: &str = "exhaustive";

/// The texts of one item by their keys, such as `field id` or `impl Clone`.
pub(crate) type Members = BTreeMap<String, String>;
/// By kind and name, such as `struct quorate_proto::v1::Job`.
pub(crate) type Items = BTreeMap<String, Members>;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct List {
    pub(crate) builds: BTreeMap<String, Items>,
}

impl List {
    pub(crate) fn of(&self, build: &str) -> &Items {
        static NONE: Items = Items::new();
        self.builds.get(build).unwrap_or(&NONE)
    }

    #[cfg(test)]
    pub(crate) fn parse(text: &str) -> Self {
        let mut list = Self::default();
        let mut item = "";

        for line in text.lines() {
            let (fact, builds) = match line.rsplit_once(" @ ") {
                Some((fact, builds)) => (fact, Vec::from_iter(builds.split(' '))),
                None => (line, Vec::from_iter(BUILDS.iter().map(|build| build.name))),
            };
            let (key, text) = fact.split_once(" := ").unwrap_or((fact, ""));
            let member = key.strip_prefix("  ").unwrap_or_else(|| {
                item = key;
                HEAD
            });

            for build in builds {
                let items = list.builds.entry(build.to_owned()).or_default();
                items.entry(item.to_owned()).or_default().insert(member.to_owned(), text.to_owned());
            }
        }
        list
    }
}

impl fmt::Display for List {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // By name first, so that the items of a module stand together.
        let mut lines = BTreeMap::<_, Vec<&str>>::new();
        for build in &BUILDS {
            for (item, members) in self.of(build.name) {
                let name = item.split_once(' ').map(|(_, name)| name);
                for (member, text) in members {
                    lines.entry((name, item, member, text)).or_default().push(build.name);
                }
            }
        }

        for ((_, item, member, text), builds) in lines {
            if member == HEAD {
                write!(formatter, "{item}")?;
            } else {
                write!(formatter, "  {member}")?;
            }

            if !text.is_empty() {
                write!(formatter, " := {text}")?;
            }
            if builds.len() < BUILDS.len() {
                write!(formatter, " @ {}", builds.join(" "))?;
            }
            writeln!(formatter)?;
        }
        Ok(())
    }
}
