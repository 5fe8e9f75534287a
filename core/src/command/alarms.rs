//! Checks requests about alarms.

use super::{
    LogCommand,
    field::{Checked, above_zero},
};
use crate::{limits::MESSAGE_BYTES, refuse::invalid, types::NodeId};
use quorate_proto::v1 as pb;

pub(super) fn raise(request: &pb::RaiseAlarmRequest) -> Checked<LogCommand> {
    let Some(alarm) = &request.alarm else {
        return Err(invalid("alarm is missing: there is nothing to raise".to_owned()));
    };
    above_zero("alarm.node", alarm.node)?;
    if !matches!(alarm.kind(), pb::AlarmKind::Space | pb::AlarmKind::Quota) {
        return Err(invalid(format!("alarm.kind is {}: it must be 1 (space) or 3 (quota)", alarm.kind)));
    }
    let size = alarm.message.len();
    if size > MESSAGE_BYTES {
        return Err(invalid(format!("alarm.message has {size} bytes: {MESSAGE_BYTES} is the limit")));
    }

    Ok(LogCommand::RaiseAlarm { alarm: alarm.clone() })
}

pub(super) fn disarm(request: &pb::DisarmAlarmRequest) -> LogCommand {
    LogCommand::DisarmAlarm { node: (request.node > 0).then_some(NodeId(request.node)) }
}
