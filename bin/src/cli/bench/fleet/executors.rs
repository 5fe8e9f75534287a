//! Many executors in this process. Each has the real agent, its own port and its own TLS connections.

use super::machine::{Counts, LightMachine, NoFiles};
use crate::{
    cluster::{self, Client},
    config::{identity::random_id, tls::TlsSettings},
    failure::Failure,
};
use quorate_core::{agent::AgentConfig, offer};
use quorate_net::{
    ClientOptions, Credentials,
    agent::{ExecutorParts, MasterLink, run_executor},
    rt::{Tasks, lock},
    tls::Acceptor,
};
use quorate_proto::{v1 as pb, v2};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    future::pending,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

pub(super) const ZONES: usize = 3;
/// An executor has a port, a connection to its master, and another one if it has left a master that still runs.
const FILES_PER_EXECUTOR: u64 = 3;
/// For the masters' calls to executors, and for the benchmark itself.
const SPARE_FILES: u64 = 1_024;

pub(super) struct Executors {
    endpoints: Vec<String>,
    acceptor: Acceptor,
    credentials: Credentials,
    /// The settings that all executors share.
    config: AgentConfig,
    zones: [Tasks; ZONES],
    counts: Arc<Mutex<Counts>>,
    /// Why an executor has ended by itself.
    failure: Arc<Mutex<Option<Failure>>>,
}

impl Executors {
    pub(super) fn new(
        endpoints: Vec<String>,
        tls: &TlsSettings,
        config: AgentConfig,
    ) -> Result<Self, Failure> {
        let (acceptor, credentials) = tls.of_executor()?;
        let (zones, counts, failure) = Default::default();
        Ok(Self { endpoints, acceptor, credentials, config, zones, counts, failure })
    }

    /// Starts the executor with this number, which decides its zone.
    pub(super) async fn start(&mut self, number: u32) -> Result<(), Failure> {
        let zone = number as usize % ZONES;
        let listener = cluster::listen("127.0.0.1:0").await?;
        let mut labels = offer::labels(&resources(self.config.slots));
        labels.push(pb::Pair { name: "zone".to_owned(), value: zone.to_string() });
        labels.sort_by(|one, other| one.name.cmp(&other.name));

        let config = AgentConfig {
            name: format!("executor-{number}"),
            address: listener.address()?.to_string(),
            labels,
            directory: u64::from(number) + 1,
            ..self.config.clone()
        };
        let parts = ExecutorParts {
            config,
            seed: random_id()?,
            listener: listener.with_tls(Some(self.acceptor.clone())),
            machine: Arc::new(LightMachine::new(Arc::clone(&self.counts))),
            files: Arc::new(NoFiles),
            outputs: PathBuf::new(),
            resources: PathBuf::new(),
            bucket: None,
        };

        let options = ClientOptions::default();
        let client = Client::with_credentials(&self.endpoints, options, self.credentials.clone())?
            .staying_with_any_master();
        let link = CountingLink { client: client.clone(), counts: Arc::clone(&self.counts) };
        let failure = Arc::clone(&self.failure);
        self.zones[zone].spawn(async move {
            let ended = tokio::select! {
                ended = run_executor(parts, link, pending()) => ended,
                never = client.follow_members() => match never {},
            };
            *lock(&failure) = ended.err().map(Failure::from);
        });
        Ok(())
    }

    /// Ends all executors of a zone, without telling the masters.
    pub(super) fn kill_zone(&mut self, zone: usize) {
        self.zones[zone] = Tasks::default();
    }

    /// # Errors
    /// An executor has ended by itself.
    pub(super) fn counts(&self) -> Result<Counts, Failure> {
        lock(&self.failure).take().map_or_else(|| Ok(*lock(&self.counts)), Err)
    }

    pub(super) fn reset_lease_margin(&self) {
        lock(&self.counts).lease_margin = None;
    }
}

/// The CPU and memory for this many tasks.
pub(super) fn resources(tasks: u32) -> Vec<pb::Amount> {
    [(offer::CPU, 500), (offer::MEMORY, 2 << 30)]
        .map(|(name, each)| pb::Amount { name: name.to_owned(), amount: each * u64::from(tasks) })
        .into()
}

/// Raises the limit of open files, and rejects a fleet that would not fit into it.
pub(super) fn reserve_files(executors: u32) -> Result<(), Failure> {
    let limit = getrlimit(Resource::Nofile).maximum;
    let needed = FILES_PER_EXECUTOR * u64::from(executors) + SPARE_FILES;
    if let Some(limit) = limit.filter(|limit| *limit < needed) {
        let message =
            format!("--executors is {executors}, which needs {needed} open files, but the limit is {limit}");
        return Err(
            Failure::refused(message).with_next("raise the limit (ulimit -Hn), or use fewer executors")
        );
    }

    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit })
        .map_err(std::io::Error::from)?)
}

/// Counts registrations, because an executor registers again when its lease has expired.
struct CountingLink {
    client: Client,
    counts: Arc<Mutex<Counts>>,
}

impl CountingLink {
    fn count(&self, reply: &pb::ClientReply) {
        if matches!(reply.body, Some(pb::client_reply::Body::RegisterExecutor(_))) {
            lock(&self.counts).registrations += 1;
        }
    }
}

impl MasterLink for CountingLink {
    async fn request(&self, request: pb::ClientRequest, timeout: Duration) -> Option<pb::ClientReply> {
        self.client.request(request, timeout).await.inspect(|reply| self.count(reply))
    }

    async fn request_added(&self, request: v2::Request, timeout: Duration) -> Option<v2::Reply> {
        let reply = self.client.request_added(request, timeout).await;
        reply.inspect(|reply| reply.released.iter().for_each(|released| self.count(released)))
    }
}
