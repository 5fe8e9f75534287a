//! Prepares the data directory and the credentials of a cluster's first master.
//!
//! For this, the master runs inside `quorate init`, and admits only certificates of the new CA. So there is no moment at which
//! a stranger could use the cluster before access control is enabled.

use super::{layout::Layout, network, settings};
use crate::{
    cli::{node, temporary::Folder, token},
    cluster::{
        self, Client,
        storage::{
            FileDisk, OpenError,
            restore::{RestoreOptions, restore},
            saved::Saved,
        },
    },
    config::{
        environment, file, identity,
        keys::Role as _,
        known,
        layer::Origin,
        server::{ServerRole, ServerSettings, security},
    },
    connect::client_with,
    failure::Failure,
};
use futures::FutureExt as _;
use pb::change_users_request::Change;
use quorate_core::{
    state::{ROOT, enrollment::node_id},
    types::StorageId,
};
use quorate_maintenance::credentials::{Applicant, CredentialsDirectory};
use quorate_net::{
    issuing,
    server::{Security, ServerOptions},
};
use quorate_proto::{
    etcd::AuthUserGrantRoleRequest,
    message, v1 as pb,
    v2::{self, NodeRole},
};
use std::time::Duration;

/// The CA's certificate and key, in the admin's directory, until the settings are written. The file also shows that the data
/// directory and the credentials are those of an interrupted run.
const PENDING: &str = "pending-ca";
/// The lifetime of the certificates and tokens that only this procedure uses.
const TEMPORARY: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(super) struct Founding<'a> {
    pub(super) layout: &'a Layout,
    pub(super) admin: &'a CredentialsDirectory,
    pub(super) master: Applicant,
    pub(super) admin_name: String,
    /// The public keys for scheduled backups.
    pub(super) recipients: Vec<String>,
    pub(super) timeout: Duration,
}

/// Deletes the copy of the CA's key. Only the masters have it afterwards.
pub(super) fn clean_up(admin: &CredentialsDirectory) -> Result<(), Failure> {
    Ok(admin.remove(PENDING)?)
}

/// Stores a temporary certificate for a directory's key.
fn certify(
    directory: &CredentialsDirectory,
    node: &v2::EnrolledNode,
    authority: &v2::Authority,
) -> Result<(), Failure> {
    directory.create()?;
    let applicant = issuing::Applicant::of(&directory.signing_request()?).map_err(Failure::refused)?;
    let certificate =
        applicant.certify(node, authority, TEMPORARY.as_millis() as u64).map_err(Failure::refused)?;
    Ok(directory.store(&message!(v2::NodeFiles {
        certificate: certificate,
        authorities: vec![authority.certificate.clone()]
    }))?)
}

