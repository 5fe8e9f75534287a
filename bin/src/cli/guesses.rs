//! Points a rejected command line to the command or flag that its user probably wanted.
//!
//! clap suggests whatever has similar letters, such as `auth` for `put`. These tips go by meaning first, and by spelling
//! only for likely typos. A guess is never run, because the commands of other tools rarely mean exactly the same.

mod table;
#[cfg(test)]
mod tests;

use super::{
    arguments::{Typed, find_flag},
    job::mistakes::is_job_file,
};
use crate::config::keys::nearest;
use clap::{
    Command,
    error::{ContextKind, ContextValue, ErrorKind},
};
use table::{Advice, FLAGS, GUESSES, NOUNS, VERBS};

/// The maximum number of commands that are offered for one guess.
const OFFERS: usize = 3;

/// Replaces the suggestions in an error about `arguments` by better tips, if there are any, and returns those tips.
pub(super) fn improve(error: &mut clap::Error, root: &Command, arguments: &[String]) -> Vec<String> {
    let typed = Typed::read(root, arguments);
    let text = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let rejected = text(ContextKind::InvalidArg);
    let is_typo = typo_of(&rejected, [text(ContextKind::SuggestedArg).as_str()]).is_some();
    let whole = whole_word(&typed, &rejected).filter(|_| error.kind() == ErrorKind::UnknownArgument);

    let tips = match error.kind() {
        // Advice for the first letter would be about another flag.
        _ if whole.is_some() => for_single_dash(root, &typed).or_else(|| all_flags(&typed, String::new())),
        ErrorKind::UnknownArgument if rejected.starts_with('-') => {
            let own_flags = || all_flags(&typed, text(ContextKind::Suggested)).filter(|_| !is_typo);
            for_single_dash(root, &typed).or_else(|| for_flag(root, &typed, &rejected)).or_else(own_flags)
        }
        ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument => for_word(root, &typed),
        ErrorKind::InvalidValue
            if text(ContextKind::InvalidValue) == "yaml" && typed.path.first() == Some(&"job") =>
        {
            offers(root, ["job export".to_owned()])
        }
        // clap reads `-output` as `-o utput`.
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => for_single_dash(root, &typed),
        ErrorKind::MissingRequiredArgument => for_missing_name(root, &typed),
        _ => None,
    };

    error.remove(ContextKind::SuggestedSubcommand);
    if let Some(whole) = whole {
        error.insert(ContextKind::InvalidArg, ContextValue::String(whole.to_owned()));
        error.remove(ContextKind::Suggested);
    }
    if (tips.is_some() || !is_typo) && error.remove(ContextKind::SuggestedArg).is_some() {
        // clap also puts its suggestion in the usage line, where it looks like a required flag.
        let name = [&[root.get_name()], &typed.path[..]].concat().join(" ");
        let usage = typed.command.clone().bin_name(name).render_usage();
        error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    }
    if let Some(tips) = &tips {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips.iter().map(Into::into).collect()));
    }
    tips.unwrap_or_default()
}

/// The long flag with one dash, such as `-diff`, of which clap rejected only the first letter.
fn whole_word<'a>(typed: &Typed<'a>, rejected: &str) -> Option<&'a str> {
    typed.flags.iter().copied().find(|flag| {
        let rest = flag.strip_prefix(rejected).filter(|_| rejected.len() == 2).unwrap_or_default();
        // `-it` is two short flags, and `-wjson` is a short flag with its value.
        rest.len() > 1
            && rest.bytes().all(|it| it.is_ascii_lowercase() || it == b'-')
            && !is_one_of(rest, "json|table")
    })
}

/// Tips for an unknown command, or for an argument that the command does not take.
fn for_word(root: &Command, typed: &Typed<'_>) -> Option<Vec<String>> {
    let word = *typed.rest.first()?;
    let command = typed.command;

    if !command.has_subcommands() {
        let file = typed.rest.iter().find(|word| typed.path.first() == Some(&"job") && is_job_file(word));
        let words = [&typed.path[..], &typed.rest].concat();
        return file.map(|file| for_file(file)).or_else(|| listed(root, &words, typed.path.len() + 1));
    }

    let by_meaning = match typed.path[..] {
        [] => at_top_level(root, &typed.rest),
        _ => in_group(root, command, &typed.rest),
    };
    let names = || command.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name);
    let by_spelling = || {
        let meant = [&typed.path[..], &[typo_of(word, names())?]].concat();
        Some(vec![format!("did you mean `quorate {}`?", meant.join(" "))])
    };

    by_meaning.or_else(by_spelling).or_else(|| {
        Some(vec![match typed.path.join(" ").as_str() {
            "" => "`quorate --help` lists all commands by purpose".to_owned(),
            group => format!("the commands of `quorate {group}` are {}", Vec::from_iter(names()).join(", ")),
        }])
    })
}

