//! Statements that MariaDB and MySQL both run without a warning, and with different results.
//!
//! The log does not have the values that an `ALTER` converts or computes. So between the two servers, it runs only on rows for
//! which they are known to agree.

use super::{
    Column, Shape, Statement,
    new_columns::CLOCKS,
    tokens::{Kind, Token},
    types::Family,
};
use crate::name::quote;
use core::ops::Range;

/// Functions that both servers compute alike, and keywords that a parenthesis may follow.
#[rustfmt::skip]
const COMMON: [&str; 34] = [
    "ABS", "CHAR_LENGTH", "COALESCE", "CONCAT", "CONCAT_WS", "DATE", "DAY", "IF", "IFNULL", "LEFT", "LENGTH", "LOWER", "MD5", "MONTH",
    "NULLIF", "POINT", "REPLACE", "REVERSE", "RIGHT", "SHA2", "SUBSTR", "SUBSTRING", "TRIM", "UPPER", "YEAR",
    "AND", "AS", "DEFAULT", "ELSE", "IN", "NOT", "OR", "THEN", "WHEN",
];

/// The direction of a migration between MariaDB and MySQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Crossing {
    /// From MariaDB.
    IntoMySql,
    /// From MySQL.
    IntoMariaDb,
}

impl Statement<'_> {
    /// The text that means in the target what this statement has meant in the source.
    pub(crate) fn across(&self, crossing: Crossing) -> String {
        let mut text = self.text.to_owned();
        let columns = self.shape().unwrap_or_default().columns;

        for (span, new) in columns.iter().flat_map(|column| column.edits(self.text, crossing)).rev() {
            text.replace_range(span, &new);
        }
        text
    }

    /// The columns to which an `ALTER` may give other values than the source has, each with a condition in SQL that such rows
    /// meet. `copy` is the target's table before the statement.
    pub(crate) fn doubts(&self, copy: &Shape, crossing: Crossing) -> Vec<(String, String)> {
        let doubt = |column: Column| {
            let condition = match column.old_name.as_ref().filter(|_| !column.is_generated) {
                Some(old) => column.converts_differently(copy.column(old)?, crossing)?,
                None => column.is_filled_differently(self.text).then(|| "TRUE".to_owned())?,
            };
            Some((column.name, condition))
        };
        self.shape().unwrap_or_default().columns.into_iter().filter_map(doubt).collect()
    }
}

impl Column {
    fn has(&self, keyword: &str) -> bool {
        self.definition.iter().any(|token| token.is(keyword))
    }

    /// The tokens of its default or its expression, from the keyword on.
    fn filling(&self) -> &[Token] {
        let start = self.definition.iter().position(|token| token.is_any(&["DEFAULT", "AS"]));
        let rest = &self.definition[start.unwrap_or(self.definition.len())..];
        rest.split(|token| token.is_any(&["CHECK", "REFERENCES", "COMMENT"])).next().unwrap_or(rest)
    }

    /// The parts of `text` that are replaced, in their order.
    fn edits(&self, text: &str, crossing: Crossing) -> Vec<(Range<usize>, String)> {
        let kind = &self.definition[0];
        let mut edits = Vec::new();
        // MySQL takes the default of a long type only as an expression. It drops an empty text, with a warning.
        let literal = self
            .filling()
            .first_chunk()
            .filter(|[_, value]| value.kind == Kind::Text && self.declared.is_long());

        match crossing {
            Crossing::IntoMySql => {
                // MariaDB's `JSON` stands for this type. MySQL's would round numbers, sort keys and drop spaces.
                if kind.is("JSON") {
                    let collation = if self.has("COLLATE") { "" } else { " COLLATE utf8mb4_bin" };
                    edits.push((kind.span.clone(), format!("LONGTEXT CHARACTER SET utf8mb4{collation}")));
                }
                // In an expression, it may read escapes and other letters than ASCII differently.
                if let Some([_, value]) = literal
                    && !text[value.span.clone()]
                        .trim_matches('\'')
                        .contains(|it: char| !it.is_ascii() || "'\\".contains(it))
                {
                    edits.push((value.span.clone(), format!("({})", &text[value.span.clone()])));
                }
            }
            // MySQL fills such a column with JSON's `null`, and MariaDB with an empty text, which is no JSON.
            Crossing::IntoMariaDb => {
                let is_added = self.old_name.is_none() && self.place.is_some();
                let is_required =
                    self.definition.array_windows().any(|[not, null]| not.is("NOT") && null.is("NULL"));
                if kind.is("JSON") && is_added && is_required && self.filling().is_empty() {
                    edits.push((kind.span.clone(), "JSON DEFAULT 'null'".to_owned()));
                }
                edits.extend(literal.into_iter().flatten().map(|token| (token.span.clone(), String::new())));
            }
        }
        edits
    }

