//! A cluster inside a test's own process, for testing the programs that call it.

mod host;

use crate::{
    Client, ClientOptions,
    master::server::{NodeParts, RunningNode, ScrubOptions, Security, ServerError, start_node_hosting},
    shared::rt::{self, Duration, Instant, Listener},
    storage::{Disk, Identity, MemoryDisk, SpaceLimits, Storage, StorageOptions},
};
use host::Host;
use quorate_application::{Application, Hosted};
use quorate_core::{
    Config,
    contract::{ConfigError, FlowControl, LeaseTimes, LogBytes, MemberAddress, Timing},
    level::FEATURE_LEVEL,
    limits::VOTERS,
    types::{ClusterId, NodeId, StorageId},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

/// How long [`TestCluster::leader`] waits.
const LEADER_WAIT: Duration = Duration::from_secs(60);
const LEADER_POLL: Duration = Duration::from_millis(10);
/// Small, because a segment takes its whole size in memory.
const SEGMENT_BYTES: u64 = 1 << 20;

/// Real masters that run in this process, on tokio or on madsim, with their disks in memory.
///
/// The masters are numbered from 1. They have no executors, so jobs stay pending. Dropping the cluster stops them.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut cluster = quorate_net::TestCluster::start(3).await?;
/// let client = cluster.client();
/// client.put("color", "green").await?;
///
/// let leader = cluster.leader().await;
/// cluster.kill(leader).await;
/// assert!(client.get("color").await?.item.is_some());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TestCluster {
    masters: BTreeMap<u64, Master>,
    /// The masters on one side of the partition.
    isolated: BTreeSet<u64>,
    host: Host,
}

#[derive(Debug)]
struct Master {
    config: Config,
    address: MemberAddress,
    disk: Arc<MemoryDisk>,
    application: Option<Hosted>,
    /// `None`: it was killed.
    running: Option<RunningNode>,
}

/// The settings of a [`TestCluster`] that has not started yet.
#[derive(Debug)]
#[must_use]
pub struct TestClusterBuilder {
    size: usize,
    config: Config,
    application: Option<Hosted>,
}

impl TestClusterBuilder {
    /// Changes the settings of all masters, such as their timing or their feature level. The cluster chooses the ids and
    /// the members afterwards.
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Has all masters host your own state machine.
    pub fn application<A: Application>(mut self) -> Self {
        self.application = Some(quorate_application::hosted::<A>());
        self
    }

    /// Starts the masters. A client's first call waits until they have elected a leader.
    ///
    /// # Errors
    /// The size or a setting is invalid, or the system has no port or thread left.
    pub async fn start(self) -> Result<TestCluster, ServerError> {
        if !(1..=VOTERS).contains(&self.size) {
            return Err(ConfigError::MemberCount { count: self.size }.into());
        }

        let mut host = Host::new();
        let mut members = BTreeMap::new();
        for id in 1..=self.size as u64 {
            let peer = host.reserve_address().map_err(listen_error("listen.peer", "loopback"))?;
            let client = host.reserve_address().map_err(listen_error("listen.client", "loopback"))?;
            members.insert(NodeId(id), MemberAddress { peer, client });
        }

        let shared = Config { cluster: ClusterId(rt::random().max(1)), members, ..self.config };
        let masters = shared.members.iter().map(|(node, address)| {
            let config = Config { node: *node, storage: StorageId(node.0), ..shared.clone() };
            let application = self.application.clone();
            (
                node.0,
                Master { config, address: address.clone(), disk: Arc::default(), application, running: None },
            )
        });

        let mut cluster = TestCluster { masters: masters.collect(), isolated: BTreeSet::new(), host };
        for id in cluster.masters() {
            cluster.restart(id).await?;
        }
        Ok(cluster)
    }
}

impl TestCluster {
    /// Starts this many masters, with the default settings.
    ///
    /// # Errors
    /// See [`TestClusterBuilder::start`].
    pub async fn start(size: usize) -> Result<Self, ServerError> {
        Self::builder(size).start().await
    }

    /// Prepares a cluster of this many masters.
    pub fn builder(size: usize) -> TestClusterBuilder {
        let config = Config {
            cluster: ClusterId(0),
            node: NodeId(0),
            storage: StorageId(0),
            members: BTreeMap::new(),
            joins: false,
            timing: Timing::default(),
            executor_lease: LeaseTimes::default(),
            // Few, so that a test also meets snapshots.
            snapshot_entries: 1_000,
            trailing_entries: 100,
            log_bytes: LogBytes::default(),
            snapshot_rate: 0,
            flow: FlowControl::default(),
            level: FEATURE_LEVEL,
        };
        TestClusterBuilder { size, config, application: None }
    }

    /// The numbers of all masters, including those that were killed.
    #[must_use]
    pub fn masters(&self) -> Vec<u64> {
        self.masters.keys().copied().collect()
    }

