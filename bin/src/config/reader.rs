//! Takes typed values out of a document. Reading goes on after an error, so that one pass reports all errors with their lines.

use crate::config::{
    document::{Node, Value},
    keys::nearest,
    values::{milliseconds, parse_bool, parse_number, parse_period},
};
use std::{cell::RefCell, collections::BTreeMap};

/// The errors and the line numbers that reading collects.
#[derive(Default)]
pub(crate) struct Findings {
    /// Each error's line and message.
    pub(crate) errors: Vec<(usize, String)>,
    /// The line of each value, by a path such as `steps[1].after`.
    pub(crate) lines: BTreeMap<String, usize>,
    /// The paths of values that are taken, but have no effect.
    pub(crate) without_effect: Vec<String>,
}

/// A key of another program's files: the table that it is written in, its names separated by `|`, and advice for its user.
pub(crate) type ForeignKey = (&'static str, &'static str, &'static str);

/// A value of the document. A value that is absent or wrong reads as the default of its type.
pub(crate) struct Field<'a> {
    path: String,
    node: Option<&'a Node>,
    findings: &'a RefCell<Findings>,
    foreign_keys: &'static [ForeignKey],
}

/// The keys of a mapping. A key that nobody asks for is an error.
pub(crate) struct Keys<'a> {
    of: &'a Field<'a>,
    asked: RefCell<Vec<&'static str>>,
}

/// `stop-timeout`, `stopTimeout` and `STOP_TIMEOUT` are the same key.
fn is_same(one: &str, other: &str) -> bool {
    one.replace(['_', '-'], "").eq_ignore_ascii_case(&other.replace('_', ""))
}

