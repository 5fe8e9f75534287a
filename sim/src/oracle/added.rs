//! The rules that the released [`Rule`] has no variant for.
//!
//! A [`Violation`] is released too, so it names the nearest released rule, which decides the exit code, and its message begins
//! with the name of the added rule. Only this file knows that: everything else asks for [`Violation::name`].

use super::{Ledger, Rule, Violation, signature};

macro_rules! added_rules {
    ($($(#[$attribute:meta])* $name:ident($nearest:ident) = $text:literal,)*) => {
        /// A rule that was added after [`Rule`] was released.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum AddedRule { $($(#[$attribute])* $name,)* }

        impl AddedRule {
            pub(super) const ALL: &'static [Self] = &[$($(#[$attribute])* Self::$name,)*];

            pub(super) fn name(self) -> &'static str {
                match self { $($(#[$attribute])* Self::$name => $text,)* }
            }

            fn nearest(self) -> Rule {
                match self { $($(#[$attribute])* Self::$name => Rule::$nearest,)* }
            }
        }
    };
}

added_rules! {
    #[cfg(test)]
    Tried(Contract) = "X1 only tests check this",
}

/// What stands between the name of an added rule and the rest of a message.
const SEPARATOR: &str = ": ";

/// The names of all rules.
pub fn rule_names() -> impl Iterator<Item = &'static str> {
    let released = Rule::ALL.iter().map(|rule| rule.name());
    released.chain(AddedRule::ALL.iter().map(|rule| rule.name()))
}

impl Ledger {
    /// Like [`hold`](Self::hold), for an added rule.
    #[cfg_attr(not(test), allow(dead_code, reason = "no rule was added yet"))]
    pub(crate) fn hold_added(
        &mut self,
        rule: AddedRule,
        holds: bool,
        message: impl FnOnce() -> String,
    ) -> bool {
        *self.added_counts.entry(rule.name()).or_default() += 1;
        if !holds {
            self.violated(rule.nearest(), || format!("{}{SEPARATOR}{}", rule.name(), message()));
        }
        holds
    }
}

impl Violation {
    /// The name of the violated rule. Unlike the field `rule`, it also tells the rules apart that [`Rule`] has no variant for.
    #[must_use]
    pub fn name(&self) -> &'static str {
        for added in AddedRule::ALL {
            let rest = self.message.strip_prefix(added.name());
            if added.nearest() == self.rule && rest.is_some_and(|rest| rest.starts_with(SEPARATOR)) {
                return added.name();
            }
        }
        self.rule.name()
    }

    /// The name for files and groups.
    pub(crate) fn signature(&self) -> String {
        signature(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{run::Outcome, summary::Summary};

    #[test]
    fn an_added_rule_is_counted_named_and_grouped_apart_from_its_nearest() {
        let name = AddedRule::Tried.name();
        let mut added = Ledger::default();
        assert_eq!(added.looked()[name], 0);

        assert!(added.hold_added(AddedRule::Tried, true, String::new));
        assert!(!added.hold_added(AddedRule::Tried, false, || "why".to_owned()));
        assert_eq!((added.looked()[name], added.looked()[Rule::Contract.name()]), (2, 0));

        let mut released = Ledger::default();
        released.fail(Rule::Contract, "why".to_owned());

        let mut summary = Summary::default();
        summary.add(1, Outcome { violation: added.violation, ..Outcome::default() }, None);
        summary.add(2, Outcome { violation: released.violation, ..Outcome::default() }, None);

        let names = Vec::from_iter(summary.groups().iter().map(|group| group.failure.violation.name()));
        assert_eq!(names, [name, Rule::Contract.name()]);
    }
}
