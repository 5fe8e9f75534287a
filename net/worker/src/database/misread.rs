//! JSON of MariaDB that is copied exactly, as text, and that MySQL's functions will read as another value.

use super::layout::{Column, Layout};
use quorate_migration::name::quote;
use serde_json::value::RawValue;
use std::collections::BTreeSet;

pub(super) const CAVEAT: &str = "is copied exactly, as text, but MySQL's JSON functions round long numbers and take the last of equal keys";

/// Whether a column has the type for which MariaDB's `JSON` stands.
pub(super) fn may_be_json(column: &Column) -> bool {
    column.declared == "longtext" && column.collation == "utf8mb4_bin"
}

/// Whether a table's definition also has the check of that type. The load copies it, and the sync does not add it.
pub(super) fn is_declared(definition: &str, column: &Column) -> bool {
    definition.contains(&format!("json_valid({})", quote(&column.name)))
}

/// The places of the columns that the sync may have made of a `JSON`. `task check` could not warn of those.
pub(super) fn columns(definition: &str, layout: &Layout) -> Vec<usize> {
    let all = layout.columns.iter().enumerate();
    all.filter(|(_, it)| may_be_json(it) && !is_declared(definition, it)).map(|(place, _)| place).collect()
}

fn is_rounded(number: &str) -> bool {
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
    };
    let is_integer = number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    !is_integer && number.parse::<f64>().is_ok_and(|double| digits(&format!("{double:e}")) != digits(number))
}

/// Whether bytes are JSON with a number that no double holds, or with a key twice in one object.
pub(super) fn is_misread(bytes: &[u8]) -> bool {
    let Ok(document) = serde_json::from_slice::<&RawValue>(bytes) else { return false };
    let mut rest = document.get();
    // The keys of each object that is open.
    let mut objects = Vec::new();

    while let Some(start) = rest.find(|it| matches!(it, '{' | '}' | '"' | '-' | '0'..='9')) {
        rest = &rest[start..];
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
        let token = if rest.starts_with(['{', '}']) { None } else { values.next().and_then(Result::ok) };
        let token = token.map_or(&rest[..1], RawValue::get);
        rest = &rest[token.len()..];

        match token {
            "{" => objects.push(BTreeSet::new()),
            "}" => _ = objects.pop(),
            key if rest.trim_start().starts_with(':')
                && objects.last_mut().is_some_and(|keys| !keys.insert(key)) =>
            {
                return true;
            }
            value if is_rounded(value) => return true,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_numbers_and_repeated_keys_are_misread() {
        for (text, is_wrong) in [
            (r#"{"a":{"a":1.50,"b":"a"},"b":[-0,1E2,18446744073709551615,"\"1e999"]}"#, false),
            ("1e999 is no JSON", false),
            ("[12345678901234567.89]", true),
            ("18446744073709551617", true),
            (r#"{"a":1e-999}"#, true),
            (r#"{"a":{},"a" :2}"#, true),
        ] {
            assert_eq!(is_misread(text.as_bytes()), is_wrong, "{text}");
        }
    }
}
