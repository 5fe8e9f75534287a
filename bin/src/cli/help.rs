//! The first page of `--help`: the commands under a few headings.

use clap::{Command, builder::StyledStr};
use std::fmt::Write as _;

/// The headings and their commands. Each command is listed once, and the most used come first.
const HEADINGS: [(&str, &[&str]); 8] = [
    ("Every day", &["status", "doctor", "job", "kv", "executor"]),
    ("Try it, or run it", &["demo", "dev", "simulate", "server", "agent", "etcd"]),
    ("Share and coordinate", &["lock", "lease", "elect", "election", "config", "project", "job-type"]),
    ("Operate a cluster", &["member", "snapshot", "level", "alarm", "import", "recover", "wal", "bench"]),
    ("Control access", &["certs", "user", "role", "auth", "limit"]),
    (
        "Vector database",
        &[
            "collection",
            "partition",
            "segment",
            "channel",
            "query-node",
            "participant",
            "tick",
            "tenant",
            "id",
            "tso",
        ],
    ),
    ("Data migration", &["source", "worker", "relay", "task"]),
    ("This program", &["completions", "man", "version"]),
];

/// The template of the page. clap has only one heading for all commands, so its list is left out, and ours is `before-help`.
const PAGE: &str = "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}";

/// Replaces the list of commands in the help of `root` by one with headings.
pub(super) fn with_headings(root: Command) -> Command {
    let style = *root.get_styles().get_header();

    let mut list = StyledStr::new();
    for (heading, names) in HEADINGS {
        let separator = if list == StyledStr::new() { "" } else { "\n" };
        // Writing to memory cannot fail.
        let _ = write!(list, "{separator}{style}{heading}:{style:#}\n{}", entries(&root, names).ansi());
    }

    let page = format!("{PAGE}{style}Global options:{style:#}\n{{options}}{{after-help}}");
    root.before_help(list.ansi().to_string().trim_end().to_owned()).help_template(page)
}

/// The lines of these commands, aligned and wrapped by clap.
fn entries(root: &Command, names: &[&'static str]) -> StyledStr {
    let entry = |&name: &&'static str| {
        let about = root.find_subcommand(name).and_then(Command::get_about);
        Command::new(name).about(about.cloned().unwrap_or_default())
    };

    let group = Command::new("group").disable_help_subcommand(true).help_template("{subcommands}");
    group.subcommands(names.iter().map(entry)).render_help()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory as _;

    #[test]
    fn each_command_is_under_one_heading() {
        let root = Cli::command();
        let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut listed = HEADINGS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        listed.sort_unstable();

        assert_eq!(listed, commands);
    }

    #[test]
    fn the_page_has_the_daily_commands_first_and_the_options_last() {
        let page = with_headings(Cli::command()).render_help().to_string();
        let parts =
            ["Usage:", "\n\nEvery day:\n  status ", "\n  demo ", "\n\nGlobal options:\n", "--endpoints"];
        let places = parts.map(|part| page.find(part));

        assert!(places[0].is_some() && places.is_sorted(), "{page}");
    }
}
