//! The loop that owns an agent.

use super::{
    broker::Broker,
    contact::{Contact, News},
    error::AgentError,
    event::{Call, Event},
    link::MasterLink,
    logs::LogStore,
    machine::{Attempt, Bucket, Files, Machine, Order, TaskAttempt},
    resources::Storage,
    results::ResultWriter,
    roster::Roster,
    service::{Names, Service},
    supervisor::{CheckRequests, Shared, Supervisor},
};
use crate::shared::{
    limits::LAST_RESULTS,
    rt::{self, Listener, Semaphore, Tasks, mpsc, oneshot, select, watch},
    serving::{grpc_port::serve_grpc, http::PortLimits, released::Readable},
};
use quorate_core::{
    agent::{
        Agent, AgentConfig, AgentInput, AgentOutput, AgentTrace, ExecutorInput, ExecutorOutput, ProcessEvent,
    },
    limits,
    types::{AttemptId, CallKey, ExecutorId, RequestKey, Time},
};
use quorate_proto::{
    v1::{
        self as pb, client_reply, executor_output_server::ExecutorOutputServer,
        executor_service_server::ExecutorServiceServer,
    },
    v2::{self, executor_server::ExecutorServer},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    io,
    ops::ControlFlow,
    path::PathBuf,
    pin::pin,
    sync::Arc,
    time::Duration,
};

/// Capacity for every order that one attempt can get: an agent gives each kind once.
const ORDERS: usize = 4;
/// Tasks that are started at the same time. Starting hundreds at once would take all processors for seconds, and the lease would expire.
const STARTS: usize = 8;

/// How long a restart waits for attempts that are starting or ending. No other starts meanwhile.
const RESTART_WAIT: Duration = Duration::from_secs(30);

/// The parts of an executor, in production and in a simulation.
pub struct ExecutorParts<H> {
    /// The agent's settings.
    pub config: AgentConfig,
    /// The seed of the agent's random numbers.
    pub seed: u64,
    /// The listener for calls from masters.
    pub listener: Listener,
    /// Runs the attempts.
    pub machine: Arc<H>,
    /// The file system with the two directories.
    pub files: Arc<dyn Files>,
    /// The directory for the output of attempts.
    pub outputs: PathBuf,
    /// The directory for local resources.
    pub resources: PathBuf,
    /// Where the resources `/s3/...` are.
    pub bucket: Option<Box<dyn Bucket>>,
}

/// Runs an executor until `shutdown` resolves; then stops its tasks, removes it from the cluster and returns.
///
/// # Errors
/// A port was closed, or the cluster refuses the executor's configuration.
pub async fn run_executor<H: Machine, M: MasterLink>(
    parts: ExecutorParts<H>,
    masters: M,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), AgentError> {
    let ExecutorParts { config, seed, listener, machine, files, outputs, resources, bucket } = parts;
    let address = listener.address().map_err(|source| AgentError::System { source })?;

    let masters = Arc::new(masters);
    let logs = LogStore::at(Arc::clone(&files), outputs);
    let shares_paths = config.labels.iter().all(|label| label.name != quorate_core::offer::TASK_USERS);
    let broker = Broker::new(Arc::clone(&masters), Storage::new(files, resources, bucket, shares_paths));

    let (events, inbox) = mpsc::channel(limits::AGENT_INPUTS);
    let names = Names::default();
    let service = Service { events: events.clone(), logs: logs.clone(), names: names.clone() };
    let services = tonic::service::Routes::new(ExecutorOutputServer::new(service.clone()))
        .add_service(ExecutorServer::new(service.clone()).max_decoding_message_size(limits::REQUEST_BYTES))
        .add_service(Readable(
            ExecutorServiceServer::new(service).max_decoding_message_size(limits::REQUEST_BYTES),
        ));
    let server = serve_grpc(services, listener, PortLimits::MASTERS, Box::pin(std::future::pending()));

    let check = config.lease.check;
    let starts = Arc::new(Semaphore::new(STARTS));
    let (agent, has_identity) = start_agent(config, seed, &*machine)?;
    let results = Arc::new(ResultWriter::default());
    let measuring = measure(Arc::clone(&machine), events.clone());
    let restarts = await_restarts(Arc::clone(&machine), events.clone());
    let runtime = Runtime {
        agent,
        has_identity,
        results: Arc::clone(&results),
        shared: Arc::new(Shared {
            machine: Arc::clone(&machine),
            broker: Arc::clone(&broker),
            logs,
            events,
            starts,
            roster: Roster::default(),
        }),
        masters,
        contact: Contact::default(),
        deadline: watch::channel(Time(0)).0,
        running: BTreeMap::new(),
        started: BTreeSet::new(),
        fetches: BTreeMap::new(),
        calls: BTreeMap::new(),
        last_call: CallKey(0),
        names,
        refused: None,
        restart_by: None,
    };

    select! {
        result = runtime.run(inbox, check, shutdown) => result,
        never = results.run(&*machine) => match never {},
        never = measuring => match never {},
        never = restarts => match never {},
        () = broker.run() => Err(AgentError::System { source: io::Error::other("the port of its broker was closed") }),
        () = server => Err(AgentError::Listen { address, source: io::Error::other("it was closed") }),
    }
}

