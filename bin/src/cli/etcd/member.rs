//! Runs the master of `quorate etcd`, from its first port to its exit.

use super::{takeover::Takeover, urls::Address};
use crate::{
    cluster,
    config::{known, server::ServerSettings},
    failure::Failure,
    maintenance::MasterDuties,
    service_manager,
};
use futures::{FutureExt as _, future::BoxFuture};
use quorate_net::{
    Credentials, ETCD_VERSION, NodeHandle, RunningNode,
    rt::Listener,
    server::{Security, ServerOptions},
    tls::Acceptor,
};
use quorate_proto::v1 as pb;
use std::{num::NonZeroU32, time::Duration};
use tokio::sync::oneshot;

/// What etcd's flags say beyond the settings of any master.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) client_urls: Vec<String>,
    /// The addresses after the first one, which is in the master's settings.
    pub(super) more_clients: Vec<Address>,
    pub(super) more_peers: Vec<Address>,
    pub(super) probes: Vec<Address>,
    pub(super) client_tls: Option<Acceptor>,
    pub(super) security: Security,
    pub(super) max_streams: Option<NonZeroU32>,
    pub(super) limits: pb::KeyLimits,
    pub(super) progress_period: Duration,
    /// After how long a quiet client gets a ping, and how long its answer may take.
    pub(super) pings: (Duration, Duration),
    pub(super) request_bytes: usize,
    pub(super) bcrypt_cost: u32,
}

impl Member {
    /// Runs until `stop` resolves, or the master can take no part in its cluster any more.
    pub(super) async fn run(
        self,
        mut settings: ServerSettings,
        mut takeover: Option<Takeover>,
        duties: MasterDuties,
        mut stop: BoxFuture<'static, ()>,
    ) -> Result<(), Failure> {
        let credentials = Credentials::from(self.security.to_peers.clone());

        // A master that takes over from etcd starts again each time that it gets newer data.
        let master = loop {
            let master = self.start(&settings, takeover.is_some()).await?;
            let Some(takeover) = &mut takeover else { break master };

            // `None`: it was told to stop.
            let agreed = tokio::select! {
                newer = takeover.agree(&master, &credentials) => match newer.transpose() {
                    None => break master,
                    newer => newer,
                },
                () = &mut stop => None,
            };

            master.shutdown().await;
            let Some((from, newer)) = agreed.transpose()? else { return Ok(()) };
            takeover.replace(from, newer)?;
            settings.begun = Some(takeover.known());
        };
        drop(takeover);
        duties.start(&master, &settings, &credentials)?;

        let (tell, mut exclusion) = oneshot::channel();
        let handle = master.handle();
        let excluded = async move { drop(tell.send(exclusion_reason(&handle).await)) };
        let stop = futures::future::select(stop, excluded.boxed()).map(drop).boxed();

        tokio::spawn(self.announce(&master));
        cluster::run_master(master, &settings, known::files(&settings.data_dir, None), stop).await?;
        exclusion.try_recv().map_or(Ok(()), |reason| Err(Failure::refused(reason)))
    }

    /// Starts the master with all its ports. `takes_over`: its data may still be replaced, so no client must see it yet.
    async fn start(&self, settings: &ServerSettings, takes_over: bool) -> Result<RunningNode, Failure> {
        let clients = listen(&self.more_clients, self.client_tls.as_ref()).await?;
        let probes = listen(&self.probes, self.client_tls.as_ref()).await?;
        let peers = listen(&self.more_peers, self.security.peers.as_ref()).await?;

        let mut options = ServerOptions::default();
        options.security = self.security.clone();
        options.max_streams = self.max_streams;
        options.client_pings = Some(self.pings);
        options.clients_wait_for_leader = takes_over;
        let mut master = cluster::start_master(settings, options).await?;

        let etcd = master.etcd();
        etcd.keep_etcd_formats(self.bcrypt_cost);
        etcd.keep_etcd_rights();
        etcd.take_requests_of(self.request_bytes);
        if !self.progress_period.is_zero() {
            etcd.notify_progress_every(self.progress_period);
        }

        clients.into_iter().for_each(|listener| master.serve_clients(listener));
        probes.into_iter().for_each(|listener| master.serve_probes(listener));
        peers.into_iter().for_each(|listener| master.serve_peers(listener));
        Ok(master)
    }

    /// Tells the cluster about this member, and then says that it is ready: in the lines that scripts wait for, and to systemd.
    fn announce(self, master: &RunningNode) -> impl Future<Output = ()> + use<> {
        let etcd = master.etcd();
        async move {
            etcd.announce(&self.name, &self.client_urls, self.limits).await;

            let version = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
            tracing::info!("cluster-version" = version, "enabled capabilities for version");
            tracing::info!(name = self.name, "published local member to cluster through raft");
            tracing::info!("ready to serve client requests");
            service_manager::ready();

            etcd.stay_announced(&self.name, &self.client_urls, self.limits).await;
        }
    }
}

/// Waits until a master was removed or has lost its data, and returns what its cluster has told it. Clients that still list it
/// would have a part of their calls refused for as long as its ports stayed open.
async fn exclusion_reason(master: &NodeHandle) -> String {
    master.excluded().await;

    let status = master.request(pb::ClientRequest { body: Some(pb::StatusRequest {}.into()) }).await;
    let alarms = match status.map(|reply| reply.body) {
        Ok(Some(pb::client_reply::Body::Status(status))) => status.alarms,
        _ => Vec::new(),
    };
    format!("this member takes no part in its cluster any more: {}", alarms.join("; "))
}

async fn listen(addresses: &[Address], tls: Option<&Acceptor>) -> Result<Vec<Listener>, Failure> {
    let bind = async |(address, schemes): &Address| {
        Ok(cluster::listen(address).await?.with_tls(schemes.acceptor(tls)))
    };
    futures::future::try_join_all(addresses.iter().map(&bind)).await
}
