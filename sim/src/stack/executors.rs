//! The machine of an executor. It drives the agent from the core; calls and heartbeats travel over the simulated network.

use super::{
    etcd::logins::usual_login,
    processes::Order,
    service::Service,
    shared::{SECOND, Simulation, World},
};
use crate::{
    clock::Clock,
    draw::{Purpose, draw},
    master::CLUSTER,
    oracle::{Rule, answers::brief},
    plan::{ExecutorsPlan, Plan},
};
use madsim::runtime::{Handle, NodeHandle as MachineHandle};
use quorate_core::{
    agent::{Agent, AgentConfig, AgentInput, AgentOutput, AgentTrace},
    types::{AttemptId, CallKey, ExecutorId, RequestKey, Time},
};
use quorate_net::{
    Client, ClientOptions, Credentials,
    rt::Listener,
    rt::{Duration, mpsc, oneshot, select, spawn},
    server::{PortLimits, serve_grpc},
};
use quorate_proto::v1::{
    self as pb, client_reply::Body, client_request::Body as Ask,
    executor_service_server::ExecutorServiceServer,
};
use std::{collections::BTreeMap, future::pending, net::IpAddr};
use tonic::service::Routes;

/// What the loop of an agent receives.
pub(super) enum AgentEvent {
    Input(AgentInput),
    Call { call: Box<pb::ExecutorCall>, reply: oneshot::Sender<pb::ExecutorCallReply> },
}

/// The state of a machine.
pub(super) struct Machine {
    /// `None` until it is built.
    pub(super) machine: Option<MachineHandle>,
    pub(super) clock: Clock,
    /// How often its agent was started.
    pub(super) run: u64,
    /// Whether the agent runs.
    pub(super) up: bool,
    /// How many faults pause the agent.
    pauses: u32,
    /// How many faults freeze the machine.
    pub(super) freezes: u32,
    /// The queue of the running agent.
    pub(super) inbox: Option<mpsc::UnboundedSender<AgentEvent>>,
    /// Its id from the last registration.
    pub(super) id: Option<ExecutorId>,
    /// The end of its lease, by its own clock, according to the masters' answers.
    pub(super) lease_until: Time,
}

/// The address of an executor's machine.
pub(super) fn ip(place: usize) -> IpAddr {
    IpAddr::from([10, 0, 1, place as u8 + 1])
}

impl Machine {
    pub(super) fn all(plan: &Plan) -> Vec<Self> {
        let machine = |clock| Self {
            machine: None,
            clock: Clock::new(clock),
            run: 0,
            up: false,
            pauses: 0,
            freezes: 0,
            inbox: None,
            id: None,
            lease_until: Time(0),
        };
        plan.executors.clocks.iter().map(machine).collect()
    }

    /// Whether its agent or the whole machine is stopped.
    pub(super) const fn stands_still(&self) -> bool {
        self.pauses > 0 || self.freezes > 0
    }
}

impl World {
    /// The name of an executor in events.
    pub(super) fn tell_executor(&mut self, place: usize, what: &str, text: impl FnOnce() -> String) {
        self.event(&format!("e{place}"), what, text);
    }

    pub(super) fn executor_line(&self, at: usize) -> String {
        let machine = &self.executors[at];
        let here = self.processes.values().filter(|process| process.machine == at && process.process.up);
        let runs: Vec<String> = here.map(|process| process.process.attempt.to_string()).collect();
        let id = machine.id.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let state = |is: bool, text: &'static str| if is { text } else { "" };
        format!(
            "machine {at}: executor {id} run {}{}{}{} runs [{}]",
            machine.run,
            state(!machine.up, " down"),
            state(machine.pauses > 0, " paused"),
            state(machine.freezes > 0, " frozen"),
            runs.join(", ")
        )
    }

