//! Records how often each invariant was checked, and the first violation.

use super::{
    released::Violation,
    table::{Invariant, InvariantViolation},
};
use crate::metrics::situation::Situation;
use std::collections::BTreeMap;

/// The results of the oracles, and how often each was checked.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The first violation, under the closest released rule. See [`first_violation`](Self::first_violation).
    pub violation: Option<Violation>,
    /// The true time, in nanoseconds.
    pub time: u64,
    /// How many steps there were.
    pub step: u64,
    counts: Checks,
    /// The invariant of the first violation.
    violated: Option<Invariant>,
    situations: BTreeMap<Situation, u64>,
}

/// How often each invariant was checked.
#[derive(Clone, Debug)]
struct Checks([u64; Invariant::ALL.len()]);

impl Default for Checks {
    fn default() -> Self {
        Self([0; Invariant::ALL.len()])
    }
}

impl Ledger {
    /// Checks an invariant, and returns `holds`. The message is created only if the invariant is violated.
    #[inline]
    pub fn check(&mut self, invariant: Invariant, holds: bool, message: impl FnOnce() -> String) -> bool {
        self.counts.0[invariant as usize] += 1;
        if !holds {
            self.keep_first(invariant, message);
        }
        holds
    }

    /// Like [`check`](Self::check), for a check that is made in every run. It counts only if the invariant
    /// has something to judge.
    #[inline]
    pub(crate) fn check_at_stake(
        &mut self,
        invariant: Invariant,
        is_at_stake: bool,
        holds: bool,
        message: impl FnOnce() -> String,
    ) {
        if is_at_stake || !holds {
            self.check(invariant, holds, message);
        }
    }

    /// Reports a violation.
    pub fn report(&mut self, invariant: Invariant, message: String) {
        self.check(invariant, false, || message);
    }

    /// This is out of line, so that the code of the messages does not lie between the checks.
    #[cold]
    #[inline(never)]
    fn keep_first(&mut self, rule: Invariant, message: impl FnOnce() -> String) {
        if self.violation.is_none() {
            let violation = InvariantViolation { rule, message: message(), time: self.time, step: self.step };
            self.violation = Some(violation.narrow());
            self.violated = Some(rule);
        }
    }

    /// The first violation.
    #[must_use]
    pub fn first_violation(&self) -> Option<InvariantViolation> {
        let violation = self.violation.as_ref()?;

        // A caller may have replaced the public field.
        let rule = self.violated.filter(|rule| rule.closest_rule() == violation.rule);
        Some(violation.widen_to(rule.unwrap_or_else(|| violation.rule.widen())))
    }

    /// Counts a rare situation.
    pub(crate) fn reach(&mut self, situation: Situation) {
        *self.situations.entry(situation).or_default() += 1;
    }

    /// How often each rare situation was reached, by name.
    pub(crate) fn situations(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.situations.iter().map(|(situation, count)| (situation.text(), *count))
    }

    /// How often each invariant was checked, by name.
    #[must_use]
    pub fn looked(&self) -> BTreeMap<&'static str, u64> {
        Invariant::ALL.iter().map(|invariant| invariant.name()).zip(self.counts.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_violation_is_kept_under_its_own_invariant_and_under_a_released_rule() {
        let mut ledger = Ledger::default();
        ledger.check(Invariant::TailExact, true, String::new);
        assert_eq!(ledger.first_violation(), None);

        ledger.check(Invariant::TailExact, false, || "no tail".to_owned());
        ledger.check(Invariant::ZeroRests, false, String::new);
        let violation = ledger.first_violation().unwrap();
        assert_eq!((violation.rule, violation.message.as_str()), (Invariant::TailExact, "no tail"));
        assert_eq!(ledger.violation.as_ref().map(|it| it.rule.widen()), Some(Invariant::RunsAsSent));
        assert_eq!(ledger.looked()[Invariant::TailExact.name()], 2);
    }
}
