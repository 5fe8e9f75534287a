use super::*;
use crate::cli::{
    arguments::{Typed, find_flag},
    definition,
};
use std::collections::BTreeSet;

#[test]
fn each_command_is_under_one_heading() {
    let root = definition();
    let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
    let mut listed = HEADINGS.map(|(_, names)| names).concat();
    commands.sort_unstable();
    listed.sort_unstable();

    assert_eq!(listed, commands);
}

#[test]
fn the_page_has_the_daily_commands_first_and_the_options_last() {
    let page = with_headings(definition()).render_help().to_string();
    let parts =
        ["Usage:", "\n\nEveryday commands:\n  status ", "\n  demo ", "\n\nGlobal options:\n", "--endpoints"];
    let places = parts.map(|part| page.find(part));

    assert!(places[0].is_some() && places.is_sorted(), "{page}");
}

#[test]
fn the_page_lists_each_exit_code() {
    use crate::failure::Kind::{Refused, Undecided, Unreachable, Usage};

    let page = with_headings(definition()).render_help().to_string();
    for kind in [Refused, Usage, Unreachable, Undecided] {
        assert!(page.contains(&format!("\n  {}  ", kind.exit_code())), "{kind:?}");
    }
}

/// Collects all help texts of a command and its subcommands.
fn collect_texts(command: &Command, texts: &mut BTreeSet<String>) {
    let own = [
        command.get_about(),
        command.get_long_about(),
        command.get_after_help(),
        command.get_after_long_help(),
    ];
    let of_arguments = command.get_arguments().flat_map(|it| [it.get_help(), it.get_long_help()]);

    texts.extend(own.into_iter().chain(of_arguments).flatten().map(ToString::to_string));
    command.get_subcommands().for_each(|it| collect_texts(it, texts));
}

/// Splits a line into simple commands and their words, roughly as a shell does. Each variable has the value 1.
fn shell_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = vec![Vec::new()];
    let mut word: Option<String> = None;
    let mut quote = None;

    for letter in line.chars().chain([' ']) {
        match (quote, letter) {
            (Some(open), _) if letter == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None, ' ' | '|' | '&' | ';' | '<' | '>' | '(' | ')' | '#') => {
                let ended = word.take().map(|it| if it.starts_with('$') { "1".to_owned() } else { it });
                commands.last_mut().unwrap().extend(ended);
                if letter != ' ' {
                    commands.push(Vec::new());
                }
            }
            _ => word.get_or_insert_default().push(letter),
        }
    }
    commands
}

#[test]
fn each_example_parses() {
    let mut root = definition();
    let mut texts = BTreeSet::new();
    collect_texts(&root, &mut texts);

    let mut parsed = 0;
    for text in texts {
        for line in text.replace("\\\n", " ").lines().filter(|line| line.starts_with("  ")) {
            for mut words in shell_commands(line) {
                words.drain(..words.iter().take_while(|word| word.contains('=')).count());
                if words.first().is_none_or(|program| program != "quorate") {
                    continue;
                }

                let error = root.try_get_matches_from_mut(words).err().filter(clap::Error::use_stderr);
                assert!(error.is_none(), "{line}\n{}", error.unwrap());
                parsed += 1;
            }
        }
    }
    assert!(parsed > 150, "only {parsed} examples were found");
}

/// Checks the commands and flags in each `quorate ...` that a text quotes.
pub(in crate::cli) fn assert_quoted_commands_exist(root: &Command, text: &str) {
    for quoted in text.split('`').skip(1).step_by(2).filter_map(|it| it.strip_prefix("quorate ")) {
        let words = Vec::from_iter(quoted.split(' ').map(str::to_owned));
        let Typed { command, path, rest, flags } = Typed::read(root, &words);
        assert!(rest.is_empty() || !command.has_subcommands(), "`quorate {quoted}` is not a command");

        // `quorate etcd` parses its own flags.
        for flag in flags.into_iter().filter(|flag| *flag != "--help" && path != ["etcd"]) {
            assert!(find_flag(root, command, flag).is_some(), "`quorate {quoted}` has no flag {flag}");
        }
    }
}

#[test]
fn each_command_that_the_help_quotes_exists() {
    let root = definition();
    let mut texts = BTreeSet::new();
    collect_texts(&root, &mut texts);

    texts.iter().for_each(|text| assert_quoted_commands_exist(&root, text));
}
