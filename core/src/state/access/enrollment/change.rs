//! Changes of the CA, the join tokens and the enrolled nodes.

use super::{
    super::{ROOT, Txn, change as users},
    DEFAULT_LIFETIME_MS, Enrollment, node_id, read, role_name, rotation,
};
use crate::{
    level::ENROLLMENT_LEVEL,
    limits::{ENROLLED_NODES, JOIN_TOKENS},
    mark::{self, CodePath},
    refuse::{already_exists, invalid, not_found, precondition},
    state::{
        Area,
        feature::{Outcome, done},
    },
};
use pb::change_users_request::Change as UserChange;
use quorate_proto::{
    etcd::{Permission, permission::Type, prefix_end},
    message, v1 as pb,
    v2::{self, NodeRole, change_enrollment_request::Change},
};

type Done = Result<(), pb::Refusal>;

pub(super) fn no_authority() -> pb::Refusal {
    precondition(
        "this cluster has no CA of its own, because `quorate init` did not create it: use `quorate certs` instead"
            .to_owned(),
    )
}

pub(in crate::state::access) fn apply(txn: &mut Txn<'_>, request: v2::ChangeEnrollmentRequest) -> Outcome {
    txn.view().require_level(ENROLLMENT_LEVEL)?;

    match request.change {
        Some(Change::AddAuthority(authority)) => add_authority(txn, authority)?,
        _ if read(txn).authorities().is_none() => return Err(no_authority()),
        Some(Change::SetLifetimeMs(ms)) => txn.edit(&(), |all: &mut v2::Authorities| all.lifetime_ms = ms),
        Some(Change::AddToken(token)) => add_token(txn, token)?,
        Some(Change::RevokeToken(id)) => revoke_token(txn, &id)?,
        Some(Change::Enroll(request)) => enroll(txn, request)?,
        Some(Change::Report(report)) => record_report(txn, report)?,
        Some(Change::RemoveNode(id)) => remove_node(txn, id)?,
        _ => return Err(invalid("change is missing: the request asks for nothing".to_owned())),
    }

    rotation::advance(txn);
    Ok(done())
}

/// An operator's change as a line of the audit log. A node that joins is not a user yet, so its master logs that.
pub(in crate::state::access) fn audit(request: &v2::ChangeEnrollmentRequest) -> Option<String> {
    Some(match request.change.as_ref()? {
        Change::AddAuthority(it) => format!("add the CA {}", it.name),
        Change::SetLifetimeMs(ms) => format!("issue certificates for {ms} ms"),
        Change::AddToken(it) => {
            format!("create the join token {} for the role {}", it.id, role_name(it.role()))
        }
        Change::RevokeToken(id) => format!("revoke the join token {id}"),
        Change::Enroll(it) => format!("enroll {}", node_id(it.role(), &it.name)),
        Change::RemoveNode(id) => format!("remove the node {id}"),
        _ => return None,
    })
}

fn add_authority(txn: &mut Txn<'_>, authority: v2::Authority) -> Done {
    if read(txn).valid_authorities().any(|known| known.name == authority.name) {
        return Ok(());
    }

    let all = match read(txn).authorities().cloned() {
        None => message!(v2::Authorities { current: Some(authority), lifetime_ms: DEFAULT_LIFETIME_MS }),
        Some(all) if all.next.is_some() => {
            return Err(precondition("a CA rotation is in progress: see `quorate ca status`".to_owned()));
        }
        Some(mut all) => {
            all.next = Some(authority);
            all.rotation_wall_ms = txn.wall_ms;
            all
        }
    };

    txn.put(&(), all);
    forget_tokens(txn, |_| true);
    Ok(())
}

/// Deletes the tokens that meet a condition.
pub(in crate::state::access) fn forget_tokens(txn: &mut Txn<'_>, is_void: impl Fn(&v2::JoinToken) -> bool) {
    let void = Vec::from_iter(read(txn).tokens().filter(|it| is_void(it)).map(|it| it.id.clone()));
    void.iter().for_each(|id| txn.delete::<v2::JoinToken>(id));
}

