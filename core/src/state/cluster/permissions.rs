//! The right that each request about masters or sessions needs, and its line in the audit log.

use crate::{
    command::LogCommand,
    query::Query,
    state::{
        Area,
        rights::{Mode::Write, Rights, Verdict},
        shared::View,
    },
    types::SessionId,
};
use quorate_proto::v1 as pb;

pub(crate) fn authorize_command(
    view: &View<'_>,
    rights: &Rights<'_>,
    command: &LogCommand,
) -> Option<Verdict> {
    Some(match command {
        LogCommand::OpenSession { .. } => rights.user(),
        LogCommand::CloseSession { session } => view.require_own_session(rights, *session),
        LogCommand::ChangeMembers { .. }
        | LogCommand::RefuseChange { .. }
        | LogCommand::HoldLevel { .. }
        | LogCommand::DisarmAlarm { .. } => rights.area(Write, Area::Members),
        _ => return None,
    })
}

pub(crate) fn authorize_query(view: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
    Some(match query {
        // Open even to a certificate that names no user, such as that of a master that joins.
        Query::Status(_) | Query::GetLeader(_) | Query::ListMembers(_) => Ok(()),
        Query::KeepSession(it) => view.require_own_session(rights, SessionId(it.session)),
        Query::TransferLeader(_) => rights.area(Write, Area::Members),
        _ => return None,
    })
}

pub(crate) fn audit(command: &LogCommand) -> Option<String> {
    Some(match command {
        LogCommand::ChangeMembers { changes } => {
            changes.iter().filter_map(member).collect::<Vec<_>>().join(", ")
        }
        LogCommand::HoldLevel { most: 0 } => "release the feature level".to_owned(),
        LogCommand::HoldLevel { most } => format!("hold the feature level at {most}"),
        LogCommand::DisarmAlarm { node: Some(node) } => format!("disarm the alarm of node {node}"),
        LogCommand::DisarmAlarm { node: None } => "disarm all alarms".to_owned(),
        _ => return None,
    })
}

/// The audit line for one change of the members.
fn member(change: &pb::MemberChange) -> Option<String> {
    use pb::member_change::Change;
    Some(match change.change.as_ref()? {
        Change::Add(it) => format!("add member {} at {}", it.id, it.peer_address),
        Change::Update(it) => format!("move member {} to {}", it.id, it.peer_address),
        Change::Promote(id) => format!("promote member {id}"),
        Change::Demote(id) => format!("demote member {id}"),
        Change::Remove(id) => format!("remove member {id}"),
        Change::Replace(id) => format!("replace member {id}"),
        Change::Priority(it) => format!("give member {} the priority {}", it.id, it.priority),
    })
}
