//! Looks at raw arguments, to improve messages and output when clap rejects them.

use crate::output::Format;
use clap::{Arg, Command};

/// The output format that raw arguments ask for, so that even an error about the arguments is printed in it.
pub(super) fn wanted(arguments: impl Iterator<Item = String>, default: Format) -> Format {
    let mut previous = String::new();
    for argument in arguments.take_while(|argument| argument != "--") {
        let joined = ["-ojson", "-o=json", "--output=json"].contains(&argument.to_ascii_lowercase().as_str());
        if joined
            || (argument.eq_ignore_ascii_case("json") && ["-o", "--output"].contains(&previous.as_str()))
        {
            return Format::Json;
        }
        previous = argument;
    }
    default
}

/// Finds `-h` or `--help` after a positional value: the user may have wanted to store that text.
/// `root` is the definition of the whole command line.
pub(super) fn help_behind_a_value(root: &Command, arguments: impl Iterator<Item = String>) -> Option<String> {
    let mut command = root.clone();
    let mut value = false;
    let mut flag_needs_value = false;

    for argument in arguments.take_while(|argument| argument != "--") {
        if ["-h", "--help"].contains(&argument.as_str()) {
            return value.then_some(argument);
        }

        if argument.starts_with('-') {
            flag_needs_value = !argument.contains('=') && takes_value(root, &command, &argument);
            continue;
        }
        if std::mem::take(&mut flag_needs_value) {
            continue;
        }

        match command.find_subcommand(&argument).cloned() {
            Some(next) => command = next,
            // Only a value that may begin with `-` could be meant by the flag.
            None => value |= command.get_positionals().any(Arg::is_allow_hyphen_values_set),
        }
    }
    None
}

/// Whether `flag`, as an option of `command` or a global one, is followed by a value.
fn takes_value(root: &Command, command: &Command, flag: &str) -> bool {
    find_flag(root, command, flag).is_some_and(|arg| arg.get_action().takes_values())
}

/// The option of `command`, or the global option, that is written as `flag`.
pub(super) fn find_flag<'a>(root: &'a Command, command: &'a Command, flag: &str) -> Option<&'a Arg> {
    let is_flag = |arg: &&Arg| {
        let mut longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        longs.any(|long| flag.strip_prefix("--") == Some(long))
            || arg.get_short().is_some_and(|short| flag == format!("-{short}"))
    };

    command.get_arguments().find(is_flag).or_else(|| root.get_arguments().find(is_flag))
}

/// The parts of a command line, up to `--`.
pub(super) struct Typed<'a> {
    /// The innermost command that was named.
    pub(super) command: &'a Command,
    /// The names that lead to that command, with aliases resolved.
    pub(super) path: Vec<&'a str>,
    /// The remaining words, without flags and their values.
    pub(super) rest: Vec<&'a str>,
    /// The flags, without their values.
    pub(super) flags: Vec<&'a str>,
}

impl<'a> Typed<'a> {
    pub(super) fn read(root: &'a Command, arguments: &'a [String]) -> Self {
        let mut typed = Self { command: root, path: Vec::new(), rest: Vec::new(), flags: Vec::new() };
        let mut words = arguments.iter().map(String::as_str).take_while(|word| *word != "--");

        while let Some(word) = words.next() {
            let expects_command = typed.rest.is_empty() && typed.command.has_subcommands();
            if word.starts_with('-') && word != "-" {
                typed.flags.extend(word.split('=').next());
                if takes_value(root, typed.command, word) {
                    words.next();
                }
            } else if expects_command && word == "help" {
                // `help job` is about the same command as `job`.
            } else if expects_command && let Some(command) = typed.command.find_subcommand(word) {
                typed.command = command;
                typed.path.push(command.get_name());
            } else {
                typed.rest.push(word);
            }
        }
        typed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_format_is_found_in_raw_arguments() {
        let wanted = |text: &str| wanted(text.split(' ').map(str::to_owned), Format::Table);
        assert_eq!(wanted("quorate -o json job"), Format::Json);
        assert_eq!(wanted("quorate job --output=json"), Format::Json);
        assert_eq!(wanted("quorate job -o table"), Format::Table);
        assert_eq!(wanted("quorate job submit -- echo -o json"), Format::Table);
    }
}
