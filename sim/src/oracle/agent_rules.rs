//! Checks how an agent follows calls and desired sets, in whatever order they arrive.

use super::{Invariant, Ledger};
use crate::common::fixtures::SYSTEM_JOBS;
use pb::{AttemptPhase, executor_call::Body as Call, executor_call_reply::Body as Answer};
use quorate_core::{
    agent::{Agent, AgentInput},
    types::{AttemptId, Epoch, ExecutorId, Index, JobId, RequestKey, TaskKey},
};
use quorate_proto::v1::{self as pb, client_reply::Body};
use std::collections::{BTreeMap, BTreeSet};

/// What an agent is told in one step, from which the required reaction follows.
#[derive(Clone, Debug)]
enum Instruction {
    /// A desired set.
    Set {
        index: Index,
        /// The attempts in the set, each with whether it is to stop.
        wanted: BTreeMap<AttemptId, bool>,
    },
    /// A call that may start an attempt.
    Begin(AttemptId, Index),
    /// A call that stops an attempt.
    Stop(AttemptId, Index),
    /// The order to shut down.
    Shutdown,
}

/// What one run of an agent was told.
#[derive(Default)]
struct AgentView {
    run: u64,
    /// The id with which it is registered.
    serves: Option<ExecutorId>,
    /// The id with which each unanswered heartbeat was sent.
    asked: BTreeMap<RequestKey, ExecutorId>,
    /// The index of the newest desired set.
    seen: Index,
    /// The attempts in that set.
    named: BTreeMap<AttemptId, bool>,
    /// The highest index of an accepted call for each attempt.
    called: BTreeMap<AttemptId, Index>,
    /// The attempts of system jobs that it was given as ordinary ones, because it has no label for extensions.
    unmarked: BTreeSet<AttemptId>,
    instruction: Option<Instruction>,
    /// Whether a call is for another registration.
    other: bool,
    /// The attempts that it had before the step.
    held: BTreeMap<AttemptId, AttemptPhase>,
}

/// The state of these rules.
#[derive(Default)]
pub struct AgentRules {
    views: Vec<AgentView>,
}

pub(crate) fn attempt_id(key: Option<&pb::AttemptKey>) -> Option<AttemptId> {
    let key = key?;
    let task = TaskKey { job: JobId::parse(&key.job)?, number: key.number };
    Some(AttemptId { task, epoch: Epoch(key.epoch) })
}

fn is_system(attempt: &AttemptId) -> bool {
    SYSTEM_JOBS.contains(&attempt.task.job.as_str())
}

fn serves(agent: &Agent) -> Option<ExecutorId> {
    agent.executor().filter(|_| agent.deadline().is_some())
}

const fn stopping(phase: AttemptPhase) -> bool {
    matches!(phase, AttemptPhase::Stopping | AttemptPhase::Ended)
}

impl AgentRules {
    fn view(&mut self, machine: u8, run: u64) -> &mut AgentView {
        let at = usize::from(machine);
        if self.views.len() <= at {
            self.views.resize_with(at + 1, AgentView::default);
        }
        let view = &mut self.views[at];
        if view.run != run {
            *view = AgentView { run, ..AgentView::default() };
        }
        view
    }

    /// An agent sends a heartbeat.
    pub fn asks(&mut self, (machine, run): (u8, u64), key: RequestKey, executor: u64) {
        self.view(machine, run).asked.insert(key, ExecutorId(executor));
    }

