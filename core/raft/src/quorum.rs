//! Majorities.

use crate::limits::VOTERS;

/// How many of `voters` make a majority.
#[must_use]
#[inline]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// The highest value that a majority has reached. The same function decides commits (over log indexes) and reads
/// (over positions): both are "a majority says at least so much". It runs with every answer, so it does not allocate
/// for up to [`VOTERS`] values.
#[must_use]
pub fn reached_by_majority(mut values: impl Iterator<Item = u64>) -> u64 {
    let mut all = [0; VOTERS];
    let mut count = 0;
    for (place, value) in all.iter_mut().zip(&mut values) {
        *place = value;
        count += 1;
    }

    let mut many;
    let all = match (count == VOTERS).then(|| values.next()).flatten() {
        None => &mut all[..count],
        Some(next) => {
            many = Vec::from_iter(all.into_iter().chain([next]).chain(values));
            count = many.len();
            &mut many[..]
        }
    };
    all.sort_unstable_by(|left, right| right.cmp(left));
    if count == 0 { 0 } else { all[majority(count) - 1] }
}

/// What the answers to a question decide so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Decision {
    /// A majority can no longer agree.
    Lost,
    /// The result depends on the voters that have not answered.
    Pending,
    /// A majority agrees.
    Won,
}

impl Decision {
    /// Combines the decisions of two configurations, both of which must agree.
    #[must_use]
    #[inline]
    pub fn and(self, other: Self) -> Self {
        self.min(other)
    }
}

/// What these answers decide: one for each voter, `None` where there is none yet. Without voters, the result is `Won`.
pub fn decide(answers: impl Iterator<Item = Option<bool>>) -> Decision {
    let mut voters = 0;
    let mut agree = 0;
    let mut open = 0;
    for answer in answers {
        voters += 1;
        agree += usize::from(answer == Some(true));
        open += usize::from(answer.is_none());
    }

    let needed = if voters == 0 { 0 } else { majority(voters) };
    match (agree >= needed, agree + open >= needed) {
        (true, _) => Decision::Won,
        (false, true) => Decision::Pending,
        (false, false) => Decision::Lost,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_is_more_than_half() {
        assert_eq!([1, 2, 3, 4, 5].map(majority), [1, 2, 2, 3, 3]);
    }

    #[test]
    fn a_vote_is_decided_when_missing_answers_cannot_change_it() {
        let decided = |answers: &[Option<bool>]| decide(answers.iter().copied());
        let yes = Some(true);
        let no = Some(false);
        let silent = None;
        assert_eq!(decided(&[]), Decision::Won);
        assert_eq!(decided(&[yes]), Decision::Won);
        assert_eq!(decided(&[no]), Decision::Lost);
        assert_eq!(decided(&[yes, silent]), Decision::Pending);
        assert_eq!(decided(&[yes, no]), Decision::Lost);
        assert_eq!(decided(&[yes, yes, silent]), Decision::Won);
        assert_eq!(decided(&[no, yes, silent]), Decision::Pending);
        assert_eq!(decided(&[no, no, silent]), Decision::Lost);
        assert_eq!(decided(&[no, no, silent, silent]), Decision::Lost);
        assert_eq!(decided(&[yes, no, no, silent, silent]), Decision::Pending);
        assert_eq!(Decision::Won.and(Decision::Pending), Decision::Pending);
        assert_eq!(Decision::Lost.and(Decision::Pending), Decision::Lost);
    }

    #[test]
    fn every_voter_counts_however_many_there_are() {
        for voters in 1..=3 * VOTERS {
            for ahead in 0..=voters {
                let values = (0..voters).map(|voter| u64::from(voter < ahead));
                let expected = u64::from(2 * ahead > voters);
                assert_eq!(reached_by_majority(values.clone()), expected, "{ahead} of {voters}");
                assert_eq!(reached_by_majority(values.rev()), expected, "{ahead} of {voters}");
            }
        }
    }

    #[test]
    fn the_value_is_the_one_that_a_majority_has_reached() {
        assert_eq!(reached_by_majority([].into_iter()), 0);
        assert_eq!(reached_by_majority([7].into_iter()), 7);
        assert_eq!(reached_by_majority([9, 3].into_iter()), 3);
        assert_eq!(reached_by_majority([9, 3, 5].into_iter()), 5);
        assert_eq!(reached_by_majority([9, 3, 5, 1].into_iter()), 3);
        assert_eq!(reached_by_majority([9, 3, 5, 1, 7].into_iter()), 5);
    }
}
