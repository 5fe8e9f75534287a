//! The types and methods with which release 0.4.0 named invariants. New code uses [`Invariant`].

use crate::oracle::{Invariant, InvariantViolation, Ledger, Rule, Violation};

macro_rules! added_rules {
    ($($name:ident,)*) => {
        /// An invariant that is no [`Rule`]. New code uses [`Invariant`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the name that is printed says it")]
        #[non_exhaustive]
        pub enum AddedRule { $($name,)* }

        impl AddedRule {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            const fn widen(self) -> Invariant {
                match self { $(Self::$name => Invariant::$name,)* }
            }
        }
    };
}

added_rules! {
    ReadsBack, NothingDropped, LabelAbsent, TailExact, TailKnown, ZeroRests, LevelLeft, StaysUp, RoomFirst,
    RunsOn, LossListed, SkipOrdered, OrderKept, SkipAlone, DatabaseFree, UnproposedTrue, HistoryKept,
    RowStored, ReadWhole, FileKept, LoadedFirst, MemoryKept, CertificateChecked, CertificateTaken,
    NothingLost, HangPassed, ReadHangPassed, DirectoryHealed, PromisesRebuilt, ValuesPurged, ReuseRefused,
    SlowButSteady, OldFenced,
}

impl AddedRule {
    /// See [`Invariant::name`].
    #[must_use]
    pub fn name(self) -> &'static str {
        self.widen().name()
    }

    /// The closest [`Rule`]. A program that knows only [`Violation`] is told that this one is violated.
    #[must_use]
    pub fn released(self) -> Rule {
        self.widen().closest_rule()
    }
}

/// Any invariant. New code uses [`Invariant`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum FullRule {
    /// An invariant of release 0.3.0.
    Released(Rule),
    /// An invariant that [`AddedRule`] lists.
    Added(AddedRule),
    /// Any other invariant.
    Other(Invariant),
}

impl From<Rule> for FullRule {
    fn from(rule: Rule) -> Self {
        Self::Released(rule)
    }
}

impl From<AddedRule> for FullRule {
    fn from(rule: AddedRule) -> Self {
        Self::Added(rule)
    }
}

impl FullRule {
    /// All invariants, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        let mut all = Vec::from_iter(Invariant::ALL.iter().copied().map(Self::narrow));
        all.sort_unstable();
        all.into_iter()
    }

    /// See [`Invariant::name`].
    #[must_use]
    pub fn name(self) -> &'static str {
        self.widen().name()
    }

    /// See [`Invariant::signature`].
    #[must_use]
    pub fn signature(self) -> String {
        self.widen().signature()
    }

    /// The rule itself, or the closest [`Rule`].
    #[must_use]
    pub fn released(self) -> Rule {
        self.widen().closest_rule()
    }

    const fn widen(self) -> Invariant {
        match self {
            Self::Released(rule) => rule.widen(),
            Self::Added(rule) => rule.widen(),
            Self::Other(invariant) => invariant,
        }
    }

    fn narrow(invariant: Invariant) -> Self {
        if let Some(rule) = Rule::narrow(invariant) {
            return Self::Released(rule);
        }

        let added = AddedRule::ALL.iter().find(|rule| rule.widen() == invariant);
        added.map_or(Self::Other(invariant), |rule| Self::Added(*rule))
    }
}

/// A [`Violation`] of any invariant. New code uses [`InvariantViolation`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of `Violation`")]
#[non_exhaustive]
pub struct FullViolation {
    pub rule: FullRule,
    pub message: String,
    pub time: u64,
    pub step: u64,
}

impl From<Violation> for FullViolation {
    fn from(Violation { rule, message, time, step }: Violation) -> Self {
        Self { rule: rule.into(), message, time, step }
    }
}

impl FullViolation {
    pub(super) fn narrow(InvariantViolation { rule, message, time, step }: InvariantViolation) -> Self {
        Self { rule: FullRule::narrow(rule), message, time, step }
    }

    /// This violation under the closest [`Rule`].
    #[must_use]
    pub fn released(&self) -> Violation {
        let Self { rule, message, time, step } = self.clone();
        Violation { rule: rule.released(), message, time, step }
    }
}

impl Ledger {
    /// Like [`check`](Self::check), for a [`Rule`].
    #[inline]
    pub fn hold(&mut self, rule: Rule, holds: bool, message: impl FnOnce() -> String) -> bool {
        self.check(rule.widen(), holds, message)
    }

    /// Like [`check`](Self::check), for an [`AddedRule`].
    pub fn hold_added(&mut self, rule: AddedRule, holds: bool, message: impl FnOnce() -> String) -> bool {
        self.check(rule.widen(), holds, message)
    }

    /// Like [`report`](Self::report), for a [`Rule`].
    pub fn fail(&mut self, rule: Rule, message: String) {
        self.report(rule.widen(), message);
    }

    /// Like [`first_violation`](Self::first_violation), as a [`FullViolation`].
    #[must_use]
    pub fn full_violation(&self) -> Option<FullViolation> {
        self.first_violation().map(FullViolation::narrow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_invariant_keeps_its_name_in_the_released_types() {
        assert_eq!(FullRule::all().count(), Invariant::ALL.len());
        assert!(FullRule::all().take(Rule::ALL.len()).eq(Rule::ALL.iter().copied().map(FullRule::from)));

        for &invariant in Invariant::ALL {
            let mut ledger = Ledger::default();
            ledger.report(invariant, String::new());

            let violation = ledger.full_violation().unwrap();
            assert_eq!(violation.rule.name(), invariant.name());
            assert_eq!(ledger.violation, Some(violation.released()));
        }
    }

    #[test]
    fn the_rules_of_the_stack_are_those_of_their_invariants() {
        assert!(Rule::OF_THE_STACK.iter().all(|rule| rule.widen().is_of_the_stack()));
    }
}
