//! Parses YAML, TOML and JSON into one kind of tree, in which each value keeps its text as written and its line.
//!
//! A parser that loads typed values would turn `1.10` and `0755` into other numbers. Null is the empty text.

mod yaml;

pub(crate) use yaml::yaml;

use super::encoding;
use serde::Deserializer as _;
use serde_json::value::RawValue;
use std::{collections::BTreeMap, fs::File, io::Read as _, path::Path};
use toml::de::{DeTable, DeValue};

/// The largest file, in bytes: many times what the cluster keeps, to leave room for comments and UTF-16.
const FILE_BYTES: u64 = 16 * 1024 * 1024;
/// Characters that word processors and web pages put in place of spaces and quotes.
const LOOKALIKES: [char; 8] =
    ['\u{a0}', '\u{200b}', '\u{202f}', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}'];

/// A value of a document, with its line.
#[derive(Clone, serde::Serialize)]
#[serde(transparent)]
pub(crate) struct Node {
    /// Counted from 1. For a value in a mapping, this is the line of its key.
    #[serde(skip)]
    pub(crate) line: usize,
    pub(crate) value: Value,
    #[serde(skip)]
    pub(crate) notation: Notation,
}

/// How a value is written. Settings take only some of TOML's notations. All of JSON is plain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notation {
    /// A string, a decimal integer, a boolean, a list or a table.
    Plain,
    Float,
    /// A date or a time, or an integer that is not decimal.
    Other,
    /// A scalar of YAML that nothing marks as a string, so that it may be a number, a boolean or null; or JSON's null.
    Bare,
}

#[derive(Clone, serde::Serialize)]
#[serde(untagged)]
pub(crate) enum Value {
    Text(String),
    List(Vec<Node>),
    Map(BTreeMap<String, Node>),
}

/// Reads the text of a file, in any encoding that [`encoding::decode`] knows.
pub(crate) fn text(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|file| file.take(FILE_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("the file cannot be read: {error}"))? as u64 > FILE_BYTES {
        return Err(format!("it has more than {FILE_BYTES} bytes, which is the limit"));
    }
    encoding::decode(&bytes)
}

/// Reads and parses the documents of a file, or of stdin for `-`.
pub(crate) fn all(path: &Path) -> Result<Vec<Node>, String> {
    parse(path, &text(if path == Path::new("-") { Path::new("/dev/stdin") } else { path })?)
}

/// Parses the text of a file. The file's extension decides the format; without a known extension, the first line does.
pub(crate) fn parse(path: &Path, text: &str) -> Result<Vec<Node>, String> {
    let text = text.replace(if text.contains('\n') { "\r\n" } else { "\r" }, "\n");

    let first = text
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with('#'))
        .ok_or("line 1: the file is empty")?;

    let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
    let all = match (ending.to_str(), first.chars().find(|it| "{[=:".contains(*it))) {
        (Some("yaml" | "yml"), _) => yaml(&text)?,
        (Some("json"), _) | (_, Some('{')) => vec![json(&text)?],
        (Some(""), Some('[')) if let Ok(list) = json(&text) => vec![list],
        (Some("toml"), _) | (_, Some('=' | '[')) => vec![toml(&text)?],
        _ => yaml(&text)?,
    };

    let all: Vec<_> =
        all.into_iter().filter(|node| !matches!(&node.value, Value::Text(text) if text.is_empty())).collect();
    if all.is_empty() { Err("line 1: the file is empty".to_owned()) } else { Ok(all) }
}

pub(crate) fn toml(text: &str) -> Result<Node, String> {
    Ok(of_toml(&Lines::of(text), &DeValue::Table(toml_table(text)?), 0))
}

fn toml_table(text: &str) -> Result<DeTable<'_>, String> {
    DeTable::parse(text).map(toml::Spanned::into_inner).map_err(|error| {
        let line = error.span().map_or(1, |span| Lines::of(text).at(span.start));
        let stray =
            text.lines().nth(line - 1).and_then(|line| line.chars().find(|it| LOOKALIKES.contains(it)));
        let stray = stray.map(|it| {
            let code = it.escape_unicode();
            format!(" (the line has the letter {code}, which looks like a blank or a quote, and is none)")
        });
        format!("line {line}: invalid TOML: {}{}", error.message(), stray.unwrap_or_default())
    })
}

