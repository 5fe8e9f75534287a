//! Writes a value of MySQL's `JSON` as SQL.
//!
//! MySQL keeps decimals inside JSON, but reads each number of a text as an integer or a double, and a long one inexactly. So a
//! number that this would change is set again, from a literal of SQL.

use super::sql;
use serde_json::{Value, value::RawValue};
use std::collections::BTreeMap;

/// MySQL prints a double within this range without an exponent.
const PLAIN_DOUBLES: std::ops::Range<f64> = 1e-15..1e15;
/// MySQL reads a double of up to so many characters exactly, unless it has an exponent.
const EXACT_CHARACTERS: usize = 16;

/// Appends an expression with the value of a JSON text.
pub(super) fn push(sql: &mut Vec<u8>, text: &[u8]) {
    let mut literals = Vec::new();
    let numbers = text.split(|byte| !matches!(byte, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e'));
    if numbers.filter_map(|number| str::from_utf8(number).ok()).any(|number| literal(number).is_some())
        && let Ok(value) = serde_json::from_slice(text)
    {
        find_literals(value, "$", &mut literals);
    }

    if literals.is_empty() {
        return sql::push_string(sql, "utf8mb4", text);
    }
    sql.extend_from_slice(b"JSON_REPLACE(");
    sql::push_string(sql, "utf8mb4", text);
    for (path, number) in literals {
        sql.extend_from_slice(format!(",{},{number}", sql::text(&path)).as_bytes());
    }
    sql.push(b')');
}

/// A double as MySQL prints it, if that is without an exponent.
fn plain(double: f64) -> Option<String> {
    let is_whole = double.fract() == 0.0;
    let is_plain =
        double == 0.0 || PLAIN_DOUBLES.contains(&double.abs()) || (!is_whole && double.abs() > 1.0);
    is_plain.then(|| if is_whole { format!("{double}.0") } else { double.to_string() })
}

/// The literal for a number that MySQL would not read back from its text. `None`: it would, or this is no number.
fn literal(text: &str) -> Option<String> {
    let is_integer = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
    let double = text.parse::<f64>().ok().filter(|_| !is_integer)?;

    if plain(double).is_some_and(|printed| printed == text) {
        (text.len() > EXACT_CHARACTERS).then(|| format!("{text}e0"))
    } else {
        Some(text.to_owned())
    }
}

/// Adds the path and the literal of each such number. MySQL nests values 100 deep at most.
fn find_literals(value: &RawValue, path: &str, literals: &mut Vec<(String, String)>) {
    let text = value.get();

    if text.starts_with('[') {
        for (place, item) in serde_json::from_str::<Vec<_>>(text).into_iter().flatten().enumerate() {
            find_literals(item, &format!("{path}[{place}]"), literals);
        }
    } else if text.starts_with('{') {
        for (key, member) in serde_json::from_str::<BTreeMap<String, _>>(text).into_iter().flatten() {
            find_literals(member, &format!("{path}.{}", Value::from(key)), literals);
        }
    } else {
        literals.extend(literal(text).map(|literal| (path.to_owned(), literal)));
    }
}

/// A JSON text as MySQL prints it: with spaces, and shorter keys first. A target that keeps JSON as text then gets the same from
/// the log as from the load.
pub(super) fn printed(text: &str) -> String {
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text) {
        return format!("[{}]", Vec::from_iter(items.iter().map(|item| printed(item.get()))).join(", "));
    }
    let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text) else {
        let double = text.parse().ok().filter(|_| text.contains('e'));
        return double
            .map_or_else(|| text.to_owned(), |it| plain(it).unwrap_or_else(|| text.replace('+', "")));
    };

    let mut members = Vec::from_iter(members);
    members.sort_by_key(|(key, _)| key.len());
    let members =
        members.into_iter().map(|(key, value)| format!("{}: {}", Value::from(key), printed(value.get())));
    format!("{{{}}}", Vec::from_iter(members).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_that_their_text_would_change_are_set_again() {
        let mut literals = Vec::new();
        let text = r#"[0.1, 7, "1.50", {"a": 1.50}, 18446744073709551616, 0.30000000000000004, 1e300]"#;
        find_literals(serde_json::from_str(text).unwrap(), "$", &mut literals);

        assert_eq!(
            Vec::from_iter(literals.iter().map(|(path, literal)| format!("{path} {literal}"))),
            [r#"$[3]."a" 1.50"#, "$[4] 18446744073709551616", "$[5] 0.30000000000000004e0", "$[6] 1e300"]
        );
    }

    #[test]
    fn a_text_from_the_log_is_printed_as_mysql_prints_it() {
        assert_eq!(
            printed(r#"{"aa,":[1.50,1e+30,1e-7],"b":"+"}"#),
            r#"{"b": "+", "aa,": [1.50, 1e30, 0.0000001]}"#
        );
    }
}
