//! The audit log: which commands get a line, and the lines of changes of users and roles.

use crate::{command::LogCommand, state::rights};
use pb::change_users_request::Change;
use quorate_proto::v1 as pb;

/// Whether a command goes into the audit log, provided that its feature has a line for it. Changes of users and roles are
/// logged even if the caller is not logged in.
pub(crate) fn is_audited(caller: &pb::Caller, command: &LogCommand) -> bool {
    !caller.user.is_empty() || matches!(command, LogCommand::Users { .. })
}

/// Completes an audit line with what only the reply says: that a comparison failed, or the id of a job that was submitted without
/// one, whose line ends with a space.
pub(crate) fn completed(action: String, reply: &pb::ClientReply) -> String {
    use pb::{client_reply::Body as Reply, keys_reply::Answer};

    match &reply.body {
        Some(Reply::Job(pb::JobStatus { job: Some(job), .. })) if action.ends_with(' ') => action + &job.id,
        Some(Reply::Keys(pb::KeysReply { answer: Some(Answer::Txn(txn)), .. })) if !txn.succeeded => {
            action + " (did not hold)"
        }
        Some(Reply::CompareAndSet(set)) if !set.succeeded => action + " (did not hold)",
        _ => action,
    }
}

/// The audit line for a change of users, roles or limits.
pub(crate) fn users(change: &Change) -> String {
    match change {
        Change::Enable(_) => "enable authentication".to_owned(),
        Change::Disable(_) => "disable authentication".to_owned(),
        Change::AddUser(it) => format!("add user {}", it.user),
        Change::DeleteUser(user) => format!("delete user {user}"),
        Change::SetPassword(it) => format!("set the password of {}", it.user),
        Change::GrantRole(it) => format!("grant role {} to {}", it.role, it.user),
        Change::RevokeRole(it) => format!("revoke role {} from {}", it.role, it.name),
        Change::AddRole(role) => format!("add role {role}"),
        Change::DeleteRole(role) => format!("delete role {role}"),
        Change::Grant(it) => {
            let new = it.perm.clone().unwrap_or_default();
            format!(
                "grant {} on {} to role {}",
                new.perm_type().as_str_name(),
                rights::shown(&new.key, &new.range_end),
                it.name
            )
        }
        Change::Revoke(it) => {
            format!("revoke {} from role {}", rights::shown(&it.key, &it.range_end), it.role)
        }
        Change::Limit(limits) => format!("set {limits:?}"),
        Change::AuditKeys(wanted) => format!("audit keys: {wanted}"),
    }
}
