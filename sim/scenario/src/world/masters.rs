//! The master's inputs and outputs, and the calls of an operator.

use super::{Cluster, Timer};
use crate::master::LoneMaster;
use quorate_core::{
    Input, NodeInput, NodeOutput, Output,
    agent::{AgentInput, ExecutorInput},
    limits::TURN_INPUTS,
    state::State,
    trace::ClusterEvent,
    types::{CallKey, RequestKey},
};
use quorate_proto::{
    calls::{Call, CallV2},
    v1::{self as pb, client_reply::Body as Reply, client_request::Body as Request},
    v2,
};
use std::{mem, time::Duration};

/// How long the runtime of a master waits for an executor.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const FITS: &str = "a reply fits its request";

impl Cluster {
    /// Gives the master one batch of inputs, and lets it finish all that follows from them.
    pub(super) fn turn_master(&mut self) {
        let mut inputs = Vec::from_iter(self.to_master.drain(..self.to_master.len().min(TURN_INPUTS)));
        let mut outputs = Vec::new();
        let before = self.state().time();

        while !inputs.is_empty() {
            inputs = self.master.turn(self.now, inputs, |output| outputs.push(output));
        }
        if self.state().time() != before {
            self.last_entry = self.now.time;
        }

        for output in outputs {
            self.on_master_output(output);
        }
    }

    fn on_master_output(&mut self, output: NodeOutput) {
        use NodeOutput::Released;

        match output {
            Released(Output::Reply { key, reply }) => self.on_reply(key, (*reply).into()),
            NodeOutput::Reply { key, reply, tail, .. } => {
                self.on_reply(key, v2::Reply::new(*reply, *tail));
            }
            Released(Output::Call { key, address, call }) => {
                self.call_executor(key, &address, AgentInput::Call { key, call }.into());
            }
            NodeOutput::PreDispatch { key, address, request, .. } => {
                self.call_executor(key, &address, ExecutorInput::PreDispatch { key, request });
            }
            Released(Output::SaveSnapshot(snapshot)) => {
                self.to_master.push(Input::SnapshotSaved { at: snapshot.at }.into());
            }
            Released(Output::Changed { jobs, .. }) => self.touched.extend(jobs),
            Released(Output::Trace(event)) => self.on_event(&event.into()),
            NodeOutput::Event(event) => self.on_event(&event),
            Released(Output::Members(_) | Output::DropState(_)) => {}
            Released(Output::Stop(reason)) => unreachable!("a master without a disk has stopped: {reason}"),
            _ => unreachable!("a master without peers sends and receives nothing"),
        }
    }

    fn on_event(&mut self, event: &ClusterEvent) {
        if let ClusterEvent::TaskPreempted { task, by } = event {
            self.note_preemption(task, by);
        }
    }

    fn on_reply(&mut self, key: RequestKey, reply: v2::Reply) {
        match self.asked.remove(&key) {
            Some((host, key)) => {
                self.tell_agent(host, ExecutorInput::Reply { key, reply: Some(Box::new(reply)) });
            }
            None => self.reply = Some((key, reply)),
        }
    }

    fn call_executor(&mut self, key: CallKey, address: &str, input: ExecutorInput) {
        let answers =
            |host: &&usize| self.reaches_masters(**host) && self.hosts[**host].executor.agent.is_some();

        match self.by_address.get(address).filter(answers) {
            Some(&host) => self.tell_agent(host, input),
            None => self.set_timer(self.now.time + CALL_TIMEOUT, Timer::CallFailed(key)),
        }
    }

    pub(super) fn masters_leave(&mut self) {
        self.exchange();
        self.absences += 1;

        for timers in self.timers.values_mut() {
            timers.retain(|timer| !matches!(timer, Timer::CallFailed(_)));
        }
        for (host, key) in mem::take(&mut self.asked).into_values() {
            self.tell_agent(host, AgentInput::Reply { key, reply: None });
        }
    }

    pub(super) fn masters_return(&mut self) {
        self.absences -= 1;

        if self.absences == 0 {
            self.start_master(self.state().clone());
        }
    }

    /// Replaces the master by one that starts from this state.
    pub(super) fn start_master(&mut self, state: State) {
        let term = self.master.node().raft().term();
        self.master = LoneMaster::with_state(self.setup.lease, state, term, self.now);
        self.last_entry = self.now.time;
        self.to_master.push(Input::Deadline.into());
        self.exchange();
    }

    pub(super) fn has_leader(&self) -> bool {
        self.absences == 0 && self.master.node().raft().leader().is_some()
    }

    /// Makes a request of `quorate.v1`.
    pub(super) fn call<C: Call>(&mut self, request: C) -> Result<C::Reply, pb::Refusal> {
        Ok(C::reply(self.ask(request.into())?).expect(FITS))
    }

    /// Makes a request of `quorate.v2`.
    pub(super) fn call_v2<C: CallV2>(&mut self, request: C) -> Result<C::Reply, pb::Refusal> {
        Ok(C::reply(self.ask_v2(request.into())?).expect(FITS))
    }

    pub(super) fn ask(&mut self, mut request: Request) -> Result<Reply, pb::Refusal> {
        let session = self.identify(request.id_field_mut())?;
        let request = Box::new(pb::ClientRequest { body: Some(request) });

        let (reply, _) = self.answer(session, |key| Input::Request { key, request }.into())?.into_parts();
        Ok(reply.body.expect(FITS))
    }

    pub(super) fn ask_v2(&mut self, mut request: v2::Request) -> Result<v2::Reply, pb::Refusal> {
        let session = self.identify(request.id_field_mut())?;
        self.answer(session, |key| NodeInput::Request(key, None, Box::new(request)))
    }

    /// Gives a change its id, in a session of its own as the command line does. Returns the session.
    fn identify(&mut self, field: Option<&mut Option<pb::RequestId>>) -> Result<Option<u64>, pb::Refusal> {
        let Some(field) = field else { return Ok(None) };

        let session = self.call(pb::OpenSessionRequest::default())?.session;
        *field = Some(pb::RequestId { session, sequence: 1, lowest_open: 1 });
        Ok(Some(session))
    }

    /// A leader without peers answers in no time, so a caller need not wait.
    fn answer(
        &mut self,
        session: Option<u64>,
        input: impl FnOnce(RequestKey) -> NodeInput,
    ) -> Result<v2::Reply, pb::Refusal> {
        let key = RequestKey(self.next_number());
        if self.has_leader() {
            self.to_master.push(input(key));
            self.exchange();
        }

        let Some((_, reply)) = self.reply.take_if(|(answered, _)| *answered == key) else {
            let code = pb::RefusalCode::Unavailable.into();
            return Err(pb::Refusal { code, message: "no master answers".to_owned(), ..Default::default() });
        };
        if let Some(session) = session {
            self.call(pb::CloseSessionRequest { session })?;
        }

        match reply.released.as_ref().and_then(|reply| reply.body.as_ref()) {
            Some(Reply::Refusal(refusal)) => Err(refusal.clone()),
            _ => Ok(reply),
        }
    }
}
