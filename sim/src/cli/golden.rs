//! Compares tables with committed files, word for word.

use super::ExitStatus;
use anyhow::Context;
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct GoldenArgs {
    /// Compare the table with this file, and exit with code 1 if they differ.
    #[arg(long, value_name = "FILE", conflicts_with = "write")]
    check: Option<PathBuf>,
    /// Write the table to this file.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

impl GoldenArgs {
    /// Prints a table, and writes it to a file or compares it with one, as requested. `command` is the one that made it.
    pub(super) fn compare(&self, table: &str, command: &str) -> anyhow::Result<ExitStatus> {
        print!("{table}");
        if let Some(path) = &self.write {
            std::fs::write(path, table).with_context(|| format!("cannot write {}", path.display()))?;
        }
        let Some(path) = &self.check else { return Ok(ExitStatus::Clean) };
        let before =
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        if before == table {
            return Ok(ExitStatus::Clean);
        }
        eprintln!("\nFAILED  {} differs:", path.display());
        eprint!("{}", differences(&before, table));
        eprintln!("  if that is meant: {command} --write {}", path.display());
        Ok(ExitStatus::Violation)
    }
}

/// The lines that differ, compared by their position, and the rest of the longer text.
fn differences(before: &str, after: &str) -> String {
    let (mut old, mut new) = (before.lines(), after.lines());
    let mut text = String::new();
    loop {
        let pair = (old.next(), new.next());
        if pair == (None, None) {
            break;
        }
        if pair.0 == pair.1 {
            continue;
        }
        for (sign, line) in [('-', pair.0), ('+', pair.1)] {
            if let Some(line) = line {
                text += &format!("  {sign} {line}\n");
            }
        }
    }
    if text.is_empty() {
        // `lines` ignores whether lines end with CR.
        text = "  the ends of lines differ\n".to_owned();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::differences;

    #[test]
    fn lines_that_are_missing_are_shown_as_well() {
        assert_eq!(differences("a\nb\n", "a\nc\n"), "  - b\n  + c\n");
        assert_eq!(differences("a\nb\n\n", "a\n"), "  - b\n  - \n");
        assert_eq!(differences("", "a\nb\n"), "  + a\n  + b\n");
        assert_eq!(differences("a\r\n", "a\n"), "  the ends of lines differ\n");
    }
}