impl<'a> Keys<'a> {
    /// Returns the field under `key`, and marks the key as known. A second spelling of the key is an error.
    pub(crate) fn get(&self, key: &'static str) -> Field<'a> {
        if !self.asked.borrow().contains(&key) {
            self.asked.borrow_mut().push(key);
        }

        let mut found = self.of.map().filter(|(name, _)| is_same(name, key)).map(|(_, node)| node);
        let field = self.of.below(key, found.next());
        found.for_each(|again| self.of.below(key, Some(again)).fail("it is there twice"));
        field
    }

    /// Takes keys of another program's files that mean nothing here, and records those that are set.
    pub(crate) fn without_effect(&self, keys: &[&'static str]) {
        keys.iter().for_each(|key| self.get(key).without_effect());
    }

    /// Records an error for each of these keys that is set.
    pub(crate) fn refuse(&self, keys: &[&'static str], why: &str) {
        keys.iter().map(|key| self.get(key)).filter(Field::is_set).for_each(|field| field.fail(why));
    }
}

impl<'a> Field<'a> {
    pub(crate) fn new(path: String, node: Option<&'a Node>, findings: &'a RefCell<Findings>) -> Self {
        findings.borrow_mut().lines.extend(node.map(|node| (path.clone(), node.line)));
        Self { path, node, findings, foreign_keys: &[] }
    }

    /// Gives advice for these unknown keys, here and in all nested values.
    pub(crate) fn with_foreign_keys(self, foreign_keys: &'static [ForeignKey]) -> Self {
        Self { foreign_keys, ..self }
    }

    fn nested(&self, path: String, node: Option<&'a Node>) -> Self {
        Self::new(path, node, self.findings).with_foreign_keys(self.foreign_keys)
    }

    fn below(&self, key: &str, node: Option<&'a Node>) -> Self {
        self.nested(if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }, node)
    }

    /// Advice for an unknown key of this mapping, whose valid keys are `known`.
    fn advice(&self, name: &str, known: &[&str]) -> String {
        let table = self.path.split('[').next().unwrap_or_default();
        let is_it =
            |(own, names, _): &&ForeignKey| *own == table && names.split('|').any(|it| is_same(name, it));

        match (self.foreign_keys.iter().find(is_it), nearest(name, known.iter().copied())) {
            (Some((.., advice)), _) => (*advice).to_owned(),
            (None, Some(key)) => format!("is it `{key}`?"),
            (None, None) => format!("the keys here are {}", known.join(", ")),
        }
    }

    /// The line of the value; the first one if it is absent.
    pub(crate) fn line(&self) -> usize {
        self.node.map_or(1, |node| node.line)
    }

    /// Records an error at this field's line.
    pub(crate) fn fail(&self, why: &str) {
        let text = if self.path.is_empty() { why.to_owned() } else { format!("{}: {why}", self.path) };
        self.findings.borrow_mut().errors.push((self.line(), text));
    }

    /// The value. `None` if it is absent or empty, which includes YAML's and JSON's null.
    fn value(&self) -> Option<&'a Value> {
        self.node
            .map(|node| &node.value)
            .filter(|value| !matches!(value, Value::Text(text) if text.is_empty()))
    }

    /// Records that the value has no effect, if it is set.
    pub(crate) fn without_effect(&self) {
        self.findings.borrow_mut().without_effect.extend(self.is_set().then(|| self.path.clone()));
    }

    /// Whether the value is there, and is none of those that programs write for a key that is not set.
    pub(crate) fn is_set(&self) -> bool {
        match self.value() {
            None => false,
            Some(Value::Text(text)) => text != "0" && parse_bool(text) != Ok(false),
            Some(Value::List(items)) => !items.is_empty(),
            Some(Value::Map(map)) => !map.is_empty(),
        }
    }

    /// Whether the key is there without a value.
    pub(crate) fn is_blank(&self) -> bool {
        self.node.is_some() && self.value().is_none()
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

    /// Whether the value is a mapping. Records an error if it is anything else but absent.
    fn is_map(&self) -> bool {
        let is_map = self.value().map(|value| matches!(value, Value::Map(_)));
        if is_map == Some(false) {
            self.fail("it must be a table of keys and values");
        }
        is_map == Some(true)
    }

    /// Reads a mapping with fixed keys, and records an error for each key that `read` did not ask for.
    pub(crate) fn table<T>(&self, read: impl FnOnce(&Keys<'_>) -> T) -> Option<T> {
        let keys = Keys { of: self, asked: RefCell::default() };
        let read = self.is_map().then(|| read(&keys))?;

        let known = keys.asked.into_inner();
        for (name, node) in self.map().filter(|(name, _)| !known.iter().any(|key| is_same(name, key))) {
            let hint = self.advice(name, &known);
            self.below(name, Some(node)).fail(&format!("there is no such key; {hint}"));
        }
        Some(read)
    }

    /// Reads each entry of a mapping with arbitrary keys.
    pub(crate) fn entries<T>(&self, read: impl Fn(&str, &Self) -> T) -> Vec<T> {
        if self.is_map() {
            self.map().map(|(name, node)| read(name, &self.below(name, Some(node)))).collect()
        } else {
            Vec::new()
        }
    }

    /// Reads each item of a list. A single value counts as a list of one item.
    pub(crate) fn list<T>(&self, read: impl Fn(&Self) -> T) -> Vec<T> {
        let items = match self.value() {
            Some(Value::List(items)) => items.iter().collect(),
            other => Vec::from_iter(other.and(self.node)),
        };

        items
            .into_iter()
            .enumerate()
            .map(|(at, node)| read(&self.nested(format!("{}[{at}]", self.path), Some(node))))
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

    /// Reads a number from 1 to `limit`. 0 is refused, because the cluster would take it for the default.
    pub(crate) fn count(&self, limit: u32) -> u32 {
        self.parsed(|text| parse_number(text, 1, limit.into())) as u32
    }

    pub(crate) fn signed(&self) -> i32 {
        self.parsed(|text| text.trim().parse().map_err(|_| format!("`{text}` is no whole number")))
    }

    pub(crate) fn milliseconds(&self) -> u64 {
        milliseconds(self.parsed(parse_period))
    }
}
