//! Calls of a leader: they only speed up what the desired set says anyway.
//!
//! A refusal with STALE is final, and lets the master move the task at once. So it is given only when no process of the attempt
//! runs or ever will: if a newer attempt of the task is known; if the last desired set is as new as the call, and does not name
//! the attempt; or if this very process has ended all work of the incarnation that is called. In any other case (another
//! process's incarnation, an older term, no lease), the refusal is PRECONDITION, which decides nothing.

use super::{Agent, AgentOutput, Stage, attempts::Launch, keys::attempt_id};
use crate::{
    limits,
    mark::{self, CodePath},
    types::{AttemptId, CallKey, ClusterId, ExecutorId, Incarnation, Index, Term, Time},
};
use core::time::Duration;
use quorate_proto::{
    v1::{self as pb, RefusalCode, executor_call, executor_call_reply},
    v2,
};

fn refusal(code: RefusalCode, message: String) -> pb::Refusal {
    pb::Refusal { code: code.into(), message, leader: 0 }
}

type Outcome = Result<executor_call_reply::Body, pb::Refusal>;

impl Agent {
    pub(super) fn on_call(&mut self, now: Time, key: CallKey, call: pb::ExecutorCall) {
        let outcome = match call.body {
            Some(executor_call::Body::PreDispatch(request)) => self.pre_dispatch(now, request, None),
            Some(executor_call::Body::Confirm(request)) => self
                .admit(now, request.header.as_ref(), request.attempt.as_ref())
                .and_then(|(id, index)| self.confirm(&id, index)),
            Some(executor_call::Body::Stop(request)) => self
                .admit(now, request.header.as_ref(), request.attempt.as_ref())
                .map(|(id, index)| self.stop_call(now, id, index)),
            None => Err(refusal(RefusalCode::Invalid, "body is missing: it must be one of the calls".into())),
        };

        self.answer(key, outcome);
    }

    pub(super) fn on_pre_dispatch(&mut self, now: Time, key: CallKey, request: v2::PreDispatchRequest) {
        let outcome = match request.released {
            Some(released) => self.pre_dispatch(now, released, request.tail),
            None => Err(refusal(RefusalCode::Invalid, "released is missing: it names the attempt".into())),
        };

        self.answer(key, outcome);
    }

    fn answer(&mut self, key: CallKey, outcome: Outcome) {
        let body = outcome.unwrap_or_else(executor_call_reply::Body::Refusal);
        let reply = Box::new(pb::ExecutorCallReply { body: Some(body) });
        self.outputs.push_back(AgentOutput::CallReply { key, reply }.into());
    }

    /// Checks whether a call is meant for this agent, and is not outdated.
    fn admit(
        &mut self,
        now: Time,
        header: Option<&pb::CallHeader>,
        attempt: Option<&pb::AttemptKey>,
    ) -> Result<(AttemptId, Index), pb::Refusal> {
        let header = header.ok_or_else(|| refusal(RefusalCode::Invalid, "header is missing".into()))?;
        let id = attempt_id(attempt).ok_or_else(|| {
            let given = attempt.map(|key| format!("{}/{}@{}", key.job, key.number, key.epoch));
            let given = given.unwrap_or_else(|| "missing".into());
            refusal(
                RefusalCode::Invalid,
                format!("attempt is {given}: it must name a job, a task and an epoch"),
            )
        })?;

        self.check_receiver(now, header)?;
        self.check_term(header)?;
        let index = Index(header.index);
        self.check_index(&id, index)?;
        Ok((id, index))
    }

    /// Checks that a call names this cluster and this incarnation, and that the lease still holds.
    fn check_receiver(&self, now: Time, header: &pb::CallHeader) -> Result<(), pb::Refusal> {
        let precondition = |message: String| Err(refusal(RefusalCode::Precondition, message));
        if self.cluster != ClusterId(0) && header.cluster != self.cluster.0 {
            return precondition(format!(
                "cluster is {}: this executor works for {}",
                header.cluster, self.cluster
            ));
        }

        let called = (ExecutorId(header.executor), Incarnation(header.incarnation));
        let here = match &self.stage {
            Stage::Serving(serving) => {
                format!("incarnation {} of executor {}", serving.incarnation, serving.executor)
            }
            Stage::Joining(_) | Stage::Fenced { .. } => "not registered".to_owned(),
            Stage::Leaving(_) | Stage::Stopped => "leaving the cluster".to_owned(),
        };

        if self.past.contains(&called) {
            mark::reach(CodePath::CallToFormer);
            return Err(refusal(
                RefusalCode::Stale,
                format!("this is {here}, and incarnation {} ended its work", called.1),
            ));
        }

        if let Stage::Serving(serving) = &self.stage
            && (serving.executor, serving.incarnation) == called
        {
            mark::reach_if(!serving.deadline.holds(now), CodePath::CallWithoutLease);
            return if serving.deadline.holds(now) {
                Ok(())
            } else {
                precondition("this executor has no lease".into())
            };
        }

        mark::reach(CodePath::CallToOther);
        precondition(format!(
            "the call is for incarnation {} of executor {}: this is {here}",
            called.1, called.0
        ))
    }

