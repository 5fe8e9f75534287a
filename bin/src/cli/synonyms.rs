//! Verbs that mean the same: whichever a command is called by, the others work too.

use clap::Command;

const SYNONYMS: [&[&str]; 3] = [&["delete", "drop", "remove", "rm"], &["list", "ls"], &["show", "status"]];

/// Gives the verbs of all groups, such as `job delete`, their synonyms as aliases. The help does not list them.
pub(super) fn with_synonyms(root: Command) -> Command {
    root.mut_subcommands(|group| SYNONYMS.into_iter().fold(group, add))
}

fn add(group: Command, words: &[&'static str]) -> Command {
    let meant = group.get_subcommands().filter(|verb| words.iter().any(|word| is_called(verb, word)));
    // Where two verbs have words of one meaning, a third word could mean either.
    if meant.count() != 1 {
        return group;
    }

    group.mut_subcommands(|verb| {
        let (known, missing): (Vec<&'static str>, Vec<&'static str>) =
            words.iter().copied().partition(|word| is_called(&verb, word));
        if known.is_empty() { verb } else { verb.aliases(missing) }
    })
}

fn is_called(verb: &Command, word: &str) -> bool {
    verb.get_name() == word || verb.get_all_aliases().any(|alias| alias == word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::definition;

    #[test]
    fn each_verb_answers_to_all_its_synonyms() {
        let mut checked = 0;
        for group in definition().get_subcommands() {
            for verb in group.get_subcommands() {
                let own = SYNONYMS.into_iter().filter(|words| words.contains(&verb.get_name()));
                for word in own.flatten() {
                    let found = group.find_subcommand(word).map(Command::get_name);
                    assert_eq!(found, Some(verb.get_name()), "{} {word}", group.get_name());
                    checked += 1;
                }
            }
        }

        assert!(checked > 80, "{checked}");
    }

    #[test]
    fn a_word_that_could_mean_two_verbs_means_neither() {
        let group = Command::new("group").subcommands([Command::new("drop"), Command::new("remove")]);

        assert!(add(group, SYNONYMS[0]).find_subcommand("rm").is_none());
    }
}
