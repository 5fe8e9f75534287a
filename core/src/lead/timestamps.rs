//! Timestamps for clients: each is given once, and is higher than all that were given before it was asked for.
//!
//! A leader gives them out from memory, below a bound that the state holds. It raises the bound ahead of need, so that a request
//! hardly ever waits for the log. The next leader does not know which timestamps were given, and begins with the bound. The wall
//! clock only pulls timestamps forward: while it is behind them, they go on at half the speed of the monotonic clock. So ticks
//! and expiries never stand still, and the wall clock catches up.

use crate::{
    fingerprint::Fingerprint,
    limits::TIMESTAMP_WINDOW_MS,
    types::{Time, Timestamp},
};
use core::time::Duration;

/// The window of a leader that has not led for any time yet, in milliseconds. It holds the largest request, and no leader
/// change is faster.
const FIRST_WINDOW_MS: u64 = 2;

/// What a leader knows of the timestamps that were given.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timestamps {
    /// Every timestamp below this one may have been given.
    next: Timestamp,
    /// Whether timestamps were asked for since the bound was last raised. If not, the bound is not raised again.
    wanted: bool,
    /// Up to when the monotonic clock has moved `next`.
    passed: Option<Time>,
    /// For how long it has led, in milliseconds.
    led_ms: u64,
}

impl Timestamps {
    /// The state of a new leader: earlier leaders may have given every timestamp below the bound.
    #[must_use]
    pub const fn after(bound: Timestamp) -> Self {
        Self { next: bound, wanted: false, passed: None, led_ms: 0 }
    }

    /// Moves the timestamps on by half of the monotonic time that has passed.
    pub fn pass(&mut self, now: Time) {
        let passed = self.passed.unwrap_or(now);
        let half_ms = now.since(passed).as_millis() as u64 / 2;
        self.passed = Some(passed + Duration::from_millis(2 * half_ms));
        self.led_ms += 2 * half_ms;

        if half_ms > 0 && self.next > Timestamp(0) {
            self.next = self.next.max(Timestamp::at_ms(self.next.unix_ms() + half_ms));
        }
    }

    /// The present time of the timestamps: at least all that were given, and at most all that will be.
    pub fn now(&mut self, wall_ms: u64) -> Timestamp {
        self.next = self.next.max(Timestamp::at_ms(wall_ms));
        self.next
    }

    /// A timestamp below which none is given from now on, by this leader or by a later one.
    pub(crate) fn floor(&mut self, wall_ms: u64, bound: Timestamp) -> Timestamp {
        self.wanted = true;
        self.now(wall_ms).min(bound)
    }

    /// Like [`floor`](Self::floor), for a report that keeps no bound rising.
    pub(crate) fn present(&self, wall_ms: u64) -> Timestamp {
        Timestamp::at_ms(wall_ms).max(self.next)
    }

    /// Leaves out all timestamps below this one.
    pub(crate) fn skip_to(&mut self, first: Timestamp) {
        self.next = first.max(self.next);
    }

    /// Gives out `count` timestamps in a row, and returns the first; `None` until the bound is higher.
    pub fn allocate(&mut self, wall_ms: u64, bound: Timestamp, count: u32) -> Option<Timestamp> {
        self.wanted = true;
        let first = self.next.max(Timestamp::at_ms(wall_ms));
        let end = first.0.checked_add(u64::from(count)).filter(|end| *end <= bound.0)?;
        self.next = Timestamp(end);
        Some(first)
    }

    /// The bound to write now, in Unix milliseconds, if it must be raised.
    #[must_use]
    pub fn due(&self, wall_ms: u64, bound: Timestamp) -> Option<u64> {
        let now = self.next.unix_ms().max(wall_ms);
        let left = bound.unix_ms().saturating_sub(now);

        // The next leader begins at the bound. So a window beyond that of the clock is earned only by leading for a while, or each
        // change of leader would push the timestamps further ahead. Timestamps advance at half speed and the window grows at a
        // quarter, so the bound never gains on the clock. A restore relies on that.
        let earned = (FIRST_WINDOW_MS + self.led_ms / 4).min(TIMESTAMP_WINDOW_MS);
        let until = wall_ms.saturating_add(TIMESTAMP_WINDOW_MS).max(now.saturating_add(earned));
        (self.wanted && left < (until - now) / 2).then_some(until)
    }

    /// A higher bound was proposed.
    pub const fn proposed(&mut self) {
        self.wanted = false;
    }

