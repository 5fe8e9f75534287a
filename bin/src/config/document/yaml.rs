//! Reads YAML. `<<` merges as <https://yaml.org/type/merge.html> says. What the parser would drop or misread in silence is refused.

use super::{Lines, Node, Notation, Value};
use quorate_core::limits::CONFIGURATION_BYTES;
use std::collections::{BTreeMap, BTreeSet};
use yaml_rust2::{
    Event,
    parser::{Parser, Tag},
    scanner::{Scanner, TScalarStyle, Token, TokenType},
};

/// How deeply mappings and lists may be nested.
const DEPTH: usize = 64;
/// What a file may grow to by its aliases, in bytes of memory.
const EXPANDED_BYTES: usize = 16 * CONFIGURATION_BYTES;
/// What `!!` stands for.
const STANDARD_TAGS: &str = "tag:yaml.org,2002:";

/// Parses all documents of a YAML file. An error begins with its line number.
pub(crate) fn yaml(text: &str) -> Result<Vec<Node>, String> {
    // The parser would take it for the end of the file.
    if let Some(at) = text.find('\0') {
        return Err(format!(
            "line {}: it has a NUL byte, which no YAML has: is the file damaged?",
            Lines::of(text).at(at)
        ));
    }
    // Files that were joined keep their byte order marks.
    let text = without_tabs_behind_keys(text.replace("\n\u{feff}", "\n"));

    let mut reader =
        Reader { parser: Parser::new_from_str(&text), anchors: BTreeMap::new(), bytes: 0, line: 1 };
    std::iter::from_fn(|| {
        reader.node(0, None).map_err(|why| format!("line {}: {why}", reader.line)).transpose()
    })
    .collect()
}

/// YAML allows a tab after the colon of a key, and the parser does not. Only its scanner knows which colons are not part of a value.
fn without_tabs_behind_keys(text: String) -> String {
    if !text.contains(":\t") {
        return text;
    }

    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let behind_keys: BTreeSet<(usize, usize)> = Scanner::new(text.replace(":\t", ": ").chars())
        .filter(|Token(_, kind)| *kind == TokenType::Value)
        .map(|Token(at, _)| (at.line(), at.col() + 1))
        .collect();

    let mut mended = String::with_capacity(text.len());
    for (line, number) in text.split_inclusive('\n').zip(1..) {
        for (column, letter) in line.chars().enumerate() {
            mended.push(if letter == '\t' && behind_keys.contains(&(number, column)) { ' ' } else { letter });
        }
    }
    mended
}

/// The notation that a tag asks for. One that changes what its value means, such as `!include`, is refused.
fn notation_of(tag: &Tag) -> Result<Notation, String> {
    let name = format!("{}{}", tag.handle, tag.suffix).replace(STANDARD_TAGS, "!!");
    match name.as_str() {
        "!!int" | "!!float" | "!!bool" | "!!null" => Ok(Notation::Bare),
        "!" | "!!str" | "!!timestamp" | "!!merge" | "!!seq" | "!!map" | "!!set" | "!!omap" | "!!pairs" => {
            Ok(Notation::Plain)
        }
        _ => Err(format!(
            "the tag {name} is not understood: write the value itself, or quote a text that begins with `!`"
        )),
    }
}

/// Refuses a letter that only looks like a blank, where a real one would have given the file another structure. On the line
/// of its key, a value can only end in a comment.
fn check_blanks(unquoted: &str, is_behind_key: bool) -> Result<(), String> {
    let is_false_blank = |letter: char| {
        (letter.is_whitespace() && !letter.is_ascii()) || matches!(letter, '\u{200b}' | '\u{feff}')
    };

    for (at, letter) in unquoted.char_indices().filter(|(_, letter)| is_false_blank(*letter)) {
        let before = &unquoted[..at];
        let after = &unquoted[at + letter.len_utf8()..];
        let shapes = matches!(before, "" | "-") || before.ends_with(':') || after.is_empty();
        if (shapes && !is_behind_key) || after.starts_with('#') {
            let code = letter.escape_unicode();
            return Err(format!(
                "the letter {code} looks like a blank, and is none: write a space, or put the text in quotes"
            ));
        }
    }
    Ok(())
}

