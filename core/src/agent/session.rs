//! Registering and deregistering, each through a session of its own.

use super::{
    Agent, AgentTrace, Stage,
    heartbeat::{self, Serving},
};
use crate::{
    command::LogCommand,
    config::LeaseTimes,
    limits,
    mark::{self, CodePath},
    random::Rng,
    types::{ExecutorId, Incarnation, RequestKey, SessionId, Term, Time},
};
use core::time::Duration;
use quorate_proto::{
    v1::{self as pb, client_reply, client_request},
    v2,
};

/// One change through a session of its own: opens the session, sends the request, and repeats it until there is an answer.
#[derive(Clone, Debug)]
pub(super) struct SessionRequest {
    session: Option<SessionId>,
    /// When the change was first requested: the cluster may have applied it from then on.
    first_sent: Option<Time>,
    pending: Option<RequestKey>,
    retry_at: Time,
    failures: u32,
    /// How often the request was refused. Opening the next session does not end their backoff.
    refusals: u32,
}

/// What an answer means for the request.
enum Answer {
    /// The answer belongs to another request, or the request will be repeated.
    Nothing,
    /// The masters are overloaded, and did not log the request. It will be repeated in the same session.
    Overloaded(pb::Refusal),
    Refused(pb::Refusal),
    Body(Box<client_reply::Body>),
}

impl SessionRequest {
    const fn new(now: Time) -> Self {
        Self { session: None, first_sent: None, pending: None, retry_at: now, failures: 0, refusals: 0 }
    }

    pub(super) const fn due(&self) -> Option<Time> {
        if self.pending.is_some() { None } else { Some(self.retry_at) }
    }

    fn is_due(&self, now: Time) -> bool {
        self.due().is_some_and(|due| due <= now)
    }

    const fn request_id(session: SessionId) -> Option<pb::RequestId> {
        Some(pb::RequestId { session: session.0, sequence: 1, lowest_open: 1 })
    }

    fn sent(&mut self, now: Time, key: RequestKey) {
        self.pending = Some(key);
        if self.session.is_some() {
            self.first_sent.get_or_insert(now);
        }
    }

    /// Schedules a retry, with exponential backoff and jitter.
    fn later(&mut self, now: Time, jitter: &mut Rng) {
        let least = limits::AGENT_RETRY_MIN_MS;
        let most = limits::AGENT_RETRY_MAX_MS;
        let wait = least.saturating_mul(1 << self.failures.min(16)).min(most);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = now + Duration::from_millis(jitter.range(wait / 2, wait));
    }

    /// Starts again with a new session: in the old one, the request would always get the same answer.
    fn restart(&mut self, now: Time, jitter: &mut Rng) {
        self.session = None;
        self.first_sent = None;
        self.refusals = self.refusals.saturating_add(1);
        self.pending = None;
        self.later(now, jitter);
    }

    /// Interprets a reply. The opening of the session, and failures that a retry may cure, are handled here.
    fn take(
        &mut self,
        now: Time,
        key: RequestKey,
        reply: Option<pb::ClientReply>,
        jitter: &mut Rng,
    ) -> Answer {
        if self.pending != Some(key) {
            mark::reach(CodePath::AgentAnswerLate);
            return Answer::Nothing;
        }

        self.pending = None;
        let logged = reply.as_ref().is_some_and(|reply| reply.index > 0);
        let body = reply.and_then(|reply| reply.body);
        match body {
            // A new session would add two entries to the log, and so keep the masters overloaded.
            Some(client_reply::Body::Refusal(refusal))
                if refusal.code() == pb::RefusalCode::Exhausted && !logged =>
            {
                self.later(now, jitter);
                Answer::Overloaded(refusal)
            }
            Some(client_reply::Body::Refusal(refusal))
                if refusal.code() != pb::RefusalCode::Unavailable
                    && refusal.code() != pb::RefusalCode::Unspecified =>
            {
                Answer::Refused(refusal)
            }
            Some(client_reply::Body::OpenSession(reply)) if self.session.is_none() && reply.session != 0 => {
                self.session = Some(SessionId(reply.session));
                self.failures = self.refusals;
                self.retry_at = now;
                Answer::Nothing
            }
            Some(body) if self.session.is_some() && !matches!(body, client_reply::Body::Refusal(_)) => {
                Answer::Body(Box::new(body))
            }
            Some(_) | None => {
                mark::reach(CodePath::AgentAsksAgain);
                self.later(now, jitter);
                Answer::Nothing
            }
        }
    }
}

/// An agent that registers.
#[derive(Clone, Debug)]
pub(super) struct Joining {
    pub(super) request: SessionRequest,
    pub(super) incarnation: Incarnation,
    /// The request of `quorate.v2` that was sent in this session. A retry must be the same request.
    sent: Option<Box<v2::RegisterExecutorRequest>>,
    /// The masters have rejected that request as unknown, so the next one is of `quorate.v1`.
    falls_back: bool,
}

