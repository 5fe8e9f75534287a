//! What a leader does without being asked: it proposes the commands that are due, and calls executors.

use super::Node;
use crate::{
    command::{LogCommand, Purpose},
    contract::{NodeOutput, Output},
    lead::dispatch::OutgoingCall,
    mark::{self, CodePath},
    point::FaultPoint,
    raft::ProposeError,
    types::CallKey,
};
use quorate_proto::{v1 as pb, v2};

impl Node {
    /// Proposes what this leader has to propose now, and makes its calls to executors.
    pub(super) fn lead_due(&mut self) {
        self.propose_renewals();

        let known_level = self.lead.as_ref().and_then(|_| self.level_known_by_all());
        let Some(lead) = &mut self.lead else { return };
        lead.known_level = known_level;
        lead.wall_ms = self.now.wall_ms;
        let was_held = lead.timers_held_until.is_some();
        let mut due = lead.due_commands(self.now.time, &self.state);

        if !was_held
            && let Some(at) = due.iter().position(|(kind, _)| *kind == Purpose::ApplicationTimers)
            && self.raft.points.should_fire(FaultPoint::ApplicationTimersLate)
        {
            due.remove(at);
            lead.timers_held_until = Some(self.now.time + 8 * self.config.timing.heartbeat);
        }

        // Alarms come first: they are rare, and must not wait behind commands that are always due.
        self.raise_divergence_alarms();
        for (kind, command) in due {
            self.propose_tracked(kind, command);
        }
        if self.state.hosted().is_some() {
            self.lead_application();
        }

        while let Some(call) = self.lead.as_mut().and_then(|lead| lead.next_call(&self.state)) {
            if self.raft.points.should_fire(FaultPoint::CallUnmade) {
                self.call_done(call.key, None);
                continue;
            }
            let output = self.call_output(call);
            self.outputs.push_back(output);
        }
    }

    /// Proposes a command of the leader itself. If Raft refuses it, it becomes due again.
    pub(super) fn propose_internal(&mut self, command: LogCommand) {
        let _ = self.propose(command);
    }

    /// Proposes a command of the leader itself, and notes it under its kind, so that no second one is proposed meanwhile.
    pub(super) fn propose_tracked(&mut self, kind: Purpose, command: LogCommand) {
        let proposed = self.propose(command.clone());
        mark::reach_if(matches!(proposed, Err(ProposeError::Full)), CodePath::ErrandNotTaken);
        let Ok(index) = proposed else {
            if let Some(lead) = &mut self.lead {
                lead.not_taken(self.now.time);
            }
            return;
        };

        let Some(lead) = &mut self.lead else { return };
        for event in lead.note_proposed(kind, &command, index) {
            self.trace(event);
        }
    }

    /// The output for a call. An attempt with a tail is handed over in `quorate.v2`.
    fn call_output(&self, OutgoingCall { key, address, call }: OutgoingCall) -> NodeOutput {
        if let Some(pb::executor_call::Body::PreDispatch(released)) = &call.body
            && let Some(tail) = released.attempt.as_ref().and_then(|attempt| self.state.attempt_tail(attempt))
        {
            let mut request = Box::<v2::PreDispatchRequest>::default();
            request.released = Some(released.clone());
            request.tail = Some(tail);
            return NodeOutput::PreDispatch { key, address, request };
        }
        Output::Call { key, address, call: Box::new(call) }.into()
    }

    pub(super) fn call_done(&mut self, key: CallKey, reply: Option<&pb::ExecutorCallReply>) {
        if let Some(command) = self.lead.as_mut().and_then(|lead| lead.finish_call(key, reply)) {
            self.propose_internal(command);
        }
    }
}
