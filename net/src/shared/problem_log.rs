//! Decides when to log a lasting problem: soon after it began, then rarely.

use crate::shared::{
    limits::{SAID_AFTER, SAID_AGAIN},
    rt::{Duration, Instant},
};

/// When one problem began, and when it was last logged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProblemLog {
    since: Option<Instant>,
    said: Option<Instant>,
}

impl ProblemLog {
    /// Notes that the problem exists now. Returns its duration if a log line is due. A short problem, as when masters start
    /// together, is never logged.
    pub(crate) fn is_so(&mut self, now: Instant) -> Option<Duration> {
        let since = *self.since.get_or_insert(now);
        let due = self.said.map_or(since + SAID_AFTER, |said| said + SAID_AGAIN);
        (now >= due).then(|| {
            self.said = Some(now);
            now - since
        })
    }

    /// Notes that the problem is over. Returns how long it lasted, if it was logged.
    pub(crate) fn is_over(&mut self, now: Instant) -> Option<Duration> {
        let was = std::mem::take(self);
        was.said.and(was.since).map(|since| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_problem_is_logged_soon_then_seldom_and_its_end_once() {
        let mut problem_log = ProblemLog::default();
        let start = Instant::now();
        assert_eq!(problem_log.is_so(start), None);
        assert_eq!(problem_log.is_over(start + SAID_AFTER / 2), None, "nobody has heard of it");
        let mut said = Vec::new();
        for second in 0..3_600 {
            said.extend(problem_log.is_so(start + Duration::from_secs(second)));
        }
        assert_eq!(said[0], SAID_AFTER);
        assert_eq!(said.len() as u64, 3_600 / SAID_AGAIN.as_secs());
        assert_eq!(problem_log.is_over(start + Duration::from_secs(4_000)), Some(Duration::from_secs(4_000)));
        assert_eq!(problem_log.is_over(start + Duration::from_secs(4_001)), None);
    }
}
