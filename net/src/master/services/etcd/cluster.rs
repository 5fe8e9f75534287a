//! The service `Cluster`.
//!
//! In etcd a member is added by its peer URL alone, and announces its name and its client URLs when it starts. Until then, its
//! client address here is a placeholder that does not resolve.

use super::{Answer, Etcd, PortsWithTls, Repeat, status};
use crate::{
    master::view::Standing,
    shared::{limits::ANNOUNCE_RETRY, rt},
};
use pb::{MemberPart, RefusalCode, member_change::Change};
use quorate_core::{
    level::{KEYS_LEVEL, SAFEGUARDS_LEVEL},
    state::{Area, Mode, State},
    types::NodeId,
};
use quorate_proto::{
    etcd::{
        Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
        MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
    },
    v1 as pb,
};
use tonic::Status;

/// The client address of a member that has not announced one yet. No name under `invalid` resolves (RFC 6761).
#[must_use]
pub fn unknown_address(node: NodeId) -> String {
    format!("member-{node}.invalid:1")
}

/// The same for a member that promotes itself when it has caught up. So the one entry that adds it also says what it is to become.
fn unknown_address_of_voter(node: NodeId) -> String {
    format!("member-{node}.voter.invalid:1")
}

/// The id of a new member. It has 48 bits, so that it is exact as a number in JSON.
#[cfg(not(madsim))]
fn new_id(_peer_address: &str) -> u64 {
    (rt::random() >> 16).max(1)
}

/// The simulator's rules know a master by its number, which follows from the last digit of its host.
#[cfg(madsim)]
fn new_id(peer_address: &str) -> u64 {
    let digit = peer_address.split(':').next().and_then(|host| host.chars().last()?.to_digit(10));
    u64::from(digit.unwrap_or(0)) + 1
}

/// The `host:port` of a URL.
///
/// # Errors
/// The text says what is wrong with the URL, and what would be right.
pub fn address_of_url(url: &str) -> Result<String, String> {
    let uri: hyper::Uri = url.trim().parse().unwrap_or_default();
    // The parser lets brackets stand anywhere in a host.
    let is_whole = |host: &&str| {
        !host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host).contains(['[', ']'])
    };

    match (uri.scheme_str(), uri.host().filter(is_whole), uri.port_u16(), uri.path()) {
        (Some("http" | "https"), Some(host), Some(port), "/") => Ok(format!("{host}:{port}")),
        _ => Err(format!("`{url}` is wrong: write http://HOST:PORT or https://HOST:PORT")),
    }
}

fn peer_address(urls: &[String]) -> Answer<String> {
    let [url] = urls else {
        return Err(Status::invalid_argument(format!(
            "peerURLs has {} URLs: a member has exactly one",
            urls.len()
        )));
    };
    address_of_url(url).map_err(|why| Status::invalid_argument(format!("peerURLs: {why}")))
}

fn member_not_found() -> Status {
    Status::not_found("etcdserver: member not found")
}

fn record(state: &State, id: u64) -> Answer<pb::MemberRecord> {
    state.members().and_then(|members| members.get(NodeId(id))).cloned().ok_or_else(member_not_found)
}

/// A member as etcd shows it.
fn member(state: &State, node: NodeId, record: &pb::MemberRecord, has_tls: PortsWithTls) -> Member {
    let [peers, clients] = [has_tls.peers, has_tls.clients].map(|it| if it { "https" } else { "http" });
    let (name, client_ur_ls) = match state.member_name(node).filter(|it| !it.name.is_empty()) {
        Some(named) => (named.name.clone(), named.client_urls.clone()),
        None if [unknown_address(node), unknown_address_of_voter(node)].contains(&record.client_address) => {
            Default::default()
        }
        None => (format!("master-{node}"), vec![format!("{clients}://{}", record.client_address)]),
    };
    let peer_ur_ls = vec![format!("{peers}://{}", record.peer_address)];
    Member { id: node.0, name, peer_ur_ls, client_ur_ls, is_learner: record.part() == MemberPart::Learner }
}

