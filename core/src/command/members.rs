//! Checks requests that change the members.

use super::{
    LogCommand,
    field::{Checked, above_zero, address},
};
use crate::{
    limits::{MEMBER_CHANGES, PRIORITIES},
    refuse::invalid,
};
use pb::member_change::Change;
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Checks a change of the members. A request may name each node only once.
pub(super) fn change(request: &pb::ChangeMembersRequest) -> Checked<LogCommand> {
    let count = request.changes.len();
    if count == 0 || count > MEMBER_CHANGES {
        return Err(invalid(format!("changes has {count} of them: it must have 1 to {MEMBER_CHANGES}")));
    }

    let mut named = BTreeSet::new();
    for change in &request.changes {
        let (field, node) = match &change.change {
            None => return Err(invalid("changes: one of them says nothing".to_owned())),
            Some(Change::Add(member)) => ("add.id", addressed("add", member)?),
            Some(Change::Update(member)) => ("update.id", addressed("update", member)?),
            Some(Change::Promote(node)) => ("promote", *node),
            Some(Change::Demote(node)) => ("demote", *node),
            Some(Change::Remove(node)) => ("remove", *node),
            Some(Change::Replace(node)) => ("replace", *node),
            Some(Change::Priority(wanted)) => ("priority.id", prioritized(wanted)?),
        };
        if !named.insert(above_zero(field, node)?) {
            return Err(invalid(format!("changes names node {node} twice: each node may be changed once")));
        }
    }

    Ok(LogCommand::ChangeMembers { changes: request.changes.clone() })
}

/// Checks a member's priority, and returns the member's id.
fn prioritized(wanted: &pb::MemberPriority) -> Checked<u64> {
    if !PRIORITIES.contains(&wanted.priority) {
        let least = PRIORITIES.start();
        let most = PRIORITIES.end();
        return Err(invalid(format!(
            "priority.priority is {}: it must be {least} to {most}",
            wanted.priority
        )));
    }
    Ok(wanted.id)
}

/// Checks that others could connect to an address. One that they cannot even read keeps every new master from joining.
fn dialable(field: &str, text: &str) -> Checked<()> {
    address(field, text)?;
    if text.contains(['/', ',', '=', '@']) || text.contains(char::is_whitespace) {
        return Err(invalid(format!(
            "{field} is {text:?}: it must be one host:port, without a scheme or a path"
        )));
    }
    Ok(())
}

/// Checks a member's addresses, and returns the member's id.
fn addressed(field: &str, member: &pb::AddMember) -> Checked<u64> {
    dialable(&format!("{field}.peer_address"), &member.peer_address)?;
    dialable(&format!("{field}.client_address"), &member.client_address)?;
    Ok(member.id)
}
