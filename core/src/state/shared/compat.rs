//! What the released record of an alarm says without a field for it.

use super::alarms::WHOLE_CLUSTER;
use crate::types::NodeId;
use quorate_proto::v1::{self as pb, AlarmKind};

/// The message of a quota alarm that an operator has raised.
pub const PUTS_STOPPED: &str = "an operator has stopped puts";

/// Who has raised an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AlarmOrigin {
    /// The masters, for something that they have found.
    Masters,
    /// An operator, to stop puts.
    Operator,
}

impl AlarmOrigin {
    /// Who has raised this alarm.
    #[must_use]
    pub fn of(alarm: &pb::Alarm) -> Self {
        if alarm.kind() == AlarmKind::Quota && alarm.message == PUTS_STOPPED {
            Self::Operator
        } else {
            Self::Masters
        }
    }
}

/// The alarm by which an operator stops puts, in the name of a member. `None`: in that of the whole cluster.
#[must_use]
pub fn operator_alarm(member: Option<NodeId>) -> pb::Alarm {
    pb::Alarm {
        node: member.unwrap_or(WHOLE_CLUSTER).0,
        kind: AlarmKind::Quota.into(),
        message: PUTS_STOPPED.to_owned(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_of_an_operator_is_told_from_that_of_a_full_quota() {
        let stored = pb::Alarm {
            kind: AlarmKind::Quota.into(),
            message: "an operator has stopped puts".into(),
            ..Default::default()
        };
        assert_eq!(operator_alarm(None), stored, "older programs read and write these bytes");
        assert_eq!(AlarmOrigin::of(&stored), AlarmOrigin::Operator);

        let full = pb::Alarm { message: "the quota is used up".into(), ..stored };
        assert_eq!(AlarmOrigin::of(&full), AlarmOrigin::Masters);
    }
}