impl Etcd {
    fn members(&self, state: &State, records: &[pb::MemberRecord]) -> MemberListResponse {
        let members = records
            .iter()
            .map(|record| member(state, NodeId(record.id), record, self.shared.has_tls))
            .collect();
        MemberListResponse { header: self.header(0), members }
    }

    pub(super) async fn member_list(&self, request: MemberListRequest) -> Answer<MemberListResponse> {
        self.has_level().await?;
        let state = if request.linearizable { self.newest_state().await? } else { self.state().await? };
        Ok(self.members(&state, &state.members().map(|it| it.record().members).unwrap_or_default()))
    }

    async fn change_member(&self, change: Change) -> Answer<MemberListResponse> {
        self.has_level().await?;

        // The state is read before the change, which may remove this master.
        let state = self.state().await?;
        let promotes = matches!(change, Change::Promote(_));
        let peer_address = match &change {
            Change::Add(member) | Change::Update(member) => Some(member.peer_address.clone()),
            _ => None,
        };

        let changes = vec![pb::MemberChange { change: Some(change) }];
        match self.change(|request_id| pb::ChangeMembersRequest { request_id, changes }).await {
            Ok(reply) => Ok(self.members(&state, &reply.membership.unwrap_or_default().members)),
            Err(refused) => Err(match refused.refusal.code() {
                RefusalCode::NotFound => member_not_found(),
                RefusalCode::AlreadyExists if self.has_member_at(peer_address).await => {
                    Status::failed_precondition("etcdserver: Peer URLs already exists")
                }
                RefusalCode::Precondition if promotes => Status::failed_precondition(
                    "etcdserver: can only promote a learner member which is in sync with leader",
                ),
                _ => status(refused),
            }),
        }
    }

    async fn has_member_at(&self, peer_address: Option<String>) -> bool {
        let members = self.members_after(None).await.unwrap_or_default();
        members.iter().any(|member| Some(&member.peer_address) == peer_address.as_ref())
    }

    /// The members as the leader knows them, after a change if one is given.
    ///
    /// # Errors
    /// Why the change is refused, or there is no answer.
    pub async fn members_after(&self, change: Option<Change>) -> Result<Vec<pb::Member>, pb::Refusal> {
        if change.is_some() {
            self.change(|request_id| pb::ChangeMembersRequest {
                request_id,
                changes: vec![pb::MemberChange { change }],
            })
            .await
            .map_err(|refused| refused.refusal)?;
        }

        let listed = self.ask(&pb::ListMembersRequest { stale: false }, Repeat::Harmless).await;
        listed.map(|reply| reply.members).map_err(|refused| refused.refusal)
    }

    /// Adds a member. Every member begins as a learner, so that one that never starts does not count against the majority.
    pub(super) async fn member_add(&self, request: MemberAddRequest) -> Answer<MemberAddResponse> {
        self.permit(|rights| rights.area(Mode::Write, Area::Members)).await?;

        let peer_address = peer_address(&request.peer_ur_ls)?;
        self.has_level().await?;

        let id = new_id(&peer_address);
        let address_says_voter = !request.is_learner && self.standing().level >= SAFEGUARDS_LEVEL;
        let client_address = if address_says_voter {
            unknown_address_of_voter(NodeId(id))
        } else {
            unknown_address(NodeId(id))
        };
        let all = self.change_member(Change::Add(pb::AddMember { id, peer_address, client_address })).await?;

        // This entry outlasts a change of the address, and programs of lower levels read only it.
        if !request.is_learner {
            let noted = self.note_promotion(NodeId(id)).await;
            if !address_says_voter {
                noted?;
            }
        }

        let member = all.members.iter().find(|it| it.id == id).cloned();
        Ok(MemberAddResponse { header: all.header, member, members: all.members })
    }

    /// Records that a member is to promote itself when it has caught up.
    async fn note_promotion(&self, node: NodeId) -> Answer<()> {
        self.call(pb::MemberName { node: node.0, promotes: true, ..Default::default() }, Repeat::Harmless)
            .await
            .map(drop)
    }

    pub(super) async fn member_remove(&self, request: MemberRemoveRequest) -> Answer<MemberListResponse> {
        self.change_member(Change::Remove(request.id)).await
    }