    pub(crate) fn fingerprint(&self, print: &mut Fingerprint) {
        print.add((self.next, self.wanted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL: u64 = 1_800_000_000_000;

    #[test]
    fn blocks_follow_on_each_other_and_the_clock_pulls_them_forward() {
        let bound = Timestamp::at_ms(WALL + 3_000);
        let mut given = Timestamps::default();
        assert_eq!(given.allocate(WALL, bound, 5), Some(Timestamp::at_ms(WALL)));
        assert_eq!(given.allocate(WALL, bound, 1), Some(Timestamp(Timestamp::at_ms(WALL).0 + 5)));
        assert_eq!(given.allocate(WALL + 2, bound, 1), Some(Timestamp::at_ms(WALL + 2)));
        // The clock goes back by an hour.
        let next = given.allocate(WALL - 3_600_000, bound, 1).unwrap();
        assert_eq!((next.unix_ms(), next.counter()), (WALL + 2, 1));
    }

    #[test]
    fn timestamps_go_on_at_half_speed_until_a_clock_that_went_back_has_caught_up() {
        let mut given = Timestamps::after(Timestamp::at_ms(WALL));
        let mut after = |ms| {
            given.pass(Time(0) + Duration::from_millis(ms));
            given.now(WALL - 1_000 + ms).unix_ms() - WALL
        };
        let all: Vec<u64> = (0..=3_000).map(&mut after).collect();
        assert_eq!([all[0], all[1_000], all[2_000], all[3_000]], [0, 500, 1_000, 2_000]);
    }

    #[test]
    fn a_full_counter_goes_on_in_the_next_millisecond() {
        let bound = Timestamp::at_ms(WALL + 2);
        let mut given = Timestamps::default();
        given.allocate(WALL, bound, (1 << 18) - 1).unwrap();
        let next = given.allocate(WALL, bound, 2).unwrap();
        assert_eq!((next.unix_ms(), next.counter()), (WALL, (1 << 18) - 1));
        assert_eq!(given.next.unix_ms(), WALL + 1);
        assert_eq!(given.allocate(WALL, bound, 1 << 18), None, "the bound is reached");
    }

    #[test]
    fn the_bound_is_raised_ahead_of_need_and_only_while_timestamps_are_wanted() {
        let mut given = Timestamps::after(Timestamp::at_ms(WALL + 900));
        assert_eq!(given.due(WALL, Timestamp::at_ms(WALL + 900)), None);
        assert_eq!(
            given.allocate(WALL, Timestamp::at_ms(WALL + 900), 1),
            None,
            "earlier leaders may have given them"
        );
        assert_eq!(given.due(WALL, Timestamp::at_ms(WALL + 900)), Some(WALL + 3_000));
        given.proposed();
        let bound = Timestamp::at_ms(WALL + 3_000);
        assert_eq!(given.due(WALL, bound), None);
        assert_eq!(given.allocate(WALL, bound, 1), Some(Timestamp::at_ms(WALL + 900)));
        assert_eq!(given.due(WALL + 1_500, bound), None);
        assert_eq!(given.due(WALL + 1_600, bound), Some(WALL + 4_600));
    }

    #[test]
    fn changes_of_the_leader_do_not_push_the_timestamps_ahead() {
        for ahead_ms in [TIMESTAMP_WINDOW_MS, TIMESTAMP_WINDOW_MS + 1, 60_000] {
            for term_ms in [10, 30, 200, 1_000, 5_000] {
                let mut bound = Timestamp::at_ms(WALL + ahead_ms);

                for term in 1..50 {
                    let mut given = Timestamps::after(bound);
                    let mut allocated = None;
                    for ms in (term_ms * term..term_ms * (term + 1)).step_by(2) {
                        given.pass(Time(0) + Duration::from_millis(ms));
                        allocated = allocated.or(given.allocate(WALL + ms, bound, 1));
                        bound = given.due(WALL + ms, bound).map_or(bound, Timestamp::at_ms);
                        assert!(
                            bound.unix_ms() <= WALL + ms + ahead_ms,
                            "{ahead_ms} ms ahead, terms of {term_ms} ms"
                        );
                    }
                    assert!(allocated.is_some(), "{ahead_ms} ms ahead, terms of {term_ms} ms");
                }
            }
        }
    }

    #[test]
    fn a_leader_whose_clock_is_far_behind_comes_to_write_whole_windows() {
        let bound = Timestamp::at_ms(WALL);
        let mut given = Timestamps::after(bound);
        assert_eq!(given.allocate(0, bound, 1), None);
        assert_eq!(given.due(0, bound), Some(WALL + FIRST_WINDOW_MS));

        given.pass(Time(0));
        given.pass(Time(0) + Duration::from_secs(20));
        assert_eq!(given.due(0, bound), Some(WALL + 10_000 + TIMESTAMP_WINDOW_MS));
    }
}
