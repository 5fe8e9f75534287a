//! Matches selectors against the labels of executors and query nodes.

use crate::command::pattern;
use quorate_proto::{
    v1 as pb,
    v2::{self, Comparison},
};
use regex_lite::Regex;

/// A selector with its regular expression compiled.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    pub(crate) selector: v2::Selector,
    pattern: Option<Regex>,
}

impl Condition {
    pub(crate) fn new(selector: v2::Selector) -> Self {
        let text = selector.values.first().filter(|_| selector.comparison() == Comparison::Matches);
        Self { pattern: text.and_then(|text| pattern(text).ok()), selector }
    }

    /// Whether the condition accepts this value of its label. `None`: the label is absent.
    pub(crate) fn takes(&self, value: Option<&str>) -> bool {
        let is_listed = || self.selector.values.iter().any(|listed| Some(listed.as_str()) == value);
        match self.selector.comparison() {
            Comparison::In | Comparison::Unspecified => is_listed(),
            Comparison::Exists => value.is_some(),
            Comparison::Absent => value.is_none(),
            Comparison::NotIn => !is_listed(),
            Comparison::Matches => {
                self.pattern.as_ref().zip(value).is_some_and(|(pattern, value)| pattern.is_match(value))
            }
            other => unreachable!("no rule says what {other:?} holds for"),
        }
    }

    pub(crate) fn holds(&self, executor: &pb::Executor) -> bool {
        self.matches(&executor.labels)
    }

    pub(crate) fn matches(&self, labels: &[pb::Pair]) -> bool {
        self.takes(label(labels, &self.selector.label))
    }
}

/// Returns a test of labels, which passes as the `required` conditions of a job do.
///
/// # Errors
/// A regular expression is wrong.
pub fn label_filter(selectors: &[v2::Selector]) -> Result<impl Fn(&[pb::Pair]) -> bool + use<>, String> {
    for text in selectors.iter().filter(|it| it.comparison() == Comparison::Matches).flat_map(|it| &it.values)
    {
        pattern(text).map_err(|error| format!("`{text}` is no regular expression: {error}"))?;
    }

    let conditions = Vec::from_iter(selectors.iter().cloned().map(Condition::new));
    Ok(move |labels: &[pb::Pair]| conditions.iter().all(|condition| condition.matches(labels)))
}

/// The value of a label.
pub(crate) fn label<'a>(labels: &'a [pb::Pair], name: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.name == name).map(|label| label.value.as_str())
}