    pub(super) async fn member_update(&self, request: MemberUpdateRequest) -> Answer<MemberListResponse> {
        self.permit(|rights| rights.area(Mode::Write, Area::Members)).await?;
        let pb::MemberRecord { id, client_address, .. } = record(&self.newest_state().await?, request.id)?;
        self.change_member(Change::Update(pb::AddMember {
            id,
            peer_address: peer_address(&request.peer_ur_ls)?,
            client_address,
        }))
        .await
    }

    pub(super) async fn member_promote(&self, request: MemberPromoteRequest) -> Answer<MemberListResponse> {
        self.permit(|rights| rights.area(Mode::Write, Area::Members)).await?;
        if record(&self.newest_state().await?, request.id)?.part() != MemberPart::Learner {
            return Err(Status::failed_precondition("etcdserver: can only promote a learner member"));
        }
        self.change_member(Change::Promote(request.id)).await
    }

    /// Tells the cluster this master's name and client URLs, and the key limits of its settings. Promotes this master if it was
    /// added as a voter. Retries until all that is done.
    pub async fn announce(&self, name: &str, client_urls: &[String], limits: pb::KeyLimits) {
        let mut last_reason = String::new();
        while let Err(status) = self.try_announce(name, client_urls, limits).await {
            if std::mem::replace(&mut last_reason, status.message().to_owned()) != status.message() {
                tracing::info!(why = last_reason, "not ready yet");
            }
            rt::sleep(ANNOUNCE_RETRY).await;
        }
    }

    /// Repeats [`Self::announce`] whenever the cluster has forgotten it, as one does that is held below the level of etcd's API.
    /// Runs until it is dropped.
    pub async fn stay_announced(&self, name: &str, client_urls: &[String], limits: pb::KeyLimits) {
        let mut standing = self.api.node.view().standing.subscribe();
        let is_due = |it: &Standing| !it.is_named && it.level >= KEYS_LEVEL && !it.serves_nothing;

        while standing.wait_for(is_due).await.is_ok() {
            // This master may not have applied its last announcement yet.
            rt::sleep(ANNOUNCE_RETRY).await;
            if is_due(&self.standing()) {
                self.announce(name, client_urls, limits).await;
            }
        }
    }

    async fn try_announce(&self, name: &str, client_urls: &[String], limits: pb::KeyLimits) -> Answer<()> {
        let node = self.api.node.identity().node;
        let state = self.newest_state().await?;
        let own = record(&state, node.0)?;

        if state.key_limits() != limits {
            self.call(limits, Repeat::Harmless).await?;
        }

        // The client address that says so is replaced next.
        let known = state.member_name(node);
        let address_says_voter = own.client_address == unknown_address_of_voter(node);
        if address_says_voter {
            self.note_promotion(node).await?;
        }

        // etcd lets members share a client URL, such as that of a load balancer.
        let is_free = |address: &String| {
            state.members().is_some_and(|all| all.iter().all(|(_, it)| it.client_address != *address))
        };
        let announced = client_urls.iter().find_map(|url| address_of_url(url).ok()).filter(is_free);
        if let Some(client_address) = announced.or_else(|| address_says_voter.then(|| unknown_address(node)))
        {
            let peer_address = own.peer_address.clone();
            self.change_member(Change::Update(pb::AddMember { id: node.0, peer_address, client_address }))
                .await?;
        }

        if own.part() == MemberPart::Learner && (address_says_voter || known.is_some_and(|it| it.promotes)) {
            self.change_member(Change::Promote(node.0)).await?;
        }

        let named = pb::MemberName {
            node: node.0,
            name: name.to_owned(),
            client_urls: client_urls.to_vec(),
            promotes: false,
        };
        if known != Some(&named) {
            self.call(named, Repeat::Harmless).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_a_url_must_enclose_its_whole_host() {
        assert_eq!(address_of_url("https://[::1]:2380/").as_deref(), Ok("[::1]:2380"));
        for url in ["https://H[us::1]:2380/", "https://[Z:1@]:2/"] {
            assert!(address_of_url(url).is_err(), "{url}");
        }
    }
}