impl Founding<'_> {
    /// Returns the text of the master's settings.
    pub(super) async fn run(mut self, backup: Option<Saved>) -> Result<String, Failure> {
        let mut member = self.master.member.clone().unwrap_or_default();
        for address in [&member.peer_address, &member.client_address] {
            network::require_free(&network::listen_address(address))?;
        }

        // With a new id, no master of the backup is a member, so their certificates are not renewed.
        let old_ids = backup.iter().flat_map(|it| it.state.enrollment().nodes()).map(|it| it.member);
        member.id = old_ids.max().unwrap_or(0) + 1;
        self.master.member = Some(member.clone());

        let authority = self.authority(backup.as_ref())?;
        let own = message!(v2::EnrolledNode {
            id: node_id(NodeRole::Master, &self.master.name),
            role: NodeRole::Master.into()
        });
        certify(&self.layout.credentials, &own, &authority)?;

        let text = settings::first_master(self.layout, &member, &self.recipients);
        let (mut settings, security) = self.resolve(&text)?;
        if let Some(saved) = backup.filter(|_| known::read(&settings.data_dir).is_none()) {
            restore_to(&settings, saved)?;
        }
        settings.begun = known::read(&settings.data_dir);

        let mut options = ServerOptions::default();
        options.security = security;
        let node = cluster::start_master(&settings, options).await?;

        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let files = known::files(&settings.data_dir, None);
        let (ran, secured) =
            tokio::join!(cluster::run_master(node, &settings, files, stopped.map(drop).boxed()), async {
                let secured = self.secure(&settings.listen_client, &authority).await;
                drop(stop);
                secured
            });
        ran.and(secured).map(|()| text)
    }

    /// The CA of an interrupted run, or that of the backup, or a new one.
    fn authority(&self, backup: Option<&Saved>) -> Result<v2::Authority, Failure> {
        let origin = backup.map_or_else(|| "new".to_owned(), |it| format!("{:032x}", it.state.hash().0));

        if self.admin.has(PENDING) {
            let text = self.admin.read(PENDING)?;
            let [begun_with, certificate, key] =
                Vec::from_iter(text.split('|')).try_into().unwrap_or_default();
            if begun_with != origin {
                return Err(Failure::refused("an interrupted `quorate init` had another --from-backup")
                    .with_next(format!(
                        "repeat that command, or delete {}, {} and {}",
                        self.admin.path().display(),
                        self.layout.credentials.path().display(),
                        self.layout.data.display()
                    )));
            }
            return issuing::authority(certificate, key).map_err(Failure::refused);
        }

        self.layout.require_no_data()?;
        for directory in [self.admin, &self.layout.credentials] {
            if let Some((id, _)) = directory.describe()? {
                return Err(Failure::refused(format!(
                    "{} has the credentials of {id} in another cluster",
                    directory.path().display()
                ))
                .with_next("move that directory away"));
            }
        }

        let inherited = backup.and_then(|it| it.state.enrollment().signer().cloned());
        let authority = inherited.map_or_else(issuing::new_authority, Ok).map_err(Failure::refused)?;
        self.admin.create()?;
        self.admin.write(
            PENDING,
            &[&origin, &authority.certificate, &authority.key].map(String::as_str).join("|"),
        )?;
        Ok(authority)
    }

    fn resolve(&self, text: &str) -> Result<(ServerSettings, Security), Failure> {
        let file = file::parse(text, &self.layout.settings, ServerRole::KEYS, ServerRole::COMMAND)?;
        let mut layer = environment::read(std::env::vars_os(), ServerRole::KEYS)?.under(file);
        layer.set("tls.require_certificates", "true".to_owned(), Origin::Flag("tls-require-certificates"));
        Ok((ServerSettings::resolve(&layer, None)?, security(&layer)?))
    }

    /// Enables access control, stores the CA, and enrolls the master and the admin.
    async fn secure(&self, endpoint: &str, authority: &v2::Authority) -> Result<(), Failure> {
        let folder = Folder::new()?;
        let root = CredentialsDirectory::at(&folder.0);
        certify(
            &root,
            &message!(v2::EnrolledNode { id: ROOT.to_owned(), role: NodeRole::Admin.into() }),
            authority,
        )?;

        let endpoints = [endpoint.to_owned()];
        let cluster = client_with(&endpoints, self.timeout, Some(root.connector()?).into())?;
        enable_access_control(&cluster).await?;

        let request = &message!(v2::AddAuthorityRequest {
            certificate: authority.certificate.clone(),
            key: authority.key.clone()
        });
        let status =
            cluster.enrollment(|mut it| async move { it.add_authority(request.clone()).await }).await?;

        // A backup may know this admin by the key of a machine that is gone.
        let admin = Applicant::new(NodeRole::Admin, self.admin_name.clone());
        let id = node_id(admin.role, &admin.name);
        if status.nodes.iter().any(|it| it.id == id) {
            node::remove(&cluster, &id).await?;
        }

        for (directory, applicant) in [(&self.layout.credentials, &self.master), (self.admin, &admin)] {
            let token = token::create(&cluster, applicant.role, Some(TEMPORARY)).await?;
            let enrolled = directory.enroll_through(&cluster, &token, applicant).await;
            token::revoke(&cluster, &token.invitation.token).await?;
            enrolled?;
        }

        cluster.close().await;
        Ok(())
    }
}

async fn enable_access_control(cluster: &Client) -> Result<(), Failure> {
    let known = cluster.users().await?;
    let root = known.users.iter().find(|it| it.name == ROOT);

    let add = Change::AddUser(pb::Password { user: ROOT.to_owned(), hash: String::new() });
    let grant = Change::GrantRole(AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() });
    let steps = [
        (root.is_none(), add),
        (root.is_none_or(|it| it.roles.iter().all(|role| role != ROOT)), grant),
        (known.settings.is_none_or(|it| !it.enabled), Change::Enable(bytes::Bytes::new())),
    ];

    for (_, change) in steps.into_iter().filter(|(is_missing, _)| *is_missing) {
        cluster.call(pb::ChangeUsersRequest { request_id: None, change: Some(change) }).await?;
    }
    Ok(())
}

fn restore_to(settings: &ServerSettings, saved: Saved) -> Result<(), Failure> {
    let founders = settings.known();
    let storage = StorageId(identity::random_id()?);

    let disk = FileDisk::open(&settings.data_dir)?;
    restore(
        &disk,
        saved,
        RestoreOptions { node: settings.node, configured: founders.cluster, storage, revisions: 0 },
    )?;
    Ok(founders.keep(&disk).map_err(OpenError::from)?)
}
