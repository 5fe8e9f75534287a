//! The first page of `--help`: the commands under a few headings.

#[cfg(test)]
pub(super) mod tests;

use clap::{Command, builder::StyledStr};
use std::fmt::Write as _;

/// The headings and their commands. Each command is listed once, and the most used come first.
pub(super) const HEADINGS: [(&str, &[&str]); 10] = [
    ("Everyday commands", &["status", "doctor", "job", "kv", "executor"]),
    ("Demos and testing", &["demo", "dev", "simulate", "bench"]),
    ("Servers", &["init", "join", "server", "agent", "etcd"]),
    ("Job administration", &["project", "job-type", "volume"]),
    ("Coordination", &["lock", "lease", "elect", "election", "config", "application"]),
    ("Cluster operations", &["member", "snapshot", "level", "alarm", "import", "recover", "wal"]),
    ("Security", &["token", "node", "ca", "certs", "user", "role", "auth", "limit"]),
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
    ("Other commands", &["completions", "man", "version"]),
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
