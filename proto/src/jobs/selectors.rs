//! Selectors of labels: how they are written, and how a list of them is divided between a specification and its tail.
//!
//! `quorate.v1` cannot say that a label is absent. So such a selector is in the tail, at its place in the list, and an empty selector
//! there keeps the place of each one that the specification has.

use super::compat::ANY_VALUE;
use crate::{
    v1,
    v2::{Comparison, Selector},
};
use core::fmt;

impl From<v1::Selector> for Selector {
    fn from(v1::Selector { label, comparison, values }: v1::Selector) -> Self {
        if comparison == v1::Comparison::Matches as i32 && values == [ANY_VALUE] {
            return Self { label, comparison: Comparison::Exists.into(), values: Vec::new() };
        }
        Self { label, comparison, values }
    }
}

impl Selector {
    /// The selector with just these fields. Unlike `from`, it keeps a pattern that matches every value.
    #[must_use]
    pub fn verbatim(v1::Selector { label, comparison, values }: v1::Selector) -> Self {
        Self { label, comparison, values }
    }

    /// The whole list, from the selectors of a specification and those of its tail.
    #[must_use]
    pub fn joined(released: Vec<Self>, tail: &[Self]) -> Vec<Self> {
        let mut released = released.into_iter();
        let mut all = Vec::new();

        for selector in tail {
            if selector.comparison() == Comparison::Unspecified {
                all.extend(released.next());
            } else {
                all.push(selector.clone());
            }
        }
        all.extend(released);
        all
    }

    /// The selector of `quorate.v1` that says the same, if there is one.
    #[must_use]
    pub fn to_released(&self) -> Option<v1::Selector> {
        let Self { label, comparison, values } = self.clone();

        match self.comparison() {
            Comparison::Absent => None,
            Comparison::Exists => Some(v1::Selector {
                label,
                comparison: v1::Comparison::Matches.into(),
                values: vec![ANY_VALUE.to_owned()],
            }),
            Comparison::Unspecified | Comparison::In | Comparison::NotIn | Comparison::Matches => {
                Some(v1::Selector { label, comparison, values })
            }
        }
    }
}

/// Refuses values that would be lost.
pub(super) fn check(field: &str, selectors: &[Selector]) -> Result<(), String> {
    for (at, selector) in selectors.iter().enumerate() {
        let takes_no_values = matches!(selector.comparison(), Comparison::Exists | Comparison::Absent);
        if takes_no_values && !selector.values.is_empty() {
            return Err(format!("{field}[{at}] has values: it asks only whether the label exists"));
        }
    }
    Ok(())
}

/// The selectors for the specification, and those for its tail.
pub(super) fn split(selectors: Vec<Selector>) -> (Vec<v1::Selector>, Vec<Selector>) {
    let mut released = Vec::new();
    let mut tail = Vec::new();

    for (at, selector) in selectors.into_iter().enumerate() {
        match selector.to_released() {
            Some(same) => released.push(same),
            None => {
                tail.resize(at, Selector::default());
                tail.push(selector);
            }
        }
    }
    (released, tail)
}

/// Writes the selector as a job's file has it.
impl fmt::Display for Selector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = &self.label;
        let values = self.values.join(", ");

        match (self.comparison(), self.values.len()) {
            (Comparison::Exists, _) => write!(formatter, "{label}"),
            (Comparison::Absent, _) => write!(formatter, "!{label}"),
            (Comparison::Matches, _) => write!(formatter, "{label} matches {values}"),
            (Comparison::NotIn, 1) => write!(formatter, "{label} != {values}"),
            (Comparison::NotIn, _) => write!(formatter, "{label} not in ({values})"),
            (Comparison::In | Comparison::Unspecified, 1) => write!(formatter, "{label} = {values}"),
            (Comparison::In | Comparison::Unspecified, _) => write!(formatter, "{label} in ({values})"),
        }
    }
}

/// Writes the selector as a job's file has it.
impl fmt::Display for v1::Selector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A number that this package does not know must not be read as a comparison of the other.
        let known = Self { comparison: self.comparison().into(), ..self.clone() };
        Selector::verbatim(known).fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_list_is_joined_as_it_was_split() {
        let kinds = [Comparison::In, Comparison::Exists, Comparison::Absent];

        for pattern in 0..kinds.len().pow(4) {
            let list = Vec::from_iter((0..4).map(|at| {
                let comparison = kinds[pattern / kinds.len().pow(at) % kinds.len()];
                let values = Vec::from_iter((comparison == Comparison::In).then(|| "x".to_owned()));
                Selector { label: format!("l{at}"), comparison: comparison.into(), values }
            }));

            let (released, tail) = split(list.clone());
            assert_eq!(tail.is_empty(), list.iter().all(|it| it.comparison() != Comparison::Absent));
            assert_eq!(Selector::joined(released.into_iter().map(Into::into).collect(), &tail), list);
        }
    }
}
