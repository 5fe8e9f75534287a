//! The output of commands: tables for people, JSON for machines.

pub(crate) mod catalog;
pub(crate) mod failure;
pub(crate) mod limit;
pub(crate) mod records;
pub(crate) mod services;
pub(crate) mod stderr;
pub(crate) mod time;

use crate::failure::Failure;
use clap::ValueEnum;
use serde_json::Value;
use std::io::{ErrorKind, IsTerminal, Write as _};
pub(crate) use stderr::note;

/// The formats of `-o`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable tables and text.
    #[default]
    Table,
    /// JSON, including errors.
    Json,
}

/// The least number of spaces between two columns.
const GAP: usize = 2;

/// A table in which each column is as wide as its widest cell.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// An empty table with this header.
    pub(crate) fn new<const N: usize>(header: [&str; N]) -> Self {
        Self { rows: vec![header.map(str::to_owned).to_vec()] }
    }

    /// Adds a row, with one cell for each column.
    pub(crate) fn row<const N: usize>(&mut self, cells: [String; N]) {
        // Names may contain control characters or line ends, which are escaped.
        let escaped = |cell: String| match cell.contains(char::is_control) {
            true => cell.escape_debug().to_string(),
            false => cell,
        };
        self.rows.push(cells.map(escaped).into());
    }

    /// The lines of the table, without trailing spaces.
    pub(crate) fn lines(&self) -> Vec<String> {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            self.rows
                .iter()
                .filter_map(|row| row.get(column))
                .map(|cell| cell.chars().count())
                .max()
                .unwrap_or(0)
        };

        // The last column needs no padding.
        let widths: Vec<usize> = (0..columns.saturating_sub(1)).map(width).collect();

        let line = |row: &Vec<String>| {
            let mut line = String::new();
            for (column, cell) in row.iter().enumerate() {
                line.push_str(cell);
                if let Some(width) = widths.get(column) {
                    let blanks = width.saturating_sub(cell.chars().count()) + GAP;
                    line.extend(std::iter::repeat_n(' ', blanks));
                }
            }
            line.truncate(line.trim_end().len());
            line
        };
        self.rows.iter().map(line).collect()
    }

    /// Prints the table.
    ///
    /// # Errors
    /// See [`raw`].
    pub(crate) fn print(&self) -> Result<(), Failure> {
        line(&self.lines().join("\n"))
    }
}

/// Prints a line to stdout.
///
/// # Errors
/// See [`raw`].
pub(crate) fn line(text: &str) -> Result<(), Failure> {
    raw(format!("{text}\n").as_bytes())
}

/// Prints indented JSON to stdout.
///
/// # Errors
/// See [`raw`].
pub(crate) fn json(value: &Value) -> Result<(), Failure> {
    line(&format!("{value:#}"))
}

/// Writes bytes to stdout unchanged. If the reader has closed it, the command ends, as any filter does.
///
/// # Errors
/// Stdout cannot be written.
pub(crate) fn raw(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => Failure::reader_gone(),
        _ => Failure::refused(format!("stdout cannot be written: {error}")),
    })
}

/// Whether output to this stream may have colors (no-color.org).
pub(crate) fn has_colours(stream: &impl IsTerminal) -> bool {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    stream.is_terminal() && set("NO_COLOR").is_none() && set("TERM").is_none_or(|term| term != "dumb")
}

/// The text with its control characters escaped, so that it stays one line and cannot steer a terminal.
pub(crate) fn harmless(text: &str) -> String {
    text.chars()
        .map(|it| if it.is_control() { it.escape_debug().to_string() } else { it.to_string() })
        .collect()
}

/// The text on one line, cut to this many characters.
pub(crate) fn short(text: &str, limit: usize) -> String {
    let cut: String = text.chars().take(limit).collect();
    format!("{}{}", cut.escape_debug(), if cut.len() < text.len() { "..." } else { "" })
}

/// Bytes as a shell word: unchanged if nothing needs quoting, otherwise quoted so that a shell reads the same bytes.
pub(crate) fn word(bytes: &[u8]) -> String {
    let text = std::str::from_utf8(bytes).ok().filter(|text| !text.chars().any(is_unseen));
    let is_plain = |letter: char| letter.is_alphanumeric() || "_@%+=:,./-".contains(letter);
    match text {
        Some(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', "'\\''")),
        None => {
            let mut word = "$'".to_owned();
            for chunk in bytes.utf8_chunks() {
                for letter in chunk.valid().chars() {
                    match letter {
                        '\n' => word.push_str("\\n"),
                        '\t' => word.push_str("\\t"),
                        '\'' | '\\' => word.extend(['\\', letter]),
                        letter if is_unseen(letter) => {
                            let mut buffer = [0; 4];
                            word.extend(letter.encode_utf8(&mut buffer).bytes().map(octal));
                        }
                        letter => word.push(letter),
                    }
                }
                word.extend(chunk.invalid().iter().copied().map(octal));
            }
            word + "'"
        }
    }
}

/// An octal escape, always with three digits, because a digit may follow.
fn octal(byte: u8) -> String {
    format!("\\{byte:03o}")
}

/// Whether a terminal would not show the character, or would interpret it.
fn is_unseen(letter: char) -> bool {
    letter.is_control()
        || (letter != '\'' && letter != '"' && letter != '\\' && letter.escape_debug().len() > 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let mut table = Table::new(["ID", "STATE"]);
        table.row(["long-name".to_owned(), "up".to_owned()]);
        assert_eq!(table.lines(), ["ID         STATE", "long-name  up"]);
        table.row(["a\x1b[2J".to_owned(), "b\nc".to_owned()]);
        assert_eq!(table.lines()[2], r"a\u{1b}[2J  b\nc", "a row is a line, and does nothing to a terminal");
    }

    #[test]
    fn a_table_prints_long_values_in_full() {
        let mut table = Table::new(["KEY", "REVISION", "VALUE"]);
        let long = "x".repeat(100_000);
        table.row([long.clone(), "1".to_owned(), long.clone()]);
        table.row(["k".to_owned(), "2".to_owned(), String::new()]);
        assert_eq!(table.lines()[1], format!("{long}  1         {long}"));
        assert_eq!(table.lines()[2].len(), long.len() + 3, "nothing is put behind the last word");
    }

    #[test]
    fn a_quoted_word_gives_the_same_bytes_in_a_shell() {
        let words: [(&[u8], &str); 9] = [
            (b"config/app.toml", "config/app.toml"),
            ("k\u{f6}ln".as_bytes(), "k\u{f6}ln"),
            (b"", "''"),
            (b"a b", "'a b'"),
            (br"a\b", r"'a\b'"),
            (b"it's", r"'it'\''s'"),
            (b"a\n'b\\", r"$'a\n\'b\\'"),
            (b"\xff1\x007", r"$'\3771\0007'"),
            ("\u{200b}x".as_bytes(), r"$'\342\200\213x'"),
        ];
        for (bytes, shown) in words {
            assert_eq!(word(bytes), shown);
            // A command-line argument cannot contain a zero byte.
            if bytes.contains(&0) {
                continue;
            }
            let script = format!("printf %s {}", word(bytes));
            let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
            assert_eq!(printed, bytes, "{script}");
        }
    }

    #[test]
    fn a_long_or_strange_text_is_cut_and_escaped() {
        assert_eq!(short("abc", 3), "abc");
        assert_eq!(short("abcd", 3), "abc...");
        assert_eq!(short("a\nb", 3), "a\\nb");
    }
}
