//! Logs that the masters do not answer: at once, then at growing intervals, and once more when they answer again.

use quorate_core::types::Time;
use std::time::Duration;

/// Requests in a row without an answer before this is reported. A single one may be due to a change of the leader.
const MISSES: u32 = 2;
/// The pause after the first line.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The longest pause between two lines. Each pause is twice as long as the one before.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// What is to be logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum News {
    /// The masters have not answered for this long.
    Away(Duration),
    /// They answer again, after this long.
    Back(Duration),
}

/// Counts requests without an answer.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// Requests in a row without an answer.
    misses: u32,
    /// When the first of these failed.
    since: Time,
    /// Whether the outage was logged.
    said: bool,
    /// The earliest time of the next line, and the pause after it.
    say_at: Time,
    pause: Duration,
}

impl Contact {
    /// Records the outcome of a request, and returns what to log.
    pub(super) fn heard(&mut self, now: Time, answered: bool) -> Option<News> {
        if answered {
            self.misses = 0;
            return core::mem::take(&mut self.said).then(|| News::Back(now.since(self.since)));
        }

        self.misses = self.misses.saturating_add(1);
        if self.misses == 1 {
            self.since = now;
            // Masters that come and go repeatedly count as one outage: the pause keeps growing, and starts over only after a quiet time.
            if now >= self.say_at + self.pause {
                self.pause = PAUSE_MIN;
            }
        }

        if self.misses < MISSES || now < self.say_at {
            return None;
        }

        self.said = true;
        self.say_at = now + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        Some(News::Away(now.since(self.since)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_of_all_masters_is_logged_at_once_and_then_rarely() {
        let mut contact = Contact::default();
        let second = |second: u64| Time(second * 1_000_000_000);
        assert_eq!(contact.heard(second(1), false), None);
        assert_eq!(contact.heard(second(1), true), None, "one miss is none");
        let lines: Vec<u64> = (2..86_402).filter(|&at| contact.heard(second(at), false).is_some()).collect();
        assert_eq!(lines[..4], [3, 13, 33, 73]);
        assert!((100..200).contains(&lines.len()), "{}", lines.len());
        assert_eq!(contact.heard(second(86_402), true), Some(News::Back(Duration::from_secs(86_400))));
        assert_eq!(contact.heard(second(86_403), true), None);
        let mut flaps = |at: u64| {
            let news = [false, false, true].map(|answered| contact.heard(second(at), answered));
            news.into_iter().flatten().count()
        };
        assert_eq!(flaps(100_000), 2, "after a while without trouble it is said at once");
        let lines: usize = (100_001..100_101).map(&mut flaps).sum();
        assert!((2..=8).contains(&lines), "{lines}");
    }
}
