//! The closed enum of marks, and the functions that take it. They share their counts with [`CodePath`].

pub use super::frozen::CoverageMark;

use super::CodePath;

impl From<CoverageMark> for CodePath {
    #[inline]
    fn from(mark: CoverageMark) -> Self {
        // The released rows are the first in the table.
        Self::ALL[mark as usize]
    }
}

/// How often each mark was hit, in the order of [`CoverageMark::ALL`].
#[cfg(feature = "marks")]
pub type Counts = [u64; CoverageMark::ALL.len()];

/// Like [`take_reached`](super::take_reached), for the marks of [`CoverageMark`].
#[cfg(feature = "marks")]
#[must_use]
pub fn take() -> Counts {
    core::array::from_fn(|index| super::counting::take_count(CoverageMark::ALL[index].into()))
}

/// Like [`reach`](super::reach), for a [`CoverageMark`].
#[cfg(feature = "marks")]
#[inline]
pub fn hit(mark: CoverageMark) {
    super::reach(mark.into());
}

/// Does nothing, because marks are counted only with the feature `marks`.
#[cfg(not(feature = "marks"))]
#[inline(always)]
pub const fn hit(_: CoverageMark) {}

/// Like [`reach_if`](super::reach_if), for a [`CoverageMark`].
#[inline(always)]
pub fn hit_if(condition: bool, mark: CoverageMark) {
    super::reach_if(condition, mark.into());
}

/// Like [`reach_when`](super::reach_when), for a [`CoverageMark`].
#[inline(always)]
pub fn hit_when(condition: impl FnOnce() -> bool, mark: CoverageMark) {
    super::reach_when(condition, mark.into());
}

#[cfg(all(test, feature = "marks"))]
mod tests {
    use super::*;
    use crate::mark::{reach, reach_text, take_reached};

    #[test]
    fn a_released_mark_shares_its_text_and_its_count_with_its_code_path() {
        for &mark in CoverageMark::ALL {
            assert_eq!(CodePath::from(mark).text(), mark.text());
        }

        hit(CoverageMark::ElectionWon);
        reach(CodePath::ElectionWon);
        assert_eq!(take()[CoverageMark::ElectionWon as usize], 2);

        hit(CoverageMark::ElectionWon);
        reach_text("point: it fires");
        let reached = Vec::from_iter(take_reached());
        assert_eq!(reached, [("point: it fires", 1), (CodePath::ElectionWon.text(), 1)]);
        assert!(take_reached().is_empty());
    }
}