    /// Updates the lease from a master's answer.
    fn learn(&mut self, place: usize, request: &pb::ClientRequest, sent: Time, reply: &pb::ClientReply) {
        let machine = &mut self.executors[place];
        let ttl = match (&request.body, &reply.body) {
            (Some(Ask::RegisterExecutor(_)), Some(Body::RegisterExecutor(registered))) => {
                machine.id = Some(ExecutorId(registered.executor));
                machine.lease_until = Time(0);
                registered.ttl_ms
            }
            (Some(Ask::Heartbeat(beat)), Some(Body::Heartbeat(answer)))
                if Some(ExecutorId(beat.executor)) == machine.id =>
            {
                answer.ttl_ms
            }
            _ => return,
        };
        machine.lease_until = machine.lease_until.max(sent + Duration::from_millis(ttl));
    }
}

fn config(place: usize, plan: &ExecutorsPlan) -> AgentConfig {
    AgentConfig {
        cluster: CLUSTER,
        name: format!("executor-{}", place + 1),
        address: format!("{}:7003", ip(place)),
        slots: plan.slots,
        labels: Vec::new(),
        directory: place as u64 + 1,
        heartbeat: Duration::from_millis(plan.heartbeat_ms),
        lease: plan.lease(),
        session_ms: plan.session_ms,
    }
}

/// One run of an agent.
struct Driver {
    simulation: Simulation,
    place: usize,
    run: u64,
    clock: Clock,
    agent: Agent,
    client: Client,
    events: mpsc::UnboundedSender<AgentEvent>,
    calls: BTreeMap<CallKey, oneshot::Sender<pb::ExecutorCallReply>>,
    last_call: CallKey,
}

impl Simulation {
    /// Builds the machine of an executor, and starts its agent.
    pub(super) fn build_executor(&self, place: usize) {
        let simulation = self.clone();
        let start = move || {
            let simulation = simulation.clone();
            async move { simulation.run_agent(place).await }
        };
        let name = format!("e{}", place + 1);
        let machine = Handle::current().create_node().name(name).ip(ip(place)).init(start).build();
        let mut world = self.world();
        world.executors[place].machine = Some(machine);
        world.executors[place].up = true;
    }

    /// Runs an agent like `quorate agent`, until the machine is killed.
    async fn run_agent(self, place: usize) {
        let (events, mut inbox) = mpsc::unbounded_channel();
        let driver = {
            let mut world = self.world();
            let machine = &mut world.executors[place];
            machine.run += 1;
            machine.inbox = Some(events.clone());
            (machine.id, machine.lease_until) = (None, Time(0));
            let (run, clock) = (machine.run, machine.clock.clone());
            let seed = draw(world.plan.seed, Purpose::AgentSeed, &[place as u64, run]);
            let endpoints = world.endpoints();
            let options = ClientOptions { seed: Some(seed), ..Default::default() };
            let credentials = Credentials { tls: None, login: usual_login(&world.plan) };
            let Ok(client) = Client::with_credentials(&endpoints, options, credentials) else {
                return world.fail(Rule::Contract, "the masters have no addresses".to_owned());
            };
            let agent = Agent::new(config(place, &world.plan.executors), seed, clock.now(world.time()));
            world.tell_executor(place, "start", || format!("run {run}"));
            let (simulation, calls) = (self.clone(), BTreeMap::new());
            Driver {
                simulation,
                place,
                run,
                clock,
                agent,
                client,
                events: events.clone(),
                calls,
                last_call: CallKey(0),
            }
        };

        let services = Routes::new(ExecutorServiceServer::new(Service(events)));
        let Ok(listener) = Listener::bind(&format!("{}:7003", ip(place))).await else {
            return self.world().fail(Rule::Contract, format!("executor {} has no address", place + 1));
        };
        let serving = spawn(serve_grpc(services, listener, PortLimits::MASTERS, Box::pin(pending())));
        driver.drive(&mut inbox).await;
        serving.abort();
        pending::<()>().await;
    }

