//! The rules that were added since [`Rule`] was closed, and [`FullRule`], which is either kind.

use super::{Rule, Violation, signature};

macro_rules! added_rules {
    ($($name:ident = $text:literal within $released:ident,)*) => {
        /// A rule that came after [`Rule`] was released.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the name that is printed says it")]
        #[non_exhaustive]
        pub enum AddedRule { $($name,)* }

        impl AddedRule {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// The name in reports: the code of the rule, and what it says.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// The closest released rule. A program that knows only [`Violation`] is told that this one is violated.
            #[must_use]
            pub fn released(self) -> Rule {
                match self { $(Self::$name => Rule::$released,)* }
            }
        }
    };
}

added_rules! {
    ReadsBack = "J1 a job is read back as it was last applied" within AnswerValue,
    NothingDropped = "J2 a request of quorate.v1 drops nothing that it cannot say" within JobKept,
    LabelAbsent = "J3 no task runs on an executor with a label that it must lack" within Fits,
    TailExact = "J4 an attempt starts with the tail of its version" within RunsAsSent,
    TailKnown = "J5 a job with a tail runs only on executors that read tails" within RightMachine,
    ZeroRests = "J6 a service without tasks runs nothing, and does not end by itself" within PausedRests,
    LevelLeft = "J7 below feature level 10 the state has nothing of that level" within LevelWritten,
    StaysUp = "J8 a service lacks no more healthy processes than its user allows" within RollsGently,
    RoomFirst = "J9 a service gets its processes back before waiting work starts" within PriorityKept,
    RunsOn = "J10 a process outlives the masters and its executor's upgrade as promised" within GuardFed,
    LossListed = "J11 a machine is listed as lost from the end of its last lease until it is back" within Drained,
    SkipOrdered = "DS14 a worker skips only what an order names, and once" within TargetWhole,
    OrderKept = "DS15 one pause takes one order, which stays and reaches its worker" within StageFollows,
    SkipAlone = "DS16 a skip changes no other subtask" within SourcesWhole,
    DatabaseFree = "DS17 a load into a database is tied to no worker" within LoadPinned,
    UnproposedTrue = "V10 a transaction that is said to be unproposed is not committed" within AppliedOnce,
    HistoryKept = "V11 a leader compacts no history that the setting keeps" within KeysCounted,
    RowStored = "S10 every acknowledged row is stored exactly once" within RowsKept,
    ReadWhole = "S11 a read sees each row once that was acknowledged before it, or waits" within TickTrue,
    FileKept = "S12 no file is called garbage while it is needed" within RowsKept,
    LoadedFirst = "S13 a segment is loaded elsewhere before it is released" within RowsKept,
    MemoryKept = "S14 segments stay within the memory of a query node, and the nodes of a tenant" within SegmentFull,
    CertificateChecked = "U5 TLS lets nobody in whose certificate is bad" within LoginTrue,
    CertificateTaken = "U6 a good certificate is taken, also while the files change" within LoginTrue,
    NothingLost = "L9 no task, lock or reign is lost while the masters and their etcd have majorities" within LockedWork,
    HangPassed = "L10 a hung member of an etcd costs less than a second" within LockPasses,
    ReadHangPassed = "L11 a leader whose read hangs is replaced within two election timeouts" within Liveness,
    DirectoryHealed = "L12 a damaged directory heals at its start while the other masters are well" within DamageFound,
    PromisesRebuilt = "G6 a rebuilt log keeps the votes and acknowledgements of the damaged one" within DamageFound,
    ValuesPurged = "G6 no value file keeps a compacted value after a defragmentation" within DamageFound,
    ReuseRefused = "G5 a different change with a used request id is refused" within AppliedOnce,
    SlowButSteady = "L13 slow disks and links cost no leader and no lease" within Liveness,
    OldFenced = "G1 old masters are fenced after a recovery, and the new cluster is not" within NoVoteWiped,
}

/// Any rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum FullRule {
    /// One of version 0.3.0.
    Released(Rule),
    /// A newer one.
    Added(AddedRule),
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
    /// All rules, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        let released = Rule::ALL.iter().copied().map(Self::Released);
        released.chain(AddedRule::ALL.iter().copied().map(Self::Added))
    }

    /// See [`Rule::name`].
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Released(rule) => rule.name(),
            Self::Added(rule) => rule.name(),
        }
    }

    /// See [`Rule::signature`].
    #[must_use]
    pub fn signature(self) -> String {
        signature(self.name())
    }

    /// Whether it is about code that only the stack level runs.
    pub(crate) fn is_of_the_stack(self) -> bool {
        let rule = self.released();
        rule == Rule::DamageFound || Rule::OF_THE_STACK.contains(&rule)
    }

    /// Whether the ledger hears of it also when it holds.
    pub(crate) fn counts_its_checks(self) -> bool {
        !matches!(self, Self::Released(Rule::Panic | Rule::Storm))
    }

    /// The rule itself, or the closest released one.
    #[must_use]
    pub fn released(self) -> Rule {
        match self {
            Self::Released(rule) => rule,
            Self::Added(rule) => rule.released(),
        }
    }
}

/// A [`Violation`] of any rule.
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
    /// The violation of `rule`, for which this released one stands.
    pub(crate) fn of(rule: FullRule, released: &Violation) -> Self {
        debug_assert_eq!(rule.released(), released.rule);
        Self { rule, ..released.clone().into() }
    }

    /// What a program that knows only [`Violation`] gets of this.
    #[must_use]
    pub fn released(&self) -> Violation {
        Violation {
            rule: self.rule.released(),
            message: self.message.clone(),
            time: self.time,
            step: self.step,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::Ledger;
    use std::collections::BTreeSet;

    #[test]
    fn no_two_rules_have_one_signature() {
        assert_eq!(
            BTreeSet::from_iter(FullRule::all().map(FullRule::signature)).len(),
            FullRule::all().count()
        );
    }

    #[test]
    fn the_first_violation_is_kept_under_its_own_rule_and_under_a_released_one() {
        let mut ledger = Ledger::default();
        ledger.hold_added(AddedRule::TailExact, true, String::new);
        assert_eq!(ledger.full_violation(), None);

        ledger.hold_added(AddedRule::TailExact, false, || "no tail".to_owned());
        ledger.hold_added(AddedRule::ZeroRests, false, String::new);
        let violation = ledger.full_violation().unwrap();
        assert_eq!((violation.rule, violation.message.as_str()), (AddedRule::TailExact.into(), "no tail"));
        assert_eq!(ledger.violation, Some(violation.released()));
        assert_eq!(ledger.looked()[AddedRule::TailExact.name()], 2);
    }
}
