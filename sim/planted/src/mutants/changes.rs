//! Asks git which lines have been added or changed since a commit.

use std::{collections::BTreeMap, ops::Range, path::Path, process::Command};

/// The new lines of each file, by its path from the root of the project.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes(BTreeMap<String, Vec<Range<usize>>>);

impl Changes {
    /// Includes changes that are not committed, and files that git does not track yet.
    pub(super) fn since(root: &Path, commit: &str) -> Result<Self, String> {
        let git = |command: &str, commit: &[&str]| {
            let mut git = Command::new("git");
            git.current_dir(root).args(command.split(' ')).args(commit).args(["--", "core"]);

            let output = git.output().map_err(|error| format!("--since needs git: {error}"))?;
            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
        };

        let diff = git("diff --unified=0 --no-prefix --no-color --no-ext-diff --end-of-options", &[commit]);
        let diff =
            diff.map_err(|why| format!("--since is {commit:?}: it must be a commit ({})", why.trim()))?;

        let mut changes = Self::parse(&diff);
        for file in git("ls-files --others --exclude-standard", &[])?.lines() {
            changes.0.entry(file.to_owned()).or_default().push(1..usize::MAX);
        }
        Ok(changes)
    }

    fn parse(diff: &str) -> Self {
        let mut changes = Self::default();
        let mut file = "";

        for line in diff.lines() {
            if let Some(name) = line.strip_prefix("+++ ") {
                file = name;
            } else if let Some(lines) = new_lines(line) {
                changes.0.entry(file.to_owned()).or_default().push(lines);
            }
        }
        changes
    }

    pub(super) fn contains(&self, file: &str, line: usize) -> bool {
        self.0.get(file).is_some_and(|ranges| ranges.iter().any(|lines| lines.contains(&line)))
    }
}

/// Reads the header of a hunk, such as `@@ -7,2 +9,3 @@`. A count of 1 is left out.
fn new_lines(header: &str) -> Option<Range<usize>> {
    let range = header.strip_prefix("@@ ")?.split(' ').nth(1)?.strip_prefix('+')?;
    let (first, count) = range.split_once(',').unwrap_or((range, "1"));
    let first: usize = first.parse().ok()?;
    Some(first..first + count.parse::<usize>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_added_and_changed_lines_count() {
        let diff = "+++ a.rs\n@@ -1 +2 @@ fn f()\n+g();\n@@ -5,2 +5,0 @@\n+++ b.rs\n@@ -0,0 +3,2 @@\n";
        let changes = Changes::parse(diff);

        let lines = |file| Vec::from_iter((0..9).filter(|line| changes.contains(file, *line)));
        assert_eq!((lines("a.rs"), lines("b.rs"), lines("c.rs")), (vec![2], vec![3, 4], vec![]));
    }
}