fn add_token(txn: &mut Txn<'_>, token: v2::JoinToken) -> Done {
    let wall_ms = txn.wall_ms;
    if read(txn).tokens().filter(|it| it.ends_wall_ms > wall_ms).count() >= JOIN_TOKENS {
        return Err(precondition(format!(
            "there are {JOIN_TOKENS} join tokens, which is the limit: revoke some"
        )));
    }
    if txn.tables().enrollment.tokens.get(&token.id).is_some_and(|known| **known != token) {
        return Err(already_exists(format!("another join token has the id {}", token.id)));
    }

    forget_tokens(txn, |it| it.ends_wall_ms <= wall_ms);
    txn.put(&token.id.clone(), token);
    Ok(())
}

fn revoke_token(txn: &mut Txn<'_>, id: &String) -> Done {
    if !txn.tables().enrollment.tokens.contains_key(id) {
        return Err(not_found(format!("there is no join token with the id {id}")));
    }
    txn.delete::<v2::JoinToken>(id);
    Ok(())
}

impl Enrollment<'_> {
    /// Checks the token of a node that wants to join.
    ///
    /// # Errors
    /// The token is unknown, has expired, or is for another role.
    pub fn check_token(self, request: &v2::Enroll, wall_ms: u64) -> Result<(), pb::Refusal> {
        self.require_authority()?;
        let id = &request.token;

        match self.access.enrollment.tokens.get(id).filter(|it| it.secret_hash == request.secret_hash) {
            None => Err(precondition(format!(
                "the cluster does not know the join token {id:.80}: it was revoked, has expired, or is incomplete"
            ))),
            Some(token) if token.ends_wall_ms <= wall_ms => {
                Err(precondition(format!("the join token {id} has expired")))
            }
            Some(token) if token.role != request.role => Err(precondition(format!(
                "the join token {id} is for the role {}, not {}",
                role_name(token.role()),
                role_name(request.role())
            ))),
            Some(_) => Ok(()),
        }
    }

    /// The node that may renew its certificate with this key.
    ///
    /// # Errors
    /// There is none, or it was removed.
    pub fn check_node(&self, id: &str, key_hash: &[u8]) -> Result<&v2::EnrolledNode, pb::Refusal> {
        let node = self.node(id).filter(|node| node.key_hash == key_hash && !self.is_removed(node));
        node.ok_or_else(|| {
            not_found(format!("the cluster has no node {id:.80} with this key: it was removed"))
        })
    }
}

fn enroll(txn: &mut Txn<'_>, request: v2::Enroll) -> Done {
    let enrollment = read(txn);
    enrollment.check_token(&request, txn.wall_ms)?;

    let role = request.role();
    let id = node_id(role, &request.name);
    let known = enrollment.node(&id);
    let is_taken = match known {
        Some(node) => node.key_hash != request.key_hash && !enrollment.is_removed(node),
        None => txn.tables().users.contains_key(&id),
    };
    if is_taken {
        mark::reach(CodePath::NodeNameTaken);
        let removal = match known.filter(|_| role == NodeRole::Master) {
            Some(master) => format!("member remove {}", master.member),
            None => format!("node remove {id}"),
        };
        return Err(already_exists(format!(
            "the name {id} is in use: choose another with --name, or run `quorate {removal}` first"
        )));
    }
    if known.is_none() && txn.tables().enrollment.nodes.len() >= ENROLLED_NODES {
        return Err(precondition(format!(
            "there are {ENROLLED_NODES} nodes, which is the limit: remove some"
        )));
    }

    // The node is about to get these. A rotation must wait for it unless they suffice.
    let in_use = message!(v2::CertificatesInUse {
        trusted: enrollment.valid_authorities().map(|it| it.name.clone()).collect(),
        issuer: enrollment.signer().map(|it| it.name.clone()).unwrap_or_default()
    });
    let member = if role == NodeRole::Master { member_id(txn, known, &request)? } else { 0 };
    if role != NodeRole::Master && !txn.tables().users.contains_key(&id) {
        add_user(txn, &id, role)?;
    }

    let mut node = message!(v2::EnrolledNode { id: id.clone(), member: member, in_use: Some(in_use) });
    (node.role, node.key_hash, node.hosts) = (request.role, request.key_hash, request.hosts);
    txn.put(&id, node);
    mark::reach(CodePath::NodeEnrolled);
    Ok(())
}

