//! Keeps the smallest failing plan, and searches candidates for a smaller one.

use super::{Options, Progress, operations};
use crate::bugs::planted::{current, plant};
use crate::{
    oracle::{Invariant, InvariantViolation, stall},
    plan::RunPlan,
};
use core::hash::Hasher;
use quorate_core::random::mix;
use siphasher::sip::SipHasher13;
use std::{
    collections::BTreeSet,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

/// A candidate may have this many times the events of the best plan ...
const EVENTS_TIMES: u64 = 2;
/// ... plus this number.
const EVENTS_MORE: u64 = 10_000;

/// The most events of a plan that is to replace one that fails after this many.
pub(crate) const fn events_bound(events: u64) -> u64 {
    events.saturating_mul(EVENTS_TIMES).saturating_add(EVENTS_MORE)
}

/// The least time between two calls of `progress`.
const TELL: Duration = Duration::from_millis(100);

/// The search.
pub(super) struct Search<'a> {
    /// The smallest failing plan so far.
    pub(super) best: RunPlan,
    /// The violation in its run.
    pub(super) violation: InvariantViolation,
    /// How many plans were run.
    pub(super) runs: u64,
    /// How many other seeds each candidate is tried with.
    pub(super) others: u64,
    /// The present stage.
    pub(super) stage: &'static str,
    /// Whether time ran out before everything was tried.
    pub(super) cut: bool,
    events: u64,
    options: Options<'a>,
    start: Instant,
    told: Instant,
    /// Fingerprints of plans that did not fail.
    failed: BTreeSet<u64>,
}

struct Found {
    place: usize,
    plan: RunPlan,
    violation: InvariantViolation,
    events: u64,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        best: RunPlan,
        violation: InvariantViolation,
        events: u64,
        options: Options<'a>,
        start: Instant,
    ) -> Self {
        Self {
            best,
            violation,
            runs: 0,
            others: 0,
            stage: "",
            cut: false,
            events,
            options,
            start,
            told: start,
            failed: BTreeSet::new(),
        }
    }

    /// Whether time has run out.
    pub(super) fn over(&mut self) -> bool {
        let over = self.start.elapsed() >= self.options.budget;
        self.cut |= over;
        over
    }

    /// Takes the first of `count` candidates that violates the same rule as the best plan. Returns its number.
    pub(super) fn first(
        &mut self,
        count: usize,
        candidate: impl Fn(&RunPlan, usize) -> Option<RunPlan> + Sync,
    ) -> Option<usize> {
        if count == 0 || self.over() {
            return None;
        }
        // The plan's own seed comes first.
        let seeds = 1 + self.others as usize;
        let next = AtomicUsize::new(0);
        let least = AtomicUsize::new(usize::MAX);
        let late = AtomicBool::new(false);
        let runs = AtomicU64::new(0);
        let found: Mutex<(Option<Found>, Vec<u64>)> = Mutex::new((None, Vec::new()));
        let bug = current();
        let bound = events_bound(self.events);
        let search = &*self;
        let work = || {
            plant(bug);
            loop {
                let place = next.fetch_add(1, Ordering::Relaxed);
                if place >= count * seeds || place > least.load(Ordering::Relaxed) {
                    return;
                }
                if search.start.elapsed() >= search.options.budget {
                    late.store(true, Ordering::Relaxed);
                    return;
                }
                let Some(plan) = candidate(&search.best, place / seeds) else { continue };
                let plan = reseed(plan, (place % seeds) as u64);
                let mark = fingerprint(&plan);
                if search.failed.contains(&mark) || plan == search.best || !valid(&plan) {
                    continue;
                }
                runs.fetch_add(1, Ordering::Relaxed);
                let outcome = search.options.level.execute_within(&plan, bound);
                let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
                match outcome {
                    Some(outcome) if search.same(outcome.violation.as_ref()) => {
                        least.fetch_min(place, Ordering::Relaxed);
                        if let Some(violation) = outcome.violation
                            && found.0.as_ref().is_none_or(|found| place < found.place)
                        {
                            found.0 = Some(Found { place, plan, violation, events: outcome.events });
                        }
                    }
                    _ => found.1.push(mark),
                }
            }
        };
        let threads = self.options.threads.clamp(1, count * seeds);
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(work);
            }
        });
        let (found, failed) = found.into_inner().unwrap_or_else(PoisonError::into_inner);
        self.runs += runs.into_inner();
        self.cut |= late.into_inner();
        self.failed.extend(failed);
        self.tell();
        let found = found?;
        (self.best, self.violation, self.events) = (found.plan, found.violation, found.events);
        Some(found.place / seeds)
    }

    /// Tries a single candidate.
    pub(super) fn one(&mut self, candidate: impl Fn(&RunPlan) -> Option<RunPlan> + Sync) -> bool {
        self.first(1, |plan, _| candidate(plan)).is_some()
    }

    /// Whether this is the same failure as that of the best plan.
    fn same(&self, violation: Option<&InvariantViolation>) -> bool {
        violation.is_some_and(|violation| is_same(violation, &self.violation))
    }

    fn tell(&mut self) {
        if self.told.elapsed() < TELL {
            return;
        }
        self.told = Instant::now();
        (self.options.progress)(&Progress {
            stage: self.stage,
            faults: self.best.spans().count(),
            operations: operations(&self.best.base),
            runs: self.runs,
            wall: self.start.elapsed(),
        });
    }

    /// Whether the violation happened in the phase with faults. The time of a panic is unknown.
    pub(super) fn before_settling(&self) -> bool {
        self.violation.rule != Invariant::Panic
            && self.violation.time < self.best.base.duration_ms * 1_000_000
    }
}

/// Whether a candidate fails like the best plan. A stall must have no cause that the best plan lacks.
pub(super) fn is_same(candidate: &InvariantViolation, best: &InvariantViolation) -> bool {
    candidate.rule == best.rule
        && (best.rule != Invariant::Liveness
            || stall::causes(&candidate.message).is_subset(&stall::causes(&best.message)))
}

fn reseed(mut plan: RunPlan, number: u64) -> RunPlan {
    if number > 0 {
        plan.base.seed = mix(plan.base.seed ^ number.wrapping_mul(0x9E37_79B9_7F4A_7C15)) >> 32;
    }
    plan
}

fn fingerprint(plan: &RunPlan) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(&serde_json::to_vec(plan).unwrap_or_default());
    hasher.finish()
}

/// Whether a plan is valid and a correct cluster recovers from it.
pub(super) fn valid(plan: &RunPlan) -> bool {
    plan.validate().is_ok() && plan.base.survivable()
}
