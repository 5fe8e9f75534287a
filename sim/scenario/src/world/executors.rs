//! The runtime around the agents.

use super::{Cluster, Timer, directory::DataDirectory, processes::Process};
use quorate_core::{
    Input, NodeInput,
    agent::{Agent, AgentConfig, AgentInput, AgentOutput, AgentTrace, ExecutorInput, ExecutorOutput},
    types::{AttemptId, ExecutorId, Now, RequestKey, Time},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The executor of a machine.
#[derive(Clone, Debug, Default)]
pub(super) struct Executor {
    /// `None`: the machine has no executor.
    pub(super) config: Option<Arc<AgentConfig>>,
    pub(super) agent: Option<Agent>,
    /// `None`: it is a real executor of a version without durable identities.
    pub(super) directory: Option<DataDirectory>,
    /// It is shutting down, and then starts again.
    pub(super) is_restarting: bool,
    /// Tells the agent from earlier ones of this machine.
    pub(super) serial: u64,
    /// That of its last registration.
    pub(super) id: Option<ExecutorId>,
    /// Why the masters have last refused to register it.
    pub(super) refusal: Option<String>,
    /// The time of its earliest timer.
    wake: Option<Time>,
    pub(super) processes: BTreeMap<AttemptId, Process>,
}

impl Executor {
    /// Makes an agent the one of this executor, and gives it what the machine has kept.
    pub(super) fn run(&mut self, mut agent: Agent, now: Now) {
        if let Some(directory) = &mut self.directory {
            let survivors = self.processes.values().filter_map(|it| it.survivor.as_deref().cloned());
            agent.recover(now, directory.inventory(survivors.collect()));
        }
        self.agent = Some(agent);
    }
}

impl Cluster {
    pub(super) fn start_executor(&mut self, host: usize) {
        let serial = self.next_number();
        let executor = &mut self.hosts[host].executor;

        if let Some(config) = executor.config.as_deref() {
            executor.run(Agent::start(config.clone(), serial, self.now), self.now);
        }
        executor.serial = serial;
        self.tell_agent(host, AgentInput::Deadline);
    }

    /// Ends the process of an executor. Attempts with `disconnect` survive that, unless the machine is lost.
    pub(super) fn kill_executor(&mut self, host: usize) {
        let is_lost = self.hosts[host].losses > 0;
        let executor = &mut self.hosts[host].executor;
        executor.agent = None;
        executor.is_restarting = false;

        let dying = executor.processes.iter().filter(|(_, process)| is_lost || process.survivor.is_none());
        for attempt in Vec::from_iter(dying.map(|(attempt, _)| attempt.clone())) {
            self.remove_process(host, &attempt, false);
        }

        // The next agent uses the same request keys. A call stays, because the master waits for its answer.
        self.asked.retain(|_, (asker, _)| *asker != host);
        self.to_agents.retain(|(to, input)| {
            *to != host
                || matches!(
                    input,
                    ExecutorInput::Released(AgentInput::Call { .. }) | ExecutorInput::PreDispatch { .. }
                )
        });
    }

    /// Asks an executor to shut down for a restart.
    pub(super) fn restart_executor(&mut self, host: usize) {
        if self.hosts[host].executor.agent.is_none() {
            let name = &self.machines()[host].name;
            return self.note(format!("no executor is running on {name}, so that changes nothing"));
        }

        self.hosts[host].executor.is_restarting = true;
        self.tell_agent(host, ExecutorInput::ShutdownForRestart);
    }

    fn on_executor_exit(&mut self, host: usize) {
        let is_restarting = self.hosts[host].executor.is_restarting;
        self.kill_executor(host);

        if is_restarting {
            self.start_executor(host);
        }
        self.await_leases(host);
    }

    pub(super) fn tell_agent(&mut self, host: usize, input: impl Into<ExecutorInput>) {
        self.to_agents.push_back((host, input.into()));
    }

    pub(super) fn wake_agent(&mut self, host: usize) {
        if self.hosts[host].executor.wake.take_if(|wake| *wake <= self.now.time).is_some() {
            self.tell_agent(host, AgentInput::Deadline);
        }
    }

    pub(super) fn step_agent(&mut self, host: usize, input: ExecutorInput) {
        let Some(agent) = &mut self.hosts[host].executor.agent else { return };
        agent.process(self.now, input);

        if let Some(deadline) = agent.next_deadline()
            && self.hosts[host].executor.wake.is_none_or(|wake| deadline < wake)
        {
            self.hosts[host].executor.wake = Some(deadline);
            self.set_timer(deadline, Timer::Agent(host));
        }

        while let Some(output) = self.hosts[host].executor.agent.as_mut().and_then(Agent::next_output) {
            self.on_agent_output(host, output);
        }
    }

    fn on_agent_output(&mut self, host: usize, output: ExecutorOutput) {
        use ExecutorOutput::Released;

        match output {
            Released(AgentOutput::Request { key, request, timeout }) => {
                self.send(host, key, timeout, |key| Input::Request { key, request }.into());
            }
            ExecutorOutput::Request { key, request, timeout, .. } => {
                self.send(host, key, timeout, |key| NodeInput::Request(key, None, request));
            }
            Released(AgentOutput::CallReply { key, reply }) => {
                self.to_master.push(Input::CallDone { key, reply: Some(reply) }.into());
            }

            Released(AgentOutput::Start { attempt, specification, .. }) => {
                self.start_process(host, attempt, &specification, None);
            }
            ExecutorOutput::Start { attempt, specification, tail, .. } => {
                self.start_process(host, attempt, &specification, Some(&tail));
            }
            Released(AgentOutput::Check { attempt }) => self.check_health(host, attempt),
            ExecutorOutput::CheckReadiness { attempt, .. } => self.check_readiness(host, attempt),
            Released(AgentOutput::Terminate { attempt }) => self.terminate_process(host, &attempt),
            Released(AgentOutput::Kill { attempt }) => self.kill_process(host, &attempt),
            ExecutorOutput::Fetch { attempt, order, .. } => {
                self.tell_agent(host, ExecutorInput::Fetched { attempt, order, digest: Ok(String::new()) });
            }

            ExecutorOutput::StoreResults { results, .. } => self.directory(host).store_results(results),
            ExecutorOutput::DeleteVolume { volume, .. } => {
                self.directory(host).delete_volume(&volume);
                self.tell_agent(host, ExecutorInput::VolumeDeleted { volume, outcome: Ok(()) });
            }
            ExecutorOutput::ChangeDirectory { directory, .. } => {
                let config = self.hosts[host].executor.config.as_mut().expect("an agent has its settings");
                Arc::make_mut(config).directory = directory;
            }
            Released(AgentOutput::Forget { attempt }) => {
                self.hosts[host].executor.directory.iter_mut().for_each(|it| it.forget(&attempt));
            }

            Released(AgentOutput::Stop) => self.on_executor_exit(host),
            Released(AgentOutput::Trace(AgentTrace::Registered { executor })) => {
                self.hosts[host].executor.id = Some(executor);
                self.by_executor.insert(executor, host);
            }
            Released(AgentOutput::Trace(AgentTrace::Refused { message, .. })) => {
                self.hosts[host].executor.refusal = Some(message);
            }
            // No agent hangs here, so guards need no deadlines. A survivor has kept its process, and no task creates files.
            Released(AgentOutput::Extend { .. } | AgentOutput::Trace(_))
            | ExecutorOutput::Adopt { .. }
            | ExecutorOutput::KeepFiles { .. } => {}
            _ => unreachable!("the agent has an output that the simulation does not carry out"),
        }
    }

    fn directory(&mut self, host: usize) -> &mut DataDirectory {
        self.hosts[host]
            .executor
            .directory
            .as_mut()
            .expect("only an agent with an identity uses its directory")
    }

    fn send(
        &mut self,
        host: usize,
        key: RequestKey,
        timeout: Duration,
        input: impl FnOnce(RequestKey) -> NodeInput,
    ) {
        if !self.reaches_masters(host) {
            let serial = self.hosts[host].executor.serial;
            return self.set_timer(self.now.time + timeout, Timer::Unanswered { host, serial, key });
        }

        self.touch_stopping_jobs(host);
        let at_master = RequestKey(self.next_number());
        self.asked.insert(at_master, (host, key));
        self.to_master.push(input(at_master));
    }
}