/// Converts a TOML value that is at byte `at` of its text.
fn of_toml(lines: &Lines, value: &DeValue<'_>, at: usize) -> Node {
    let notation = match value {
        DeValue::Float(_) => Notation::Float,
        DeValue::Datetime(_) => Notation::Other,
        DeValue::Integer(it) if it.radix() != 10 => Notation::Other,
        _ => Notation::Plain,
    };

    let value = match value {
        DeValue::String(it) => Value::Text(it.to_string()),
        DeValue::Integer(it) => Value::Text(it.to_string()),
        DeValue::Float(it) => Value::Text(it.to_string()),
        DeValue::Boolean(it) => Value::Text(it.to_string()),
        DeValue::Datetime(it) => Value::Text(it.to_string()),
        DeValue::Array(items) => {
            Value::List(items.iter().map(|it| of_toml(lines, it.get_ref(), it.span().start)).collect())
        }
        DeValue::Table(table) => Value::Map(
            table
                .iter()
                .map(|(key, it)| (key.get_ref().to_string(), of_toml(lines, it.get_ref(), key.span().start)))
                .collect(),
        ),
    };
    Node { line: lines.at(at), value, notation }
}

/// Where the lines of a text end. Counting them for each value would take quadratic time.
struct Lines(Vec<usize>);

impl Lines {
    fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(at, _)| at).collect())
    }

    /// The line in which a byte is, counted from 1.
    fn at(&self, byte: usize) -> usize {
        self.0.partition_point(|end| *end < byte) + 1
    }
}

pub(crate) fn json(text: &str) -> Result<Node, String> {
    // This parse is the only limit on nesting: `of_json` has none.
    serde_json::from_str::<serde_json::Value>(text).map_err(|error| no_json(&error))?;
    of_json(text, &Lines::of(text), text.trim())
}

fn no_json(error: &serde_json::Error) -> String {
    format!("line {}: invalid JSON: {error}", error.line())
}

/// Collects the members of a JSON object in their order, duplicate keys included.
struct Members;

impl<'a> serde::de::Visitor<'a> for Members {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: serde::de::MapAccess<'a>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}

/// Converts the JSON value `part`, which must be a slice of `text`: its offset gives the line.
fn of_json(text: &str, lines: &Lines, part: &str) -> Result<Node, String> {
    let wrong = |error| no_json(&error);
    let value = match part.as_bytes().first() {
        Some(b'{') => {
            let mut map = BTreeMap::new();
            for (key, raw) in
                serde_json::Deserializer::from_str(part).deserialize_map(Members).map_err(wrong)?
            {
                let node = of_json(text, lines, raw.get())?;
                if map.contains_key(&key) {
                    return Err(format!("line {}: key {key:?} is there twice", node.line));
                }
                map.insert(key, node);
            }
            Value::Map(map)
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(part).map_err(wrong)?;
            Value::List(
                items.into_iter().map(|raw| of_json(text, lines, raw.get())).collect::<Result<_, _>>()?,
            )
        }
        Some(b'"' | b'n') => {
            Value::Text(serde_json::from_str::<Option<String>>(part).map_err(wrong)?.unwrap_or_default())
        }
        _ => Value::Text(part.to_owned()),
    };

    let notation = if part == "null" { Notation::Bare } else { Notation::Plain };
    Ok(Node { line: lines.at(part.as_ptr().addr() - text.as_ptr().addr()), value, notation })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In quadratic time this would take many minutes.
    #[test]
    fn each_value_of_a_long_list_has_its_line() {
        const ITEMS: usize = 100_000;
        let list = format!("[{}1]", "1,\n".repeat(ITEMS - 1));
        let Value::Map(table) = toml(&format!("a = {list}")).unwrap().value else { panic!("it is a table") };

        for node in [&table["a"], &json(&list).unwrap()] {
            let Value::List(items) = &node.value else { panic!("it is a list") };
            assert!(items.iter().map(|item| item.line).eq(1..=ITEMS));
        }
    }
}