impl Joining {
    pub(super) fn new(incarnations: &mut Rng, now: Time) -> Self {
        let incarnation = Incarnation(incarnations.any().max(1));
        Self { request: SessionRequest::new(now), incarnation, sent: None, falls_back: false }
    }
}

/// An agent that deregisters.
#[derive(Clone, Debug)]
pub(super) struct Leaving {
    pub(super) request: SessionRequest,
    pub(super) executor: ExecutorId,
    pub(super) incarnation: Incarnation,
    /// When the agent stops at the latest.
    pub(super) until: Time,
}

const fn timeout() -> Duration {
    Duration::from_millis(limits::AGENT_REQUEST_MS)
}

const fn open_session(ttl_ms: u64) -> client_request::Body {
    client_request::Body::OpenSession(pb::OpenSessionRequest { ttl_ms })
}

impl Agent {
    /// Sends the next request that registering needs, if it is due.
    pub(super) fn join(&mut self, now: Time) {
        let Stage::Joining(joining) = &self.stage else { return };
        if !joining.request.is_due(now) || !self.may_join() {
            return;
        }

        let key = match joining.request.session {
            None => self.ask(open_session(self.config.session_ms), timeout()),
            Some(session) => self.ask_to_register(now, session),
        };
        if let Stage::Joining(joining) = &mut self.stage {
            joining.request.sent(now, key);
        }
    }

    fn ask_to_register(&mut self, now: Time, session: SessionId) -> RequestKey {
        let Stage::Joining(joining) = &mut self.stage else { unreachable!("only a joining agent registers") };
        let released = pb::RegisterExecutorRequest {
            request_id: SessionRequest::request_id(session),
            name: self.config.name.clone(),
            address: self.config.address.clone(),
            slots: self.config.slots,
            incarnation: joining.incarnation.0,
            labels: self.config.labels.clone(),
            ended_executor: self.past.back().map_or(0, |(executor, _)| executor.0),
            ended_incarnation: self.past.back().map_or(0, |(_, incarnation)| incarnation.0),
            directory: self.config.directory,
        };

        let request = match joining.sent.take() {
            None if !joining.falls_back => self.join_request(now, released.clone()).map(Box::new),
            sent => sent,
        };
        let Some(request) = request else {
            return self.ask(client_request::Body::RegisterExecutor(released), timeout());
        };

        let key = self.ask_v2((*request).clone().into(), timeout());
        if let Stage::Joining(joining) = &mut self.stage {
            joining.sent = Some(request);
        }
        key
    }

    pub(super) fn on_join_reply(&mut self, now: Time, key: RequestKey, reply: Option<pb::ClientReply>) {
        let Stage::Joining(joining) = &mut self.stage else { return };
        match joining.request.take(now, key, reply, &mut self.jitter) {
            Answer::Nothing => {}
            Answer::Overloaded(refusal) => {
                self.trace(AgentTrace::Refused { code: refusal.code(), message: refusal.message });
            }
            Answer::Refused(refusal) => {
                mark::reach(CodePath::AgentRefused);
                let session = joining.request.session;
                joining.request.restart(now, &mut self.jitter);
                if refusal.code() == pb::RefusalCode::Precondition {
                    mark::reach(CodePath::AgentKeptOut);
                    let most = limits::AGENT_KEPT_OUT_MS;
                    joining.request.retry_at = now + Duration::from_millis(self.jitter.range(most / 2, most));
                }

                // A late copy of the old request may still be applied, and must not be taken for the next one.
                joining.incarnation = Incarnation(self.incarnations.any().max(1));
                let code = refusal.code();

                // Masters below feature level 11 reject a request that is valid.
                let sent = joining.sent.take();
                let is_valid =
                    |sent: Box<v2::RegisterExecutorRequest>| LogCommand::from_v2(&(*sent).into()).is_ok();
                let falls_back = code == pb::RefusalCode::Invalid && sent.is_some_and(is_valid);
                joining.falls_back = falls_back;
                if falls_back || code == pb::RefusalCode::Stale {
                    self.attempts.abandon_all(now, &mut self.outputs);
                }

                if code != pb::RefusalCode::SessionExpired {
                    if !falls_back {
                        self.trace(AgentTrace::Refused { code, message: refusal.message });
                    }
                    self.close(session);
                }
            }
            Answer::Body(body) => {
                if let client_reply::Body::RegisterExecutor(reply) = *body
                    && reply.executor != 0
                    && reply.ttl_ms != 0
                {
                    return self.registered(now, &reply);
                }
                joining.request.later(now, &mut self.jitter);
            }
        }
    }

