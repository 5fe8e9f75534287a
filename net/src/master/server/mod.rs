//! Assembles a node: its driver, its threads, its connections to peers and its two ports.

mod client_port;
mod disk;
mod diverged;
mod failures;
mod provenance;
mod rebuild;
mod repair;
#[cfg(not(madsim))]
mod run;
mod scrub;
mod space;
mod stop;
mod troubles;

pub use failures::Failures;
#[cfg(madsim)]
#[doc(hidden)]
pub use rebuild::{rebuild, rebuild_if_needed};
#[cfg(not(madsim))]
pub use run::{
    ServerConfig, ServerOptions, ServerOptions as Extras, run_server, start_master, start_server,
    start_server_with,
};
pub use scrub::{SCRUB_PAUSE, SCRUB_RATE, ScrubOptions, round as scrub_round};

pub use crate::master::security::Security;
#[doc(hidden)]
pub use crate::master::services::{Backups, Encryption, Encryptor};
#[doc(hidden)]
pub use crate::shared::serving::{grpc_port::serve_grpc, http::PortLimits};

use crate::{
    dial::Credentials,
    master::{
        clock::Clock,
        driver::{
            Channels, Driver, Identity, LogWriter, NodeHandle, Outlets, SnapshotFiles, Tenure,
            copies::RoomCheck, keep_snapshots, save_states, write_all,
        },
        lanes::lanes,
        peers::{Directory, Links},
        services::{
            Api, CopiesService, HealthService, HistoriesService, OverviewService, PeerService, ValuesService,
            port::Port,
        },
        takeover::TakeoverService,
        tape::TapeSource,
        work::WorkDone,
    },
    shared::{
        limits::{
            BATCH_BYTES, CALL_TIMEOUT, DECODE_BYTES, EXECUTOR_CHECK_PERIOD, SAVE_RETRY, SERVER_DRAIN,
            STREAM_DECODE_BYTES, TAPE_FLUSH, WATCH_BEHIND,
        },
        rt::{self, Finished, JoinHandle, Listener, Tasks, broadcast, mpsc, oneshot, timeout},
        serving::released::Readable,
    },
    storage::{Disk, Helper, OpenError, SnapshotStore, SpaceLimits},
};
use quorate_application::Hosted;
use quorate_core::{
    Config, Node,
    contract::{ConfigError, Recovered, StopReason},
    tape::StartRef,
};
use quorate_proto::{
    health::health_server::HealthServer,
    v1::{
        cluster_server::ClusterServer, collections_server::CollectionsServer,
        configuration_server::ConfigurationServer, discovery_server::DiscoveryServer,
        feeds_server::FeedsServer, fleet_server::FleetServer, job_control_server::JobControlServer,
        job_operations_server::JobOperationsServer, jobs_server::JobsServer,
        key_value_store_server::KeyValueStoreServer, overview_server::OverviewServer,
        participants_server::ParticipantsServer, requests_server::RequestsServer,
        segments_server::SegmentsServer, sessions_server::SessionsServer, sources_server::SourcesServer,
        takeover_server::TakeoverServer, tenants_server::TenantsServer, timestamps_server::TimestampsServer,
        users_server::UsersServer, values_server::ValuesServer, workers_server::WorkersServer,
    },
    v2::{
        self, doctor_server::DoctorServer, evidence_server::EvidenceServer,
        histories_server::HistoriesServer, state_copies_server::StateCopiesServer,
    },
};

use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, atomic::AtomicU64},
};
use tonic::service::Routes;

