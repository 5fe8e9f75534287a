//! Generates `docs/reference/commands.md` from the definition of the command line, and tests that the page is current.

use super::{Cli, help::HEADINGS};
use clap::{Arg, Command, CommandFactory as _};
use std::{fmt::Write as _, fs};

const INTRODUCTION: &str = "\
<!-- Generated from the help texts in bin/src/cli. To update: QUORATE_WRITE_DOCS=1 cargo test --workspace --lib the_command_reference -->

# Commands

This page lists every command of `quorate`, with the same text as `quorate COMMAND --help`. If you know Nomad or kubectl,
see the [table of equivalent commands](terms.md#commands).

In each command group, `ls` is an alias of `list`. `show` and `status` are interchangeable, and so are `delete`, `drop`,
`remove` and `rm`. A `DURATION` needs a unit, as in `500ms` or `1m30s`. A `SIZE` is a number of bytes, or has a unit, as in
`64KiB` or `1GiB`.
";

/// Pages that describe a command's settings in more detail.
const SEE_ALSO: [(&str, &str); 4] = [
    (
        "server",
        "[Settings](settings.md) gives the environment variable and the configuration file key for each setting.",
    ),
    (
        "agent",
        "[Settings](settings.md) gives the environment variable and the configuration file key for each setting.",
    ),
    ("etcd", "[etcd flags](etcd-flags.md) lists the flags that this command accepts."),
    ("job apply", "[Job files](job-files.md) describes every key of a job file."),
];

fn page() -> String {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let group = |name: &str| root.find_subcommand(name).unwrap();

    let mut page = INTRODUCTION.to_owned();
    page += "\n## Contents\n\nThe [global options](#global-options) and [exit codes](#exit-codes) apply to all commands.\n";
    for (heading, names) in HEADINGS {
        writeln!(page, "\n**{heading}**").unwrap();
        page += &summaries(names.iter().map(|name| ((*name).to_owned(), group(name))));
    }

    page += "\n## Global options\n";
    page += &arguments("Option", root.get_arguments().filter(|it| it.is_global_set()));

    let after_help = root.get_after_help().unwrap().to_string();
    let (_, exit_codes) = after_help.split_once("Exit codes:\n").unwrap();
    page += "\n## Exit codes\n";
    page += &notes(exit_codes);

    for (heading, names) in HEADINGS {
        writeln!(page, "\n## {heading}").unwrap();
        names.iter().for_each(|name| section(&mut page, name, group(name), &mut Vec::new()));
    }
    page
}

/// A table of commands, with links to their sections.
fn summaries<'a>(commands: impl Iterator<Item = (String, &'a Command)>) -> String {
    let mut table = "\n| Command | Description |\n|---|---|\n".to_owned();
    for (path, command) in commands {
        let summary = cell(&escaped(&command.get_about().unwrap().to_string()));
        writeln!(table, "| [`{path}`](#quorate-{}) | {summary} |", path.replace(' ', "-")).unwrap();
    }
    table
}

/// Describes a command and its subcommands. `shown` has the notes of the group so far, which several commands may share.
fn section(page: &mut String, path: &str, command: &Command, shown: &mut Vec<String>) {
    let level = if path.contains(' ') { "####" } else { "###" };
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let paragraphs = Vec::from_iter(about.split("\n\n").map(|it| sentence(&escaped(it))));
    writeln!(page, "\n{level} `quorate {path}`\n\n{}", paragraphs.join("\n\n")).unwrap();

    if let Some((_, link)) = SEE_ALSO.iter().find(|(own, _)| *own == path) {
        writeln!(page, "\n{link}").unwrap();
    }

    let usage = command.clone().render_usage().to_string().replace("Usage: ", "");
    writeln!(page, "\n```text\n{}\n```", Vec::from_iter(usage.lines().map(str::trim)).join("\n")).unwrap();

    let aliases = Vec::from_iter(command.get_visible_aliases().map(|alias| format!("`{alias}`")));
    if !aliases.is_empty() {
        writeln!(page, "\nAlso available as {}.", aliases.join(" and ")).unwrap();
    }

    let own = || command.get_arguments().filter(|it| !it.is_global_set() && it.get_id() != "help");
    *page += &arguments("Argument", own().filter(|it| it.is_positional()));
    *page += &arguments("Option", own().filter(|it| !it.is_positional()));

    let visible = command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    let subcommands = Vec::from_iter(visible.map(|it| (format!("{path} {}", it.get_name()), it)));
    if !subcommands.is_empty() {
        *page += &summaries(subcommands.iter().cloned());
    }

    let after_help = command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string);
    if let Some(text) = after_help.filter(|text| !shown.contains(text)) {
        *page += &notes(&text);
        shown.push(text);
    }
    subcommands.iter().for_each(|(path, command)| section(page, path, command, shown));
}

/// A table of arguments, or nothing if none is visible.
fn arguments<'a>(title: &str, arguments: impl Iterator<Item = &'a Arg>) -> String {
    let mut rows = String::new();
    for argument in arguments.filter(|it| !it.is_hide_set()) {
        let short = argument.get_short().filter(|_| argument.get_long().is_some());
        let short = short.map(|short| format!("-{short}, ")).unwrap_or_default();
        writeln!(rows, "| `{short}{}` | {} |", cell(&argument.to_string()), cell(&description(argument)))
            .unwrap();
    }

    if rows.is_empty() { rows } else { format!("\n| {title} | Description |\n|---|---|\n{rows}") }
}

