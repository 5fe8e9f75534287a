//! The cluster's own CA, its join tokens, and the nodes that have joined with them.
//!
//! The drivers make keys and signatures. This module decides who gets a certificate, and from which CA.

mod change;
mod rotation;

pub(super) use change::{apply, audit, forget_tokens};
pub use rotation::{NodeOrders, is_overdue};

use super::{Access, Tables, Txn};
use crate::{
    key_error::KeyError,
    state::{
        Members,
        boxed::BoxedMap,
        records::{Record, require_own_id, set},
    },
    types::NodeId,
};
use quorate_proto::{
    v1 as pb,
    v2::{self, NodeRole},
};
use std::sync::Arc;

/// The lifetime of certificates until an operator sets another.
pub const DEFAULT_LIFETIME_MS: u64 = 90 * 86_400_000;

/// Each role with the word that begins the ids of its nodes.
const ROLES: [(NodeRole, &str); 4] = [
    (NodeRole::Master, "master"),
    (NodeRole::Executor, "executor"),
    (NodeRole::Worker, "worker"),
    (NodeRole::Admin, "admin"),
];

/// The name of a role in ids and messages.
#[must_use]
pub fn role_name(role: NodeRole) -> &'static str {
    ROLES.iter().find(|(known, _)| *known == role).map_or("unknown", |(_, name)| name)
}

/// The id of a node. The role is part of it, so no token can yield the name of a user or of another kind of node.
#[must_use]
pub fn node_id(role: NodeRole, name: &str) -> String {
    format!("{}:{name}", role_name(role))
}

/// The role in a node's id. `None`: the text is not such an id.
#[must_use]
pub fn role_of(id: &str) -> Option<NodeRole> {
    let (prefix, _) = id.split_once(':')?;
    ROLES.iter().find(|(_, name)| *name == prefix).map(|(role, _)| *role)
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Records {
    authorities: Option<Arc<v2::Authorities>>,
    tokens: BoxedMap<String, Arc<v2::JoinToken>>,
    nodes: BoxedMap<String, Arc<v2::EnrolledNode>>,
}

/// Reads the CA, the tokens and the nodes, including their secrets.
#[derive(Clone, Copy, Debug)]
pub struct Enrollment<'a> {
    access: &'a Access,
    members: Option<&'a Members>,
}

impl<'a> Enrollment<'a> {
    pub(in crate::state) const fn new(access: &'a Access, members: Option<&'a Members>) -> Self {
        Self { access, members }
    }

    /// `None`: the cluster has no CA of its own.
    #[must_use]
    pub fn authorities(self) -> Option<&'a v2::Authorities> {
        self.access.enrollment.authorities.as_deref()
    }

    /// The CAs whose certificates may be in use: one, or two during a rotation.
    pub fn valid_authorities(self) -> impl Iterator<Item = &'a v2::Authority> {
        self.authorities().into_iter().flat_map(|all| all.current.iter().chain(&all.next))
    }

    /// The CA that signs new certificates.
    #[must_use]
    pub fn signer(self) -> Option<&'a v2::Authority> {
        let all = self.authorities()?;
        if all.is_next_trusted { all.next.as_ref() } else { all.current.as_ref() }
    }

    /// The CAs, and the one among them that signs.
    ///
    /// # Errors
    /// The cluster has no CA of its own.
    pub fn require_authority(self) -> Result<(&'a v2::Authorities, &'a v2::Authority), pb::Refusal> {
        self.authorities().zip(self.signer()).ok_or_else(change::no_authority)
    }

    /// The tokens, including some that have expired.
    pub fn tokens(self) -> impl Iterator<Item = &'a v2::JoinToken> {
        self.access.enrollment.tokens.values().map(Arc::as_ref)
    }

    /// All nodes, including those that [were removed](Self::is_removed) in another way than by their id.
    pub fn nodes(self) -> impl Iterator<Item = &'a v2::EnrolledNode> {
        self.access.enrollment.nodes.values().map(Arc::as_ref)
    }

    /// One node.
    #[must_use]
    pub fn node(self, id: &str) -> Option<&'a v2::EnrolledNode> {
        self.access.enrollment.nodes.get(id).map(Arc::as_ref)
    }

    /// Whether a master is not a member, or another node has no user. Its certificate is then not renewed.
    #[must_use]
    pub fn is_removed(self, node: &v2::EnrolledNode) -> bool {
        match node.role() {
            NodeRole::Master => self.members.is_none_or(|all| all.get(NodeId(node.member)).is_none()),
            _ => !self.access.users.contains_key(&node.id),
        }
    }

    /// Checks that every token and node has a CA that can sign for it.
    pub(super) fn check(self) -> Result<(), String> {
        let records = &self.access.enrollment;
        match self.authorities() {
            None if records.tokens.is_empty() && records.nodes.is_empty() => Ok(()),
            None => Err("there are join tokens or nodes, but there is no CA".to_owned()),
            Some(all) if all.current.is_none() || self.signer().is_none() => {
                Err("no CA can sign certificates".to_owned())
            }
            Some(_) => Ok(()),
        }
    }
}

fn read<'a>(txn: &'a Txn<'_>) -> Enrollment<'a> {
    Enrollment::new(txn.tables(), txn.shared().members.get())
}

impl Access {
    /// Checks the key in a certificate, because a removed node's name can be given to another node. Returns the
    /// `password_since` of the caller, which makes its open streams end with its user. That is 0 for any other certificate.
    ///
    /// # Errors
    /// The name belongs to a node with another key.
    pub fn node_login(&self, name: &str, key_hash: &[u8]) -> Result<u64, pb::Refusal> {
        match self.enrollment.nodes.get(name).zip(self.users.get(name)) {
            Some((node, user)) if node.key_hash == key_hash => Ok(user.since),
            Some(_) => Err(KeyError::NoUser
                .about("this certificate is that of a removed node, whose name another node has now")),
            None => Ok(0),
        }
    }
}

impl Record for v2::Authorities {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.enrollment.authorities = new.map(Arc::new);
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        tables.enrollment.authorities.as_deref().cloned()
    }
}

impl Record for v2::JoinToken {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &String, new: Option<Self>) {
        set(&mut tables.enrollment.tokens, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, id: &String) -> Option<Self> {
        tables.enrollment.tokens.get(id).map(|token| token.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &String) -> Result<(), String> {
        require_own_id(self.id == *id)
    }
}

impl Record for v2::EnrolledNode {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &String, new: Option<Self>) {
        set(&mut tables.enrollment.nodes, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, id: &String) -> Option<Self> {
        tables.enrollment.nodes.get(id).map(|node| node.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &String) -> Result<(), String> {
        require_own_id(self.id == *id)
    }
}
