//! A master in production: opens its data directory and its ports, and runs until it is told to stop.

use super::{
    Failures, NodeParts, RunningNode, ServerError, assemble,
    rebuild::{rebuild, rebuild_if_needed},
    scrub::ScrubOptions,
};
use crate::{
    master::{
        metastore::Metastore,
        security::Security,
        tape::{FileTape, TapeOptions, TapeSource},
    },
    shared::{
        limits::{METASTORE_LOG_BYTES, METASTORE_SEGMENT_BYTES, STREAMS_PER_CONNECTION},
        rt::{self, Duration, Listener},
        serving::{descriptors::raise_descriptors, http::PortLimits},
    },
    storage::{
        Disk, FileDisk, Identity, OpenError, SpaceLimits, Storage, StorageOptions, ValueMemory, directory,
        lineage::ClusterOrigin, others_may_read, provenance,
    },
    tls::Acceptor,
};
use quorate_application::Hosted;
use quorate_core::{
    Config,
    contract::{LogBytes, Recovered},
    types::StorageId,
};
use quorate_proto::v2::Provenance;
use std::{
    num::NonZeroU32,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

/// The configuration of a master.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The node's configuration. The storage id is always the data directory's own. So is the cluster id if the directory was
    /// restored or recovered from the cluster given here.
    pub core: Config,
    /// The directory for log and snapshots; created if it is missing.
    pub data_dir: PathBuf,
    /// `host:port` at which the master listens for peers; port 0 takes a free one.
    pub peer_listen: String,
    /// `host:port` at which the master listens for clients; port 0 takes a free one.
    pub client_listen: String,
    /// Allows addresses other than loopback, although connections are not encrypted or authenticated.
    pub insecure: bool,
    /// When the data directory counts as full.
    pub space: SpaceLimits,
    /// How files that are no longer written are checked.
    pub scrub: ScrubOptions,
    /// Where the node's inputs are recorded, if that is wanted.
    pub tape: Option<TapeOptions>,
}

/// What a master may have besides its configuration.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ServerOptions {
    /// TLS and tokens.
    pub security: Security,
    /// `host:port` at which the master serves only probes and metrics.
    pub probes_listen: Option<String>,
    /// An external store for the log and the snapshots. With one, the data directory is not used.
    pub metastore: Option<Metastore>,
    /// Open calls on one connection of a client. The default and the maximum is [`STREAMS_PER_CONNECTION`].
    pub max_streams: Option<NonZeroU32>,
    /// Clients are served only once the master has known a leader. Probes and metrics are served at once.
    pub clients_wait_for_leader: bool,
    /// After how long a client's quiet connection gets a ping, and how long the answer may take. With a zero it gets none.
    pub client_pings: Option<(Duration, Duration)>,
    /// With this, the values of keys are in files, and take so much memory. Without it, or with a tape, new ones stay in memory.
    pub value_memory: Option<ValueMemory>,
    /// A user's own state machine. A master with one cannot record a tape.
    pub application: Option<Hosted>,
}