/// Tips for words of which the first is not a command.
fn at_top_level(root: &Command, words: &[&str]) -> Option<Vec<String>> {
    let (&first, rest) = words.split_first()?;
    let noun_first = || in_group(root, group_of(root, first)?, rest);
    let verb_first = || in_group(root, group_of(root, rest.first()?)?, &[first]);
    let noun_alone = || {
        let name = group_of(root, first)?.get_name();
        offers(root, [format!("{name} list"), name.to_owned()])
    };
    let verb_alone = || {
        let of_job = || in_group(root, root.find_subcommand("job")?, &[first]);
        let of_any = || offers(root, root.get_subcommands().map(|it| format!("{} {first}", it.get_name())));
        of_job().or_else(of_any).or_else(|| in_group(root, root.find_subcommand("executor")?, &[first]))
    };

    listed(root, words, 2)
        .or_else(noun_first)
        .or_else(verb_first)
        .or_else(|| listed(root, words, 1))
        .or_else(noun_alone)
        .or_else(verb_alone)
}

/// Tips for words that follow the name of a command group.
fn in_group(root: &Command, group: &Command, words: &[&str]) -> Option<Vec<String>> {
    let verb = *words.first()?;
    let name = group.get_name();
    if let Some(command) = group.find_subcommand(verb) {
        let list = (command.get_name() == "show" && words.len() == 1).then_some("list");
        return offers(
            root,
            [command.get_name()].into_iter().chain(list).map(|verb| format!("{name} {verb}")),
        );
    }
    if name == "job" && is_job_file(verb) {
        return Some(for_file(verb));
    }

    listed(root, &[&[name], words].concat(), 2).or_else(|| {
        let (_, meant) = VERBS.iter().find(|(verbs, _)| is_one_of(verb, verbs))?;
        let own = meant.split('|').filter(|verb| group.get_subcommands().any(|it| it.get_name() == *verb));
        offers(root, own.map(|verb| format!("{name} {verb}")))
    })
}

/// The command group that a noun stands for, in the singular or the plural.
fn group_of<'a>(root: &'a Command, noun: &str) -> Option<&'a Command> {
    [noun, noun.strip_suffix('s').unwrap_or(noun)].into_iter().find_map(|noun| {
        let name = NOUNS.iter().find(|(nouns, _)| is_one_of(noun, nouns)).map_or(noun, |(_, name)| name);
        root.find_subcommand(name).filter(|group| group.has_subcommands())
    })
}

fn for_file(file: &str) -> Vec<String> {
    let file = crate::output::word(file.as_bytes());
    vec![format!("use `quorate job apply {file}` to create or update the jobs in a job file")]
}

/// Tips for an unknown flag.
fn for_flag(root: &Command, typed: &Typed<'_>, flag: &str) -> Option<Vec<String>> {
    let rows = GUESSES.iter().filter_map(|(pattern, advice)| {
        let (command, flags) = pattern.rsplit_once(' ').unwrap_or(("", pattern));
        let length = matched_words(command, &typed.path).filter(|_| is_one_of(flag, flags))?;
        flags.starts_with('-').then_some((length, *advice))
    });

    longest(rows).and_then(|advice| tips_of(root, advice)).or_else(|| {
        let mut meant =
            FLAGS.iter().filter(|(flags, _)| is_one_of(flag, flags)).flat_map(|(_, it)| it.split('|'));
        let is_offered = |flag: &&str| {
            find_flag(root, typed.command, flag).is_some() || (*flag == "--version" && typed.path.is_empty())
        };
        // In kubectl, `-n` is the namespace on every command.
        let namespace = || for_flag(root, typed, "--namespace");
        match meant.find(is_offered) {
            Some(meant) => Some(vec![format!("did you mean `{meant}`?")]),
            None => (flag == "-n").then(namespace)?,
        }
    })
}

