//! The closed enum of the simulator's marks, and the counts that take it. The simulator itself needs them only
//! for the released fields `Network::marks` and `Trouble::mark`.

pub use super::frozen::SimMark;

impl SimMark {
    /// The description.
    #[must_use]
    pub const fn text(self) -> &'static str {
        self.widen().text()
    }

    const fn widen(self) -> super::SimMark {
        // The released rows are the first in the table.
        super::SimMark::ALL[self as usize]
    }
}

/// How often each mark was reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimCounts {
    /// The counts of all marks, including those that [`SimMark`] lacks.
    pub(crate) all: super::SimCounts,
}

impl SimCounts {
    /// Counts a mark.
    pub const fn hit(&mut self, mark: SimMark) {
        self.all.hit(mark.widen());
    }

    /// Counts a mark if the condition holds.
    pub const fn hit_if(&mut self, condition: bool, mark: SimMark) {
        self.all.hit_if(condition, mark.widen());
    }

    /// How often a mark was reached.
    #[must_use]
    pub const fn of(&self, mark: SimMark) -> u64 {
        self.all.of(mark.widen())
    }

    /// Adds other counts.
    pub fn add(&mut self, other: &Self) {
        self.all.add(&other.all);
    }

    /// The marks that were reached, with their counts.
    pub fn reached(self) -> impl Iterator<Item = (&'static str, u64)> {
        self.all.reached()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_mark_is_counted_as_the_open_one_of_its_name() {
        for &mark in SimMark::ALL {
            assert_eq!(format!("{:?}", mark.widen()), format!("{mark:?}"));
        }

        let mut counts = SimCounts::default();
        counts.hit(SimMark::BaseLost);
        counts.all.hit(SimMark::BaseLost.widen());
        counts.add(&counts.clone());
        assert_eq!(Vec::from_iter(counts.reached()), [(SimMark::BaseLost.text(), 4)]);
    }
}