/// Runs a master until `shutdown` resolves, or it stops for good.
///
/// # Errors
/// What prevents the start, in which case nothing was changed; or why the master stopped.
pub async fn run_server(
    config: ServerConfig,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServerError> {
    start_server(config).await?.run(shutdown).await
}

/// Starts a master on real files.
///
/// # Errors
/// What prevents the start; nothing was changed then.
pub async fn start_server(config: ServerConfig) -> Result<RunningNode, ServerError> {
    start_server_with(config, Security::default()).await
}

/// Like [`start_server`], with TLS. A port that has TLS may listen at any address.
///
/// # Errors
/// As [`start_server`].
pub async fn start_server_with(config: ServerConfig, security: Security) -> Result<RunningNode, ServerError> {
    let started = start_master(config, ServerOptions { security, ..ServerOptions::default() }).await;
    started.map_err(|failures| failures.cause.unwrap_or(ServerError::Panicked))
}

/// Starts a master with all its parts.
///
/// # Errors
/// All that prevents the start: each port, and the data directory. Nothing was changed then.
pub async fn start_master(config: ServerConfig, options: ServerOptions) -> Result<RunningNode, Failures> {
    let ServerOptions {
        security,
        probes_listen,
        metastore,
        max_streams,
        clients_wait_for_leader,
        client_pings,
        value_memory,
        application,
    } = options;
    let mut limits = PortLimits::CLIENTS;
    limits.waits_for_leader = clients_wait_for_leader;
    limits.streams = max_streams.map_or(limits.streams, |limit| limit.get().min(STREAMS_PER_CONNECTION));
    if let Some((period, silence)) = client_pings {
        limits.ping_period = (!period.is_zero() && !silence.is_zero()).then_some(period);
        limits.silence = silence;
    }

    match (
        start_parts(config, security, limits, probes_listen, metastore.as_ref(), value_memory, application)
            .await,
        metastore,
    ) {
        (Ok(mut node), metastore) => {
            node.metastore = metastore;
            Ok(node)
        }
        (Err(failures), None) => Err(failures),
        (Err(mut failures), Some(metastore)) => {
            failures.others.extend(metastore.close().await.err());
            Err(failures)
        }
    }
}

async fn start_parts(
    config: ServerConfig,
    security: Security,
    client_limits: PortLimits,
    probes_listen: Option<String>,
    metastore: Option<&Metastore>,
    value_memory: Option<ValueMemory>,
    application: Option<Hosted>,
) -> Result<RunningNode, Failures> {
    let ServerConfig { mut core, data_dir, peer_listen, client_listen, insecure, space, scrub, tape } =
        config;
    // A placeholder: the directory's id is not known yet, and 0 is invalid.
    core.storage = StorageId(1);
    core.validate()?;
    if let Some(tape) = tape.as_ref().filter(|_| application.is_some()) {
        let source = std::io::Error::other("a tape cannot be replayed without the master's application");
        return Err(ServerError::Tape { path: tape.file.clone(), source }.into());
    }

    // An etcd has little space, so a log that is kept there is compacted sooner.
    if metastore.is_some() {
        let LogBytes { snapshot, trailing, held } = core.log_bytes;
        let limit = METASTORE_LOG_BYTES;
        core.log_bytes = LogBytes {
            snapshot: snapshot.min(limit),
            trailing: trailing.min(limit / 2),
            held: held.min(2 * limit),
        };
        if held > core.log_bytes.held && held != LogBytes::default().held {
            tracing::warn!(held, limit = core.log_bytes.held, "held_log is capped in external mode");
        }
    }

    raise_descriptors();
    let mut failures = Failures::default();
    let peers = failures.note(listen("listen.peer", &peer_listen, security.peers.clone(), insecure).await);
    let clients =
        failures.note(listen("listen.client", &client_listen, security.clients.clone(), insecure).await);
    let probes = match probes_listen {
        Some(address) => failures.note(listen("listen.probes", &address, None, true).await),
        None => None,
    };

    let identity = Identity::new(core.cluster, core.node, StorageId(rt::random().max(1)));
    let external = metastore.map(Metastore::disk);
    let (Some(peer_listener), Some(client_listener), true) = (peers, clients, failures.is_empty()) else {
        // The start has failed. The directory is still checked, so that its problems are reported with those of the ports.
        let checked = rt::blocking(move || check_directory(&data_dir, external, identity)).await;
        failures.note(checked.unwrap_or(Ok(())).map_err(ServerError::Open));
        return Err(failures);
    };

    let disk = match external {
        Some(disk) => disk,
        None => rt::blocking(move || lock(&data_dir)).await.ok_or(ServerError::Panicked)??,
    };
    let options = metastore
        .map_or_else(StorageOptions::default, |_| StorageOptions { segment_bytes: METASTORE_SEGMENT_BYTES });
    let open = || {
        let disk = Arc::clone(&disk);
        rt::blocking(move || open(&disk, identity, options, value_memory))
    };

    let mut opened = open().await;
    let opens_again = match opened.as_ref().filter(|_| metastore.is_none()) {
        Some(Err(error)) => {
            Box::pin(rebuild(Arc::clone(&disk), error, &core, &security, (options, value_memory))).await
        }
        Some(Ok(it)) => Box::pin(rebuild_if_needed(&it.log, &it.recovered, &core, &security, options)).await,
        None => false,
    };
    if opens_again {
        drop(opened);
        opened = open().await;
    }

    let Opened { origin, provenance, mut log, recovered } = opened.ok_or(ServerError::Panicked)??;
    core.cluster = log.identity().cluster;
    core.storage = log.identity().storage;
    tracing::info!(
        node = %core.node, cluster = %core.cluster, storage = %core.storage, peer = %peer_listen, client = %client_listen,
        entries = recovered.entries.len(), term = %recovered.hard_state.term, "starts"
    );

    let tape = tape.map(make_tape).transpose()?.flatten();
    let snapshots = log.snapshots();
    let helper = log.helper();
    let seed = rt::random();
    let config = core;
    let scrubbed = log.snapshots();
    let parts =
        NodeParts { config, recovered, seed, log, helper, snapshots, peer_listener, client_listener, tape };
    let tenure = metastore.map(Metastore::tenure);
    let mut node = assemble(parts, application, tenure, security, client_limits, provenance)?;
    probes.into_iter().for_each(|listener| node.serve_probes(listener));

    if let Some(origin) = origin {
        node.handle().comes_from(origin.from);
    }
    node.look_after(disk, space, scrubbed, scrub)?;
    node.check_executors();
    node.handle().work().damaged_files.fetch_add(opens_again.into(), Ordering::Relaxed);
    Ok(node)
}

fn make_tape(options: TapeOptions) -> Result<Option<Box<dyn TapeSource>>, ServerError> {
    let made = FileTape::create(&options);
    let made = made.map_err(|source| ServerError::Tape { path: options.file, source })?;
    Ok(made.map(|tape| Box::new(tape) as Box<dyn TapeSource>))
}

/// A data directory that was opened, and what was read from it.
struct Opened {
    /// Set if the cluster was restored or recovered from another one.
    origin: Option<ClusterOrigin>,
    provenance: Provenance,
    log: Storage,
    recovered: Recovered,
}

/// Checks a data directory, if there is one already.
fn check_directory(
    data_dir: &Path,
    external: Option<Arc<dyn Disk>>,
    identity: Identity,
) -> Result<(), OpenError> {
    let disk = match external {
        Some(disk) => disk,
        None if matches!(data_dir.try_exists(), Ok(false)) => return Ok(()),
        None => Arc::new(FileDisk::existing(data_dir)?),
    };

    directory::check(&*disk, identity)
}

fn lock(data_dir: &Path) -> Result<Arc<dyn Disk>, OpenError> {
    let disk = FileDisk::open(data_dir)?;
    if others_may_read(data_dir) {
        let directory = data_dir.display();
        tracing::warn!(
            "other users of this machine can look into the data directory, which holds what clients store: `chmod go= {directory}`"
        );
    }
    Ok(Arc::new(disk))
}

fn open(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    options: StorageOptions,
    value_memory: Option<ValueMemory>,
) -> Result<Opened, OpenError> {
    let (log, recovered) = directory::open_with_values(Arc::clone(disk), identity, options, value_memory)?;
    Ok(Opened {
        origin: ClusterOrigin::load(&**disk)?,
        provenance: provenance::load(&**disk)?,
        log,
        recovered,
    })
}

async fn listen(
    field: &'static str,
    address: &str,
    tls: Option<Acceptor>,
    insecure: bool,
) -> Result<Listener, ServerError> {
    let failed = |source| ServerError::Listen { field, address: address.to_owned(), source };
    let listener = Listener::bind(address).await.map_err(failed)?;
    let bound = listener.address().map_err(failed)?;

    if !insecure && tls.is_none() && !bound.ip().is_loopback() {
        return Err(ServerError::NotLoopback { field, address: bound });
    }
    Ok(listener.with_tls(tls))
}
