//! Gets a node's first certificate with a token, and makes a voter of a master that has joined.

use super::{
    CredentialsDirectory, Error, JoinToken,
    directory::{AUTHORITIES, CERTIFICATE},
};
use crate::limits::RENEWAL_RETRY;
use futures::{StreamExt as _, stream::FuturesUnordered};
use quorate_net::{
    Client, ClientError, ClientOptions, Credentials, Etcd, issuing,
    tls::{Tls, TlsFiles, TlsOptions},
};
use quorate_proto::{
    message,
    v1::{self as pb, RefusalCode, member_change::Change},
    v2::{self, NodeRole},
};
use std::sync::Arc;
use tokio::time::sleep;

/// The CAs that match the token. No secret is sent to a master that they do not verify.
const PINNED: &str = "pinned.pem";
/// Exists until a master has become a voter once. An operator may demote it afterwards.
const JOINING: &str = "joining";

/// Who wants to join.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Applicant {
    /// Must be the token's role.
    pub role: NodeRole,
    /// Unique among the nodes with that role.
    pub name: String,
    /// For a master, its addresses.
    pub member: Option<pb::AddMember>,
    /// For a master, the hosts in its certificate.
    pub hosts: Vec<String>,
}

impl Applicant {
    /// An applicant without addresses.
    #[must_use]
    pub const fn new(role: NodeRole, name: String) -> Self {
        Self { role, name, member: None, hosts: Vec::new() }
    }
}

/// Asks one master for its CAs. The response is not authenticated, and counts only if it matches a token.
async fn claimed_authorities(endpoint: &String, options: ClientOptions) -> Result<Vec<String>, Error> {
    let mut unverified = TlsOptions::default();
    unverified.trusts_any_server = true;
    let tls =
        Tls::load_with(TlsFiles::default(), unverified)?.connector(Some(issuing::MASTER_NAME.to_owned()))?;

    let client =
        Client::with_credentials(std::slice::from_ref(endpoint), options, Credentials::from(Some(tls)))?;
    let reply = client
        .enrollment(|mut it| async move { it.get_authorities(v2::GetAuthoritiesRequest::default()).await });
    Ok(reply.await?.certificates)
}

async fn pinned_authorities(token: &JoinToken, options: ClientOptions) -> Result<Vec<String>, Error> {
    let mut failure = None;
    let mut answers = FuturesUnordered::from_iter(
        token.invitation.endpoints.iter().map(|it| claimed_authorities(it, options)),
    );

    while let Some(answer) = answers.next().await {
        match answer {
            Ok(all) if all.iter().any(|it| token.pins(it)) => {
                return Ok(all.into_iter().filter(|it| token.pins(it)).collect());
            }
            Ok(_) => {
                failure = Some(Error::Local(format!(
                    "the masters at {} do not have the CA that the token names: the token is for another cluster, or \
                     the CA has been rotated since",
                    token.invitation.endpoints.join(", ")
                )));
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or_else(|| Error::Local("the token names no master".to_owned())))
}

impl CredentialsDirectory {
    /// Checks that the directory has no certificate from another cluster than the token's.
    ///
    /// # Errors
    /// It has one.
    pub fn require_cluster_of(&self, token: &JoinToken) -> Result<(), Error> {
        if !self.has(CERTIFICATE) || self.authorities()?.iter().any(|it| token.pins(it)) {
            return Ok(());
        }

        Err(Error::Local(format!(
            "{} has credentials from another CA than the token's: the token is for another cluster, or is older or newer \
             than a CA rotation; to give these credentials up, delete that directory",
            self.path().display()
        )))
    }

    /// Gets a certificate with a token, and stores it. Returns a master's member id. The call can be repeated.
    ///
    /// # Errors
    /// The token is rejected, its masters do not respond, or a file cannot be written.
    pub async fn enroll(
        &self,
        token: &JoinToken,
        applicant: &Applicant,
        options: ClientOptions,
    ) -> Result<u64, Error> {
        self.require_cluster_of(token)?;
        let pinned = pinned_authorities(token, options).await?;

        self.create()?;
        self.write(PINNED, &pinned.concat())?;
        let client = self.anonymous_client(PINNED, &token.invitation.endpoints, options)?;

        let enrolled = self.enroll_through(&client, token, applicant).await;
        self.remove(PINNED)?;
        enrolled
    }

    /// Like [`enroll`](Self::enroll), for a directory that exists, and with a client that verifies the masters.
    ///
    /// # Errors
    /// Like [`enroll`](Self::enroll).
    pub async fn enroll_through(
        &self,
        client: &Client,
        token: &JoinToken,
        applicant: &Applicant,
    ) -> Result<u64, Error> {
        let request = &message!(v2::EnrollRequest {
            token: token.invitation.token.clone(),
            secret: token.invitation.secret.clone(),
            role: applicant.role.into(),
            name: applicant.name.clone(),
            signing_request: self.signing_request()?,
            member: applicant.member.clone(),
            hosts: applicant.hosts.clone()
        });
        let files = client.enrollment(|mut it| async move { it.enroll(request.clone()).await }).await?;

        if applicant.role == NodeRole::Master {
            self.write(JOINING, "")?;
        }
        self.store(&files)?;
        Ok(files.member)
    }

    /// Asks whether the node has begun its work. `None`: it has not joined, or was removed.
    ///
    /// # Errors
    /// The masters do not respond, or a file is damaged.
    pub async fn progress(
        &self,
        endpoints: &[String],
        options: ClientOptions,
    ) -> Result<Option<v2::NodeProgress>, Error> {
        let Some((node, _)) = self.describe()? else { return Ok(None) };
        let request =
            &message!(v2::GetProgressRequest { node: node, signing_request: self.signing_request()? });

        let client = self.anonymous_client(AUTHORITIES, endpoints, options)?;
        match client.enrollment(|mut it| async move { it.get_progress(request.clone()).await }).await {
            Err(ClientError::Refused { code: RefusalCode::NotFound, .. }) => Ok(None),
            answer => Ok(Some(answer?)),
        }
    }
}

/// Promotes a master that has just joined, as soon as the leader finds that it has caught up.
pub async fn promote(directory: CredentialsDirectory, id: u64, master: Arc<Etcd>) {
    let mut logged = String::new();

    while directory.has(JOINING) {
        let is_voter = |members: Vec<pb::Member>| {
            members.iter().any(|it| it.id == id && it.part() == pb::MemberPart::Voter)
        };
        let outcome = match master.members_after(None).await.map(is_voter) {
            Ok(true) => directory.remove(JOINING).map_err(|error| error.to_string()),
            Ok(false) => {
                master.members_after(Some(Change::Promote(id))).await.map(drop).map_err(|it| it.message)
            }
            Err(refusal) => Err(refusal.message),
        };

        if let Err(why) = outcome {
            if why != logged {
                tracing::info!(why, "this master has joined, and is not a voter yet");
                logged = why;
            }
            sleep(RENEWAL_RETRY).await;
        }
    }
}