    /// The client addresses of all masters, in their order. Each serves gRPC, etcd's API and HTTP, and survives a restart.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.masters.values().map(|master| master.address.client.clone()).collect()
    }

    /// A new client of all masters. For other options, pass [`endpoints`](Self::endpoints) to [`Client::new`].
    #[must_use]
    #[allow(clippy::missing_panics_doc, reason = "the cluster has chosen the addresses")]
    pub fn client(&self) -> Client {
        Client::new(&self.endpoints(), ClientOptions::default()).expect("the addresses are valid")
    }

    /// Waits for a running leader that a quorum follows on its side of the partition.
    ///
    /// # Panics
    /// If there is none within a minute.
    pub async fn leader(&self) -> u64 {
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            if let Some(leader) = self.masters.keys().find(|id| self.leads(**id)) {
                return *leader;
            }
            assert!(Instant::now() < deadline, "the test cluster has no leader after {LEADER_WAIT:?}");
            rt::sleep(LEADER_POLL).await;
        }
    }

    fn leads(&self, leader: u64) -> bool {
        let followers = self.masters.iter().filter(|(id, master)| {
            let known = master.running.as_ref().and_then(|node| node.handle().leader());
            known == Some(NodeId(leader)) && !self.are_apart(**id, leader)
        });
        let followers = Vec::from_iter(followers.map(|(id, _)| *id));
        followers.contains(&leader) && followers.len() > self.masters.len() / 2
    }

    /// Stops a master without a handover, unless it is down already. Its open requests get no response, and its disk keeps
    /// all that it has written.
    ///
    /// # Panics
    /// If there is no such master.
    pub async fn kill(&mut self, id: u64) {
        if let Some(node) = self.master(id).running.take() {
            self.host.run(node.shutdown()).await;
        }
    }

    /// Starts a master again from its disk, and kills it first if it runs. A partition stays in force.
    ///
    /// # Errors
    /// The system has no port or thread left.
    ///
    /// # Panics
    /// If there is no such master.
    pub async fn restart(&mut self, id: u64) -> Result<(), ServerError> {
        self.kill(id).await;

        let unreachable = self.apart_from(id);
        let Master { config, address, disk, application, .. } = self.master(id);
        let starting =
            start_master(config.clone(), address.clone(), disk.clone(), application.clone(), unreachable);
        let node = self.host.run(Box::pin(starting)).await?;
        self.master(id).running = Some(node);
        Ok(())
    }

    /// [Restarts](Self::restart) a master with another version of the application, as in a rolling upgrade.
    ///
    /// # Errors
    /// The system has no port or thread left.
    ///
    /// # Panics
    /// If there is no such master.
    pub async fn restart_with<A: Application>(&mut self, id: u64) -> Result<(), ServerError> {
        self.master(id).application = Some(quorate_application::hosted::<A>());
        self.restart(id).await
    }

    /// Separates these masters from the others, in place of any earlier partition. Raft's messages and forwarded requests
    /// between the two sides are lost. Clients still reach every running master.
    ///
    /// # Panics
    /// If one of the masters does not exist.
    pub fn partition(&mut self, side: &[u64]) {
        for id in side {
            self.master(*id);
        }

        self.isolated = side.iter().copied().collect();
        for (id, master) in &self.masters {
            if let Some(node) = &master.running {
                node.handle().directory().drop_messages_to(self.apart_from(*id));
            }
        }
    }

    /// Ends the partition.
    pub fn heal(&mut self) {
        self.partition(&[]);
    }

    fn master(&mut self, id: u64) -> &mut Master {
        let size = self.masters.len();
        self.masters.get_mut(&id).unwrap_or_else(|| panic!("there is no master {id}: they are 1 to {size}"))
    }

    fn are_apart(&self, one: u64, other: u64) -> bool {
        self.isolated.contains(&one) != self.isolated.contains(&other)
    }

    fn apart_from(&self, id: u64) -> BTreeSet<NodeId> {
        self.masters.keys().filter(|other| self.are_apart(id, **other)).copied().map(NodeId).collect()
    }
}

async fn start_master(
    config: Config,
    address: MemberAddress,
    disk: Arc<dyn Disk>,
    application: Option<Hosted>,
    unreachable: BTreeSet<NodeId>,
) -> Result<RunningNode, ServerError> {
    let MemberAddress { peer, client } = address;
    let peer_listener = Listener::bind(&peer).await.map_err(listen_error("listen.peer", &peer))?;
    let client_listener = Listener::bind(&client).await.map_err(listen_error("listen.client", &client))?;

    let identity = Identity::new(config.cluster, config.node, config.storage);
    let options = StorageOptions { segment_bytes: SEGMENT_BYTES };
    let (mut log, recovered) = Storage::open(Arc::clone(&disk), identity, options)?;
    let snapshots = log.snapshots();

    let parts = NodeParts {
        config,
        recovered,
        seed: rt::random(),
        helper: log.helper(),
        snapshots: log.snapshots(),
        log,
        peer_listener,
        client_listener,
        tape: None,
    };
    let mut node = start_node_hosting(application, None, parts, Security::default())?;
    node.handle().directory().drop_messages_to(unreachable);
    node.look_after(disk, SpaceLimits::default(), snapshots, ScrubOptions::default())?;
    Ok(node)
}

fn listen_error(field: &'static str, address: &str) -> impl FnOnce(io::Error) -> ServerError {
    move |source| ServerError::Listen { field, address: address.to_owned(), source }
}