/// Why a server did not start, or ended. The comments say what to do.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The configuration is invalid or unsafe: correct it.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// The server cannot listen at an address: free it, or choose another.
    #[error("cannot listen at {address} ({field}): {source}")]
    Listen {
        /// The setting with the address.
        field: &'static str,
        /// The address as it was given.
        address: String,
        /// The system's error.
        source: io::Error,
    },
    /// The address is not loopback, so anyone could use the cluster: listen at a loopback address, or accept that with `--insecure`.
    #[error(
        "{field} is {address}, which is not loopback, and connections are not protected: set up TLS, choose a loopback address, or pass --insecure"
    )]
    NotLoopback {
        /// The setting with the address.
        field: &'static str,
        /// The resolved address.
        address: SocketAddr,
    },
    /// The data directory cannot be used: the text says what to do.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The tape cannot be created at this path: correct it.
    #[error("cannot make the tape {} (record_tape): {source}", path.display())]
    Tape {
        /// The path as it was given.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The system cannot start a thread.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The node stopped for good.
    #[error("the node stopped: {0}")]
    Stopped(#[from] StopReason),
    /// A bug: the log says where.
    #[error("a task of the server panicked: this is a bug, the log above says where")]
    Panicked,
}

/// The parts of a node, in production and in a simulation.
#[derive(Debug)]
pub struct NodeParts<L, S> {
    /// The node's identity and settings.
    pub config: Config,
    /// What was read from its data directory.
    pub recovered: Recovered,
    /// The seed of the node's random numbers.
    pub seed: u64,
    /// Writes the node's log.
    pub log: L,
    /// Prepares the next log segment in the background.
    pub helper: Option<Helper>,
    /// The node's snapshot files.
    pub snapshots: S,
    /// The listener for peers.
    pub peer_listener: Listener,
    /// The listener for clients.
    pub client_listener: Listener,
    /// Records the node's inputs, if that is wanted.
    pub tape: Option<Box<dyn TapeSource>>,
}

/// A running node. Dropping this ends it.
#[derive(Debug)]
pub struct RunningNode {
    handle: NodeHandle,
    driver: JoinHandle<StopReason>,
    /// Receives a message if the node's state is found to differ from the majority's.
    divergence: Option<oneshot::Receiver<String>>,
    /// Receives the node's provenance whenever that has to be stored.
    provenances: Option<mpsc::UnboundedReceiver<v2::Provenance>>,
    /// The named tasks and threads that use the data directory. Each resolves when it has ended.
    disk_users: Vec<(&'static str, Finished)>,
    tape: Option<Finished>,
    servers: Tasks,
    port: Arc<Port>,
    overview: OverviewService,
    client_limits: PortLimits,
    /// The services of the peer port.
    peer_routes: Routes,
    /// For single calls to peers.
    peer_channels: Arc<Channels>,
    takeover: TakeoverService,
    saves_checkpoints: bool,
    metastore: Option<crate::master::metastore::Metastore>,
}

/// Starts a node.
///
/// # Errors
/// The configuration is invalid, or the system cannot start a thread.
pub fn start_node<L: LogWriter, S: SnapshotFiles>(
    parts: NodeParts<L, S>,
) -> Result<RunningNode, ServerError> {
    start_node_with(parts, Security::default())
}

/// Like [`start_node`], with other tokens.
///
/// # Errors
/// As [`start_node`].
#[doc(hidden)]
pub fn start_node_with<L: LogWriter, S: SnapshotFiles>(
    parts: NodeParts<L, S>,
    security: Security,
) -> Result<RunningNode, ServerError> {
    start_node_hosting(None, None, parts, security)
}

/// Like [`start_node_with`], with a user's application, and with the lease of external mode.
///
/// # Errors
/// As [`start_node`].
#[doc(hidden)]
pub fn start_node_hosting<L: LogWriter, S: SnapshotFiles>(
    application: Option<Hosted>,
    lease: Option<&super::metastore::Lease>,
    parts: NodeParts<L, S>,
    security: Security,
) -> Result<RunningNode, ServerError> {
    let tenure = lease.map(super::metastore::Lease::tenure);
    assemble(parts, application, tenure, security, PortLimits::CLIENTS, v2::Provenance::default())
}

/// Like [`start_node_with`]. With the lease of external mode, the node stops when that ends.
///
/// # Errors
/// As [`start_node`].
#[cfg(madsim)]
#[doc(hidden)]
pub fn start_node_under<L: LogWriter, S: SnapshotFiles>(
    lease: Option<&super::metastore::Lease>,
    parts: NodeParts<L, S>,
    security: Security,
) -> Result<RunningNode, ServerError> {
    start_node_hosting(None, lease, parts, security)
}

/// Starts the threads, the servers and the driver of a node. `tenure` is given in external mode.
fn assemble<L: LogWriter, S: SnapshotFiles>(
    parts: NodeParts<L, S>,
    application: Option<Hosted>,
    tenure: Option<Tenure>,
    security: Security,
    client_limits: PortLimits,
    stored: v2::Provenance,
) -> Result<RunningNode, ServerError> {
    let [to_peers, to_executors] =
        [&security.to_peers, &security.to_executors].map(|tls| Credentials::from(tls.clone()));

    let NodeParts { config, recovered, seed, log, helper, snapshots, peer_listener, client_listener, tape } =
        parts;
    config.validate()?;
    // A tape has no value files to replay with.
    let checkpoint_bytes = snapshots.checkpoint_bytes().filter(|_| tape.is_none());

    let identity = Identity { cluster: config.cluster, node: config.node, storage: config.storage };
    let timing = config.timing;
    let (lanes, reader) = lanes();
    let (changes, _) = broadcast::channel(WATCH_BEHIND);
    let channels = Arc::new(Channels::new(CALL_TIMEOUT, to_executors));
    let directory = Directory::new(config.members.clone());
    let leader = Arc::new(AtomicU64::new(0));
    let work = Arc::new(WorkDone::default());
    let handle = NodeHandle::new(
        lanes.clone(),
        changes.clone(),
        identity.clone(),
        directory.clone(),
        Arc::clone(&leader),
        Arc::clone(&work),
    );

    let is_tail_uncertain = log.is_tail_uncertain();
    let (writes, writes_queue) = mpsc::unbounded_channel();
    let writer = rt::dedicated("quorate-log", write_all(log, writes_queue, lanes.clone(), Arc::clone(&work)));

    let (saves, saves_queue) = mpsc::unbounded_channel();
    let chunk_bytes = config.flow.snapshot_chunk_bytes;
    let saver = save_states(snapshots.clone(), saves_queue, lanes.clone(), chunk_bytes, SAVE_RETRY);
    let saver = rt::dedicated("quorate-save", saver);

    let (snapshot_work, snapshot_queue) = mpsc::unbounded_channel();
    let peer_channels = Arc::new(Channels::new(CALL_TIMEOUT, to_peers.clone()));
    let room = RoomCheck { node: handle.clone(), peers: Arc::clone(&peer_channels) };
    let keeper = rt::dedicated(
        "quorate-snapshot",
        keep_snapshots(snapshots, snapshot_queue, lanes.clone(), Some(room)),
    );

    let mut disk_users = Vec::new();
    for (part, finished) in [("the log", writer), ("saving snapshots", saver), ("sending snapshots", keeper)]
    {
        disk_users.push((part, finished.map_err(ServerError::Thread)?));
    }
    if let Some(helper) = helper {
        disk_users.push((
            "preparing segments",
            rt::dedicated("quorate-segments", helper.run()).map_err(ServerError::Thread)?,
        ));
    }

    let mut servers = Tasks::default();
    let api = Api::new(handle.clone(), Arc::clone(&channels));
    let overview = OverviewService { api, peers: Arc::clone(&peer_channels), security: Arc::new(security) };
    let takeover = TakeoverService::new(handle.clone());
    let peer_routes = peer_services(&overview, &handle, takeover.clone());
    servers.spawn(serve_peers(peer_routes.clone(), peer_listener, handle.clone()));
    let port = open_port(&mut servers, overview.clone(), &handle, timing.request_timeout);
    serve_first_port(&mut servers, &port, client_listener, client_limits, &handle);

    let peers = Links::new(identity.node, lanes.clone(), directory, Arc::clone(&work), to_peers);

    let clock = Clock::start();
    let (tell, divergence) = oneshot::channel();
    let diverged = Some(tell);
    let divergence = Some(divergence);
    let (provenance, provenances) = mpsc::unbounded_channel();
    let snapshots = snapshot_work;
    let view = Arc::clone(handle.view());
    let outlets = Outlets {
        writes,
        saves,
        snapshots,
        peers,
        changes,
        channels,
        lanes,
        leader,
        work,
        view,
        diverged,
        provenance,
    };

    let now = clock.now();
    let start = StartRef { config: &config, recovered: &recovered, seed, now };
    let is_full = tape.as_ref().is_none_or(|tape| tape.is_full());
    let tape = tape.map(|tape| tape.begin(&start)).transpose().map_err(ServerError::Thread)?;
    let (recorder, tape) = tape.map_or((None, None), |(recorder, tape)| (Some(recorder), tape));

    let node = if is_full {
        Node::start_hosting(application, config, recovered, seed, now, checkpoint_bytes)
    } else {
        tracing::warn!(
            "the source of the tape is not full: this master keeps its cluster at feature level 9"
        );
        Node::new(config, recovered, seed, now)
    };
    let mut driver = Driver::new(identity.node, node, clock, timing.heartbeat, reader, outlets);
    driver.record(recorder);
    driver.tenure = tenure;
    driver.is_tail_uncertain = is_tail_uncertain;

    Ok(RunningNode {
        handle,
        driver: rt::spawn(driver.run(stored)),
        divergence,
        provenances: Some(provenances),
        disk_users,
        tape,
        servers,
        port,
        overview,
        client_limits,
        peer_routes,
        peer_channels,
        takeover,
        saves_checkpoints: checkpoint_bytes.is_some(),
        metastore: None,
    })
}

impl RunningNode {
    /// A handle to the node.
    #[must_use]
    pub fn handle(&self) -> NodeHandle {
        self.handle.clone()
    }

    /// The means by which the master's process takes backups.
    #[doc(hidden)]
    #[must_use]
    pub fn backups(&self) -> Backups {
        Backups::new(&self.overview.api)
    }

    /// Has the master call its executors regularly while it leads, so that its metrics show closed ports and expiring
    /// certificates.
    #[doc(hidden)]
    pub fn check_executors(&mut self) {
        let (overview, node) = (self.overview.clone(), self.handle());
        self.servers.spawn(async move {
            while timeout(EXECUTOR_CHECK_PERIOD, node.stopped()).await.is_none() {
                overview.call_executors().await;
            }
        });
    }

    /// Serves peers at one more address.
    pub fn serve_peers(&mut self, listener: Listener) {
        self.servers.spawn(serve_peers(self.peer_routes.clone(), listener, self.handle()));
    }

    /// Offers the node's state to the other members of an etcd that is taken over. `None` takes the offer back.
    #[doc(hidden)]
    pub fn offer(&self, offer: Option<quorate_proto::v1::TakeoverOffer>) {
        self.takeover.set(offer);
    }

    /// Starts the tasks that look after the node's data directory: they watch its free space, search it for damage, repair its
    /// value files, record a divergence or a fence in it, and log the node's alarms.
    ///
    /// # Errors
    /// The system cannot start a thread.
    #[doc(hidden)]
    pub fn look_after(
        &mut self,
        disk: Arc<dyn Disk>,
        space: SpaceLimits,
        snapshots: SnapshotStore,
        scrub: ScrubOptions,
    ) -> Result<(), ServerError> {
        if self.saves_checkpoints {
            self.handle.view().value_directory.get_or_init(|| Arc::downgrade(snapshots.value_directory()));
        }
        if let Some(found) = self.divergence.take() {
            self.spawn("noting a divergence", diverged::remember(Arc::clone(&disk), found));
        }
        if let Some(changes) = self.provenances.take() {
            self.spawn("storing the provenance", provenance::keep(Arc::clone(&disk), changes, self.handle()));
        }
        self.spawn("watching disk space", space::watch(disk, space, self.handle()));
        self.spawn("telling troubles", troubles::tell(self.handle()));

        let repairs = repair::Repairs::new(self.handle(), Arc::clone(&self.peer_channels));
        self.run_beside("quorate-repair", repairs.run(snapshots.clone()))?;
        self.run_beside("quorate-scrub", scrub::scrub(snapshots, scrub, self.handle()))
    }

    /// Runs a task beside the node. It must end by itself after the node has stopped.
    fn spawn(&mut self, part: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        self.disk_users.push((part, rt::notified(work)));
    }

    /// Like [`spawn`](Self::spawn), for a task that blocks: it gets its own thread.
    fn run_beside(
        &mut self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), ServerError> {
        self.disk_users.push((name, rt::dedicated(name, work).map_err(ServerError::Thread)?));
        Ok(())
    }

    /// Waits until the node stops by itself. `None`: its driver panicked, or was aborted.
    pub async fn stopped(&mut self) -> Option<StopReason> {
        let reason = (&mut self.driver).await.ok();
        self.finish_tape().await;
        reason
    }

    /// Waits until the tape is written, for a limited time, because its disk may hang. Returns what failed, if anything.
    async fn finish_tape(&mut self) -> Option<String> {
        let written = timeout(TAPE_FLUSH, self.tape.take()?).await;
        written.is_none().then(|| format!("the end of the tape was not written within {TAPE_FLUSH:?}"))
    }

    /// Stops the node, and waits until nothing uses its disk any more. Open requests get no reply.
    pub async fn shutdown(mut self) {
        self.stop_parts().await;
    }

    /// Stops every part, even if others fail. Returns what has failed.
    async fn stop_parts(&mut self) -> Vec<String> {
        self.driver.abort();

        let mut failed = Vec::new();
        for (part, finished) in self.disk_users.drain(..) {
            failed.extend(finished.await.err().map(|_| panicked(part)));
        }
        failed.extend(self.finish_tape().await);

        // Streams end by themselves after the driver; the rest is aborted after this time.
        let _ = timeout(SERVER_DRAIN, self.servers.join()).await;
        failed
    }
}

fn panicked(part: &str) -> String {
    format!("{part}: {}", ServerError::Panicked)
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

fn peer_services(overview: &OverviewService, node: &NodeHandle, takeover: TakeoverService) -> Routes {
    let api = overview.api.as_master();
    Routes::default()
        .add_service(PeerService::new(node.clone()))
        .add_service(DiscoveryServer::new(api.clone()))
        .add_service(HistoriesServer::new(HistoriesService(node.clone())))
        .add_service(TakeoverServer::new(takeover))
        .add_service(StateCopiesServer::new(CopiesService::new(node.clone())))
        .add_service(ValuesServer::new(ValuesService(node.clone())).max_decoding_message_size(BATCH_BYTES))
        .add_service(DoctorServer::new(OverviewService { api: api.clone(), ..overview.clone() }))
        .add_service(EvidenceServer::new(overview.clone()))
        .add_service(v2::overview_server::OverviewServer::new(overview.clone()))
        .add_service(OverviewServer::new(OverviewService { api, ..overview.clone() }))
}

async fn serve_peers(routes: Routes, listener: Listener, node: NodeHandle) {
    serve_grpc(routes, listener, PortLimits::MASTERS, Box::pin(node.stopped())).await;
}

/// Makes what the client ports share.
fn open_port(
    servers: &mut Tasks,
    overview: OverviewService,
    node: &NodeHandle,
    request_timeout: rt::Duration,
) -> Arc<Port> {
    let api = &overview.api;
    let services = services(api.clone())
        .add_service(HealthServer::new(HealthService::new(node.clone())))
        .add_service(UsersServer::new(api.clone()))
        .add_service(DoctorServer::new(overview.clone()))
        .add_service(v2::overview_server::OverviewServer::new(overview.clone()))
        .add_service(OverviewServer::new(overview.clone()));

    let port = Arc::new(Port::new(overview, services, request_timeout));
    servers.spawn(Arc::clone(&port.metrics).measure_round_trips());
    port
}

/// Apart from [`assemble`], which is generic: its caller's crate would compile a second copy of the port, and optimise that less.
fn serve_first_port(
    servers: &mut Tasks,
    port: &Arc<Port>,
    listener: Listener,
    limits: PortLimits,
    node: &NodeHandle,
) {
    servers.spawn(client_port::serve(Arc::clone(port), listener, limits, false, node.clone()));
}

/// Quorate's own services for clients.
fn services(api: Api) -> Routes {
    Routes::default()
        // The port bounds these messages, because an import follows the limit of etcd's API.
        .add_service(RequestsServer::new(api.clone()).max_decoding_message_size(usize::MAX))
        .add_service(
            v2::calls_server::CallsServer::new(api.clone()).max_decoding_message_size(STREAM_DECODE_BYTES),
        )
        .add_service(Readable(KeyValueStoreServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(SessionsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(FleetServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(JobsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(JobControlServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(JobOperationsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES))
        .add_service(v2::fleet_server::FleetServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES))
        .add_service(v2::jobs_server::JobsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES))
        .add_service(Readable(TimestampsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(CollectionsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(SegmentsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(ParticipantsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(SourcesServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(
            v2::sources_server::SourcesServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES),
        )
        .add_service(v2::participants_server::ParticipantsServer::new(api.clone()))
        .add_service(v2::query_nodes_server::QueryNodesServer::new(api.clone()))
        .add_service(v2::job_actions_server::JobActionsServer::new(api.clone()))
        .add_service(v2::volumes_server::VolumesServer::new(api.clone()))
        .add_service(v2::application_server::ApplicationServer::new(api.clone()))
        .add_service(v2::backups_server::BackupsServer::new(api.clone()))
        .add_service(v2::simulations_server::SimulationsServer::new(api.clone()))
        .add_service(v2::routes_server::RoutesServer::new(api.clone()))
        .add_service(v2::ticks_server::TicksServer::new(api.clone()))
        .add_service(v2::channels_server::ChannelsServer::new(api.clone()))
        .add_service(v2::collections_server::CollectionsServer::new(api.clone()))
        .add_service(v2::segments_server::SegmentsServer::new(api.clone()))
        .add_service(Readable(WorkersServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(FeedsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(TenantsServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(ConfigurationServer::new(api.clone()).max_decoding_message_size(DECODE_BYTES)))
        .add_service(Readable(ClusterServer::new(api).max_decoding_message_size(DECODE_BYTES)))
}