    /// The condition for the values of `old` that the two servers may convert differently into this column.
    fn converts_differently(&self, old: &Self, crossing: Crossing) -> Option<String> {
        use Family::{Bytes, Choice, Date, Decimal, Integer, Json, Moment, Real, Text, Time};

        let name = quote(&old.name);
        let unless = |pattern: &str| Some(format!("{name} NOT REGEXP '^({pattern})$'"));

        match (old.declared.family(), self.declared.family()) {
            // MariaDB prints its `JSON` as a text with this check.
            (Text, Json) if crossing == Crossing::IntoMariaDb && old.has("JSON_VALID") => None,
            (Text | Bytes | Choice | Json, Text | Bytes | Choice)
            | (Integer | Decimal | Date | Time | Moment, Text | Bytes)
            | (Integer | Decimal, Integer)
            | (Integer | Decimal | Real, Decimal | Real)
            | (Date, Moment) => None,
            (from, to) if from == to => None,

            // One server rounds a fraction, and the other cuts it off.
            (Moment | Time, Date | Time | Integer) => Some(format!("MICROSECOND({name}) <> 0")),
            (Text, Integer) => unless("-?[0-9]+"),
            (Text | Real, Decimal | Real | Integer | Text) => unless("-?[0-9]{1,15}([.][0-9]{1,15})?"),
            (Text, Date | Moment) => unless("[0-9]{4}-[0-9]{2}-[0-9]{2}( [0-9:]{8})?"),
            _ => Some(format!("{name} IS NOT NULL")),
        }
    }

    /// Whether the two servers may fill this new or generated column differently.
    fn is_filled_differently(&self, text: &str) -> bool {
        if self.is_generated && !self.has("STORED") && !self.has("PERSISTENT") {
            return false;
        }

        let family = self.declared.family();
        let filling = self.filling();
        let is_foreign = |[token, next]: &[Token; 2]| match (&token.kind, &next.kind) {
            (Kind::Word(_), Kind::Sign('(')) if token.is_any(&["JSON_ARRAY", "JSON_OBJECT"]) => {
                !text[next.span.end..].trim_start().starts_with(')')
            }
            (Kind::Word(_), Kind::Sign('(')) => !token.is_any(&COMMON) && !token.is_any(&CLOCKS),
            (_, Kind::Text) => {
                let value = &text[next.span.start + 1..next.span.end - 1];
                match family {
                    Family::Json => !["[]", "{}", "null"].contains(&value),
                    Family::Date => value.contains('.'),
                    // MySQL takes the bytes for a number, and MariaDB for its digits.
                    Family::Integer | Family::Decimal | Family::Real => token.is("X"),
                    _ => false,
                }
            }
            _ => false,
        };

        // Only one of the servers may run what a comment with a version encloses.
        let is_in_comment = filling.first().is_some_and(|keyword| {
            let before = &text[..keyword.span.start];
            before.rfind("/*!").max(before.rfind("/*M!")) > before.rfind("*/")
        });
        is_in_comment || filling.array_windows().any(is_foreign)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Dialect, *};

    fn parse(text: &str) -> Statement<'_> {
        Statement::parse(text, "s", Dialect::default())
    }

    #[test]
    fn only_the_type_json_becomes_text() {
        let text = "ALTER TABLE json CHANGE json json JSON DEFAULT '{}', ADD (a INT COMMENT 'json', b JSON), ADD KEY (json)";
        let wanted = text.replace("JSON", "LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin");
        assert_eq!(parse(text).across(Crossing::IntoMySql), wanted.replace("'{}'", "('{}')"));
        assert_eq!(parse(text).across(Crossing::IntoMariaDb), text.replace("DEFAULT '{}'", " "));
    }

    #[test]
    fn a_doubt_is_only_about_rows_that_may_differ() {
        let copy = parse("CREATE TABLE t (n INT, at DATETIME(1), v TEXT, j LONGTEXT CHECK (json_valid(j)))");

        for (clauses, condition) in [
            ("MODIFY n BIGINT, MODIFY j JSON, ADD c DECIMAL(9) DEFAULT (ABS(n)) CHECK (SIN(c))", ""),
            ("CHANGE at day DATE", "MICROSECOND(`at`) <> 0"),
            ("MODIFY v JSON", "`v` IS NOT NULL"),
            ("ADD c TEXT AS (JSON_ARRAY(n)) STORED", "TRUE"),
        ] {
            let doubts = parse(&format!("ALTER TABLE t {clauses}"))
                .doubts(&copy.shape().unwrap(), Crossing::IntoMariaDb);
            assert_eq!(String::from_iter(doubts.into_iter().map(|(_, it)| it)), condition, "{clauses}");
        }
    }
}
