//! Writes values as SQL. All sessions of a migration read SQL as utf8mb4, with backslashes as escapes.

use crate::{binlog::value::hex_digits, mysql::Flavor};

/// The name of the character set that stands for bytes.
pub(super) const BINARY: &str = "binary";

/// Appends bytes as a literal of a character set, whose name must be [a word](is_word). The server converts the literal if its
/// column has another character set.
pub(super) fn push_string(sql: &mut Vec<u8>, charset: &str, bytes: &[u8]) {
    sql.push(b'_');
    // Older servers know it by this name alone.
    sql.extend_from_slice(if charset == "utf8mb3" { "utf8" } else { charset }.as_bytes());
    sql.push(b'\'');

    // No character of UTF-8 has an ASCII byte inside, so each is seen as itself.
    for piece in bytes.split_inclusive(|byte| matches!(byte, b'\'' | b'\\')) {
        sql.extend_from_slice(piece);
        sql.extend(piece.last().filter(|byte| matches!(byte, b'\'' | b'\\')));
    }
    sql.push(b'\'');
}

/// Whether a literal from [`push_string`] in this statement may end in white space, which a server cuts with only a note. In
/// UTF-16LE, a zero byte follows the space.
pub(super) fn may_have_padding(statement: &[u8]) -> bool {
    statement.windows(2).any(|pair| matches!(pair, [b' ' | b'\t'..=b'\r' | 0, b'\'']))
}

/// The character set in which a target gets the values of another. MySQL warns at each literal of utf8mb3, whose characters have
/// the same bytes in utf8mb4. MariaDB does not warn, and may refuse a full value that it has to convert.
pub(super) fn charset_for(target: Flavor, charset: &str) -> &str {
    if target == Flavor::MySql && matches!(charset, "utf8mb3" | "utf8") { "utf8mb4" } else { charset }
}

/// A text as a literal, which means the same in every `sql_mode`.
pub(super) fn text(text: &str) -> String {
    hex_string("utf8mb4", text.as_bytes())
}

/// Bytes as a literal that is plain ASCII.
pub(super) fn hex_string(charset: &str, bytes: &[u8]) -> String {
    format!("_{} x'{}'", if charset == "utf8mb3" { "utf8" } else { charset }, hex_digits(bytes))
}

/// Whether a name can stand in SQL as it is.
#[must_use]
pub fn is_word(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|letter| letter.is_ascii_alphanumeric() || letter == b'_')
}

/// Whether a text is a number, and nothing else.
pub(super) fn is_number(text: &[u8]) -> bool {
    str::from_utf8(text)
        .is_ok_and(|text| text.ends_with(|last: char| last.is_ascii_digit()) && text.parse::<f64>().is_ok())
}

/// Whether a text is a number, or what [`hex_string`] makes.
pub(super) fn is_plain_literal(text: &str) -> bool {
    let parts = text.strip_suffix('\'').and_then(|text| text.split_once(" x'"));
    let is_string = |(charset, digits): (&str, &str)| {
        charset.starts_with('_') && is_word(charset) && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    is_number(text.as_bytes()) || parts.is_some_and(is_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_can_end_its_literal() {
        let mut sql = Vec::new();
        push_string(&mut sql, "latin1", b"a'); \\'\xff\\");
        assert_eq!(sql, b"_latin1'a''); \\\\''\xff\\\\'");
    }

    #[test]
    fn padding_is_found_in_every_encoding() {
        for (value, is_padded) in [
            (&b"a "[..], true),
            (b"a\n", true),
            (b"\0a\0 ", true),
            (b"a\0 \0", true),
            (b" a b", false),
            (b"", false),
        ] {
            let mut sql = Vec::new();
            push_string(&mut sql, "latin1", value);
            assert_eq!(may_have_padding(&sql), is_padded, "{value:?}");
        }
    }

    #[test]
    fn a_stored_key_is_a_value_and_no_more() {
        for literal in ["-1.5e-7", "18446744073709551615", &text("it's"), &hex_string(BINARY, b"")] {
            assert!(is_plain_literal(literal), "{literal}");
        }
        for other in ["", "1 OR 1", "inf", "_a x'00' OR x'00'", "f() x'00'"] {
            assert!(!is_plain_literal(other), "{other}");
        }
    }
}
