//! Calls to executors. A task's executor and epoch are committed before any call is sent, and if a call does not arrive, the
//! desired set of the next heartbeat does its work. So each call is made once, their number is bounded, and an unknown outcome
//! changes nothing.

use crate::{
    command::LogCommand,
    limits,
    mark::{self, CodePath},
    state::State,
    types::{AttemptId, CallKey, ClusterId, Epoch, ExecutorId, JobId, TaskKey, Term},
};
use quorate_proto::v1::{self as pb, executor_call::Body, executor_call_reply};
use std::collections::{BTreeMap, BTreeSet};

/// A call to be made.
#[derive(Clone, Debug)]
pub struct OutgoingCall {
    /// Comes back with the answer.
    pub key: CallKey,
    /// `host:port`.
    pub address: String,
    /// What to ask.
    pub call: pb::ExecutorCall,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Step {
    PreDispatch,
    Confirm,
    Stop,
}

/// The calls of one leader in its term.
#[derive(Clone, Debug, Hash)]
pub struct Dispatch {
    cluster: ClusterId,
    term: Term,
    next: CallKey,
    /// Calls that are not made yet.
    wanted: BTreeSet<(Step, AttemptId, ExecutorId)>,
    /// Calls in flight.
    open: BTreeMap<CallKey, (Step, AttemptId, ExecutorId)>,
}

impl Dispatch {
    pub(crate) const fn new(cluster: ClusterId, term: Term, next: CallKey) -> Self {
        Self { cluster, term, next, wanted: BTreeSet::new(), open: BTreeMap::new() }
    }

    pub(crate) const fn next_key(&self) -> CallKey {
        self.next
    }

    pub(crate) fn open_calls(&self) -> impl Iterator<Item = CallKey> {
        self.open.keys().copied()
    }

    /// A task has changed: if it was assigned or is to stop, its executor is called.
    pub(crate) fn task_changed(&mut self, state: &State, key: &TaskKey) {
        let Some(task) = state.task(key).filter(|task| task.executor != 0) else { return };
        if state.task_facts(key).stop.is_some() {
            self.queue_call(Step::Stop, key, task);
        } else if task.state() == pb::TaskState::Assigned {
            self.queue_call(Step::PreDispatch, key, task);
        }
    }

    /// A job has changed: if it is being canceled, its executors are asked to stop it.
    pub(crate) fn job_changed(&mut self, state: &State, id: &JobId) {
        if state.job(id).is_none_or(|job| job.state() != pb::JobState::Canceling) {
            return;
        }

        let room = limits::CALLS_INFLIGHT.saturating_sub(self.wanted.len());
        for (key, task) in state.tasks(id).take(room).filter(|(_, task)| task.executor != 0) {
            self.queue_call(Step::Stop, key, task);
        }
    }

    fn queue_call(&mut self, step: Step, key: &TaskKey, task: &pb::Task) {
        mark::reach_if(self.wanted.len() >= limits::CALLS_INFLIGHT, CodePath::CallsFull);
        // What exceeds the limit is left to heartbeats.
        if self.wanted.len() < limits::CALLS_INFLIGHT {
            let attempt = AttemptId { task: key.clone(), epoch: Epoch(task.epoch) };
            self.wanted.insert((step, attempt, ExecutorId(task.executor)));
        }
    }

    /// The next queued call that is still up to date, unless too many are in flight.
    pub(crate) fn next_call(&mut self, state: &State) -> Option<OutgoingCall> {
        while self.open.len() < limits::CALLS_INFLIGHT {
            let (step, attempt, executor) = self.wanted.pop_first()?;
            let Some((address, call)) = self.compose(state, step, &attempt, executor) else {
                mark::reach(CodePath::CallOutdated);
                continue;
            };

            let key = self.next;
            self.next = key.next();
            self.open.insert(key, (step, attempt, executor));
            return Some(OutgoingCall { key, address, call });
        }
        None
    }

    /// Builds a call, and returns it with the executor's address. `None` if the attempt is no longer the task's current one.
    fn compose(
        &self,
        state: &State,
        step: Step,
        attempt: &AttemptId,
        executor: ExecutorId,
    ) -> Option<(String, pb::ExecutorCall)> {
        let record = state.executor(executor)?;
        let task = state.task(&attempt.task)?;
        let outdated = task.epoch != attempt.epoch.0 || task.executor != executor.0;
        if outdated {
            return None;
        }

        let header = Some(pb::CallHeader {
            cluster: self.cluster.0,
            term: self.term.0,
            executor: executor.0,
            incarnation: record.incarnation,
            index: state.index().0,
        });
        let key = Some(pb::AttemptKey {
            job: attempt.task.job.as_str().to_owned(),
            number: attempt.task.number,
            epoch: attempt.epoch.0,
        });

        let body = match step {
            Step::PreDispatch => {
                let specification = Some(state.launch(&attempt.task)?);
                Body::PreDispatch(pb::PreDispatchRequest { header, attempt: key, specification })
            }
            Step::Confirm => Body::Confirm(pb::ConfirmRequest { header, attempt: key }),
            Step::Stop => Body::Stop(pb::StopRequest { header, attempt: key }),
        };
        Some((record.address.clone(), pb::ExecutorCall { body: Some(body) }))
    }

    /// Handles the answer to a call. Returns a command if the executor has refused the attempt for good.
    pub(crate) fn done(&mut self, key: CallKey, reply: Option<&pb::ExecutorCallReply>) -> Option<LogCommand> {
        let Some((step, attempt, executor)) = self.open.remove(&key) else {
            mark::reach(CodePath::CallOfEarlierReign);
            return None;
        };

        mark::reach_if(reply.is_none(), CodePath::CallUnanswered);
        match reply?.body.as_ref()? {
            executor_call_reply::Body::PreDispatch(_) if step == Step::PreDispatch => {
                self.wanted.insert((Step::Confirm, attempt, executor));
                None
            }
            // "Never started, never will": the one answer after which a task may move at once.
            executor_call_reply::Body::Refusal(refusal)
                if refusal.code() == pb::RefusalCode::Stale && step != Step::Stop =>
            {
                mark::reach(CodePath::CallRefusedForGood);
                Some(LogCommand::AttemptRefused { executor, attempt })
            }
            executor_call_reply::Body::Refusal(_) => {
                mark::reach(CodePath::CallRefused);
                None
            }
            executor_call_reply::Body::PreDispatch(_)
            | executor_call_reply::Body::Confirm(_)
            | executor_call_reply::Body::Stop(_) => None,
        }
    }
}