    /// An agent is about to handle an input.
    pub fn takes(&mut self, (machine, run): (u8, u64), agent: &Agent, input: &AgentInput) {
        let view = self.view(machine, run);
        let serving = serves(agent);
        if serving != view.serves {
            (view.serves, view.seen) = (serving, Index(0));
            view.named.clear();
            view.called.clear();
        }
        view.other = match input {
            AgentInput::Call { call, .. } => header_of(call).is_some_and(|header| {
                let called = (ExecutorId(header.executor), header.incarnation);
                agent.executor() != Some(called.0) || agent.incarnation().is_none_or(|own| own.0 != called.1)
            }),
            _ => false,
        };
        view.unmarked.extend(unmarked_in(input));
        view.instruction = match input {
            AgentInput::Reply { key, reply } => {
                let own = view.asked.remove(key).filter(|asked| serving == Some(*asked));
                own.and_then(|_| set_in(reply.as_deref()))
            }
            AgentInput::Call { call, .. } => instruction_in(call),
            AgentInput::Shutdown => Some(Instruction::Shutdown),
            AgentInput::Process { .. } | AgentInput::Deadline => None,
        };
        view.held = match view.instruction {
            Some(_) => agent.attempts().collect(),
            None => BTreeMap::new(),
        };
    }

    /// An agent answers a call.
    pub fn answers(&mut self, ledger: &mut Ledger, machine: (u8, u64), reply: &pb::ExecutorCallReply) {
        let view = self.view(machine.0, machine.1);
        if matches!(reply.body, None | Some(Answer::Refusal(_))) {
            return view.instruction = None;
        }
        ledger.check(Invariant::CallOfOther, !view.other, || {
            format!("machine {} takes a call that is for another registration", machine.0)
        });
        let (id, index) = match &view.instruction {
            Some(Instruction::Begin(id, index) | Instruction::Stop(id, index)) => (id.clone(), *index),
            _ => return,
        };
        let over = index <= view.seen && !view.named.contains_key(&id) && !view.held.contains_key(&id);
        if matches!(view.instruction, Some(Instruction::Begin(..))) {
            ledger.check(Invariant::OldCall, !over, || {
                format!(
                    "machine {} takes a call for {id} of index {index}; a set of {} does not name it",
                    machine.0, view.seen
                )
            });
        }
        let called = view.called.entry(id).or_default();
        *called = index.max(*called);
    }

    /// An agent has handled an input, and all its outputs were taken.
    pub fn stepped(&mut self, ledger: &mut Ledger, machine: (u8, u64), agent: &Agent) {
        let view = self.view(machine.0, machine.1);
        let Some(instruction) = view.instruction.take() else { return };
        if view.serves.is_none() || serves(agent) != view.serves {
            return;
        }
        let held: BTreeMap<AttemptId, AttemptPhase> = agent.attempts().collect();
        let who = machine.0;
        match instruction {
            Instruction::Set { index, .. } if index < view.seen => view.older(ledger, who, index, &held),
            Instruction::Set { index, wanted } => view.newer(ledger, who, index, wanted, &held),
            Instruction::Stop(id, _) => stops(ledger, who, &id, &held),
            Instruction::Begin(..) => {}
            Instruction::Shutdown => view.shuts_down(ledger, who, &held),
        }
    }
}

fn set_in(reply: Option<&pb::ClientReply>) -> Option<Instruction> {
    let Some(Body::Heartbeat(beat)) = &reply?.body else { return None };
    let named = beat.desired.iter().filter_map(|one| Some((attempt_id(one.attempt.as_ref())?, one.stop)));
    Some(Instruction::Set { index: Index(beat.index), wanted: named.collect() })
}

/// The attempts of system jobs whose specifications in an input do not say that they are such.
#[allow(clippy::disallowed_methods, reason = "an attempt arrives in the released encoding")]
fn unmarked_in(input: &AgentInput) -> Vec<AttemptId> {
    let unmarked = |key: &Option<pb::AttemptKey>, specification: &Option<pb::JobSpecification>| {
        let options = specification.as_ref()?.options();
        attempt_id(key.as_ref()).filter(|id| is_system(id) && !options.extension().system)
    };

    if let AgentInput::Call { call, .. } = input
        && let Some(Call::PreDispatch(call)) = &call.body
    {
        Vec::from_iter(unmarked(&call.attempt, &call.specification))
    } else if let AgentInput::Reply { reply: Some(reply), .. } = input
        && let Some(Body::Heartbeat(beat)) = &reply.body
    {
        beat.desired.iter().filter_map(|it| unmarked(&it.attempt, &it.specification)).collect()
    } else {
        Vec::new()
    }
}

