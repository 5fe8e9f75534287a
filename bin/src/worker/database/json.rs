//! Writes a value of MySQL's `JSON` as SQL.
//!
//! MySQL keeps decimals inside JSON, but reads each number of a text as an integer or a double. So a number that this would change
//! is set again, as a decimal.

use super::sql;
use serde_json::{Value, value::RawValue};
use std::collections::BTreeMap;

/// MySQL prints a double within this range without an exponent.
const PLAIN_DOUBLES: std::ops::Range<f64> = 1e-15..1e15;

/// Appends an expression with the value of a JSON text.
pub(super) fn push(sql: &mut Vec<u8>, text: &[u8]) {
    let mut decimals = Vec::new();
    let numbers = text.split(|byte| !matches!(byte, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e'));
    if numbers.filter_map(|number| str::from_utf8(number).ok()).any(is_decimal)
        && let Ok(value) = serde_json::from_slice(text)
    {
        find_decimals(value, "$", &mut decimals);
    }

    if decimals.is_empty() {
        return sql::push_string(sql, "utf8mb4", text);
    }
    sql.extend_from_slice(b"JSON_REPLACE(");
    sql::push_string(sql, "utf8mb4", text);
    for (path, number) in decimals {
        sql.extend_from_slice(format!(",{},{number}", sql::text(&path)).as_bytes());
    }
    sql.push(b')');
}

/// Whether a text is a number that MySQL would print in another way after reading it.
fn is_decimal(text: &str) -> bool {
    let is_integer = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
    let Some(double) = text.parse::<f64>().ok().filter(|_| !is_integer && !text.contains('e')) else {
        return false;
    };

    let printed = if double.fract() == 0.0 { format!("{double}.0") } else { double.to_string() };
    printed != text || !(double == 0.0 || PLAIN_DOUBLES.contains(&double.abs()))
}

/// Adds the path and the digits of each decimal. MySQL nests values 100 deep at most.
fn find_decimals<'a>(value: &'a RawValue, path: &str, decimals: &mut Vec<(String, &'a str)>) {
    let text = value.get();

    if text.starts_with('[') {
        for (place, item) in serde_json::from_str::<Vec<_>>(text).into_iter().flatten().enumerate() {
            find_decimals(item, &format!("{path}[{place}]"), decimals);
        }
    } else if text.starts_with('{') {
        for (key, member) in serde_json::from_str::<BTreeMap<String, _>>(text).into_iter().flatten() {
            find_decimals(member, &format!("{path}.{}", Value::from(key)), decimals);
        }
    } else if is_decimal(text) {
        decimals.push((path.to_owned(), text));
    }
}

/// A JSON text as MySQL prints it: with spaces, and shorter keys first. A target that keeps JSON as text then gets the same from
/// the log as from the load.
pub(super) fn printed(text: &str) -> String {
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text) {
        return format!("[{}]", Vec::from_iter(items.iter().map(|item| printed(item.get()))).join(", "));
    }
    let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text) else {
        return if text.starts_with('"') { text.to_owned() } else { text.replace('+', "") };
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
    fn only_numbers_that_a_double_would_change_are_set_again() {
        let mut written = Vec::new();
        push(&mut written, br#"[0.1, 7, 1e300, "1.50", {"a": 1.50}, 18446744073709551616]"#);

        let ending =
            format!(",{},1.50,{},18446744073709551616)", sql::text(r#"$[4]."a""#), sql::text("$[5]"));
        assert_eq!(str::from_utf8(&written).unwrap().rsplit_once("]'").unwrap().1, ending);
    }

    #[test]
    fn a_text_from_the_log_is_printed_as_mysql_prints_it() {
        assert_eq!(printed(r#"{"aa,":[1.50,1e+30],"b":"+"}"#), r#"{"b": "+", "aa,": [1.50, 1e30]}"#);
    }
}
