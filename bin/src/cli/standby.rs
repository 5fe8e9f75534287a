//! The time before a master starts in external mode: the process waits until it alone holds the master's files.

use super::block;
use crate::{
    config::{
        check_loopback, known,
        layer::Layer,
        logs::Logs,
        server::ServerSettings,
        values::{parse_address, parse_bool},
    },
    failure::Failure,
    process,
};
use futures::future::BoxFuture;
use quorate_net::metastore::{Metastore, MetastoreConfig};
use std::{net::TcpListener, time::Duration};
use tokio::{task::spawn_blocking, time::sleep};

/// How long a standby waits before each try to compare its settings with its master's files.
const PEEK_PERIOD: Duration = Duration::from_secs(1);

/// What the wait has acquired, until the master takes it over. The default is for a master with a data directory.
#[derive(Default)]
pub(super) struct Standby {
    pub(super) metastore: Option<Metastore>,
    /// The stop signal, listened for since the wait began: a signal between two listeners would be lost.
    pub(super) stop: Option<BoxFuture<'static, ()>>,
}

impl Standby {
    /// Waits until the metastore is open. `None` if the process was told to stop meanwhile.
    pub(super) fn wait(
        layer: &Layer,
        config: MetastoreConfig,
        with_parent: bool,
    ) -> Result<Option<Self>, Failure> {
        Logs::resolve(layer)?.start();
        let settings = layer.get("members").map(|_| ServerSettings::resolve(layer, None)).transpose()?;
        check(layer, settings.as_ref())?;

        let mut stop = process::lasting_stop_signal(with_parent)?;
        let mut verdict = Ok(());
        let interrupt = async {
            tokio::select! {
                () = &mut stop => {}
                Err(failure) = compare_with_master(&config, settings) => verdict = Err(failure),
            }
        };
        let opening =
            async { Metastore::open_unless(config.clone(), interrupt).await.map_err(Failure::refused) };
        let opened = block(opening, false)?;

        verdict?;
        Ok(opened.map(|metastore| Self { metastore: Some(metastore), stop: Some(stop) }))
    }
}

impl Drop for Standby {
    /// Closes a metastore that no master took over, so that the next process need not wait for the lease.
    fn drop(&mut self) {
        if let Some(metastore) = self.metastore.take() {
            drop(block(async { Ok(metastore.close().await) }, false));
        }
    }
}

/// Runs a step that comes before the master's start. `None` if the process was told to stop meanwhile.
pub(super) fn unless_stopped<T>(
    stop: &mut Option<BoxFuture<'static, ()>>,
    step: impl Future<Output = Result<T, Failure>>,
) -> Result<Option<T>, Failure> {
    let raced = async {
        tokio::select! {
            done = step => done.map(Some),
            Some(()) = futures::future::OptionFuture::from(stop.as_mut()) => Ok(None),
        }
    };
    block(raced, false)
}

/// Checks the settings and addresses, so that a standby that could not start says so now, and not when it is needed.
fn check(layer: &Layer, settings: Option<&ServerSettings>) -> Result<(), Failure> {
    let (peer, client) = settings.map(|it| (it.listen_peer.clone(), it.listen_client.clone())).unzip();

    for (name, default) in [("listen.peer", peer), ("listen.client", client)] {
        let Some(address) = layer.read(name, default, |text| parse_address(text, false).map(Some))? else {
            continue;
        };
        check_loopback(layer, name, &address, layer.read("insecure", false, parse_bool)?)?;

        // Only a warning: the running master may have the address, which is free once that master has gone.
        if let Err(error) = TcpListener::bind(&address) {
            tracing::warn!(%error, "it could not listen at {address} ({name}) now");
        }
    }
    Ok(())
}

/// Refuses the members or the token of another cluster, as the start would. It waits until the master has written its own.
async fn compare_with_master(
    config: &MetastoreConfig,
    settings: Option<ServerSettings>,
) -> Result<(), Failure> {
    let Some(settings) = settings else { return Ok(()) };

    loop {
        sleep(PEEK_PERIOD).await;
        // The election logs why the etcd does not answer.
        let Ok(files) = Metastore::peek(config).await else { continue };

        let members = settings.members.clone();
        let token = settings.token.clone();
        let compare = move || Some(known::read_from(&*files)?.compare(&files, &members, &token));
        if let Ok(Some(verdict)) = spawn_blocking(compare).await {
            let next = "give a standby the `members` and the `cluster_token` of its master, and its own addresses in `listen`";
            return verdict.map(drop).map_err(|failure| failure.with_next(next));
        }
    }
}
