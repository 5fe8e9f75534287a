//! Starts an executor on this machine.

use super::{
    address::OwnHost,
    container::{self, Containers},
    data::DataDirectory,
    files::LocalFiles,
    guard::GuardCommand,
    host::HostConfig,
    object_store,
    process::{Adopted, EarlyOutput, Processes, Remains},
    restart::{self, Findings, Inheritance, RestartStep, Restarter},
    volumes::Volumes,
};
use crate::{
    executor::agent::{
        error::AgentError,
        launch::user_pool::UserPool,
        link::MasterLink,
        machine::Bucket,
        runtime::{ExecutorParts, run_executor},
    },
    shared::{
        rt::{self, Listener},
        serving::descriptors::{descriptors, raise_descriptors},
    },
    tls::Acceptor,
};
use quorate_core::agent::{AgentConfig, Inventory};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::{
    io::{self, Write as _},
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::signal::unix::{SignalKind, signal};

/// Files that an executor has open for each task: three pipes and one descriptor of the guard's process.
const FILES_PER_TASK: u64 = 4;
/// Files that an executor has open besides, with a reserve for connections.
const OWN_FILES: u64 = 64;
/// How long an executor that ends keeps removing working directories. The next start removes the rest.
const LAST_REMOVALS: Duration = Duration::from_secs(2);

/// The settings of an executor's process.
#[derive(Clone, Debug)]
pub struct AgentRuntimeConfig {
    /// For the agent. An empty address is replaced by the one that the executor listens on, and a port 0 in it by the actual port.
    pub agent: AgentConfig,
    /// The address for calls from masters.
    pub listen: SocketAddr,
    /// The data directory, created if it is missing. Working directories of attempts are in `work/` below it.
    pub data: PathBuf,
    /// How guards are started.
    pub guard: GuardCommand,
}

/// Runs an executor until `shutdown` resolves; then stops its tasks, removes it from the cluster and returns.
///
/// Dropping the future kills all tasks: their guards' pipes close. [`HostConfig::restart`] makes an exception.
///
/// # Errors
/// The executor could not start, or the cluster refuses its configuration.
pub async fn run_agent<M: MasterLink>(
    config: AgentRuntimeConfig,
    masters: M,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), AgentError> {
    run_agent_with(config, None, masters, shutdown).await
}

/// Like [`run_agent`], with TLS at the executor's port. Whoever is let in there can start any command.
///
/// # Errors
/// As [`run_agent`].
pub async fn run_agent_with<M: MasterLink>(
    config: AgentRuntimeConfig,
    tls: Option<Acceptor>,
    masters: M,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), AgentError> {
    run_agent_on(config, HostConfig::default(), tls, masters, shutdown).await
}

/// Like [`run_agent_with`], with resources, secrets and an object store of the caller's choice.
///
/// # Errors
/// As [`run_agent`].
pub async fn run_agent_on<M: MasterLink>(
    mut config: AgentRuntimeConfig,
    host: HostConfig,
    tls: Option<Acceptor>,
    masters: M,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), AgentError> {
    let system = |source| AgentError::System { source };
    let terms = terms(&config, &host);
    let step = host.restart.as_ref().and_then(|restart| restart.step);
    if step == Some(RestartStep::Check) {
        return writeln!(io::stdout(), "{terms}").map_err(system);
    }

    // If SIGCHLD is ignored, as some shells leave it, the system does not report how a child ended. A handler prevents that, and children
    // do not inherit it.
    let _children = signal(SignalKind::child()).map_err(system)?;
    let users = host.users.clone().map(|users| UserPool::new(users, rt::random() as u32));
    let Beginning { data, containers, mut findings, adopted, mut inventory } =
        if step == Some(RestartStep::Resume) {
            resume(&config, &host, users.as_ref())?
        } else {
            begin(&config, &host, users.as_ref()).await?
        };

    let (volumes, names) = Volumes::open(data.volumes(), users.clone());
    inventory.volumes = names;
    inventory.has_files =
        std::fs::read_dir(data.resources()).is_ok_and(|mut entries| entries.next().is_some());
    env!("CARGO_PKG_VERSION").clone_into(&mut inventory.version);

    config.agent.directory = data.id();
    let labels =
        Vec::from_iter(findings.labels.iter().cloned().map(|(name, value)| pb::Pair { name, value }));
    let withheld = if host.object_store.is_some() { object_store::KEYS } else { &[] };
    config.agent.labels.retain(|own| labels.iter().all(|label| label.name != own.name));
    config.agent.labels.extend(labels);

    let address = findings.bound;
    let listener = Listener::bind(&address.to_string())
        .await
        .map_err(|source| AgentError::Listen { address, source })?;
    let bound = listener.address().map_err(|source| AgentError::Listen { address, source })?;
    findings.bound = bound;
    if config.agent.address.is_empty() {
        config.agent.address = bound.to_string();
    } else if let Some(host) = config.agent.address.strip_suffix(":0") {
        config.agent.address = format!("{host}:{}", bound.port());
    }

    let seed = rt::secret().map_err(|why| AgentError::System { source: io::Error::other(why) })?;
    let machine = Arc::new(Processes {
        work: data.work(),
        removals: Default::default(),
        guard: config.guard,
        open_files: findings.open_files,
        cgroup: findings.cgroup.clone(),
        own_host: OwnHost::of(&config.agent.address).await,
        identity: data.identity(),
        inventory: Some(inventory).into(),
        volumes: Arc::new(volumes),
        guards: host.restart.is_some().then(|| data.guards()),
        surviving: Default::default(),
        restarter: host
            .restart
            .map(|how| Restarter::new(how, terms, findings))
            .transpose()
            .map_err(system)?,
        adopted: adopted.into(),
        outputs: Arc::default(),
        secrets: host.secrets,
        users,
        withheld,
        meter: Arc::default(),
        containers,
    });
    let parts = ExecutorParts {
        config: config.agent,
        seed: u64::from_le_bytes(std::array::from_fn(|place| seed[place])),
        listener: listener.with_tls(tls),
        machine: Arc::clone(&machine),
        files: Arc::new(LocalFiles),
        outputs: data.output(),
        resources: data.resources(),
        bucket: host.object_store.map(|store| Box::new(store) as Box<dyn Bucket>),
    };
    run_executor(parts, masters, shutdown).await?;

    rt::timeout(LAST_REMOVALS, machine.finish_removals()).await;
    Ok(())
}

/// What an executor has before it listens.
struct Beginning {
    data: DataDirectory,
    containers: Option<Arc<Containers>>,
    findings: Findings,
    adopted: Adopted,
    /// Its results and its survivors.
    inventory: Inventory,
}

/// Takes over or clears away what an earlier run has left, and finds out what the machine offers.
async fn begin(
    config: &AgentRuntimeConfig,
    host: &HostConfig,
    users: Option<&Arc<UserPool>>,
) -> Result<Beginning, AgentError> {
    let open_files = raise_descriptors();
    check_files(config.agent.slots);

    let data = DataDirectory::open(&config.data)?;
    tracing::info!(directory = %config.data.display(), id = format!("{:012x}", data.id()), "data directory");
    let failed = |source| AgentError::Data { path: config.data.clone(), source };
    let (adopted, inventory, _output) = recover(&data, host, users).map_err(failed)?;
    container::kill_leftovers(&data, &adopted.containers());
    data.clear(&Vec::from_iter(inventory.survivors.iter().map(|it| &it.attempt)))?;

    let (cgroup, mut labels) = host.prepare()?;
    if host.users.is_some() {
        data.admit_tasks().map_err(failed)?;
    }
    let containers = open_containers(host, &data, &adopted.containers()).await?;
    labels.extend(containers.iter().flat_map(|it| it.labels()));

    let findings = Findings {
        bound: config.listen,
        labels: labels.into_iter().map(|label| (label.name, label.value)).collect(),
        open_files,
        cgroup,
        enforcement: containers.as_ref().map(|it| it.enforcement).unwrap_or_default(),
    };
    Ok(Beginning { data, containers, findings, adopted, inventory })
}

/// Adopts the guards that have survived an earlier run, and reads the results that it has left.
fn recover(
    data: &DataDirectory,
    host: &HostConfig,
    users: Option<&Arc<UserPool>>,
) -> io::Result<(Adopted, Inventory, Option<EarlyOutput>)> {
    let mut inventory = Inventory::default();
    inventory.results = data.identity().results().map_err(|error| {
        io::Error::other(format!(
            "its file `results`: {error}; without that file, finished tasks may run again"
        ))
    })?;

    let mut remains = Remains::collect(data, host.containers.is_some());
    let output = remains.read_output(data)?;

    let mut stored = Ok(());
    if !remains.results.is_empty() {
        // The executor's own record of a result comes last and so counts: it knows more causes, such as a lack of memory.
        inventory.results.splice(..0, std::mem::take(&mut remains.results));
        stored = data.identity().set_results(inventory.results.clone());
    }
    // A full disk must not keep the executor from reporting the results. The agent has them written again.
    remains.remove_ended(stored.is_ok());

    let mut adopted = Adopted::default();
    inventory.survivors = adopted.add_orphans(remains.orphans, users)?;
    Ok((adopted, inventory, output))
}

/// Goes on where the last program was. The lease is running, so nothing here waits for an engine.
fn resume(
    config: &AgentRuntimeConfig,
    host: &HostConfig,
    users: Option<&Arc<UserPool>>,
) -> Result<Beginning, AgentError> {
    let failed = |error| AgentError::System { source: io::Error::other(format!("its restart: {error}")) };
    let Inheritance { findings, agent, guards } = Inheritance::receive().map_err(failed)?;
    tracing::info!(version = env!("CARGO_PKG_VERSION"), tasks = guards.len(), "has restarted");

    let adopted = Adopted::new(agent, guards, users).map_err(failed)?;
    let data = DataDirectory::reopen(&config.data)?;
    adopted.remove_ended(&data.guards());
    let containers = host
        .containers
        .map(|engine| Containers::resume(engine, findings.enforcement, &data, &adopted.containers()));
    Ok(Beginning { data, containers, findings, adopted, inventory: Inventory::default() })
}

async fn open_containers(
    host: &HostConfig,
    data: &DataDirectory,
    kept: &[&str],
) -> Result<Option<Arc<Containers>>, AgentError> {
    let Some(engine) = host.containers else { return Ok(None) };

    let refused = |why| AgentError::System { source: io::Error::other(format!("containers: {why}")) };
    Containers::open(engine, &host.cgroup, data, kept).await.map(Some).map_err(refused)
}

/// Warns if the limit of open files is too low for the slots offered.
fn check_files(slots: u32) {
    let limit = descriptors();
    if OWN_FILES + FILES_PER_TASK * u64::from(slots) > limit {
        let room = limit.saturating_sub(OWN_FILES) / FILES_PER_TASK;
        tracing::warn!(
            slots,
            limit,
            room,
            "the limit of open files leaves room for fewer tasks: raise it (ulimit -Hn)"
        );
    }
}

/// The settings that the masters have registered, or with which running tasks were started. A restart in place cannot change them.
fn terms(AgentRuntimeConfig { agent, listen, data, .. }: &AgentRuntimeConfig, host: &HostConfig) -> Value {
    json!({
        "the format of its handover": restart::FORMAT,
        (restart::LEVEL): quorate_core::level::SHIPPED_LEVEL,
        "name": agent.name,
        "listen or advertise": [listen.to_string(), agent.address],
        "data_dir": data.to_string_lossy(),
        "slots": agent.slots,
        "labels or projects": Vec::from_iter(agent.labels.iter().map(|it| [&it.name, &it.value])),
        "resources": Vec::from_iter(host.resources.iter().map(|it| (&it.name, it.amount))),
        "lease": [agent.lease.check, agent.lease.kill],
        "cgroup": format!("{:?}", host.cgroup),
        "task_users": host.users.as_ref().map(|users| &users.ids),
        "containers": host.containers.map(container::ContainerEngine::name),
        "object_store": host.object_store.as_ref().map(super::ObjectStore::url),
    })
}
