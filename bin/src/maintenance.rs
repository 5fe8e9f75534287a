//! Starts the background work of a process: the renewal of its certificate, and a master's backups.

use crate::{
    config::{backups, known, layer::Layer, server::ServerSettings, tls},
    failure::Failure,
};
use quorate_maintenance::{
    backups::{Recipients, Schedule},
    credentials::{self, CredentialsDirectory},
};
use quorate_net::{Client, ClientOptions, Credentials, RunningNode, storage::survivor, tls::Connector};
use std::{convert::Infallible, path::Path};

impl From<credentials::Error> for Failure {
    fn from(error: credentials::Error) -> Self {
        match error {
            credentials::Error::Client(error) => error.into(),
            other => Self::refused(other.to_string()),
        }
    }
}

/// Replaces an expired certificate before a process loads it.
///
/// # Errors
/// The masters do not respond, or the node was removed.
pub(crate) async fn renew_if_expired(
    directory: &CredentialsDirectory,
    endpoints: &[String],
) -> Result<(), Failure> {
    if !directory.has_expired()? {
        return Ok(());
    }

    directory.renew(endpoints, ClientOptions::default()).await.map_err(|error| {
        let failure = Failure::from(error);
        let path = directory.path().display();
        Failure {
            message: format!("the certificate in {path} has expired, and cannot be renewed: {failure}"),
            ..failure
        }
    })
}

/// Like [`renew_if_expired`], for a master. It uses its own copy of the CA first, because all masters may have been down.
pub(crate) async fn renew_master_if_expired(layer: &Layer) -> Result<(), Failure> {
    let Some(directory) = tls::directory(layer)? else { return Ok(()) };

    if directory.has_expired()?
        && let Some(data_dir) = layer.get("data_dir")
        && let Ok(stored) = survivor::examine(&known::files(Path::new(&data_dir.text), None))
    {
        // If this fails, the other masters are asked.
        drop(directory.renew_from(&stored.held.state));
    }
    renew_if_expired(&directory, &directory.endpoints()?).await
}

/// Renews the certificate of an executor or a worker, if it has joined with a token.
pub(crate) async fn keep_renewing(
    directory: Option<&CredentialsDirectory>,
    client: &Client,
    tls: Option<&Connector>,
) -> Infallible {
    match directory.zip(tls) {
        Some((directory, connector)) => directory.keep_renewing(client, connector.tls(), None).await,
        None => std::future::pending().await,
    }
}

/// What a master does besides running its node.
#[derive(Debug)]
pub(crate) struct MasterDuties {
    credentials: Option<CredentialsDirectory>,
    pub(crate) schedule: Option<Schedule>,
    recipients: Option<Recipients>,
}

impl MasterDuties {
    /// # Errors
    /// Wrong use: a setting is invalid.
    pub(crate) fn resolve(layer: &Layer, settings: &ServerSettings) -> Result<Self, Failure> {
        Ok(Self {
            credentials: tls::directory(layer)?,
            schedule: backups::schedule(layer, &settings.data_dir, settings.space.reserve)?,
            recipients: backups::recipients(layer)?,
        })
    }

    /// Spawns tasks that last as long as the runtime. `to_peers` has the master's certificate.
    pub(crate) fn start(
        self,
        node: &RunningNode,
        settings: &ServerSettings,
        to_peers: &Credentials,
    ) -> Result<(), Failure> {
        if let Some(recipients) = self.recipients {
            node.backups().encrypt_with(Box::new(recipients));
        }
        if let Some(schedule) = self.schedule {
            tokio::spawn(schedule.run(node.backups()));
        }

        let Some((directory, connector)) = self.credentials.zip(to_peers.tls.clone()) else { return Ok(()) };
        tokio::spawn(credentials::promote(directory.clone(), settings.node.0, node.etcd()));

        // Its own port is there even after all other masters have been replaced or have moved.
        let mut endpoints = directory.endpoints()?;
        endpoints.extend(Some(settings.listen_client.clone()).filter(|own| !endpoints.contains(own)));
        let client = Client::with_credentials(&endpoints, ClientOptions::default(), to_peers.clone())?;

        let handle = node.handle();
        tokio::spawn(async move { directory.keep_renewing(&client, connector.tls(), Some(&handle)).await });
        Ok(())
    }
}