/// Starts or resumes the agent, and says whether it has a durable identity.
fn start_agent(config: AgentConfig, seed: u64, machine: &impl Machine) -> Result<(Agent, bool), AgentError> {
    let mut agent = if let Some(bytes) = machine.inheritance() {
        let unread = |why| AgentError::System { source: io::Error::other(format!("its restart: {why}")) };
        Agent::resume(config, seed, machine.now(), &bytes).map_err(unread)?
    } else if machine.takes_tails() {
        Agent::start(config, seed, machine.now())
    } else {
        Agent::new(config, seed, machine.now())
    };

    let Some(inventory) = machine.inventory() else { return Ok((agent, false)) };
    agent.recover(machine.now(), inventory);
    Ok((agent, true))
}

async fn measure(machine: Arc<impl Machine>, events: mpsc::Sender<Event>) -> Infallible {
    loop {
        let measured = ExecutorInput::Measured(Box::new(machine.measure().await));
        // A loop that is behind gets the next one.
        let _ = events.try_send(Event::Input(measured));
    }
}

async fn await_restarts(machine: Arc<impl Machine>, events: mpsc::Sender<Event>) -> Infallible {
    loop {
        machine.restart_asked().await;
        let _ = events.send(Event::Restart).await;
    }
}

/// An attempt that has not ended.
struct Running {
    orders: mpsc::Sender<Order>,
    checks: Arc<CheckRequests>,
    /// Its supervisor, which ends when this is dropped.
    _supervisor: Tasks,
}

struct Runtime<H, M> {
    agent: Agent,
    /// The agent then says which local resources are deleted.
    has_identity: bool,
    results: Arc<ResultWriter>,
    shared: Arc<Shared<H>>,
    masters: Arc<M>,
    contact: Contact,
    /// The end of the executor's lease, which every supervisor passes on to its guard.
    deadline: watch::Sender<Time>,
    running: BTreeMap<AttemptId, Running>,
    /// The attempts that have been started, and are not forgotten.
    started: BTreeSet<AttemptId>,
    /// The images that are being fetched, by the attempts that they are to replace.
    fetches: BTreeMap<AttemptId, Tasks>,
    /// Calls from masters that wait for the agent's reply.
    calls: BTreeMap<CallKey, oneshot::Sender<pb::ExecutorCallReply>>,
    last_call: CallKey,
    names: Names,
    /// Why the cluster has refused the registration as invalid. That ends the executor.
    refused: Option<String>,
    /// While a restart waits for the supervisors to rest: when it is given up.
    restart_by: Option<Time>,
}

