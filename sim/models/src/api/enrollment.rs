//! Who may join the cluster and renew a certificate, and when a CA rotation takes its steps.
//!
//! The model knows the tokens and the nodes from the accepted requests. From the state, it reads only what
//! `quorate ca status` shows: the CA that signs, the CAs that are valid, and the nodes that were removed.

use crate::judge::{Judge, Promise};
use pb::{change_users_request::Change as UserChange, client_reply::Body as Reply};
use quorate_core::{
    command::LogCommand,
    state::{State, enrollment::node_id},
};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, NodeRole, change_enrollment_request::Change},
};
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub(super) struct Enrollment {
    tokens: BTreeMap<String, v2::JoinToken>,
    nodes: BTreeMap<String, v2::EnrolledNode>,
    /// The valid CAs: the current one, and during a rotation the next one.
    authorities: Vec<String>,
    signer: String,
}

impl Enrollment {
    pub(super) fn committed(
        &mut self,
        judge: &mut Judge<'_>,
        state: &State,
        command: &LogCommand,
        reply: &pb::ClientReply,
    ) {
        let refusal = if let Some(Reply::Refusal(refusal)) = &reply.body { Some(refusal) } else { None };

        match (command, refusal) {
            (LogCommand::Enrollment { request }, _) => match (&request.change, refusal) {
                (Some(change), Some(why)) => self.rejected(judge, state, change, why),
                (Some(change), None) => self.accepted(judge, state, change),
                (None, _) => {}
            },
            (LogCommand::Users { change }, None) => {
                // A node loses its name with its user.
                if let UserChange::DeleteUser(name) = &**change {
                    self.nodes.remove(name);
                }
            }
            _ => {}
        }
    }

    fn rejected(&self, judge: &mut Judge<'_>, state: &State, change: &Change, why: &pb::Refusal) {
        let is_wrong = match change {
            // The model has no wall clock, so it is sure only of a token that never expires.
            Change::Enroll(request) if why.message.contains("join token") => {
                self.token(request).is_some_and(|token| token.ends_wall_ms == u64::MAX)
            }
            Change::Report(report) if why.message.contains("has no node") => self.may_renew(state, report),
            _ => return,
        };
        judge.check(Promise::AdmissionTrue, !is_wrong, || format!("{change:?} is rejected: {}", why.message));
    }

    fn accepted(&mut self, judge: &mut Judge<'_>, state: &State, change: &Change) {
        match change {
            Change::AddAuthority(new) if !self.authorities.contains(&new.name) => {
                if self.authorities.is_empty() {
                    self.signer.clone_from(&new.name);
                }
                self.authorities.push(new.name.clone());
                self.tokens.clear();
            }
            Change::AddToken(token) => _ = self.tokens.insert(token.id.clone(), token.clone()),
            Change::RevokeToken(id) => _ = self.tokens.remove(id),
            Change::RemoveNode(id) => _ = self.nodes.remove(id),
            Change::Enroll(request) => self.enroll(judge, state, request),
            Change::Report(report) => {
                judge.check(Promise::AdmissionTrue, self.may_renew(state, report), || {
                    format!("{} may renew its certificate, but it has not joined with that key", report.node)
                });
                self.nodes.entry(report.node.clone()).or_default().in_use.clone_from(&report.in_use);
            }
            _ => {}
        }
        self.follow_rotation(judge, state);
    }

    /// The token that admits this node, unless it has expired.
    fn token(&self, request: &v2::Enroll) -> Option<&v2::JoinToken> {
        let token = self.tokens.get(&request.token)?;
        (token.secret_hash == request.secret_hash && token.role == request.role).then_some(token)
    }

    fn may_renew(&self, state: &State, report: &v2::NodeReport) -> bool {
        self.nodes.get(&report.node).is_some_and(|it| it.key_hash == report.key_hash)
            && is_present(state, &report.node)
    }

    fn enroll(&mut self, judge: &mut Judge<'_>, state: &State, request: &v2::Enroll) {
        let id = node_id(request.role(), &request.name);
        let is_admitted = self.token(request).is_some_and(|token| token.ends_wall_ms > 1);
        judge.check(Promise::AdmissionTrue, is_admitted, || {
            format!("{id} has joined with the token {}, which does not admit it", request.token)
        });

        // A master that is not a member has given up its name.
        let is_taken = request.role() != NodeRole::Master
            && self.nodes.get(&id).is_some_and(|it| it.key_hash != request.key_hash);
        judge.check(Promise::AdmissionTrue, !is_taken, || format!("another key has taken the name {id}"));

        let in_use = message!(v2::CertificatesInUse {
            trusted: self.authorities.clone(),
            issuer: self.signer.clone()
        });
        let mut node = message!(v2::EnrolledNode { role: request.role, in_use: Some(in_use) });
        node.key_hash = request.key_hash.clone();
        self.nodes.insert(id.clone(), node);

        let is_listed = state.enrollment().node(&id).is_some();
        judge.check(Promise::RequestEffective, is_listed, || format!("{id} has joined, but is not listed"));
    }

    /// A step that is early separates a node from the others. One that is late leaves a retired CA valid.
    fn follow_rotation(&mut self, judge: &mut Judge<'_>, state: &State) {
        if let [_, next] = &self.authorities[..] {
            let present = || self.nodes.iter().filter(|(id, _)| is_present(state, id)).map(|(_, node)| node);
            let trusts = |node: &v2::EnrolledNode| node.in_use.iter().any(|it| it.trusted.contains(next));
            let has_renewed = |node: &v2::EnrolledNode| node.in_use.iter().any(|it| it.issuer == *next);

            if present().all(trusts) {
                self.signer.clone_from(next);
            }
            if self.signer == *next && present().all(|it| has_renewed(it) || it.role() == NodeRole::Admin) {
                self.authorities.remove(0);
            }
        }

        let signer = state.enrollment().signer().map_or("", |it| &it.name);
        let valid = Vec::from_iter(state.enrollment().valid_authorities().map(|it| it.name.clone()));
        judge.check(Promise::RotationInStep, (signer, &valid) == (&self.signer, &self.authorities), || {
            format!(
                "the CA {signer} signs and {valid:?} are valid, but the nodes' reports call for {} and {:?}",
                self.signer, self.authorities
            )
        });
    }
}

/// Whether the cluster lists a node, and has not removed its member or its user.
fn is_present(state: &State, id: &str) -> bool {
    state.enrollment().node(id).is_some_and(|node| !state.enrollment().is_removed(node))
}