/// The id of the member at the master's address, or else one that no master has had.
fn member_id(
    txn: &Txn<'_>,
    known: Option<&v2::EnrolledNode>,
    request: &v2::Enroll,
) -> Result<u64, pb::Refusal> {
    let record = txn.shared().members.get().map(|members| members.record()).unwrap_or_default();
    let at_address = record.members.iter().find(|it| it.peer_address == request.peer_address);
    let owner = at_address.and_then(|member| read(txn).nodes().find(|node| node.member == member.id));
    let own = known.filter(|node| node.key_hash == request.key_hash);

    match (at_address, own) {
        (Some(member), _) if owner.is_none() || owner == own => Ok(member.id),
        (Some(member), _) => Err(already_exists(format!(
            "master {0} has the address {1}: if its machine was reinstalled, run `quorate member remove {0}` first",
            member.id, member.peer_address
        ))),
        (None, Some(own)) if !read(txn).is_removed(own) => Err(precondition(format!(
            "{} has joined as master {} at another address: move it with `quorate member update`",
            own.id, own.member
        ))),
        // An earlier attempt was interrupted before the master was added.
        (None, Some(own)) if record.former.iter().all(|it| it.id != own.member) => Ok(own.member),
        (None, _) => {
            let members = record.members.iter().map(|it| it.id).chain(record.former.iter().map(|it| it.id));
            let highest = members.chain(read(txn).nodes().map(|node| node.member)).max();
            Ok(highest.unwrap_or(0).saturating_add(1))
        }
    }
}

/// Adds the user of a node. The role of its kind is created for the first one, and operators may change it afterwards.
fn add_user(txn: &mut Txn<'_>, id: &str, role: NodeRole) -> Done {
    let (role, area) = match role {
        NodeRole::Executor => ("node:executor", Some(Area::Agents)),
        NodeRole::Worker => ("node:worker", Some(Area::Workers)),
        _ => (ROOT, None),
    };

    let mut changes = vec![UserChange::AddUser(pb::Password { user: id.to_owned(), hash: String::new() })];
    if let Some(key) = area.filter(|_| txn.tables().role(role).is_err()).map(|area| area.key("")) {
        let perm = Some(Permission { perm_type: Type::Write.into(), range_end: prefix_end(&key), key });
        let grant = quorate_proto::etcd::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm };

        // First, because nothing is rolled back, and a role without a user is harmless.
        changes.splice(..0, [UserChange::AddRole(role.to_owned()), UserChange::Grant(grant)]);
    }
    let (user, role) = (id.to_owned(), role.to_owned());
    changes.push(UserChange::GrantRole(quorate_proto::etcd::AuthUserGrantRoleRequest { user, role }));

    changes.into_iter().try_for_each(|change| users::apply(txn, change).map(drop))
}

fn record_report(txn: &mut Txn<'_>, report: v2::NodeReport) -> Done {
    read(txn).check_node(&report.node, &report.key_hash)?;
    txn.edit(&report.node, |node: &mut v2::EnrolledNode| node.in_use = report.in_use);
    Ok(())
}

fn remove_node(txn: &mut Txn<'_>, id: String) -> Done {
    let node = read(txn).node(&id).ok_or_else(|| not_found(format!("there is no node {id}")))?;

    match (node.role(), read(txn).is_removed(node)) {
        (_, true) => {}
        (NodeRole::Master, false) => {
            return Err(precondition(format!(
                "{id} is a member: run `quorate member remove {}` first",
                node.member
            )));
        }
        (_, false) => _ = users::apply(txn, UserChange::DeleteUser(id.clone()))?,
    }

    txn.delete::<v2::EnrolledNode>(&id);
    Ok(())
}