impl<H: Machine, M: MasterLink> Runtime<H, M> {
    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Event>,
        check: Duration,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), AgentError> {
        let mut shutdown = pin!(shutdown);
        let mut is_shutting_down = false;
        let machine = Arc::clone(&self.shared.machine);
        let mut exit = pin!(machine.exit_asked());
        let mut is_exiting = false;

        loop {
            let has_stopped = self.drain();
            if let Some(message) = self.refused.take() {
                return Err(AgentError::Refused { message });
            }
            if has_stopped {
                self.store_last_results().await;
                self.shared.machine.release_output().await;
                return Ok(());
            }

            self.restart_if_calm().await;

            // Timers stop while the machine is suspended, so a long one would fire too late.
            let now = self.shared.machine.now().time;
            let wait = self.agent.next_deadline().map_or(check, |next| next.since(now).min(check));
            let input = select! {
                // Shutdown is polled first: stopping a service may signal the tasks as well, and their ends are then no failures.
                biased;
                () = &mut shutdown, if !is_shutting_down => {
                    is_shutting_down = true;
                    AgentInput::Shutdown.into()
                }
                () = &mut exit, if !is_exiting => {
                    is_exiting = true;
                    tracing::info!("stopping for a restart: the tasks of jobs with `disconnect` keep running");
                    ExecutorInput::ShutdownForRestart
                }
                Some(event) = inbox.recv() => self.input(event),
                () = rt::sleep(wait) => AgentInput::Deadline.into(),
            };
            let was_cut_off = self.agent.is_cut_off();
            self.agent.process(self.shared.machine.now(), input);
            if self.agent.is_cut_off() && !was_cut_off {
                tracing::warn!("the lease has ended: only the tasks of jobs with `disconnect` run on");
            }
        }
    }

    async fn store_last_results(&self) {
        let stored = rt::timeout(LAST_RESULTS, self.results.flush(&*self.shared.machine)).await;
        if let Err(error) = stored.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
            tracing::error!(%error, "the last results of batch tasks are not stored, so the tasks may run again");
        }
    }

    /// Goes on as the next program if that is asked for, and all guards are lent.
    async fn restart_if_calm(&mut self) {
        let Some(restart_by) = self.restart_by else { return };
        let Shared { machine, roster, .. } = &*self.shared;
        let now = machine.now();

        let handed = match roster.busy() {
            Some(attempt) => Err(format!("{attempt} is still starting or ending")),
            None => self
                .agent
                .hand_over(now, |attempt| roster.has_guard(attempt))
                .ok_or_else(|| "it is not heard by the masters, or is ending".to_owned()),
        };
        let why = match handed {
            Ok(agent) => machine.restart(agent, roster.loans()).await.to_string(),
            // No task starts during the wait, so one that fails without the masters would stay down.
            Err(why) if now.time >= restart_by || self.agent.is_cut_off() => why,
            Err(_) => return,
        };

        tracing::error!(why, "the executor does not restart, and goes on as it is");
        self.restart_by = None;
        roster.set_resting(false);
    }

    /// Notes what an event means for the runtime, and turns it into the agent's input.
    fn input(&mut self, event: Event) -> ExecutorInput {
        match event {
            Event::Input(input) => {
                if let ExecutorInput::Released(AgentInput::Process { attempt, event }) = &input
                    && !matches!(event, ProcessEvent::Started | ProcessEvent::Checked { .. })
                {
                    self.running.remove(attempt);
                    self.shared.roster.leave(attempt);
                }
                if let ExecutorInput::Reply { reply, .. } = &input {
                    self.heard(reply.as_ref().and_then(|reply| reply.released.as_ref()));
                }
                input
            }
            Event::Restart => {
                self.restart_by = Some(self.shared.machine.now().time + RESTART_WAIT);
                self.shared.roster.set_resting(true);
                AgentInput::Deadline.into()
            }
            Event::Call { call, reply } => {
                self.last_call = self.last_call.next();
                self.calls.insert(self.last_call, reply);

                let key = self.last_call;
                match call {
                    Call::V1(call) => AgentInput::Call { key, call }.into(),
                    Call::PreDispatch(request) => ExecutorInput::PreDispatch { key, request },
                }
            }
        }
    }

    /// Carries out what the agent asks for. Returns true when the agent has stopped.
    fn drain(&mut self) -> bool {
        while let Some(output) = self.agent.next_output() {
            match output {
                ExecutorOutput::Released(output) => {
                    if self.carry_out(output).is_break() {
                        return true;
                    }
                }
                ExecutorOutput::Request { key, request, timeout, .. } => {
                    let masters = Arc::clone(&self.masters);
                    self.request(key, timeout, async move { masters.request_added(*request, timeout).await });
                }
                ExecutorOutput::Start { attempt, specification, tail, deadline, .. } => {
                    self.start(attempt, *specification, Some(*tail), deadline);
                }
                ExecutorOutput::Adopt { attempt, specification, tail, deadline, .. } => {
                    self.shared.roster.add(&attempt);
                    self.start(attempt, *specification, tail.map(|tail| *tail), deadline);
                }
                ExecutorOutput::Fetch { attempt, order, container, .. } => {
                    self.fetch(attempt, order, *container);
                }
                ExecutorOutput::CheckReadiness { attempt, .. } => {
                    if let Some(running) = self.running.get(&attempt) {
                        running.checks.readiness.notify_one();
                    }
                }
                ExecutorOutput::StoreResults { results, .. } => self.results.store(results),
                ExecutorOutput::KeepFiles { serials, .. } => self.shared.broker.keep_files(serials),
                ExecutorOutput::DeleteVolume { volume, .. } => self.delete_volume(volume),
                ExecutorOutput::ChangeDirectory { directory, .. } => self.change_directory(directory),
                // Not the output itself: it may have the values of secrets.
                _ => unreachable!("the agent has an output that the executor does not carry out"),
            }
        }
        false
    }

    /// Breaks when the agent has stopped.
    fn carry_out(&mut self, output: AgentOutput) -> ControlFlow<()> {
        match output {
            AgentOutput::Request { key, request, timeout } => {
                let masters = Arc::clone(&self.masters);
                self.request(key, timeout, async move {
                    masters.request(*request, timeout).await.map(Into::into)
                });
            }
            AgentOutput::CallReply { key, reply } => {
                if let Some(waiting) = self.calls.remove(&key) {
                    // The caller may be gone.
                    let _ = waiting.send(*reply);
                }
            }
            AgentOutput::Start { attempt, specification, deadline } => {
                self.start(attempt, *specification, None, deadline);
            }
            AgentOutput::Check { attempt } => {
                if let Some(running) = self.running.get(&attempt) {
                    running.checks.health.notify_one();
                }
            }
            AgentOutput::Terminate { attempt } => self.order(&attempt, Order::Terminate),
            AgentOutput::Kill { attempt } => self.order(&attempt, Order::Kill),
            AgentOutput::Extend { deadline } => {
                self.deadline.send_replace(deadline);
            }
            AgentOutput::Forget { attempt } => {
                self.started.remove(&attempt);
                self.fetches.remove(&attempt);
                self.shared.machine.discard(&attempt);
            }
            AgentOutput::Trace(event) => self.trace(event),
            AgentOutput::Stop => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    /// Waits for the answer to a request in the background. The reply, or its absence, comes back as an event.
    fn request(
        &self,
        key: RequestKey,
        timeout: Duration,
        answer: impl Future<Output = Option<v2::Reply>> + Send + 'static,
    ) {
        let events = self.shared.events.clone();
        rt::spawn(async move {
            let reply = rt::timeout(timeout, answer).await.flatten().map(Box::new);
            let _ = events.send(Event::Input(ExecutorInput::Reply { key, reply })).await;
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

        let news = self.contact.heard(self.shared.machine.now().time, reply.is_some() && refusal.is_none());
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

    fn start(
        &mut self,
        id: AttemptId,
        specification: pb::JobSpecification,
        tail: Option<v2::JobDefinition>,
        deadline: Time,
    ) {
        if self.started.contains(&id) {
            tracing::warn!(attempt = %id, "has ended while the masters do not answer, and is started again here");
        }
        let is_adopted = self.shared.roster.has_guard(&id);
        tracing::info!(attempt = %id, "{}", if is_adopted { "taken over" } else { "starting" });

        let deadline = if deadline == Time::FAR {
            watch::channel(deadline).1
        } else {
            self.deadline.send_replace(deadline);
            self.deadline.subscribe()
        };

        let (orders, inbox) = mpsc::channel(ORDERS);
        let checks = Arc::default();

        let executor = self.agent.executor().unwrap_or(ExecutorId(0));
        let supervisor = Supervisor {
            shared: Arc::clone(&self.shared),
            attempt: TaskAttempt::new(
                Attempt { id: id.clone(), specification, executor, broker: None },
                tail,
            ),
            deadline,
            is_adopted,
            has_output: !self.started.insert(id.clone()),
            orders: inbox,
            checks: Arc::clone(&checks),
        };

        let mut task = Tasks::default();
        task.spawn(supervisor.supervise());
        self.running.insert(id, Running { orders, checks, _supervisor: task });
    }

    /// Fetches an image in the background, until the attempt that it is to replace has ended, or has another order.
    fn fetch(&mut self, attempt: AttemptId, order: u64, container: v2::Container) {
        let shared = Arc::clone(&self.shared);
        let key = attempt.clone();

        let mut task = Tasks::default();
        task.spawn(async move {
            let fetched = shared.machine.fetch_image(&container).await;
            let digest = fetched.map(|()| shared.machine.digest(&container.image).unwrap_or_default());
            let _ = shared.events.send(Event::Input(ExecutorInput::Fetched { attempt, order, digest })).await;
        });
        self.fetches.insert(key, task);
    }

    fn delete_volume(&self, volume: v2::VolumeName) {
        let shared = Arc::clone(&self.shared);
        rt::spawn(async move {
            let outcome = shared.machine.delete_volume(volume.clone()).await;
            let v2::VolumeName { job, task, name, .. } = &volume;
            match &outcome {
                Ok(()) => tracing::info!(job, task, name, "deleted a volume"),
                Err(why) => tracing::warn!(job, task, name, why, "a volume cannot be deleted"),
            }
            let _ = shared.events.send(Event::Input(ExecutorInput::VolumeDeleted { volume, outcome })).await;
        });
    }

    fn change_directory(&self, directory: u64) {
        let id = format!("{directory:012x}");
        tracing::warn!(id, "the data directory is a copy of another executor's, and gets a new id");
        self.shared.broker.note_copy();

        let shared = Arc::clone(&self.shared);
        rt::spawn(async move {
            if let Err(error) = shared.machine.change_directory(directory).await {
                tracing::error!(%error, "the new id of the data directory cannot be stored");
            }
        });
    }

    fn order(&self, attempt: &AttemptId, order: Order) {
        if let Some(running) = self.running.get(attempt) {
            // A closed channel: the attempt has ended. A full one: it already has its orders.
            let _ = running.orders.try_send(order);
        }
    }

    fn trace(&mut self, event: AgentTrace) {
        match event {
            AgentTrace::Registered { executor } => {
                self.names.add(executor);
                self.shared.broker.registered(executor);
                if !self.has_identity {
                    self.shared.broker.keep_files(Vec::new());
                }
                tracing::info!(%executor, "registered");
            }
            AgentTrace::Fenced { reason } => tracing::warn!(reason, "fenced: all work is being killed"),
            AgentTrace::Refused { code: pb::RefusalCode::Invalid, message }
                if self.agent.executor().is_none() =>
            {
                self.refused = Some(message);
            }
            AgentTrace::Refused { code, message } => {
                if code == pb::RefusalCode::Precondition && self.agent.executor().is_none() {
                    self.shared.broker.kept_out();
                }
                tracing::warn!(?code, message, "the cluster refused");
            }
            AgentTrace::BadSet { message } => tracing::warn!(message, "a desired set was ignored"),
        }
    }
}