/// A list of the command's flags, followed by clap's own tip, if it has one.
fn all_flags(typed: &Typed<'_>, clap_tip: String) -> Option<Vec<String>> {
    /// A longer list is easier to read in the help.
    const LONGEST: usize = 12;

    let own = typed.command.get_arguments().filter(|it| !it.is_hide_set() && !it.is_global_set());
    let flags = Vec::from_iter(own.filter_map(|it| Some(format!("--{}", it.get_long()?))));
    let list = format!("the flags of `quorate {}` are {}", typed.path.join(" "), flags.join(", "));

    let tips = [list, clap_tip].into_iter().filter(|tip| !tip.is_empty());
    (1..=LONGEST).contains(&flags.len()).then(|| tips.collect())
}

/// Tips for a long flag with one dash, as Nomad writes it. clap reads such a flag as several short flags.
fn for_single_dash(root: &Command, typed: &Typed<'_>) -> Option<Vec<String>> {
    typed.flags.iter().filter(|flag| flag.len() > 2 && !flag.starts_with("--")).find_map(|flag| {
        let long = format!("-{flag}");
        if find_flag(root, typed.command, &long).is_some() || ["--help", "--version"].contains(&&*long) {
            return Some(vec![format!("long flags have two dashes: `{long}`")]);
        }
        for_flag(root, typed, &long)
    })
}

/// Tips for `show` without a name, which in Nomad and kubectl lists all objects.
fn for_missing_name(root: &Command, typed: &Typed<'_>) -> Option<Vec<String>> {
    match typed.path[..] {
        [group, "show" | "get"] if typed.rest.is_empty() => offers(root, [format!("{group} list")]),
        _ => None,
    }
}

/// The tips of the longest pattern that matches at least `minimum` of the first words.
fn listed(root: &Command, words: &[&str], minimum: usize) -> Option<Vec<String>> {
    let rows = GUESSES.iter().filter_map(|(pattern, advice)| Some((matched_words(pattern, words)?, *advice)));
    tips_of(root, longest(rows.filter(|(length, _)| *length >= minimum))?)
}

/// The advice of the longest match, or of the first among equally long matches.
fn longest(rows: impl DoubleEndedIterator<Item = (usize, Advice)>) -> Option<Advice> {
    rows.rev().max_by_key(|(length, _)| *length).map(|(_, advice)| advice)
}

/// The length of a pattern, if it matches the first words.
fn matched_words(pattern: &str, words: &[&str]) -> Option<usize> {
    let mut words = words.iter();
    pattern.split_whitespace().try_fold(0, |length, choices| {
        words.next().filter(|word| choices == "*" || is_one_of(word, choices)).map(|_| length + 1)
    })
}

fn is_one_of(word: &str, choices: &str) -> bool {
    choices.split('|').any(|choice| choice == word)
}

fn tips_of(root: &Command, advice: Advice) -> Option<Vec<String>> {
    match advice {
        Advice::See(commands) => offers(root, commands.split(", ").map(str::to_owned)),
        Advice::Say(sentence) => Some(vec![sentence.to_owned()]),
    }
}

/// A tip for each of these commands that exists, made from its summary.
fn offers(root: &Command, commands: impl IntoIterator<Item = String>) -> Option<Vec<String>> {
    let offer = |path: String| {
        let summary = path.split(' ').try_fold(root, Command::find_subcommand)?.get_about()?.to_string();
        let (first, rest) = summary.split(". ").next()?.split_at_checked(1)?;
        Some(format!("use `quorate {path}` to {}{rest}", first.to_ascii_lowercase()))
    };

    let tips = Vec::from_iter(commands.into_iter().filter_map(offer).take(OFFERS));
    (!tips.is_empty()).then_some(tips)
}

/// The name of which `word` is a misspelling, an abbreviation, or a version with swapped letters.
fn typo_of<'a>(word: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    /// A shorter word is one letter away from too many others.
    const SHORTEST: usize = 3;

    let letters = |text: &str| {
        let mut letters = Vec::from_iter(text.chars());
        letters.sort_unstable();
        letters
    };
    let is_variant = |name: &&str| {
        name.starts_with(word)
            || name.ends_with(&format!("-{}", word.trim_start_matches('-')))
            || letters(name) == letters(word)
    };

    let names = Vec::from_iter(names);
    let found = nearest(word, names.iter().copied()).or_else(|| names.into_iter().find(is_variant));
    found.filter(|_| word.len() >= SHORTEST)
}
