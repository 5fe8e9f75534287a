//! The types of columns, and which of them keep each other's values.

use super::tokens::{Kind, Token, list};
use core::fmt;

/// Words by which a column may have bytes, and no text.
pub(super) const OF_BYTES: [&str; 7] =
    ["BINARY", "VARBINARY", "BLOB", "TINYBLOB", "MEDIUMBLOB", "LONGBLOB", "BYTE"];
/// Words that go on with the name of a type.
const SECOND_WORDS: [&str; 7] =
    ["PRECISION", "VARYING", "VARCHAR", "VARCHARACTER", "VARBINARY", "CHAR", "CHARACTER"];
/// A `FLOAT(p)` of more bits is a `DOUBLE`.
const FLOAT_BITS: u32 = 24;

/// A type, under the name that servers print for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Type {
    name: String,
    sizes: Vec<u32>,
    /// The values of an `ENUM` or a `SET`.
    pub(crate) members: Vec<String>,
}

/// Types that servers convert in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family<'a> {
    Integer,
    Decimal,
    Real,
    Date,
    Time,
    /// `DATETIME` and `TIMESTAMP`.
    Moment,
    Text,
    Bytes,
    /// `ENUM` and `SET`.
    Choice,
    Json,
    Other(&'a str),
}

impl Type {
    /// Reads the type with which these tokens of `text` begin.
    pub(super) fn read(tokens: &[Token], text: &str) -> Option<Self> {
        let (first, rest) = match tokens {
            [_schema, dot, first, rest @ ..] if dot.kind == Kind::Sign('.') => (first, rest),
            _ => tokens.split_first()?,
        };
        let (words, rest) =
            rest.split_at(rest.iter().take_while(|token| token.is_any(&SECOND_WORDS)).count());
        let arguments = Vec::from_iter(list(rest).into_iter().flatten().filter_map(<[_]>::last));
        let mut sizes = Vec::from_iter(arguments.iter().filter_map(|token| token.name()?.parse().ok()));

        let has = |keywords| words.iter().any(|word| word.is_any(keywords));
        let written = first.name()?;
        let name = match written.as_str() {
            "long" if has(&["VARBINARY"]) => "mediumblob",
            "long" => "mediumtext",
            _ if has(&["VARYING", "VARCHAR", "VARCHARACTER"]) => "varchar",
            "nvarchar" | "varcharacter" => "varchar",
            "character" | "nchar" | "national" => "char",
            "integer" | "bool" | "boolean" | "serial" | "middleint" | "int1" | "int2" | "int3" | "int4"
            | "int8" => "int",
            "numeric" | "dec" | "fixed" => "decimal",
            "float" | "float4" if sizes.len() == 1 => {
                if sizes.pop() > Some(FLOAT_BITS) {
                    "double"
                } else {
                    "float"
                }
            }
            "float4" => "float",
            "real" | "float8" => "double",
            "geomcollection" => "geometrycollection",
            other => other,
        };

        let members = arguments
            .iter()
            .filter(|token| token.kind == Kind::Text)
            .map(|token| member(&text[token.span.clone()]));
        Some(Self { name: name.to_owned(), sizes, members: members.collect() })
    }

    pub(crate) fn is(&self, name: &str) -> bool {
        self.name == name
    }

    pub(super) fn family(&self) -> Family<'_> {
        match self.name.as_str() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => Family::Integer,
            "decimal" => Family::Decimal,
            "float" | "double" => Family::Real,
            "date" => Family::Date,
            "time" => Family::Time,
            "datetime" | "timestamp" => Family::Moment,
            "enum" | "set" => Family::Choice,
            "json" => Family::Json,
            name if name.ends_with("text") || name.ends_with("char") => Family::Text,
            name if name.ends_with("blob") || name.ends_with("binary") => Family::Bytes,
            name => Family::Other(name),
        }
    }

    /// Whether it is a `TEXT`, a `BLOB` or `JSON`.
    pub(super) fn is_long(&self) -> bool {
        ["text", "blob", "json"].iter().any(|end| self.name.ends_with(end))
    }

    /// Whether a column of this type takes each value of the type `wanted` as it is, or else refuses it. Even a strict session
    /// rounds fractions, pads bytes and drops spaces, and MySQL's `JSON` rewrites a text.
    pub(crate) fn keeps(&self, wanted: &Self) -> bool {
        let has_decimals =
            |place| self.sizes.get(place).unwrap_or(&0) >= wanted.sizes.get(place).unwrap_or(&0);

        match (wanted.name.as_str(), self.name.as_str()) {
            ("decimal", "decimal") => has_decimals(1),
            ("float", "float") | ("float" | "double", "double") => {
                self.sizes.is_empty() || self.sizes == wanted.sizes
            }
            ("date" | "datetime" | "timestamp", "datetime" | "timestamp") | ("time", "time") => {
                has_decimals(0)
            }
            ("binary", "binary") => self.sizes.first().unwrap_or(&1) == wanted.sizes.first().unwrap_or(&1),
            (wanted, own) if own == wanted => true,
            (_, "char" | "binary") => false,
            _ => matches!(
                (wanted.family(), self.family()),
                (Family::Integer, Family::Integer | Family::Decimal)
                    | (Family::Text | Family::Json, Family::Text)
                    | (Family::Bytes, Family::Bytes)
            ),
        }
    }
}

/// A value of an `ENUM`, so that its spellings are equal. Servers drop spaces at its end, and print an emoji as `?`.
fn member(quoted: &str) -> String {
    let inner = quoted[1..quoted.len() - 1].trim_end_matches(' ').replace("''", "'").replace("\\'", "'");
    inner.replace(|letter: char| letter.len_utf16() > 1, "?")
}

impl fmt::Display for Type {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sizes = Vec::from_iter(self.sizes.iter().map(u32::to_string)).join(",");
        if sizes.is_empty() {
            formatter.write_str(&self.name)
        } else {
            write!(formatter, "{}({sizes})", self.name)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tokens::tokens, *};

    #[test]
    fn a_type_fits_if_it_changes_no_value_without_an_error() {
        for (wanted, own, fits) in [
            ("int(11) unsigned", "tinyint", true),
            ("bigint", "decimal(20,0)", true),
            ("bigint", "double", false),
            ("decimal(10,4)", "decimal(8,4)", true),
            ("decimal(10,4)", "decimal(20,2)", false),
            ("decimal(10,4)", "bigint", false),
            ("float", "double", true),
            ("double", "float", false),
            ("double", "double(10,2)", false),
            ("timestamp(3)", "datetime(6)", true),
            ("datetime(6)", "datetime", false),
            ("datetime", "date", false),
            ("char(3)", "longtext", true),
            ("varchar(3)", "char(3)", false),
            ("json", "longtext", true),
            ("longtext", "json", false),
            ("binary(3)", "binary(4)", false),
            ("varbinary(3)", "binary(3)", false),
            ("NUMERIC(5, 2)", "decimal(5,2)", true),
            ("FLOAT(30)", "float", false),
            ("DOUBLE PRECISION", "double", true),
            ("NATIONAL CHARACTER VARYING(3)", "char(3)", false),
            ("uuid", "char(36)", false),
            ("enum('a')", "enum('a','b')", true),
        ] {
            let [wanted, own] = [wanted, own]
                .map(|text| Type::read(&tokens(text, Default::default()).unwrap(), text).unwrap());
            assert_eq!(own.keeps(&wanted), fits, "{wanted} as {own}");
        }
    }
}
