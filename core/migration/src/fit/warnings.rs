//! Sorts the warnings of a target. A server warns where it has made something else of a value or a definition.

use core::fmt;

/// `WARN_DATA_TRUNCATED`.
const TRUNCATED: u16 = 1265;
/// `ER_TRUNCATED_WRONG_VALUE`, which is a note where MySQL drops the time of a date.
const WRONG_VALUE: u16 = 1292;
/// `ER_CANT_DROP_FIELD_OR_KEY`, which is a note under `IF EXISTS`.
const NOT_DROPPED: u16 = 1091;

/// Warnings that say nothing about data.
#[rustfmt::skip]
const HARMLESS: [u16; 22] = [
    // Words and character sets that are deprecated.
    1287, 1681, 3719, 3720, 3778, 3962, 4079, 4161, 6124,
    // A `sql_mode` that is out of fashion, a target that logs statements, and bytes in a literal.
    3135, 1592, 1300,
    // How a table is stored: a hidden key for full text, the size of rows and keys, ignored options, and indexes of no use.
    124, 139, 1031, 1071, 1101, 1280, 1478, 1618, 1831, 3674,
];

/// A line of `SHOW WARNINGS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    is_note: bool,
    code: u16,
    text: String,
}

impl Warning {
    /// Takes the three columns of that line.
    #[must_use]
    pub fn new(level: &str, code: u16, text: String) -> Self {
        Self { is_note: level == "Note", code, text }
    }

    /// Finds the warning by which the target has made something else of a statement that defines data.
    pub(crate) fn about_definition(warnings: &[Self]) -> Option<&Self> {
        // The target may have that key under another name, and would go on cascading.
        let kept_key = warnings
            .iter()
            .find(|warning| warning.code == NOT_DROPPED && warning.text.contains("FOREIGN KEY"));
        warnings.iter().find(|warning| !warning.is_note && !HARMLESS.contains(&warning.code)).or(kept_key)
    }

    /// Whether it says that a value of this column was cut. For trailing spaces, even a strict session only notes that.
    #[must_use]
    pub fn cuts(&self, column: &str) -> bool {
        self.code == TRUNCATED && self.text.contains(&format!("'{column}'"))
    }

    /// Finds the warning by which a statement has changed a value. Each of its `empty_enums` has one, and is as the source has it.
    #[must_use]
    pub fn about_rows(warnings: &[Self], empty_enums: usize) -> Option<&Self> {
        // A note may say that a decimal was rounded. Beside empty values, that may be a generated column's.
        let counts = |warning: &&Self| {
            !warning.is_note || ([TRUNCATED, WRONG_VALUE].contains(&warning.code) && empty_enums == 0)
        };
        let harmful = warnings.iter().filter(counts).filter(|warning| !HARMLESS.contains(&warning.code));

        let other = harmful.clone().find(|warning| warning.code != TRUNCATED);
        other.or_else(|| harmful.filter(|warning| warning.code == TRUNCATED).nth(empty_enums))
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "warning {} ({})", self.code, self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_warnings_of_empty_enums_and_of_old_words_pass() {
        for (codes, empty_enums, found) in [
            (&[TRUNCATED, 1287][..], 1, None),
            (&[TRUNCATED, TRUNCATED], 1, Some(TRUNCATED)),
            (&[1264], 1, Some(1264)),
        ] {
            let warnings =
                Vec::from_iter(codes.iter().map(|code| Warning::new("Warning", *code, String::new())));
            assert_eq!(Warning::about_rows(&warnings, empty_enums).map(|warning| warning.code), found);
        }
    }
}
