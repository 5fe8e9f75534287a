//! The time before a master starts in external mode: it waits until its files are this process's.

use super::block;
use crate::{
    config::{
        check_loopback,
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
use std::net::TcpListener;

/// What it has got, until the master takes that. The default is for a master with a directory.
#[derive(Default)]
pub(super) struct Standby {
    pub(super) metastore: Option<Metastore>,
    /// Listens from the beginning of the wait on: a signal between two listeners would be lost.
    pub(super) stop: Option<BoxFuture<'static, ()>>,
}

impl Standby {
    /// `None`: it was told to stop.
    pub(super) fn wait(
        layer: &Layer,
        config: MetastoreConfig,
        with_parent: bool,
    ) -> Result<Option<Self>, Failure> {
        Logs::resolve(layer)?.start();
        check(layer)?;

        let mut stop = process::lasting_stop_signal(with_parent)?;
        let opening = async { Metastore::open_unless(config, &mut stop).await.map_err(Failure::refused) };
        let opened = block(opening, false)?;
        Ok(opened.map(|metastore| Self { metastore: Some(metastore), stop: Some(stop) }))
    }
}

impl Drop for Standby {
    /// The master was not started, so the next process need not wait for the lease.
    fn drop(&mut self) {
        if let Some(metastore) = self.metastore.take() {
            drop(block(async { Ok(metastore.close().await) }, false));
        }
    }
}

/// Runs a step before the start. `None`: it was told to stop.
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

/// A standby that could not start is to say so now, and not when it is needed.
fn check(layer: &Layer) -> Result<(), Failure> {
    let resolved = layer.get("members").map(|_| ServerSettings::resolve(layer, None)).transpose()?;
    let (peer, client) = resolved.map(|it| (it.listen_peer, it.listen_client)).unzip();
    for (name, default) in [("listen.peer", peer), ("listen.client", client)] {
        let Some(address) = layer.read(name, default, |text| parse_address(text, false).map(Some))? else {
            continue;
        };
        check_loopback(layer, name, &address, layer.read("insecure", false, parse_bool)?)?;
        // No refusal: the address may be the running master's, and free when that has gone.
        if let Err(error) = TcpListener::bind(&address) {
            tracing::warn!(%error, "it could not listen at {address} ({name}) now");
        }
    }
    Ok(())
}
