//! The tables of settings. Each role has one, from which its file keys, environment variables, flags and help are derived.

use super::layer::{Layer, Origin};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use std::marker::PhantomData;

/// One setting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// The dotted name in the file, which errors use as well.
    pub(crate) name: &'static str,
    /// The flag, without its dashes.
    pub(crate) flag: &'static str,
    /// The environment variable.
    pub(crate) variable: &'static str,
    /// The kind of value, as help shows it. Empty: the flag takes no value.
    pub(crate) value: &'static str,
    /// One sentence for help, with the default.
    pub(crate) help: &'static str,
}

/// A row of a table of settings.
pub(super) const fn key(
    name: &'static str,
    flag: &'static str,
    variable: &'static str,
    value: &'static str,
    help: &'static str,
) -> Key {
    Key { name, flag, variable, value, help }
}

/// A setting whose flag is common to all commands, and so not added for a role.
pub(crate) const SHARED: &str = "endpoints";

/// The settings of a role.
pub(crate) trait Role {
    /// All settings, each once.
    const KEYS: &'static [Key];
    /// The command whose `--help` errors refer to.
    const COMMAND: &'static str;
}

/// The flags of a role, which clap parses according to its keys.
#[derive(Clone, Debug)]
pub(crate) struct Flags<R> {
    /// The settings that were given as flags.
    pub(crate) layer: Layer,
    role: PhantomData<R>,
}

impl<R: Role> FromArgMatches for Flags<R> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut layer = Layer::default();
        for key in own::<R>() {
            let origin = Origin::Flag(key.flag);
            if key.value.is_empty() {
                if matches.get_flag(key.name) {
                    layer.set(key.name, "true".to_owned(), origin);
                }
            } else if let Some(values) = matches.get_many::<String>(key.name) {
                let values: Vec<&str> = values.map(String::as_str).collect();
                layer.set(key.name, values.join(","), origin);
            }
        }
        Ok(Self { layer, role: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl<R: Role> Args for Flags<R> {
    fn augment_args(mut command: Command) -> Command {
        for key in own::<R>() {
            let arg = Arg::new(key.name).long(key.flag).help(key.help).help_heading("Settings");
            command = command.arg(if key.value.is_empty() {
                arg.action(ArgAction::SetTrue)
            } else {
                arg.value_name(key.value).action(ArgAction::Append).allow_hyphen_values(false)
            });
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// The keys for which the role adds a flag of its own.
fn own<R: Role>() -> impl Iterator<Item = &'static Key> {
    R::KEYS.iter().filter(|key| key.name != SHARED)
}

/// The key with this name.
pub(crate) fn find(keys: &'static [Key], name: &str) -> Option<&'static Key> {
    keys.iter().find(|key| key.name == name)
}

/// The candidate that a misspelled name most likely means, also if the name of its table was left out.
pub(crate) fn nearest<'a>(wrong: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wrong = wrong.to_ascii_lowercase();
    let max_distance = (wrong.chars().count() / 3).clamp(1, 4);

    candidates
        .map(|candidate| {
            let known = candidate.to_ascii_lowercase();
            let last = known.rsplit('.').next().unwrap_or(&known);
            (distance(&wrong, &known).min(distance(&wrong, last)), candidate)
        })
        .filter(|(distance, _)| *distance <= max_distance)
        .min()
        .map(|(_, candidate)| candidate)
}

/// How many letters must be inserted, dropped or changed to turn one word into the other (Levenshtein distance).
fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();

    for (line, letter) in one.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = line + 1;
        for (column, against) in other.iter().enumerate() {
            let change = diagonal + usize::from(letter != *against);
            diagonal = row[column + 1];
            row[column + 1] = change.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row[other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{agent::AgentRole, server::ServerRole, worker::WorkerRole};

    #[test]
    fn flag_and_variable_follow_from_the_name() {
        for key in ServerRole::KEYS.iter().chain(AgentRole::KEYS) {
            assert_eq!(key.flag, key.name.replace(['.', '_'], "-"), "{}", key.name);
            assert_eq!(
                key.variable,
                format!("QUORATE_{}", key.name.replace('.', "_").to_uppercase()),
                "{}",
                key.name
            );
        }
    }

    /// The help for `endpoints` of an executor, whose flag is common to all commands.
    const MASTERS: &str = "Comma-separated client addresses of the masters [default: those in `tls.directory`, or 127.0.0.1:7701]";

    /// The text of `docs/reference/settings.md`, made from the keys.
    fn page() -> String {
        let mut page = include_str!("settings.head.md").to_owned();
        let roles = [
            (ServerRole::COMMAND, ServerRole::KEYS),
            (AgentRole::COMMAND, AgentRole::KEYS),
            (WorkerRole::COMMAND, WorkerRole::KEYS),
        ];
        for (command, keys) in roles {
            page += &format!(
                "\n## `{command}`\n\n| Setting | Value | Default | Description |\n|---|---|---|---|\n"
            );
            for key in keys {
                let help = if key.name == SHARED { MASTERS } else { key.help };
                let value = if key.value.is_empty() { "`true`, `false`" } else { key.value };
                let none = if key.value.is_empty() { "false]" } else { "" };
                let (help, default) = help.rsplit_once(" [default: ").unwrap_or((help, none));
                page += &format!(
                    "| `{}` | {} | {} | {} |\n",
                    key.name,
                    value.replace('|', ", "),
                    default.strip_suffix(']').unwrap_or_default(),
                    help.replace('|', "\\|")
                );
            }
        }
        page
    }

    #[test]
    fn the_page_of_settings_names_all_of_them() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/settings.md");
        if std::env::var_os("QUORATE_WRITE_DOCS").is_some() {
            std::fs::write(path, page()).unwrap();
        }
        let kept = std::fs::read_to_string(path).unwrap();
        assert!(
            kept == page(),
            "docs/reference/settings.md is not what the keys say: run this test with QUORATE_WRITE_DOCS=1"
        );
    }

    #[test]
    fn the_nearest_name_is_found_or_none() {
        let names = || ["timing.heartbeat", "timing.election_min", "data_dir", "node"].into_iter();
        assert_eq!(nearest("timing.hartbeat", names()), Some("timing.heartbeat"));
        assert_eq!(nearest("heartbeat", names()), Some("timing.heartbeat"));
        assert_eq!(nearest("data-dir", names()), Some("data_dir"));
        assert_eq!(nearest("colour", names()), None);
    }

    #[test]
    fn distance_counts_letters() {
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("abc", "abc"), 0);
    }
}