fn header_of(call: &pb::ExecutorCall) -> Option<pb::CallHeader> {
    match call.body.as_ref()? {
        Call::PreDispatch(call) => call.header,
        Call::Confirm(call) => call.header,
        Call::Stop(call) => call.header,
    }
}

fn instruction_in(call: &pb::ExecutorCall) -> Option<Instruction> {
    let index = |header: &Option<pb::CallHeader>| Index(header.map_or(0, |header| header.index));
    Some(match call.body.as_ref()? {
        Call::PreDispatch(call) => {
            Instruction::Begin(attempt_id(call.attempt.as_ref())?, index(&call.header))
        }
        Call::Confirm(call) => Instruction::Begin(attempt_id(call.attempt.as_ref())?, index(&call.header)),
        Call::Stop(call) => Instruction::Stop(attempt_id(call.attempt.as_ref())?, index(&call.header)),
    })
}

/// Checks that an attempt that is to stop does so, if the agent has it.
fn stops(ledger: &mut Ledger, machine: u8, id: &AttemptId, held: &BTreeMap<AttemptId, AttemptPhase>) {
    let phase = held.get(id).copied();
    ledger.check(Invariant::StopObeyed, phase.is_none_or(stopping), || {
        format!("machine {machine} is to stop {id}, and keeps it {phase:?}")
    });
}

impl AgentView {
    /// Checks that a shutdown stops all attempts. Those of system jobs may wait for the others.
    fn shuts_down(&self, ledger: &mut Ledger, machine: u8, held: &BTreeMap<AttemptId, AttemptPhase>) {
        let ending = || held.iter().filter(|(_, phase)| **phase == AttemptPhase::Stopping).map(|(id, _)| id);
        let has_unmarked = ending().any(|id| self.unmarked.contains(id));
        let has_others = has_unmarked || ending().any(|id| !is_system(id));
        for id in held.keys().filter(|id| !(has_others && is_system(id))) {
            stops(ledger, machine, id, held);
        }
    }

    /// Checks that a desired set that is older than a former one changes nothing.
    fn older(
        &self,
        ledger: &mut Ledger,
        machine: u8,
        index: Index,
        held: &BTreeMap<AttemptId, AttemptPhase>,
    ) {
        let brought = held.keys().find(|id| !self.held.contains_key(id));
        let gone = self.held.iter().find(|(id, phase)| {
            **phase == AttemptPhase::Running && held.get(id).is_none_or(|after| after != *phase)
        });
        ledger.check(Invariant::OlderSet, brought.is_none() && gone.is_none(), || {
            format!(
                "machine {machine} has seen the set of {}; that of {index} brings {} and ends {}",
                self.seen,
                brought.map_or_else(|| "nothing".to_owned(), ToString::to_string),
                gone.map_or_else(|| "nothing".to_owned(), |(id, _)| id.to_string())
            )
        });
    }

    /// Checks that after a newer set all attempts that are not in it end, except those started by a later call.
    fn newer(
        &mut self,
        ledger: &mut Ledger,
        machine: u8,
        index: Index,
        wanted: BTreeMap<AttemptId, bool>,
        held: &BTreeMap<AttemptId, AttemptPhase>,
    ) {
        let late = |id: &AttemptId| self.called.get(id).is_some_and(|called| *called > index);
        let left = held
            .iter()
            .find(|(id, phase)| !wanted.contains_key(id) && !late(id) && **phase != AttemptPhase::Stopping);
        ledger.check(Invariant::Undesired, left.is_none(), || {
            let kept = left.map_or_else(String::new, |(id, phase)| format!("{id} {phase:?}"));
            format!("machine {machine} keeps {kept}; the set of {index} does not name it")
        });
        for (id, _) in wanted.iter().filter(|(_, stop)| **stop) {
            stops(ledger, machine, id, held);
        }
        (self.seen, self.named) = (index, wanted);
    }
}

#[cfg(test)]
#[path = "agent_rules_tests.rs"]
mod tests;
