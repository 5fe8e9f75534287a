//! Turns YAML into settings: the keys of nested mappings make a path, and a value stays as it is written.
//!
//! A list is one value, `[1 2]`, so that a shorter list replaces the whole of a longer one.

use crate::config::document::{self, Node, Notation, Value};
use quorate_core::command::configuration::path;
use serde_json::json;
use std::collections::BTreeMap;

/// The settings in all documents of a file, by their keys.
pub(crate) fn settings(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut all = BTreeMap::new();
    for document in document::yaml(text)? {
        let mut own = BTreeMap::new();
        match &document.value {
            Value::Map(_) => flatten("", document, &mut own)?,
            Value::Text(text) if text.is_empty() => {}
            _ => return Err("it has no keys: it must be YAML with lines such as `port: 53100`".to_owned()),
        }
        all.extend(own);
    }
    Ok(all)
}

/// Adds a node's values to `into`, each under its path below `key`.
fn flatten(key: &str, node: Node, into: &mut BTreeMap<String, String>) -> Result<(), String> {
    let key = path("key", key).map_err(|refusal| refusal.message)?;
    let mut below = |name: String, node| flatten(&format!("{key}/{name}"), node, into);
    let value = match node.value {
        Value::Text(text) => text,
        Value::Map(map) => return map.into_iter().try_for_each(|(name, node)| below(name, node)),
        Value::List(items) => format!("[{}]", items.iter().map(word).collect::<Vec<_>>().join(" ")),
    };

    match into.insert(key.clone(), value) {
        Some(_) => Err(format!("{key} is there twice: case, dots and slashes make no difference in a key")),
        None => Ok(()),
    }
}

/// Writes an item of a list as a plain word, or as JSON if a word would be ambiguous.
fn word(item: &Node) -> String {
    let special = |letter: char| letter.is_whitespace() || "\"[{".contains(letter);
    match &item.value {
        Value::Text(text) if !text.is_empty() && !text.contains(special) => text.clone(),
        Value::Text(text) => json!(text).to_string(),
        Value::List(_) | Value::Map(_) => as_json(item),
    }
}

/// A number keeps its digits. One that JSON cannot write so, such as `0755`, becomes a string.
fn as_json(node: &Node) -> String {
    match &node.value {
        Value::Text(text) if node.notation == Notation::Bare => match text.as_str() {
            "" => "null".to_owned(),
            "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => text.to_lowercase(),
            _ if text.parse::<serde_json::Number>().is_ok() => text.clone(),
            _ => json!(text).to_string(),
        },
        Value::Text(text) => json!(text).to_string(),
        Value::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(as_json)).join(",")),
        Value::Map(map) => {
            let members = map.iter().map(|(key, value)| format!("{}:{}", json!(key), as_json(value)));
            format!("{{{}}}", Vec::from_iter(members).join(","))
        }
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
    fn the_json_in_a_list_keeps_the_types_of_its_values() {
        assert_eq!(
            read("a: [[&n 1.10, *n, '80', !!str 80, True, 'true', ~, '', 0755, x]]"),
            r#"/a=[[1.10,1.10,"80","80",true,"true",null,"","0755","x"]]"#
        );
    }

    #[test]
    fn tabs_and_byte_order_marks_are_read_as_yaml_says() {
        assert_eq!(
            read("\u{e4}:\tx\r\nb:\t'y:\tz'\r\nc:\t|-\r\n  d:\te\r\nf:\tg"),
            "/b=y:\tz; /c=d:\te; /f=g; /\u{e4}=x"
        );
        assert_eq!(read("a: 1\n---\n\u{feff}b: 2"), "/a=1; /b=2");
        assert_eq!(read("a: prix\u{a0}:\u{a0}1\nb: '\u{a0}'"), "/a=prix\u{a0}:\u{a0}1; /b=\u{a0}");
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
            ("a: !include b.yaml", "line 1: the tag !include"),
            ("a: !join [b, c]", "the tag !join"),
            ("a: !!binary eA==", "the tag !!binary"),
            ("a: 1\n\0\nb: 2", "line 2: it has a NUL"),
            ("a:\n\u{a0}\u{a0}b: 1", "line 2: the letter \\u{a0}"),
            ("a:\n  b:\u{a0}1", "line 2: the letter \\u{a0}"),
            ("a:\n  -\u{a0}1", "line 2: the letter \\u{a0}"),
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
