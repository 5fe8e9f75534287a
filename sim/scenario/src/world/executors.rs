//! The runtime around the agents.

use super::{Cluster, Timer, processes::Process};
use quorate_core::{
    Input, NodeInput,
    agent::{Agent, AgentConfig, AgentInput, AgentOutput, AgentTrace, ExecutorInput, ExecutorOutput},
    types::{AttemptId, ExecutorId, RequestKey, Time},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The executor of a machine.
#[derive(Clone, Debug, Default)]
pub(super) struct Executor {
    /// `None`: the machine has no executor.
    pub(super) config: Option<Arc<AgentConfig>>,
    pub(super) agent: Option<Agent>,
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

impl Cluster {
    pub(super) fn start_executor(&mut self, host: usize) {
        let serial = self.next_number();
        let executor = &mut self.hosts[host].executor;

        executor.agent =
            executor.config.as_deref().map(|config| Agent::start(config.clone(), serial, self.now));
        executor.serial = serial;
        self.tell_agent(host, AgentInput::Deadline);
    }

    pub(super) fn kill_executor(&mut self, host: usize) {
        self.hosts[host].executor.agent = None;
        self.asked.retain(|_, (asker, _)| *asker != host);

        for attempt in Vec::from_iter(self.hosts[host].executor.processes.keys().cloned()) {
            self.remove_process(host, &attempt, false);
        }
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

            Released(AgentOutput::Start { attempt, specification, .. })
            | ExecutorOutput::Start { attempt, specification, .. } => {
                self.start_process(host, attempt, &specification);
            }
            Released(AgentOutput::Check { attempt }) => self.check_process(host, attempt),
            Released(AgentOutput::Terminate { attempt }) => self.terminate_process(host, &attempt),
            Released(AgentOutput::Kill { attempt }) => self.kill_process(host, &attempt),
            ExecutorOutput::Fetch { attempt, order, .. } => {
                self.tell_agent(host, ExecutorInput::Fetched { attempt, order, digest: Ok(String::new()) });
            }

            Released(AgentOutput::Trace(AgentTrace::Registered { executor })) => {
                self.hosts[host].executor.id = Some(executor);
                self.by_executor.insert(executor, host);
            }
            Released(AgentOutput::Trace(AgentTrace::Refused { message, .. })) => {
                self.hosts[host].executor.refusal = Some(message);
            }
            // No agent hangs here, so its processes need no guards.
            Released(AgentOutput::Extend { .. } | AgentOutput::Forget { .. } | AgentOutput::Trace(_)) => {}
            _ => unreachable!("no story shuts an agent down, or hands it attempts over"),
        }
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