/// The help of an argument, followed by its values, default, environment variable and aliases.
fn description(argument: &Arg) -> String {
    let mut help =
        argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
    let takes_values = argument.get_action().takes_values();
    let quoted = |text: &str| format!("`{text}`");

    // Some defaults and variables are not known to clap, and are written at the end of the help.
    let mut written = |label: &str| {
        let start = help.rfind(&format!(" [{label}: "))?;
        let end = start + closing_bracket(&help[start..])?;
        let value = help[start + label.len() + " [: ".len()..end].to_owned();
        help.replace_range(start..=end, "");
        Some(value)
    };

    let shows_default = takes_values && !argument.is_hide_default_value_set();
    let defaults = argument.get_default_values().iter().filter(|it| shows_default && !it.is_empty());
    let default = written("default").map(|it| escaped(&it));
    let defaults = default.into_iter().chain(defaults.map(|it| quoted(&it.to_string_lossy())));
    let variable = written("env").or_else(|| Some(argument.get_env()?.to_string_lossy().into_owned()));
    let aliases = argument.get_visible_aliases().unwrap_or_default();

    let mut values = argument.get_possible_values();
    values.retain(|value| takes_values && !value.is_hide_set());
    let values = values.iter().map(|value| match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), escaped(help.to_string().trim_end_matches('.'))),
        None => quoted(value.get_name()),
    });

    let mut text = sentence(&escaped(&help));
    for (label, items) in [
        ("Values", Vec::from_iter(values)),
        ("Default", defaults.collect()),
        ("Environment", variable.iter().map(|it| quoted(it)).collect()),
        ("Alias", aliases.iter().map(|alias| format!("`--{alias}`")).collect()),
    ] {
        if !items.is_empty() {
            write!(text, " {label}: {}.", items.join(", ")).unwrap();
        }
    }
    text
}

/// The offset of the `]` that closes the first `[`. Brackets may nest, as in an IPv6 address.
fn closing_bracket(text: &str) -> Option<usize> {
    let mut depth = 0;
    text.find(|letter: char| {
        depth += i32::from(letter == '[') - i32::from(letter == ']');
        letter == ']' && depth == 0
    })
}

/// Converts the text after a command's options. Indented lines are examples, exit codes or other literal text.
fn notes(text: &str) -> String {
    let lines = Vec::from_iter(text.lines());
    let mut converted = String::new();

    // A block is a paragraph, a run of indented lines, or one empty line.
    for block in lines.chunk_by(|one, next| {
        !one.is_empty() && !next.is_empty() && one.starts_with(' ') == next.starts_with(' ')
    }) {
        let trimmed = || block.iter().map(|line| line.trim_start());
        let exit_codes =
            trimmed().map(|line| line.split_once("  ").filter(|(code, _)| code.parse::<u8>().is_ok()));

        if !block[0].starts_with(' ') {
            converted.extend((!block[0].is_empty()).then(|| format!("\n{}\n", escaped(&block.join(" ")))));
        } else if let Some(rows) = exit_codes.collect::<Option<Vec<_>>>() {
            converted += "\n| Code | Meaning |\n|---|---|\n";
            for (code, meaning) in rows {
                writeln!(converted, "| {code} | {} |", cell(&escaped(meaning.trim()))).unwrap();
            }
        } else if converted.ends_with("Examples:\n") || converted.ends_with("Example:\n") {
            writeln!(converted, "\n```sh\n{}\n```", script(block)).unwrap();
        } else {
            let indent = block.iter().map(|line| line.len() - line.trim_start().len()).min().unwrap();
            let literal = Vec::from_iter(block.iter().map(|line| &line[indent..]));
            writeln!(converted, "\n```text\n{}\n```", literal.join("\n")).unwrap();
        }
    }
    converted
}

/// Turns examples into a shell script, in which their captions are comments.
fn script(examples: &[&str]) -> String {
    let lines = examples.iter().map(|line| match line.strip_prefix("    ") {
        Some(command) => command.to_owned(),
        None if line.starts_with("  quorate ") => line.trim_start().to_owned(),
        None => format!("\n# {}", line.trim().trim_end_matches(':')),
    });
    Vec::from_iter(lines).join("\n").trim_start().to_owned()
}

fn sentence(text: &str) -> String {
    if text.ends_with('.') { text.to_owned() } else { format!("{text}.") }
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace("\n\n", " ").replace('\n', " ")
}

/// Escapes the characters that Markdown would interpret, except inside backticks.
fn escaped(text: &str) -> String {
    let mut is_code = false;
    let mut escaped = String::new();
    for letter in text.chars() {
        is_code ^= letter == '`';
        if !is_code && "\\*<[~".contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

#[test]
fn the_command_reference_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");
    let page = page();
    if std::env::var_os("QUORATE_WRITE_DOCS").is_some() {
        fs::write(path, &page).unwrap();
    }

    assert!(
        fs::read_to_string(path).unwrap() == page,
        "docs/reference/commands.md is out of date: run this test with QUORATE_WRITE_DOCS=1"
    );
}