    /// Kills the process of an agent. Its guards notice that their pipes are closed.
    pub(super) fn crash_agent(&self, place: usize) -> bool {
        let mut world = self.world();
        let machine = &mut world.executors[place];
        if !machine.up || machine.freezes > 0 {
            return false;
        }
        (machine.up, machine.inbox, machine.pauses) = (false, None, 0);
        let (run, id) = (machine.run, machine.machine.clone());
        world.tell_executor(place, "kill", String::new);
        if let Some(id) = id {
            Handle::current().kill(id.id());
        }
        world.agent_ended(place, run);
        true
    }

    /// Asks an agent to end.
    pub(super) fn shut_agent_down(&self, place: usize) -> bool {
        let mut world = self.world();
        let inbox = world.executors[place].inbox.clone();
        world.tell_executor(place, "shut down", String::new);
        inbox.is_some_and(|inbox| inbox.send(AgentEvent::Input(AgentInput::Shutdown)).is_ok())
    }

    /// Kills what is left of an agent, and starts it again.
    pub(super) fn restart_agent(&self, place: usize) {
        {
            let world = self.world();
            if world.executors[place].freezes > 0 {
                return;
            }
        }
        self.crash_agent(place);
        self.start_agent(place);
    }

    /// Starts an agent, unless it is running.
    pub(super) fn start_agent(&self, place: usize) {
        let machine = {
            let mut world = self.world();
            let machine = &mut world.executors[place];
            if machine.up {
                return;
            }
            machine.up = true;
            machine.machine.clone()
        };
        if let Some(machine) = machine {
            // Only a kill frees the port of an agent that has ended by itself.
            Handle::current().kill(machine.id());
            Handle::current().restart(machine.id());
        }
    }

    /// Stops an agent, or its whole machine.
    pub(super) fn pause_agent(&self, place: usize, freeze: bool) -> bool {
        let mut world = self.world();
        let world = &mut *world;
        let machine = &mut world.executors[place];
        let Some(handle) = machine.machine.clone() else { return false };
        if freeze {
            machine.freezes += 1;
            world.process_rules.freeze(place as u8);
        } else {
            machine.pauses += u32::from(machine.up);
        }
        Handle::current().pause(handle.id());
        true
    }

    /// Continues an agent, or its whole machine.
    pub(super) fn resume_agent(&self, place: usize, freeze: bool) {
        let mut world = self.world();
        let machine = &mut world.executors[place];
        if freeze {
            machine.freezes = machine.freezes.saturating_sub(1);
        } else {
            machine.pauses = machine.pauses.saturating_sub(1);
        }
        let thawed = freeze && machine.freezes == 0;
        let goes_on = machine.freezes == 0 && machine.pauses == 0;
        let handle = machine.machine.clone();
        if thawed {
            world.thaw(place);
        }
        if let Some(handle) = handle.filter(|_| goes_on) {
            Handle::current().resume(handle.id());
        }
    }

    /// Continues and restarts an executor.
    pub(super) fn mend_executor(&self, place: usize) {
        while self.world().executors[place].freezes > 0 {
            self.resume_agent(place, true);
        }
        while self.world().executors[place].pauses > 0 {
            self.resume_agent(place, false);
        }
        self.start_agent(place);
    }
}

impl Driver {
    async fn drive(mut self, inbox: &mut mpsc::UnboundedReceiver<AgentEvent>) {
        loop {
            if self.drain() {
                return;
            }
            let due = self.agent.next_deadline().map(|deadline| self.clock.true_time(deadline));
            // `Time::FAR` means that there is no deadline.
            let due = due.unwrap_or(u64::MAX).min(self.simulation.now() + 3_600 * SECOND);
            let input = select! {
                biased;
                event = inbox.recv() => match event {
                    Some(event) => self.input(event),
                    None => return,
                },
                () = self.simulation.until(due) => AgentInput::Deadline,
            };
            self.agent.step(self.clock.now(self.simulation.now()), input);
        }
    }

