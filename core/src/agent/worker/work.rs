//! What a unit is to do, and how it ends.

use core::fmt;
use quorate_proto::v1 as pb;

/// One run of a relay or a subtask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnitId(pub u64);

/// What a unit is to do.
#[derive(Clone, PartialEq)]
pub struct Work {
    /// The source.
    pub source: pb::Source,
    /// The source's password, or empty.
    pub password: String,
    /// `None`: the unit is the relay.
    pub subtask: Option<pb::Subtask>,
    /// The password of the subtask's target, or empty.
    pub target_password: String,
    /// The fencing token of a subtask: it grows whenever the source is bound anew.
    pub epoch: u64,
}

impl fmt::Display for Work {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subtask {
            Some(subtask) => write!(formatter, "task {} on {}", subtask.task, subtask.source),
            None => write!(formatter, "the relay of {}", self.source.name()),
        }
    }
}

/// Leaves out the passwords.
impl fmt::Debug for Work {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self}, epoch {}", self.epoch)
    }
}

/// How a unit has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnitEnd {
    /// The unit has stopped as it was asked to.
    Stopped,
    /// The unit has done all that there is to do.
    Finished,
    /// The unit has failed for a reason that may pass: it begins again after a pause that grows.
    Interrupted(String),
    /// The unit has failed, and waits until somebody resumes it.
    Failed(String),
}
