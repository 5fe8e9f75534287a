//! Turns YAML into settings: the keys of nested mappings make a path, and a value stays as it is written.
//!
//! It reads the parser's events, and not a loaded document, in which `1.10` and `0755` would have become other numbers. A list is
//! one value, `[1 2]`, so that a shorter one replaces all of a longer one. Null is the empty text. `<<` merges as
//! <https://yaml.org/type/merge.html> says.

use quorate_core::{command::configuration::path, limits::CONFIGURATION_BYTES};
use std::collections::BTreeMap;
use yaml_rust2::{Event, parser::Parser, scanner::TScalarStyle};

/// Mappings and lists within each other.
const DEPTH: usize = 64;
/// What a file may grow to by its aliases, in bytes of memory.
const EXPANDED_BYTES: usize = 16 * CONFIGURATION_BYTES;

#[derive(Clone, serde::Serialize)]
#[serde(untagged)]
enum Node {
    Text(String),
    List(Vec<Self>),
    Map(BTreeMap<String, Self>),
}

impl Node {
    fn depth(&self) -> usize {
        let below = match self {
            Self::Text(_) => None,
            Self::List(items) => items.iter().map(Self::depth).max(),
            Self::Map(map) => map.values().map(Self::depth).max(),
        };
        below.map_or(0, |depth| depth + 1)
    }
}

struct Reader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    /// Each with its size.
    anchors: BTreeMap<usize, (Node, usize)>,
    bytes: usize,
    line: usize,
}

/// The settings in all documents of a file, by their keys.
pub(super) fn settings(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut reader =
        Reader { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), bytes: 0, line: 1 };
    let mut all = BTreeMap::new();
    while let Some(document) = reader.node(0).map_err(|why| format!("line {}: {why}", reader.line))? {
        let mut own = BTreeMap::new();
        match document {
            Node::Map(_) => flatten("", document, &mut own)?,
            Node::Text(text) if text.is_empty() => {}
            _ => return Err("it has no keys: it must be YAML with lines such as `port: 53100`".to_owned()),
        }
        all.extend(own);
    }
    Ok(all)
}

impl Reader<'_> {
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

    /// The next node. `None` at the end of its list, mapping or file.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, String> {
        if depth > DEPTH || self.bytes > EXPANDED_BYTES {
            return Err(format!("it is nested deeper than {DEPTH}, or grows over {EXPANDED_BYTES} bytes"));
        }
        let before = self.bytes;
        self.bytes += size_of::<Node>();
        let (node, anchor) = match self.event()? {
            Event::Scalar(text, style, anchor, tag) => {
                self.bytes += text.len();
                let plain = style == TScalarStyle::Plain && tag.is_none();
                let null = plain && ["~", "null", "Null", "NULL"].contains(&text.as_str());
                (Node::Text(if null { String::new() } else { text }), anchor)
            }
            Event::SequenceStart(anchor, _) => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (Node::List(items.collect::<Result<_, _>>()?), anchor)
            }
            Event::MappingStart(anchor, _) => (self.mapping(depth + 1)?, anchor),
            Event::Alias(anchor) => {
                let (node, bytes) =
                    self.anchors.get(&anchor).ok_or("an alias stands inside what it names")?;
                if depth + node.depth() > DEPTH {
                    return Err(format!("with this alias it is nested deeper than {DEPTH}"));
                }
                self.bytes += bytes;
                (node.clone(), 0)
            }
            _ => return Ok(None),
        };
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), self.bytes - before));
        }
        Ok(Some(node))
    }

    fn mapping(&mut self, depth: usize) -> Result<Node, String> {
        let mut map = BTreeMap::new();
        while let Some(key) = self.node(depth)? {
            let Node::Text(key) = key else {
                return Err("a key is a list or a mapping: it must be text".to_owned());
            };
            if key.is_empty() || map.contains_key(&key) {
                return Err(format!("key {key:?} is empty, or there twice"));
            }
            map.extend(self.node(depth)?.map(|value| (key, value)));
        }
        let merged = match map.remove("<<") {
            Some(Node::List(several)) => several,
            one => one.into_iter().collect(),
        };
        for other in merged {
            let Node::Map(mut other) = other else { return Err("`<<` must name mappings".to_owned()) };
            other.append(&mut map);
            map = other;
        }
        Ok(Node::Map(map))
    }
}

fn flatten(key: &str, node: Node, into: &mut BTreeMap<String, String>) -> Result<(), String> {
    let key = path("key", key).map_err(|refusal| refusal.message)?;
    let mut below = |name: String, node| flatten(&format!("{key}/{name}"), node, into);
    let value = match node {
        Node::Text(text) => text,
        Node::Map(map) => return map.into_iter().try_for_each(|(name, node)| below(name, node)),
        Node::List(items) => format!("[{}]", items.iter().map(word).collect::<Vec<_>>().join(" ")),
    };
    match into.insert(key.clone(), value) {
        Some(_) => Err(format!("{key} is there twice: case, dots and slashes make no difference in a key")),
        None => Ok(()),
    }
}

/// An item of a list: a plain word, or JSON.
fn word(item: &Node) -> String {
    let special = |letter: char| letter.is_whitespace() || "\"[{".contains(letter);
    match item {
        Node::Text(text) if !text.is_empty() && !text.contains(special) => text.clone(),
        item => serde_json::json!(item).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        let all: Vec<_> =
            settings(text).unwrap().iter().map(|(key, value)| format!("{key}={value}")).collect();
        all.join("; ")
    }

    #[test]
    fn keys_become_paths_and_values_stay_as_they_are_written() {
        assert_eq!(read("Master:\n  Port: 53100\n  a.b: 1.10\n"), "/master/a/b=1.10; /master/port=53100");
        assert_eq!(
            read("a: [1, 2]\nb:\nc: ~\nd: 'null'\ne: 0755\nf: no"),
            "/a=[1 2]; /b=; /c=; /d=null; /e=0755; /f=no"
        );
        assert_eq!(read("a: [x y, z]\nb:\n- {host: h}\n- 2"), "/a=[\"x y\" z]; /b=[{\"host\":\"h\"} 2]");
        assert_eq!(read("a: 1\r\nb: 2\r\n---\r\na: 3\r\n---\r\n"), "/a=3; /b=2");
        assert_eq!(read("# nothing\n"), "");
    }

    #[test]
    fn a_merge_gives_way_to_own_keys_and_to_earlier_merges() {
        let text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {x: 3, <<: [*a, *b]}";
        assert!(read(text).ends_with("/c/x=3; /c/y=1; /c/z=2"));
    }

    #[test]
    fn a_wrong_file_is_refused_by_its_cause() {
        let doubled: String = (1..60).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
        for (text, says) in [
            ("a: 1\nb: c: d", "line 2: this is not YAML"),
            ("a: 1\na: 2", "line 2: key \"a\""),
            ("a: {b: 1}\nA.b: 2", "/a/b is there twice"),
            (&format!("a: &a {0}x{1}\nb: {0}*a{1}", "[".repeat(40), "]".repeat(40)), "with this alias"),
            ("port = 1", "it has no keys"),
            ("../a: 1", "without \"..\""),
            ("a: &a [*a]", "inside what it names"),
            (&format!("a0: &a0 x\n{doubled}"), "grows over"),
            (&format!("a: {}{}", "[".repeat(99), "]".repeat(99)), "deeper than 64"),
        ] {
            let why = settings(text).unwrap_err();
            assert!(why.contains(says), "{text}: {why}");
        }
    }
}