/// The text of a scalar, which is empty for null, and its notation.
fn scalar(text: String, style: TScalarStyle, tag: Option<&Tag>) -> Result<(Value, Notation), String> {
    let notation = match tag {
        Some(tag) => notation_of(tag)?,
        None if style == TScalarStyle::Plain => Notation::Bare,
        None => Notation::Plain,
    };
    let is_null = notation == Notation::Bare && ["~", "null", "Null", "NULL"].contains(&text.as_str());
    Ok((Value::Text(if is_null { String::new() } else { text }), notation))
}

impl Node {
    fn depth(&self) -> usize {
        let below = match &self.value {
            Value::Text(_) => None,
            Value::List(items) => items.iter().map(Self::depth).max(),
            Value::Map(map) => map.values().map(Self::depth).max(),
        };
        below.map_or(0, |depth| depth + 1)
    }
}

/// Builds nodes from the events of the YAML parser.
struct Reader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    /// The anchored nodes by anchor id, each with its size in bytes.
    anchors: BTreeMap<usize, (Node, usize)>,
    /// The memory of the nodes so far, with aliases expanded.
    bytes: usize,
    /// The line of the last event, for errors.
    line: usize,
}

impl Reader<'_> {
    /// Returns the next event, skipping the start of the stream and the bounds of documents.
    fn event(&mut self) -> Result<Event, String> {
        loop {
            let (event, at) = self.parser.next_token().map_err(|error| {
                self.line = error.marker().line();
                format!("this is not YAML: {}", error.info())
            })?;
            self.line = at.line();
            if !matches!(event, Event::StreamStart | Event::DocumentStart | Event::DocumentEnd) {
                return Ok(event);
            }
        }
    }

    /// Reads the next node. `None`: the enclosing list, mapping or file has ended.
    fn node(&mut self, depth: usize, key_line: Option<usize>) -> Result<Option<Node>, String> {
        if depth > DEPTH || self.bytes > EXPANDED_BYTES {
            return Err(format!("it is nested deeper than {DEPTH}, or grows over {EXPANDED_BYTES} bytes"));
        }

        let before = self.bytes;
        self.bytes += size_of::<Node>();
        let event = self.event()?;
        let line = self.line;
        if let Event::SequenceStart(_, Some(tag)) | Event::MappingStart(_, Some(tag)) = &event {
            notation_of(tag)?;
        }

        let (value, notation, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                self.bytes += text.len();
                if style == TScalarStyle::Plain {
                    check_blanks(&text, key_line == Some(line))?;
                }
                let (value, notation) = scalar(text, style, tag.as_ref())?;
                (value, notation, anchor)
            }
            Event::SequenceStart(anchor, _) => {
                let items = std::iter::from_fn(|| self.node(depth + 1, None).transpose());
                (Value::List(items.collect::<Result<_, _>>()?), Notation::Plain, anchor)
            }
            Event::MappingStart(anchor, _) => (self.mapping(depth + 1)?, Notation::Plain, anchor),
            Event::Alias(anchor) => {
                let (node, bytes) =
                    self.anchors.get(&anchor).ok_or("an alias stands inside what it names")?;
                if depth + node.depth() > DEPTH {
                    return Err(format!("with this alias it is nested deeper than {DEPTH}"));
                }
                self.bytes += bytes;
                (node.value.clone(), node.notation, 0)
            }
            _ => return Ok(None),
        };

        let node = Node { line, value, notation };
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), self.bytes - before));
        }
        Ok(Some(node))
    }

    fn mapping(&mut self, depth: usize) -> Result<Value, String> {
        let mut map = BTreeMap::new();
        while let Some(key) = self.node(depth, None)? {
            let Node { line, value: Value::Text(key), .. } = key else {
                return Err("a key is a list or a mapping: it must be text".to_owned());
            };
            if key.is_empty() || map.contains_key(&key) {
                return Err(format!("key {key:?} is empty, or there twice"));
            }
            map.extend(self.node(depth, Some(line))?.map(|node| (key, Node { line, ..node })));
        }

        // In a merge the mapping's own keys win, and then those of the earlier mappings.
        let merged = match map.remove("<<") {
            Some(Node { value: Value::List(several), .. }) => several,
            one => one.into_iter().collect(),
        };
        for other in merged {
            let Value::Map(mut other) = other.value else { return Err("`<<` must name mappings".to_owned()) };
            other.append(&mut map);
            map = other;
        }
        Ok(Value::Map(map))
    }
}
