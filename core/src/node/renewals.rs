//! Answers the requests that renew a lease at the leader, without an entry.

use super::{Node, cold::Task, refuse::refusal, waiting::Requester};
use crate::{
    level::V2_LEVEL,
    mark::{self, CodePath},
    query::Response,
    types::{ExecutorId, Incarnation, LeaseId, SessionId, Time},
};
use quorate_proto::{
    v1::{self as pb, client_reply},
    v2,
};

impl Node {
    /// Answers an executor's heartbeat. Its lease is renewed as of `heard`, the moment when the heartbeat arrived. Only one of
    /// `quorate.v2` has a `level`.
    pub(super) fn heartbeat(
        &mut self,
        requester: Requester,
        request: &pb::HeartbeatRequest,
        extension: Option<&v2::HeartbeatRequest>,
        heard: Time,
    ) -> Result<(), pb::Refusal> {
        let level = extension.map(|extension| extension.level);
        let id = ExecutorId(request.executor);
        let incarnation = Incarnation(request.incarnation);
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_active()) else {
            return Err(self.unavailable("this node has just been deposed"));
        };

        let Some(executor) = self.state.executor(id) else {
            mark::reach(CodePath::HeartbeatUnknown);
            let message =
                format!("executor {id} is not known: it was removed, or its lease ran out; register anew");
            return Err(refusal(pb::RefusalCode::NotFound, message));
        };
        if executor.incarnation != incarnation.0 {
            let message = format!(
                "executor {id} is incarnation {}, not {incarnation}: another process took its place",
                executor.incarnation
            );
            return Err(refusal(pb::RefusalCode::Stale, message));
        }

        let report = extension.and_then(|extension| extension.report.as_deref());
        if !executor.removing
            && extension.is_some()
            && lead.lets_lease_end(&self.state, executor, (report, &request.reports), heard)
        {
            return Err(self.unavailable(
                "the masters' answers have not reached the executor: its lease is left to end",
            ));
        }

        if executor.removing || !lead.renew(LeaseId(executor.lease), heard) {
            // The entry that ends its lease may keep it, and a refusal as stale would kill all its tasks.
            if !executor.removing && self.state.may_outlive_lease(id) {
                mark::reach(CodePath::HeartbeatDuringExpiry);
                return Err(self.unavailable("the end of the executor's lease is being decided"));
            }

            mark::reach_if(executor.removing, CodePath::HeartbeatRemoving);
            mark::reach_if(!executor.removing, CodePath::HeartbeatBehindExpiry);
            let message = format!("executor {id} is being removed: stop its work, then register anew");
            return Err(refusal(pb::RefusalCode::Stale, message));
        }

        if let Some(measured) = extension.and_then(|extension| extension.measured.as_ref()) {
            let mut measured = measured.clone();
            measured.tasks.truncate(executor.slots as usize);
            lead.measurements.insert(LeaseId(executor.lease), measured);
        }

        let ttl_ms = self.state.lease(LeaseId(executor.lease)).map_or(0, |lease| lease.ttl_ms);
        // A service keeps room on a new executor until it is known whether that reads the options of its job.
        let known = level.or(self.state.awaits_level(id).then_some(V2_LEVEL - 1));
        let is_deferred =
            report.is_some_and(|it| lead.defers_return(&self.state, executor, (it, &request.reports)));
        let known = known.filter(|_| !is_deferred);
        let new_level = known.and_then(|level| lead.executor_level(&self.state, (id, incarnation), level));
        let images = extension.and_then(|extension| lead.images(&self.state, id, &extension.images));
        let news = report.and_then(|report| lead.executor_report(&self.state, (id, incarnation), report));
        let attempts = lead.attempt_reports(&self.state, request);
        // A task that is no longer ready must not be published when it comes online, so readiness goes first.
        for (kind, command) in [news, attempts, new_level, images].into_iter().flatten() {
            self.propose_tracked(kind, command);
        }

        let index = self.state.index().0;
        let mut failure = None;
        let reads_tails = level.is_some_and(|level| level >= V2_LEVEL);
        let desired = self.state.desired_noting(id, &request.reports, reads_tails, &mut failure);
        let reply = pb::HeartbeatReply { sequence: request.sequence, index, desired, ttl_ms };

        // If too many answers wait for the disk, a later heartbeat brings the specifications that lack a secret.
        let again = || Task::Heartbeat {
            executor: id,
            reports: request.reports.clone(),
            reads_tails,
            reply: reply.clone(),
        };
        mark::reach_if(failure.is_some(), CodePath::HeartbeatNeedsSecret);
        if failure.is_none() || !self.defer(requester, again()) {
            let mut tail = v2::ReplyTail::default();
            tail.executor_orders = report.and_then(|it| self.state.executor_orders(id, it.asks_for_files));
            let reply = pb::ClientReply { index, body: Some(client_reply::Body::Heartbeat(reply)) };
            self.answer_from_state(requester, Response::new(reply, tail));
        }
        Ok(())
    }

    /// Renews the lease of a session as of `heard`, the moment when the request arrived.
    pub(super) fn keep_session(
        &mut self,
        request: &pb::KeepSessionRequest,
        heard: Time,
    ) -> Result<pb::ClientReply, pb::Refusal> {
        let lease = self.state.session_lease(SessionId(request.session));
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_active()) else {
            return Err(self.unavailable("this node has just been deposed"));
        };

        if !lease.is_some_and(|lease| lead.renew(lease, heard)) {
            mark::reach_if(lease.is_none(), CodePath::SessionEnded);
            mark::reach_if(lease.is_some(), CodePath::SessionBehindExpiry);
            let message = format!("session {} has ended: open a new one", request.session);
            return Err(refusal(pb::RefusalCode::SessionExpired, message));
        }

        let body = client_reply::Body::KeepSession(pb::KeepSessionReply {});
        Ok(pb::ClientReply { index: self.state.index().0, body: Some(body) })
    }
}
