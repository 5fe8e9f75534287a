//! What became of a batch job in a story, and whether that is in time.

use crate::time::seconds;
use std::time::Duration;

/// A batch job, a step of one, or a run of a schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BatchJob {
    /// Its id.
    pub id: String,
    /// The job whose step or run it is.
    pub parent: Option<String>,
    /// When it was created; zero if that was before the story.
    pub created_at: Duration,
    /// When the masters ended it; `None` if it is [`BatchResult::Unfinished`].
    pub ended_at: Option<Duration>,
    /// How it ended.
    pub result: BatchResult,
    /// Why it has not finished; empty if it has.
    pub reason: String,
    /// The attempts that were stopped, failed or died, and those that had to run again because their success was never reported.
    pub lost_attempts: u32,
    /// How long those attempts had worked during the story, in total.
    pub lost_work: Duration,
    /// Its parent ends only after it has ended.
    pub(crate) is_step: bool,
    /// Its schedule has started it, and nothing but the end of the story keeps it from finishing.
    pub(crate) is_cut_short: bool,
}

/// How a [`BatchJob`] ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchResult {
    /// It has not ended when the story does.
    #[default]
    Unfinished,
    /// All its tasks have succeeded.
    Finished,
    /// It has reached its time limit.
    TimedOut,
    /// It has failed for another reason.
    Failed,
    /// It was canceled, as by the next run of its schedule.
    Canceled,
    /// It was due, but its schedule has not started it.
    Skipped,
}

impl BatchJob {
    /// What became of it, as the words that follow its id in a sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let at = seconds(self.ended_at.unwrap_or_default());
        let verb = match self.result {
            BatchResult::Unfinished => "has not finished".to_owned(),
            BatchResult::Finished => format!("finishes at {at}"),
            BatchResult::TimedOut | BatchResult::Failed => format!("fails at {at}"),
            BatchResult::Canceled => format!("is canceled at {at}"),
            BatchResult::Skipped => format!("is skipped at {at}"),
        };
        if self.reason.is_empty() { verb } else { format!("{verb}: {}", self.reason) }
    }

    /// Whether an expectation of this subject judges it. A job stands for its runs, and answers for its steps.
    pub(crate) fn is_meant_by(&self, subject: Option<&str>) -> bool {
        subject == Some(&self.id)
            || (!self.is_step && (subject.is_none() || subject == self.parent.as_deref()))
    }

    /// How it has missed a limit on the time since its creation, in a story of this length.
    pub(crate) fn miss(&self, limit: Duration, length: Duration) -> Option<String> {
        let taken = self.ended_at.unwrap_or(length).saturating_sub(self.created_at);

        match self.result {
            BatchResult::Finished => (taken > limit).then(|| format!("{} takes {}", self.id, seconds(taken))),
            // A schedule always has a next run, so a story has to end during some of them.
            BatchResult::Unfinished if self.is_cut_short && taken <= limit => None,
            BatchResult::Unfinished => {
                Some(format!("{} has not finished after {}: {}", self.id, seconds(taken), self.reason))
            }
            _ => Some(format!("{} {}", self.id, self.summary())),
        }
    }
}