    /// Refuses a call of a deposed leader. Otherwise remembers the call's term and cluster.
    fn check_term(&mut self, header: &pb::CallHeader) -> Result<(), pb::Refusal> {
        let term = Term(header.term);
        if term < self.term {
            mark::reach(CodePath::CallOldTerm);
            let message = format!("term is {term}: a leader of term {} has called", self.term);
            return Err(refusal(RefusalCode::Precondition, message));
        }

        self.term = term;
        self.cluster = ClusterId(header.cluster);
        Ok(())
    }

    /// Refuses an attempt that a newer one has replaced, or that the last desired set has dropped.
    fn check_index(&self, id: &AttemptId, index: Index) -> Result<(), pb::Refusal> {
        if let Some(newest) = self.attempts.newest(&id.task)
            && newest > id.epoch
        {
            mark::reach(CodePath::CallOldEpoch);
            return Err(refusal(
                RefusalCode::Stale,
                format!("epoch is {}: epoch {newest} replaced it", id.epoch),
            ));
        }

        let Stage::Serving(serving) = &self.stage else { return Ok(()) };
        let outdated = index <= serving.seen && !serving.named.contains(id);
        if !self.attempts.knows(id) && outdated {
            mark::reach(CodePath::CallUndesired);
            let message =
                format!("{id} is of index {index}: it was not desired any more at {}", serving.seen);
            return Err(refusal(RefusalCode::Stale, message));
        }
        Ok(())
    }

    /// Parks an attempt: it takes its slots, but starts only when it is confirmed.
    fn pre_dispatch(
        &mut self,
        now: Time,
        request: pb::PreDispatchRequest,
        tail: Option<v2::JobDefinition>,
    ) -> Outcome {
        let (id, index) = self.admit(now, request.header.as_ref(), request.attempt.as_ref())?;

        let done = Ok(executor_call_reply::Body::PreDispatch(pb::PreDispatchReply {}));
        if self.attempts.knows(&id) {
            mark::reach(CodePath::CallKnown);
            self.attempts.desired_at(&id, index);
            return done;
        }

        if self.is_leaving() {
            mark::reach(CodePath::CallWhileLeaving);
            return Err(refusal(RefusalCode::Precondition, "this executor is leaving".into()));
        }
        if tail.is_some() && !self.takes_tails {
            let message = "tail is set: this executor would start the attempt without those options";
            return Err(refusal(RefusalCode::Precondition, message.into()));
        }
        let Some(specification) = request.specification else {
            return Err(refusal(RefusalCode::Invalid, "specification is missing".into()));
        };
        if let Some(message) = self.no_room(&specification) {
            mark::reach(CodePath::CallNoRoom);
            return Err(refusal(RefusalCode::Exhausted, message));
        }

        let until = now + Duration::from_millis(limits::PARKED_MS);
        self.attempts.park(id, Launch::new(specification, tail), index, until, &mut self.outputs);
        done
    }

    fn confirm(&mut self, id: &AttemptId, index: Index) -> Outcome {
        if !self.attempts.knows(id) {
            return Err(refusal(RefusalCode::Precondition, format!("{id} is not parked here")));
        }
        if self.is_leaving() {
            return Err(refusal(RefusalCode::Precondition, "this executor is leaving".into()));
        }

        self.attempts.desired_at(id, index);
        self.attempts.confirm(id);
        Ok(executor_call_reply::Body::Confirm(pb::ConfirmReply {}))
    }

    fn stop_call(&mut self, now: Time, id: AttemptId, index: Index) -> executor_call_reply::Body {
        self.attempts.desired_at(&id, index);
        self.stop_attempt(now, id, index);
        executor_call_reply::Body::Stop(pb::StopReply {})
    }
}
