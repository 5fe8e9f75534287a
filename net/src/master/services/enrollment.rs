//! The service `quorate.v2.Enrollment`. The state decides who gets a certificate, and this service signs it.

use super::{Api, Etcd, backup::caught_up, refuse};
use crate::{
    errors::status_of,
    master::driver::audit,
    shared::{
        issuing::{self, Applicant},
        limits::JOIN_TOKEN_LIFETIME,
        rt,
    },
};
use quorate_core::{
    limits::JOIN_TOKEN_MS,
    state::{State, enrollment::node_id},
    types::{Index, NodeId},
};
use quorate_proto::{
    message,
    v1::{self as pb, RefusalCode},
    v2::{self, NodeRole, change_enrollment_request::Change, enrollment_server::Enrollment},
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The size of a token's secret.
const SECRET_BYTES: usize = 16;

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct EnrollmentService {
    pub(super) api: Api,
    /// Changes the members with the master's own permissions.
    pub(super) etcd: Arc<Etcd>,
}

fn invalid(message: String) -> Status {
    refuse(RefusalCode::Invalid, message)
}

fn refused(refusal: pb::Refusal) -> Status {
    status_of(&refusal)
}

fn endpoints(state: &State) -> Vec<String> {
    state.members().into_iter().flat_map(|all| all.iter()).map(|(_, it)| it.client_address.clone()).collect()
}

/// The CAs, tokens and nodes without their secrets.
fn status(state: &State) -> v2::EnrollmentStatus {
    let enrollment = state.enrollment();
    let wall_ms = rt::wall_ms();

    let mut status = message!(v2::EnrollmentStatus {
        authorities: enrollment.authorities().cloned(),
        tokens: enrollment.tokens().filter(|it| it.ends_wall_ms > wall_ms).cloned().collect(),
        nodes: enrollment.nodes().cloned().collect(),
        removed: enrollment.nodes().filter(|it| enrollment.is_removed(it)).map(|it| it.id.clone()).collect(),
        awaited: enrollment.awaited().map(|it| it.id.clone()).collect()
    });

    if let Some(all) = &mut status.authorities {
        all.current.iter_mut().chain(&mut all.next).for_each(|it| it.key.clear());
    }
    status.tokens.iter_mut().for_each(|it| it.secret_hash.clear());
    status
}

impl EnrollmentService {
    /// The state with all that is committed now, so that a revocation or a removal counts at once.
    async fn newest(&self) -> Result<State, Status> {
        let api = self.api.as_master();
        let (index, _) = api.ask(pb::ListMembersRequest { stale: false }).await?;
        Ok(caught_up(&api, Index(index)).await?.state)
    }

    /// Returns the state after a change.
    async fn change(api: &Api, change: Change) -> Result<State, Status> {
        let (index, _) = api.ask_v2(message!(v2::ChangeEnrollmentRequest { change: Some(change) })).await?;
        Ok(caught_up(api, Index(index)).await?.state)
    }

    async fn change_for<T>(
        &self,
        request: Request<T>,
        change: impl FnOnce(T) -> Change,
    ) -> Answer<v2::EnrollmentStatus> {
        let api = self.api.of(&request);
        Ok(Response::new(status(&Self::change(&api, change(request.into_inner())).await?)))
    }

    /// The newest state, for a caller with the role root.
    async fn newest_for_root(&self, api: &Api) -> Result<State, Status> {
        let state = self.newest().await?;
        state.access().rights(api.caller()).and_then(|it| it.root()).map_err(refused)?;
        Ok(state)
    }

    async fn add_member(&self, state: &State, id: u64, member: pb::AddMember) -> Result<(), Status> {
        if state.members().is_some_and(|all| all.get(NodeId(id)).is_some()) {
            return Ok(());
        }

        let change = pb::member_change::Change::Add(pb::AddMember { id, ..member });
        self.etcd.members_after(Some(change)).await.map(drop).map_err(|refusal| match refusal.code() {
            // Most often another master is joining, so the client should try again.
            RefusalCode::Precondition => refuse(RefusalCode::Unavailable, refusal.message),
            _ => refused(refusal),
        })
    }
}

#[tonic::async_trait]
impl Enrollment for EnrollmentService {
    async fn get_authorities(
        &self,
        _: Request<v2::GetAuthoritiesRequest>,
    ) -> Answer<v2::GetAuthoritiesReply> {
        let state = self.newest().await?;
        let certificates = state.enrollment().valid_authorities().map(|it| it.certificate.clone()).collect();
        Ok(Response::new(message!(v2::GetAuthoritiesReply { certificates: certificates })))
    }

    async fn enroll(&self, request: Request<v2::EnrollRequest>) -> Answer<v2::NodeFiles> {
        let address = self.api.of(&request).caller().address.clone();
        let request = request.into_inner();
        let (role, member) = (request.role(), request.member.unwrap_or_default());
        let id = node_id(role, &request.name);
        let applicant = Applicant::of(&request.signing_request).map_err(invalid)?;
        if let Some(host) = request.hosts.iter().find(|host| !host.is_ascii()) {
            return Err(invalid(format!("hosts has `{host:.80}`: a host name must be ASCII")));
        }

        let enroll = message!(v2::Enroll {
            token: request.token.clone(),
            secret_hash: issuing::hash(&request.secret),
            role: request.role,
            name: request.name,
            key_hash: applicant.key_hash(),
            hosts: request.hosts,
            peer_address: member.peer_address.clone()
        });

        // Anybody can call this, so only a valid token may cause a log entry.
        self.newest().await?.enrollment().check_token(&enroll, rt::wall_ms()).map_err(|refusal| {
            tracing::warn!(address, why = refusal.message, "a node may not join");
            refused(refusal)
        })?;
        let mut state = Self::change(&self.api.as_master(), Change::Enroll(enroll)).await?;

        if let Some(node) = state.enrollment().node(&id).filter(|_| role == NodeRole::Master) {
            self.add_member(&state, node.member, member).await?;
            state = self.newest().await?;
        }

        let enrollment = state.enrollment();
        let node = enrollment.check_node(&id, &applicant.key_hash()).map_err(refused)?;
        let (all, signer) = enrollment.require_authority().map_err(refused)?;
        let caller = pb::Caller { user: id.clone(), address, ..Default::default() };
        audit(&caller, &format!("join with the token {}", request.token), None, None);

        Ok(Response::new(message!(v2::NodeFiles {
            certificate: applicant.certify(node, signer, all.lifetime_ms).map_err(Status::internal)?,
            authorities: enrollment.valid_authorities().map(|it| it.certificate.clone()).collect(),
            endpoints: endpoints(&state),
            member: node.member
        })))
    }

    async fn renew(&self, request: Request<v2::RenewRequest>) -> Answer<v2::NodeFiles> {
        let v2::RenewRequest { node: id, signing_request, in_use, .. } = request.into_inner();
        let applicant = Applicant::of(&signing_request).map_err(invalid)?;
        let key_hash = applicant.key_hash();

        let mut state = self.newest().await?;
        let is_news = state.enrollment().check_node(&id, &key_hash).map_err(refused)?.in_use != in_use;
        if is_news || state.enrollment().can_advance() {
            let report = message!(v2::NodeReport {
                node: id.clone(),
                key_hash: key_hash.clone(),
                in_use: in_use.clone()
            });
            state = Self::change(&self.api.as_master(), Change::Report(report)).await?;
        }

        let enrollment = state.enrollment();
        let node = enrollment.check_node(&id, &key_hash).map_err(refused)?;
        let (all, _) = enrollment.require_authority().map_err(refused)?;
        let orders = enrollment.orders(&in_use.unwrap_or_default(), rt::wall_ms()).map_err(refused)?;
        let certificate = orders.signer.map(|signer| applicant.certify(node, signer, all.lifetime_ms));

        Ok(Response::new(message!(v2::NodeFiles {
            certificate: certificate.transpose().map_err(Status::internal)?.unwrap_or_default(),
            authorities: vec![orders.trusted.certificate.clone()],
            keeps_authorities: orders.keeps_authorities,
            endpoints: endpoints(&state),
            again_after_ms: orders.again_after_ms,
            member: node.member
        })))
    }

    async fn get_progress(&self, request: Request<v2::GetProgressRequest>) -> Answer<v2::NodeProgress> {
        let request = request.into_inner();
        let key_hash = Applicant::of(&request.signing_request).map_err(invalid)?.key_hash();
        let state = self.newest().await?;
        let enrollment = state.enrollment();

        let node = enrollment.check_node(&request.node, &key_hash).map_err(refused)?;
        Ok(Response::new(message!(v2::NodeProgress {
            is_working: state.is_working(node),
            member: node.member
        })))
    }

    async fn create_token(&self, request: Request<v2::CreateTokenRequest>) -> Answer<v2::Invitation> {
        let api = self.api.of(&request);
        let v2::CreateTokenRequest { role, lifetime_ms, .. } = request.into_inner();
        let lifetime_ms = match lifetime_ms {
            0 => JOIN_TOKEN_LIFETIME.as_millis() as u64,
            1..=JOIN_TOKEN_MS => lifetime_ms,
            _ => return Err(invalid(format!("lifetime_ms is {lifetime_ms}: {JOIN_TOKEN_MS} is the limit"))),
        };

        let id = issuing::random_name().map_err(Status::internal)?;
        let secret = rt::secret().map_err(Status::internal)?[..SECRET_BYTES].to_vec();
        let token = message!(v2::JoinToken {
            id: id.clone(),
            secret_hash: issuing::hash(&secret),
            role: role,
            ends_wall_ms: rt::wall_ms() + lifetime_ms
        });
        let state = Self::change(&api, Change::AddToken(token)).await?;

        let hashes = state
            .enrollment()
            .valid_authorities()
            .map(|it| Ok(issuing::hash(&issuing::decode(&it.certificate)?)));
        Ok(Response::new(message!(v2::Invitation {
            token: id,
            secret: secret.into(),
            role: role,
            authority_hashes: hashes.collect::<Result<_, String>>().map_err(Status::internal)?,
            endpoints: endpoints(&state)
        })))
    }

    async fn revoke_token(&self, request: Request<v2::RevokeTokenRequest>) -> Answer<v2::EnrollmentStatus> {
        self.change_for(request, |it| Change::RevokeToken(it.token)).await
    }

    async fn remove_node(&self, request: Request<v2::RemoveNodeRequest>) -> Answer<v2::EnrollmentStatus> {
        self.change_for(request, |it| Change::RemoveNode(it.node)).await
    }

    async fn set_lifetime(&self, request: Request<v2::SetLifetimeRequest>) -> Answer<v2::EnrollmentStatus> {
        self.change_for(request, |it| Change::SetLifetimeMs(it.lifetime_ms)).await
    }

    async fn add_authority(&self, request: Request<v2::AddAuthorityRequest>) -> Answer<v2::EnrollmentStatus> {
        let state = self.newest_for_root(&self.api.of(&request)).await?;
        let authority =
            issuing::authority(&request.get_ref().certificate, &request.get_ref().key).map_err(invalid)?;

        // The same change would begin a rotation to a key that others may have seen.
        let enrollment = state.enrollment();
        if enrollment.authorities().is_some()
            && enrollment.valid_authorities().all(|it| it.name != authority.name)
        {
            return Err(refuse(
                RefusalCode::AlreadyExists,
                "the cluster has a CA: replace it with `quorate ca rotate`",
            ));
        }
        self.change_for(request, |_| Change::AddAuthority(authority)).await
    }

    async fn rotate_authority(
        &self,
        request: Request<v2::RotateAuthorityRequest>,
    ) -> Answer<v2::EnrollmentStatus> {
        let state = self.newest_for_root(&self.api.of(&request)).await?;
        if state.enrollment().require_authority().map_err(refused)?.0.next.is_some() {
            return Ok(Response::new(status(&state)));
        }

        let authority = issuing::new_authority().map_err(Status::internal)?;
        self.change_for(request, |_| Change::AddAuthority(authority)).await
    }

    async fn get(&self, request: Request<v2::GetEnrollmentRequest>) -> Answer<v2::EnrollmentStatus> {
        Ok(Response::new(status(&self.newest_for_root(&self.api.of(&request)).await?)))
    }
}
