//! Finds the commit of the work tree, which identifies the tested code.

use std::process::Command;

/// The id if the commit is unknown, for instance without git.
pub const UNKNOWN: &str = "unknown";
/// The longest id of a commit.
pub(super) const COMMIT_MAX: usize = 64;

/// A commit, and whether the work tree differs from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The id, or [`UNKNOWN`].
    pub id: String,
    /// Whether a tracked file was changed.
    pub dirty: bool,
}

impl Commit {
    /// The commit of the current directory.
    #[must_use]
    pub fn here() -> Self {
        let Some(id) = git(&["rev-parse", "--verify", "HEAD"]).filter(|id| parse(id).is_ok()) else {
            return Self { id: UNKNOWN.to_owned(), dirty: false };
        };
        // Untracked files, such as the kept results themselves, do not count.
        let changed = git(&["status", "--porcelain", "--untracked-files=no"]);
        Self { id, dirty: changed.is_none_or(|changed| !changed.is_empty()) }
    }
}

/// The trimmed output of git. `None`: there is no git, or it failed.
fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

/// Checks the id of a commit that was given as an argument.
///
/// # Errors
/// It is empty or too long, or contains anything but letters, digits and `._-/`.
pub fn parse(text: &str) -> Result<String, String> {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "._-/".contains(letter);
    if text.is_empty() || text.len() > COMMIT_MAX || !text.chars().all(plain) {
        return Err(format!(
            "{text:?} is no commit: give 1 to {COMMIT_MAX} letters, digits or any of . _ - /"
        ));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_one_plain_word() {
        assert_eq!(parse("67121dac1a7b"), Ok("67121dac1a7b".to_owned()));
        assert_eq!(parse("release/0.1"), Ok("release/0.1".to_owned()));
        for wrong in ["", "a b", "a\n", "<b>", "é", &"a".repeat(COMMIT_MAX + 1)] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
