//! The loop that owns an agent.

use super::{
    AgentError, HostConfig,
    broker::Broker,
    clock,
    contact::{Contact, News},
    data::DataDirectory,
    entropy::random,
    event::Event,
    guard::{GuardCommand, Order},
    link::MasterLink,
    logs::LogStore,
    process::{Host, Launch, supervise},
    resources::Storage,
    service::{Names, Service},
};
use crate::{
    rt::Listener,
    server::{PortLimits, descriptors, raise_descriptors, serve_grpc},
    services::Readable,
    tls::Acceptor,
};
use quorate_core::{
    agent::{Agent, AgentConfig, AgentInput, AgentOutput, AgentTrace, ProcessEvent},
    limits,
    types::{AttemptId, CallKey, ExecutorId, RequestKey, Time},
};
use quorate_proto::v1::{
    self as pb, client_reply, executor_output_server::ExecutorOutputServer,
    executor_service_server::ExecutorServiceServer,
};
use std::{collections::BTreeMap, io, net::SocketAddr, path::PathBuf, pin::pin, sync::Arc, time::Duration};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{Notify, Semaphore, mpsc, oneshot, watch},
    task::JoinSet,
    time::timeout,
};

/// Capacity for every order that one attempt can get: an agent gives each kind once.
const ORDERS: usize = 4;
/// Tasks that are started at the same time. Starting hundreds at once would take all processors for seconds, and the lease would expire.
const STARTS: usize = 8;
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
/// Dropping the future kills all tasks: their guards' pipes close.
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
    // If SIGCHLD is ignored, as some shells leave it, the system does not report how a child ended. A handler prevents that, and children
    // do not inherit it.
    let _children = signal(SignalKind::child()).map_err(|source| AgentError::System { source })?;
    let files = raise_descriptors();
    check_files(config.agent.slots);

    let data = DataDirectory::open(&config.data)?;
    tracing::info!(directory = %config.data.display(), id = format!("{:012x}", data.id()), "data directory");
    config.agent.directory = data.id();

    let (cgroup, labels) = host.prepare()?;
    let withheld = if host.object_store.is_some() { super::object_store::KEYS } else { &[] };
    config.agent.labels.retain(|own| labels.iter().all(|label| label.name != own.name));
    config.agent.labels.extend(labels);

    let masters = Arc::new(masters);
    let broker =
        Broker::new(masters.clone(), Storage { directory: data.resources(), store: host.object_store });

    let address = config.listen;
    let listener = Listener::bind(&address.to_string())
        .await
        .map_err(|source| AgentError::Listen { address, source })?;
    let bound = listener.address().map_err(|source| AgentError::Listen { address, source })?;
    if config.agent.address.is_empty() {
        config.agent.address = bound.to_string();
    } else if let Some(host) = config.agent.address.strip_suffix(":0") {
        config.agent.address = format!("{host}:{}", bound.port());
    }

    let (events, inbox) = mpsc::channel(limits::AGENT_INPUTS);
    let logs = LogStore::at(data.output());
    let names = Names::default();
    let service = Service { events: events.clone(), logs: logs.clone(), names: names.clone() };
    let services = tonic::service::Routes::new(ExecutorOutputServer::new(service.clone())).add_service(
        Readable(ExecutorServiceServer::new(service).max_decoding_message_size(limits::REQUEST_BYTES)),
    );
    let server =
        serve_grpc(services, listener.with_tls(tls), PortLimits::MASTERS, Box::pin(std::future::pending()));

    let seed = random().map_err(|source| AgentError::System { source })?;
    let check = config.agent.lease.check;
    let agent = Agent::new(config.agent.clone(), seed, clock::now());
    let runtime = Runtime {
        agent,
        config,
        data,
        files,
        contact: Contact::default(),
        removals: JoinSet::new(),
        starts: Arc::new(Semaphore::new(STARTS)),
        masters,
        host: Arc::new(Host { cgroup, secrets: host.secrets, withheld, broker: broker.clone() }),
        events,
        deadline: watch::channel(Time(0)).0,
        running: BTreeMap::new(),
        calls: BTreeMap::new(),
        last_call: CallKey(0),
        logs,
        names,
        refused: None,
    };

    tokio::select! {
        result = runtime.run(inbox, check, shutdown) => result,
        () = broker.run() => Err(AgentError::System { source: io::Error::other("the port of its broker was closed") }),
        () = server => Err(AgentError::Listen { address, source: io::Error::other("it was closed") }),
    }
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