    fn input(&mut self, event: AgentEvent) -> AgentInput {
        match event {
            AgentEvent::Input(input) => input,
            AgentEvent::Call { call, reply } => {
                self.last_call = self.last_call.next();
                self.calls.insert(self.last_call, reply);
                let key = self.last_call;
                self.simulation.world().tell_executor(self.place, "called", || called(&call));
                AgentInput::Call { key, call }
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
                    self.simulation.start_process(self.place, attempt, &specification, deadline);
                }
                AgentOutput::Terminate { attempt } => self.order(&attempt, Order::Terminate),
                AgentOutput::Kill { attempt } => self.order(&attempt, Order::Kill),
                AgentOutput::Extend { deadline } => self.simulation.world().extend(self.place, deadline),
                AgentOutput::Forget { attempt } => self.simulation.world().forget(self.place, &attempt),
                // Its executors take no tasks with options.
                AgentOutput::Check { .. } => {}
                AgentOutput::Trace(event) => self.trace(&event),
                AgentOutput::Stop => {
                    let mut world = self.simulation.world();
                    let machine = &mut world.executors[self.place];
                    (machine.up, machine.inbox) = (false, None);
                    world.tell_executor(self.place, "ended", String::new);
                    world.agent_ended(self.place, self.run);
                    return true;
                }
            }
        }
        false
    }

    fn order(&self, attempt: &AttemptId, order: Order) {
        self.simulation.world().order(self.place, attempt, order);
    }

    fn trace(&self, event: &AgentTrace) {
        let mut world = self.simulation.world();
        match event {
            AgentTrace::Registered { .. } => world.count("executor registered"),
            AgentTrace::Fenced { .. } => world.count("executor fenced"),
            AgentTrace::Refused { .. } | AgentTrace::BadSet { .. } => {}
        }
        world.tell_executor(self.place, "trace", || format!("{event:?}"));
    }

    fn request(&self, key: RequestKey, request: pb::ClientRequest, timeout: Duration) {
        let (simulation, client, events) =
            (self.simulation.clone(), self.client.clone(), self.events.clone());
        let (place, clock, run) = (self.place, self.clock.clone(), self.run);
        let sent = clock.local(simulation.now());
        spawn(async move {
            let reply = client.request(request.clone(), timeout).await;
            {
                let mut world = simulation.world();
                if world.executors[place].run != run {
                    return;
                }
                if let Some(reply) = &reply {
                    world.learn(place, &request, sent, reply);
                    let world = &mut *world;
                    world.history.executor(&mut world.ledger, &world.commits, &request, reply);
                }
                let told = match reply.as_ref().map(|reply| &reply.body) {
                    None => "nothing".to_owned(),
                    Some(Some(Body::Heartbeat(beat))) => {
                        format!("desired {} as of {}", beat.desired.len(), beat.index)
                    }
                    Some(Some(Body::Refusal(refusal))) => {
                        format!("{:?}: {}", refusal.code(), refusal.message)
                    }
                    Some(body) => format!("{body:?}"),
                };
                world.tell_executor(place, "answered", || format!("{}: {told}", brief(&request)));
            }
            // The agent may have ended.
            let _ = events.send(AgentEvent::Input(AgentInput::Reply { key, reply: reply.map(Box::new) }));
        });
    }
}

fn called(call: &pb::ExecutorCall) -> String {
    use pb::executor_call::Body as Call;
    let text = match &call.body {
        Some(Call::PreDispatch(ask)) => format!("pre-dispatch {:?}", ask.attempt),
        Some(Call::Confirm(ask)) => format!("confirm {:?}", ask.attempt),
        Some(Call::Stop(ask)) => format!("stop {:?}", ask.attempt),
        None => "nothing".to_owned(),
    };
    text.replace("AttemptKey ", "")
}
