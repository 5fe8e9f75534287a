//! The marks that seeds have reached, those of the core (`quorate_core::mark`) and of the simulator. A mark is identified by its text.

use crate::metrics::{marks::SimMark, seed_set::Seeds};
use quorate_core::{
    mark::{self, CodePath},
    point::FaultPoint,
};
use std::collections::BTreeMap;

/// How often one run reached each mark.
pub type Hits = BTreeMap<&'static str, u64>;

/// Every mark there is.
pub fn all() -> impl Iterator<Item = &'static str> {
    of_core().chain(of_simulator())
}

fn of_core() -> impl Iterator<Item = &'static str> {
    let paths = CodePath::ALL.iter().map(|path| path.text());
    // The marks of the released fault points are among the code paths.
    let points = FaultPoint::ALL.iter().map(|point| point.mark_text());
    paths.chain(points.filter(|text| CodePath::ALL.iter().all(|path| path.text() != *text)))
}

fn of_simulator() -> impl Iterator<Item = &'static str> {
    SimMark::ALL.iter().map(|mark| mark.text())
}

/// Resets the core's counters of this thread, before a run.
pub fn clear() {
    let _ = mark::take_reached();
}

/// The marks of the core that this thread has reached since [`clear`].
#[must_use]
pub fn take() -> Hits {
    mark::take_reached()
}

/// One mark over many seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reached {
    /// How often it was reached in total.
    pub hits: u64,
    /// The seeds that reached it.
    pub seeds: Seeds,
}

/// All marks over many seeds. The marks of the simulator exist only on the core level, so they are included only after a
/// run that reached some of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The seeds that were run.
    pub ran: Seeds,
    marks: BTreeMap<&'static str, Reached>,
}

impl Default for Marks {
    fn default() -> Self {
        Self { ran: Seeds::default(), marks: of_core().map(|text| (text, Reached::default())).collect() }
    }
}

impl Marks {
    /// Adds a run.
    pub fn add(&mut self, seed: u64, hits: &Hits) {
        self.ran.insert(seed);
        for (text, count) in hits {
            if !self.marks.contains_key(text) {
                self.marks.extend(of_simulator().map(|text| (text, Reached::default())));
            }
            let reached = self.marks.entry(text).or_default();
            reached.hits += count;
            reached.seeds.insert(seed);
        }
    }

    /// How many marks were reached, and how many there are.
    #[must_use]
    pub fn reached(&self) -> (usize, usize) {
        let reached = self.marks.values().filter(|reached| reached.hits > 0).count();
        (reached, self.marks.len())
    }

    /// All marks, the rarest first.
    #[must_use]
    pub fn rarest(&self) -> Vec<(&'static str, &Reached)> {
        let mut marks: Vec<_> = self.marks.iter().map(|(text, reached)| (*text, reached)).collect();
        marks.sort_by_key(|(text, reached)| (reached.seeds.len(), reached.hits, *text));
        marks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_mark_has_a_text_of_its_own_that_begins_with_its_area() {
        let areas = [
            "agent",
            "command",
            "fleet",
            "identity",
            "job",
            "key",
            "lead",
            "lease",
            "level",
            "node",
            "query",
            "raft",
            "session",
            "state",
            "task",
            "volume",
            "network",
            "process",
            "programs",
            "disk",
            "clock",
            "executor",
            "client",
            "operation",
            "operator",
            "members",
            "states",
            "refused",
            "knob",
            "settle",
            "recovery",
            "point",
            "channel",
            "replica",
            "application",
            "enrollment",
        ];
        let mut texts = BTreeSet::new();
        for text in all() {
            assert!(texts.insert(text), "{text:?} is there twice");
            let (area, reached) = text.split_once(": ").unwrap_or_default();
            assert!(areas.contains(&area), "{text:?} begins with none of {areas:?}");
            assert!(!reached.is_empty() && !reached.ends_with('.'), "{text:?}");
        }
        assert!(texts.len() >= 150, "{}", texts.len());
    }

    #[test]
    fn hits_are_taken_once_and_counted_by_seed() {
        clear();
        mark::reach(CodePath::ElectionWon);
        mark::reach(CodePath::ElectionWon);
        mark::reach_if(false, CodePath::ElectionLost);
        let hits = take();
        assert_eq!(hits, Hits::from([(CodePath::ElectionWon.text(), 2)]));
        assert_eq!(take(), Hits::new());
        let mut marks = Marks::default();
        marks.add(7, &hits);
        marks.add(9, &hits);
        marks.add(10, &Hits::new());
        assert_eq!((marks.reached().0, marks.ran.len()), (1, 3));
        let (text, reached) = marks.rarest().pop().unwrap();
        assert_eq!((text, reached.hits, reached.seeds.len()), (CodePath::ElectionWon.text(), 4, 2));
        assert_eq!(marks.rarest()[0].1.hits, 0);
    }

    #[test]
    fn marks_of_the_simulator_are_asked_for_only_where_runs_reach_them() {
        let mut marks = Marks::default();
        marks.add(1, &Hits::from([(CodePath::ElectionWon.text(), 2)]));
        assert_eq!(marks.reached(), (1, of_core().count()));
        marks.add(2, &Hits::from([(SimMark::ThreeMasters.text(), 1)]));
        assert_eq!(marks.reached(), (2, of_core().count() + SimMark::ALL.len()));
        marks.add(3, &Hits::from([(SimMark::ThreeMasters.text(), 1), (SimMark::CutLost.text(), 1)]));
        assert_eq!(marks.reached(), (3, all().count()));
        assert_eq!(
            marks.rarest().pop().map(|(text, reached)| (text, reached.hits)),
            Some((SimMark::ThreeMasters.text(), 2))
        );
    }
}