struct Runtime<M> {
    agent: Agent,
    config: AgentRuntimeConfig,
    data: DataDirectory,
    /// The limit of open files before this process raised its own. Tasks get this one.
    files: Option<u64>,
    contact: Contact,
    /// Working directories that are being removed.
    removals: JoinSet<()>,
    /// One permit for each of the [`STARTS`] attempts that may start at the same time.
    starts: Arc<Semaphore>,
    masters: Arc<M>,
    events: mpsc::Sender<Event>,
    /// The end of the executor's lease, which every supervisor passes on to its guard.
    deadline: watch::Sender<Time>,
    host: Arc<Host>,
    /// For each attempt, where its orders go, and what asks for a health check.
    running: BTreeMap<AttemptId, (mpsc::Sender<Order>, Arc<Notify>)>,
    /// Calls from masters that wait for the agent's reply.
    calls: BTreeMap<CallKey, oneshot::Sender<pb::ExecutorCallReply>>,
    last_call: CallKey,
    logs: LogStore,
    names: Names,
    /// Why the cluster has refused the registration as invalid. That ends the executor.
    refused: Option<String>,
}

impl<M: MasterLink> Runtime<M> {
    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Event>,
        check: Duration,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), AgentError> {
        let mut shutdown = pin!(shutdown);
        let mut is_shutting_down = false;

        loop {
            if self.drain() {
                // The next start removes the rest.
                let all = async { while self.removals.join_next().await.is_some() {} };
                let _ = timeout(LAST_REMOVALS, all).await;
                return Ok(());
            }
            if let Some(message) = self.refused.take() {
                return Err(AgentError::Refused { message });
            }

            // Timers stop while the machine is suspended, so a long one would fire too late.
            let wait = self.agent.next_deadline().map_or(check, |next| next.since(clock::time()).min(check));
            let input = tokio::select! {
                // Shutdown is polled first: stopping a service may signal the tasks as well, and their ends are then no failures.
                biased;
                () = &mut shutdown, if !is_shutting_down => {
                    is_shutting_down = true;
                    AgentInput::Shutdown
                }
                Some(event) = inbox.recv() => self.input(event),
                () = tokio::time::sleep(wait) => AgentInput::Deadline,
            };
            self.agent.step(clock::now(), input);
        }
    }

    /// Notes what an event means for the runtime, and turns it into the agent's input.
    fn input(&mut self, event: Event) -> AgentInput {
        match event {
            Event::Input(input) => {
                if let AgentInput::Process { attempt, event } = &input
                    && !matches!(event, ProcessEvent::Started | ProcessEvent::Checked { .. })
                {
                    self.running.remove(attempt);
                }
                if let AgentInput::Reply { reply, .. } = &input {
                    self.heard(reply.as_deref());
                }
                input
            }
            Event::Call { call, reply } => {
                self.last_call = self.last_call.next();
                self.calls.insert(self.last_call, reply);
                AgentInput::Call { key: self.last_call, call }
            }
        }
    }

    /// Carries out what the agent asks for. Returns true when the agent has stopped.
    fn drain(&mut self) -> bool {
        while let Some(output) = self.agent.poll_output() {
            match output {
                AgentOutput::Request { key, request, timeout } => self.request(key, *request, timeout),
                AgentOutput::CallReply { key, reply } => {
                    if let Some(waiting) = self.calls.remove(&key) {
                        // The caller may be gone.
                        let _ = waiting.send(*reply);
                    }
                }
                AgentOutput::Start { attempt, specification, deadline } => {
                    self.deadline.send_replace(deadline);
                    self.start(attempt, *specification);
                }
                AgentOutput::Check { attempt } => {
                    _ = self.running.get(&attempt).inspect(|(_, check)| check.notify_one());
                }
                AgentOutput::Terminate { attempt } => self.order(&attempt, Order::Terminate),
                AgentOutput::Kill { attempt } => self.order(&attempt, Order::Kill),
                AgentOutput::Extend { deadline } => {
                    self.deadline.send_replace(deadline);
                }
                AgentOutput::Forget { attempt } => self.discard(&attempt),
                AgentOutput::Trace(event) => self.trace(event),
                AgentOutput::Stop => return true,
            }
        }
        false
    }

    /// Sends a request in the background. The reply, or its absence, comes back as an event.
    fn request(&self, key: RequestKey, request: pb::ClientRequest, timeout: Duration) {
        let masters = self.masters.clone();
        let events = self.events.clone();
        tokio::spawn(async move {
            let answer = tokio::time::timeout(timeout, masters.request(request, timeout)).await;
            let reply = answer.ok().flatten().map(Box::new);
            let _ = events.send(Event::Input(AgentInput::Reply { key, reply })).await;
        });
    }

    /// Logs when the masters stop answering, repeats that, and logs when they answer again.
    fn heard(&mut self, reply: Option<&pb::ClientReply>) {
        let refusal = reply.and_then(|reply| match &reply.body {
            Some(client_reply::Body::Refusal(refusal)) if refusal.code() == pb::RefusalCode::Unavailable => {
                Some(refusal.message.as_str())
            }
            _ => None,
        });

        let news = self.contact.heard(clock::time(), reply.is_some() && refusal.is_none());
        let masters = || self.masters.names();
        match news {
            None => {}
            Some(News::Away(since)) => {
                let why = refusal.unwrap_or("none can be reached, or none answers in time");
                tracing::warn!(
                    masters = masters(),
                    ?since,
                    why,
                    "the masters do not answer; they are asked again and again"
                );
            }
            Some(News::Back(after)) => {
                tracing::info!(masters = masters(), ?after, "the masters answer again");
            }
        }
    }

    fn start(&mut self, attempt: AttemptId, specification: pb::JobSpecification) {
        tracing::info!(%attempt, "starting");
        let (orders, inbox) = mpsc::channel(ORDERS);
        let check = Arc::new(Notify::new());
        self.running.insert(attempt.clone(), (orders, check.clone()));

        let launch = Launch {
            executor: self.agent.executor().unwrap_or(ExecutorId(0)),
            directory: self.data.of(&attempt),
            guard: self.config.guard.clone(),
            files: self.files,
            deadline: self.deadline.subscribe(),
            orders: inbox,
            check,
            host: self.host.clone(),
            events: self.events.clone(),
            logs: self.logs.clone(),
            starts: self.starts.clone(),
            attempt,
            specification,
        };
        tokio::spawn(supervise(launch));
    }

    fn order(&self, attempt: &AttemptId, order: Order) {
        if let Some((orders, _)) = self.running.get(attempt) {
            // A closed channel: the attempt has ended. A full one: it already has its orders.
            let _ = orders.try_send(order);
        }
    }

    /// Removes an attempt's working directory in the background.
    fn discard(&mut self, attempt: &AttemptId) {
        while self.removals.try_join_next().is_some() {}
        if let Some(removal) = self.data.discard(attempt) {
            self.removals.spawn_blocking(removal);
        }
    }

    fn trace(&mut self, event: AgentTrace) {
        match event {
            AgentTrace::Registered { executor } => {
                self.names.add(executor);
                self.host.broker.registered(executor);
                tracing::info!(%executor, "registered");
            }
            AgentTrace::Fenced { reason } => tracing::warn!(reason, "fenced: all work is being killed"),
            AgentTrace::Refused { code: pb::RefusalCode::Invalid, message }
                if self.agent.executor().is_none() =>
            {
                self.refused = Some(message);
            }
            AgentTrace::Refused { code, message } => tracing::warn!(?code, message, "the cluster refused"),
            AgentTrace::BadSet { message } => tracing::warn!(message, "a desired set was ignored"),
        }
    }
}
