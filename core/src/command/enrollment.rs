//! Checks the changes of the CA, the join tokens and the enrolled nodes, as far as that needs no state.

use super::{
    LogCommand,
    field::{Checked, at_most, require},
};
use crate::{
    limits::{
        CERTIFICATE_MS, CERTIFICATE_MS_MIN, NODE_HOSTS, NODE_NAME_BYTES, PEM_BYTES, TRUSTED_AUTHORITIES,
        USER_NAME_BYTES,
    },
    refuse::invalid,
};
use quorate_proto::v2::{self, NodeRole, change_enrollment_request::Change};

/// The size of a SHA-256 hash.
const HASH_BYTES: usize = 32;

pub(super) fn change(request: &v2::ChangeEnrollmentRequest) -> Checked<LogCommand> {
    match &request.change {
        Some(Change::AddAuthority(it)) => {
            text("name", &it.name, USER_NAME_BYTES)?;
            text("certificate", &it.certificate, PEM_BYTES)?;
            text("key", &it.key, PEM_BYTES)?;
        }
        Some(Change::SetLifetimeMs(ms)) => require(
            (CERTIFICATE_MS_MIN..=CERTIFICATE_MS).contains(ms),
            &format!("lifetime_ms is {ms}: it must be from {CERTIFICATE_MS_MIN} to {CERTIFICATE_MS}"),
        )?,
        Some(Change::AddToken(it)) => {
            name("id", &it.id)?;
            hash("secret_hash", &it.secret_hash)?;
            role(it.role())?;
        }
        Some(Change::RevokeToken(id)) => name("token", id)?,
        Some(Change::Enroll(it)) => enroll(it)?,
        Some(Change::Report(it)) => report(it)?,
        Some(Change::RemoveNode(id)) => text("node", id, USER_NAME_BYTES)?,
        _ => return Err(invalid("change is missing: the request asks for nothing".to_owned())),
    }

    Ok(LogCommand::Enrollment { request: Box::new(request.clone()) })
}

fn enroll(request: &v2::Enroll) -> Checked<()> {
    name("token", &request.token)?;
    hash("secret_hash", &request.secret_hash)?;
    role(request.role())?;
    name("name", &request.name)?;
    hash("key_hash", &request.key_hash)?;

    if request.role() != NodeRole::Master {
        let is_plain = request.hosts.is_empty() && request.peer_address.is_empty();
        return require(is_plain, "hosts or addresses are given: only a master's certificate has them");
    }
    at_most("hosts", &request.hosts, NODE_HOSTS)?;
    request.hosts.iter().try_for_each(|host| text("hosts", host, USER_NAME_BYTES))?;
    super::field::address("peer_address", &request.peer_address)
}

fn report(report: &v2::NodeReport) -> Checked<()> {
    let Some(in_use) = &report.in_use else {
        return Err(invalid("in_use is missing: a node must say which certificates it uses".to_owned()));
    };

    text("node", &report.node, USER_NAME_BYTES)?;
    hash("key_hash", &report.key_hash)?;
    text("in_use.issuer", &in_use.issuer, USER_NAME_BYTES)?;
    at_most("in_use.trusted", &in_use.trusted, TRUSTED_AUTHORITIES)?;
    in_use.trusted.iter().try_for_each(|name| text("in_use.trusted", name, USER_NAME_BYTES))
}

fn text(field: &str, text: &str, limit: usize) -> Checked<()> {
    let size = text.len();
    require((1..=limit).contains(&size), &format!("{field} has {size} bytes: it must have 1 to {limit}"))
}

fn name(field: &str, name: &str) -> Checked<()> {
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.@".contains(it));
    require(
        is_plain && (1..=NODE_NAME_BYTES).contains(&name.len()),
        &format!("{field} is `{name:.80}`: it must have 1 to {NODE_NAME_BYTES} letters, digits, - _ . or @"),
    )
}

fn hash(field: &str, hash: &[u8]) -> Checked<()> {
    require(hash.len() == HASH_BYTES, &format!("{field} has {} bytes: it must have {HASH_BYTES}", hash.len()))
}

fn role(role: NodeRole) -> Checked<()> {
    require(role != NodeRole::Unspecified, "role is missing: it must be master, executor, worker or admin")
}