    fn registered(&mut self, now: Time, reply: &pb::RegisterExecutorReply) {
        let Stage::Joining(Joining { request, incarnation, sent, .. }) = &self.stage else { return };
        let has_sent_identity = sent.is_some();
        let sent = request.first_sent.unwrap_or_default();
        let executor = ExecutorId(reply.executor);
        let ttl = Duration::from_millis(reply.ttl_ms);
        let grace = Duration::from_millis(reply.grace_ms);
        // The masters' grace must cover what this executor needs, or a task could run twice.
        if let Err(error) = (LeaseTimes { ttl, grace, ..self.config.lease }).validate() {
            let message = format!("{error}: the masters' lease does not fit this executor's settings");
            self.trace(AgentTrace::Refused { code: pb::RefusalCode::Invalid, message });
            return self.stop();
        }

        let sent = heartbeat::first_lease_start(sent, ttl, now);
        mark::reach_if(now >= sent + ttl, CodePath::AgentRegisteredLate);
        let session = request.session;
        // The masters may be another cluster that took over the state of the old one, and has terms of its own.
        self.cluster = self.config.cluster;
        self.term = Term(0);
        self.stage = Stage::Serving(Serving::new(executor, *incarnation, ttl, sent, now));
        self.trace(AgentTrace::Registered { executor });
        self.identity_registered(has_sent_identity);
        self.attempts.stop_unproven(now, &mut self.outputs);
        self.close(session);
    }

    /// Closes the session of a finished request. The answer does not matter: a session that stays open ends with its lease.
    fn close(&mut self, session: Option<SessionId>) {
        if let Some(SessionId(session)) = session {
            self.ask(client_request::Body::CloseSession(pb::CloseSessionRequest { session }), timeout());
        }
    }

    /// The agent shuts down, and its last process has ended: reports how the attempts ended, and then deregisters.
    pub(super) fn report_then_leave(&mut self, now: Time) {
        let Stage::Serving(serving) = &mut self.stage else { return };
        let whole = Duration::from_millis(limits::AGENT_LEAVE_MS);
        let report_by = *serving.report_by.get_or_insert(now + whole / 2);
        let is_open = self.shutdown.is_some_and(|shutdown| shutdown.is_open);
        serving.changed |= is_open;
        if (is_open || self.attempts.any_ended()) && now < report_by {
            return self.heartbeat(now);
        }
        // The executor's next process brings the attempts and the results that are left. If this one deregistered, their
        // tasks would run again at once.
        if self.attempts.any_live() || !self.attempts.results().is_empty() {
            return self.stop();
        }

        mark::reach_if(!self.attempts.is_empty(), CodePath::AgentLeavesUnheard);
        let executor = serving.executor;
        let incarnation = serving.incarnation;
        self.stage = Stage::Leaving(Leaving {
            request: SessionRequest::new(now),
            executor,
            incarnation,
            until: now + whole,
        });
        self.leave(now);
    }

    /// While the agent shuts down: until when it tries to report how its last attempts ended.
    pub(super) fn report_until(&self) -> Option<Time> {
        match &self.stage {
            Stage::Serving(serving) => serving.report_by,
            Stage::Joining(_) | Stage::Fenced { .. } | Stage::Leaving(_) | Stage::Stopped => None,
        }
    }

    /// Sends the next request that deregistering needs, if it is due.
    pub(super) fn leave(&mut self, now: Time) {
        let Stage::Leaving(leaving) = &self.stage else { return };
        if now >= leaving.until {
            mark::reach(CodePath::AgentGivesUp);
            return self.stop();
        }

        if !leaving.request.is_due(now) {
            return;
        }

        let body = match leaving.request.session {
            None => open_session(self.config.session_ms),
            Some(session) => client_request::Body::DeregisterExecutor(pb::DeregisterExecutorRequest {
                request_id: SessionRequest::request_id(session),
                executor: leaving.executor.0,
                incarnation: leaving.incarnation.0,
            }),
        };

        let key = self.ask(body, timeout());
        if let Stage::Leaving(leaving) = &mut self.stage {
            leaving.request.sent(now, key);
        }
    }

    pub(super) fn on_leave_reply(&mut self, now: Time, key: RequestKey, reply: Option<pb::ClientReply>) {
        let Stage::Leaving(leaving) = &mut self.stage else { return };
        match leaving.request.take(now, key, reply, &mut self.jitter) {
            Answer::Nothing => {}
            Answer::Overloaded(refusal) => {
                self.trace(AgentTrace::Refused { code: refusal.code(), message: refusal.message });
            }
            Answer::Body(body) if matches!(*body, client_reply::Body::DeregisterExecutor(_)) => self.stop(),
            Answer::Body(_) => leaving.request.later(now, &mut self.jitter),
            Answer::Refused(refusal) => {
                let code = refusal.code();
                // The cluster does not know the executor, so it is out already.
                if matches!(code, pb::RefusalCode::NotFound | pb::RefusalCode::Stale) {
                    mark::reach(CodePath::AgentOutAlready);
                    return self.stop();
                }

                leaving.request.restart(now, &mut self.jitter);
                if code != pb::RefusalCode::SessionExpired {
                    self.trace(AgentTrace::Refused { code, message: refusal.message });
                }
            }
        }
    }
}
