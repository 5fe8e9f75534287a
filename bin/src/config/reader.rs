//! Takes typed values out of a document. It goes on after an error, so that one look names all of them, each with its line.

use crate::config::{
    document::{Node, Value},
    keys::nearest,
    values::{milliseconds, parse_bool, parse_number, parse_period},
};
use std::{cell::RefCell, collections::BTreeMap};

/// What reading leaves behind.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) errors: Vec<(usize, String)>,
    /// By the path of each value, such as `steps[1].after`.
    pub(crate) lines: BTreeMap<String, usize>,
}

/// A value, which may be absent. One that is absent or wrong reads as its default.
pub(crate) struct Field<'a> {
    path: String,
    node: Option<&'a Node>,
    findings: &'a RefCell<Findings>,
}

/// The keys of a mapping. Those that nobody asks for are errors.
pub(crate) struct Keys<'a> {
    of: &'a Field<'a>,
    asked: RefCell<Vec<&'static str>>,
}

/// `stop-timeout`, `stopTimeout` and `STOP_TIMEOUT` are the same key.
fn is_same(one: &str, other: &str) -> bool {
    one.replace(['_', '-'], "").eq_ignore_ascii_case(&other.replace('_', ""))
}

impl<'a> Keys<'a> {
    pub(crate) fn get(&self, key: &'static str) -> Field<'a> {
        self.asked.borrow_mut().push(key);
        let mut found = self.of.map().filter(|(name, _)| is_same(name, key)).map(|(_, node)| node);
        let field = self.of.below(key, found.next());
        found.for_each(|again| self.of.below(key, Some(again)).fail("it is there twice"));
        field
    }
}

impl<'a> Field<'a> {
    pub(crate) fn new(path: String, node: Option<&'a Node>, findings: &'a RefCell<Findings>) -> Self {
        findings.borrow_mut().lines.extend(node.map(|node| (path.clone(), node.line)));
        Self { path, node, findings }
    }

    fn below(&self, key: &str, node: Option<&'a Node>) -> Self {
        Self::new(
            if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) },
            node,
            self.findings,
        )
    }

    pub(crate) fn fail(&self, why: &str) {
        let text = if self.path.is_empty() { why.to_owned() } else { format!("{}: {why}", self.path) };
        self.findings.borrow_mut().errors.push((self.node.map_or(1, |node| node.line), text));
    }

    /// `None` also for YAML's and JSON's null.
    fn value(&self) -> Option<&'a Value> {
        self.node
            .map(|node| &node.value)
            .filter(|value| !matches!(value, Value::Text(text) if text.is_empty()))
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.value(), Some(Value::List(_)))
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.value(), Some(Value::Text(_)))
    }

    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.map().any(|(name, _)| is_same(name, key))
    }

    fn map(&self) -> impl Iterator<Item = (&'a String, &'a Node)> + use<'a> {
        if let Some(Value::Map(map)) = self.value() { Some(map) } else { None }.into_iter().flatten()
    }

    fn is_map(&self) -> bool {
        let is_map = self.value().map(|value| matches!(value, Value::Map(_)));
        if is_map == Some(false) {
            self.fail("it must have keys with values");
        }
        is_map == Some(true)
    }

    /// A mapping with known keys.
    pub(crate) fn table<T>(&self, read: impl FnOnce(&Keys<'_>) -> T) -> Option<T> {
        let keys = Keys { of: self, asked: RefCell::default() };
        let read = self.is_map().then(|| read(&keys))?;
        let known = keys.asked.into_inner();
        for (name, node) in self.map().filter(|(name, _)| !known.iter().any(|key| is_same(name, key))) {
            let hint = nearest(name, known.iter().copied()).map_or_else(
                || format!("the keys here are {}", known.join(", ")),
                |key| format!("is it `{key}`?"),
            );
            self.below(name, Some(node)).fail(&format!("there is no such key; {hint}"));
        }
        Some(read)
    }

    /// A mapping with any keys.
    pub(crate) fn entries<T>(&self, read: impl Fn(&str, &Self) -> T) -> Vec<T> {
        if self.is_map() {
            self.map().map(|(name, node)| read(name, &self.below(name, Some(node)))).collect()
        } else {
            Vec::new()
        }
    }

    /// One value counts as a list of it.
    pub(crate) fn list<T>(&self, read: impl Fn(&Self) -> T) -> Vec<T> {
        let items = match self.value() {
            Some(Value::List(items)) => items.iter().collect(),
            other => Vec::from_iter(other.and(self.node)),
        };
        items
            .into_iter()
            .enumerate()
            .map(|(at, node)| read(&Self::new(format!("{}[{at}]", self.path), Some(node), self.findings)))
            .collect()
    }

    pub(crate) fn parsed<T: Default>(&self, parse: impl FnOnce(&str) -> Result<T, String>) -> T {
        let parsed = match self.value() {
            None => Ok(T::default()),
            Some(Value::Text(text)) => parse(text),
            Some(_) => Err("it must be one value, and neither a list nor keys".to_owned()),
        };
        parsed.inspect_err(|why| self.fail(why)).unwrap_or_default()
    }

    pub(crate) fn text(&self) -> String {
        self.parsed(|text| Ok(text.to_owned()))
    }

    pub(crate) fn flag(&self) -> bool {
        self.parsed(parse_bool)
    }

    /// From 1 on: to the cluster, 0 would mean the default.
    pub(crate) fn count(&self, most: u32) -> u32 {
        self.parsed(|text| parse_number(text, 1, most.into())) as u32
    }

    pub(crate) fn signed(&self) -> i32 {
        self.parsed(|text| text.trim().parse().map_err(|_| format!("`{text}` is no whole number")))
    }

    pub(crate) fn milliseconds(&self) -> u64 {
        milliseconds(self.parsed(parse_period))
    }
}
