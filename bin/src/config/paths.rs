//! Checks paths that no shell has expanded: from a file, an environment file, or after a flag's `=`.

use super::{keys::Key, layer::Layer};
use crate::failure::Failure;
use std::path::Path;

/// The kinds of values, as named in help, that are paths.
const KINDS: [&str; 2] = ["DIRECTORY", "FILE"];

/// Expands `~/` as a shell does, and refuses paths that would create files with unintended names.
///
/// # Errors
/// Wrong use: quotes around the path, a control character in it, or an unknown home directory.
pub(super) fn check(layer: &mut Layer, keys: &'static [Key]) -> Result<(), Failure> {
    for key in keys.iter().filter(|key| KINDS.contains(&key.value)) {
        let Some(setting) = layer.get(key.name).cloned() else { continue };
        // An earlier start may have created a directory with such a name.
        if Path::new(&setting.text).exists() {
            continue;
        }

        let text = layer.read(key.name, String::new(), expand)?;
        layer.set(key.name, text, setting.origin);
    }
    Ok(())
}

/// Checks one path, and expands its `~`.
pub(super) fn expand(text: &str) -> Result<String, String> {
    read(text, std::env::var("HOME").ok().filter(|home| !home.is_empty()).as_deref())
}

fn read(text: &str, home: Option<&str>) -> Result<String, String> {
    if let Some(letter) = text.chars().find(|letter| letter.is_control()) {
        return Err(format!("{text:?} contains {letter:?}, which is not allowed in a path"));
    }

    let quotes = ['"', '\''];
    if text.starts_with(quotes) || text.ends_with(quotes) {
        return Err(format!(
            "`{text}` starts or ends with a quote: remove the quotes, because no shell processes this value"
        ));
    }

    match (text.strip_prefix('~'), home) {
        (None, _) => Ok(text.to_owned()),
        (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => Ok(format!("{home}{rest}")),
        (Some(_), _) => {
            Err(format!("`{text}` begins with ~, but the home directory is unknown: write the full path"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{agent::AgentRole, keys::Role as _, layer::Origin};

    #[test]
    fn a_tilde_in_a_path_is_expanded_and_quotes_are_refused() {
        for (text, path) in
            [("~/q", "/home/u/q"), ("~", "/home/u"), ("./~/q", "./~/q"), ("/a b/it's", "/a b/it's")]
        {
            assert_eq!(read(text, Some("/home/u")), Ok(path.to_owned()));
        }
        for (text, part) in [
            ("\"/q\"", "quote"),
            ("'/q", "quote"),
            ("/q\n", "\\n"),
            ("/q\r", "\\r"),
            ("~other/q", "full path"),
        ] {
            let why = read(text, Some("/home/u")).unwrap_err();
            assert!(why.contains(part), "{why}");
        }
        assert!(read("~/q", None).is_err());
    }

    #[test]
    fn an_invalid_path_is_reported_with_the_variable_that_sets_it() {
        let mut layer = Layer::default();
        layer.set("data_dir", "\"/no/such\"".to_owned(), Origin::Variable("QUORATE_DATA_DIR".to_owned()));
        let failure = check(&mut layer, AgentRole::KEYS).unwrap_err();
        assert!(
            failure.message.starts_with("environment variable QUORATE_DATA_DIR: data_dir: `"),
            "{failure}"
        );
    }
}
