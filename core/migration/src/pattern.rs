//! The patterns by which DM's rules name schemas and tables.

use crate::name::TableName;
use regex_lite::Regex;

/// A name with the wildcards `*`, `?` and `[a-z]`, or `~` and a regular expression, which may match any part of a name.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    case_sensitive: bool,
}

impl Pattern {
    /// # Errors
    /// Says why the text is no pattern.
    pub fn new(text: &str, case_sensitive: bool) -> Result<Self, String> {
        let expression = match text.strip_prefix('~') {
            Some(expression) => expression.to_owned(),
            None if text.is_empty() => return Err("a pattern must not be empty; `*` matches all".to_owned()),
            None if case_sensitive => expression_of_wildcards(text),
            None => expression_of_wildcards(&text.to_lowercase()),
        };

        let flags = if case_sensitive { "(?s)" } else { "(?si)" };
        let regex = Regex::new(&format!("{flags}{expression}"));
        Ok(Self { regex: regex.map_err(|error| format!("{text:?} is no pattern: {error}"))?, case_sensitive })
    }

    /// Whether a name matches.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        // The library ignores the case of ASCII only.
        self.regex.is_match(name) || (!self.case_sensitive && self.regex.is_match(&name.to_lowercase()))
    }
}

fn expression_of_wildcards(mut text: &str) -> String {
    let mut expression = String::from("^");

    while let Some(letter) = text.chars().next() {
        text = &text[letter.len_utf8()..];
        match letter {
            '*' => expression.push_str(".*"),
            '?' => expression.push('.'),
            '[' if let Some((class, rest)) = text.split_once(']') => {
                let (not, class) = class.strip_prefix('!').map_or(("", class), |class| ("^", class));
                let ends = Vec::from_iter(class.split('-').map(regex_lite::escape));
                expression.push_str(&format!("[{not}{}]", ends.join("-")));
                text = rest;
            }
            _ => expression.push_str(&regex_lite::escape(&letter.to_string())),
        }
    }
    expression + "$"
}

/// A pattern for schemas, and perhaps one for their tables.
#[derive(Clone, Debug)]
pub(crate) struct TablePattern {
    schema: Pattern,
    table: Option<Pattern>,
}

impl TablePattern {
    pub(crate) fn new(name: &TableName, case_sensitive: bool) -> Result<Self, String> {
        let table = (!name.is_schema()).then(|| Pattern::new(&name.table, case_sensitive));
        Ok(Self { schema: Pattern::new(&name.schema, case_sensitive)?, table: table.transpose()? })
    }

    pub(crate) const fn names_tables(&self) -> bool {
        self.table.is_some()
    }

    /// As [`matches`](Self::matches), but a pattern for all tables of a schema is also for the schema, as in DM's filters.
    pub(crate) fn covers(&self, name: &TableName) -> bool {
        self.schema.matches(&name.schema)
            && self.table.as_ref().is_none_or(|table| table.matches(&name.table))
    }

    /// A pattern that names tables matches no schema.
    pub(crate) fn matches(&self, name: &TableName) -> bool {
        let has_table = |table: &Pattern| !name.is_schema() && table.matches(&name.table);
        self.schema.matches(&name.schema) && self.table.as_ref().is_none_or(has_table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_whole_names_and_expressions_any_part() {
        for (pattern, name, matches) in [
            ("t_*", "t_", true),
            ("t_*", "at_1", false),
            ("t?", "t12", false),
            ("t.", "t1", false),
            ("t[1-3]", "t2", true),
            ("t[!1-3]", "t2", false),
            ("t[", "t[", true),
            ("Bücher", "BÜCHER", true),
            (r"~_\d+$", "shard_12", true),
            (r"~^\D", "1a", false),
        ] {
            assert_eq!(Pattern::new(pattern, false).unwrap().matches(name), matches, "{pattern} {name}");
        }
        assert!(!Pattern::new("Shop", true).unwrap().matches("shop"));
    }
}
