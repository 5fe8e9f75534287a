//! A registered agent: its heartbeats, and the lease that their acknowledgements renew.

use super::{Agent, AgentConfig, AgentOutput, AgentTrace, Stage, images::Images};
use crate::{
    level::SHIPPED_LEVEL,
    limits,
    mark::{self, CodePath},
    types::{AttemptId, ExecutorId, Incarnation, Index, RequestKey, Time},
};
use core::time::Duration;
use quorate_base::lease::LeaseDeadline;
use quorate_proto::{
    v1::{self as pb, client_reply, client_request},
    v2,
};
use std::collections::{BTreeMap, BTreeSet};

/// No heartbeat waits longer than this fraction of the lease, so that an agent can reach other masters when some of them hang.
const HEARTBEAT_TRIES: u32 = 4;

/// The time from which the lease of a registration counts, if that was first requested at `sent`.
///
/// A lease that may end before its first heartbeat is answered counts as ended already. The agent then starts nothing
/// until that answer, instead of starting tasks, killing them and registering again.
pub(super) fn first_lease_start(sent: Time, ttl: Duration, now: Time) -> Time {
    let ended_start = Time(now.0.saturating_sub(ttl.as_nanos() as u64));
    if sent + ttl < now + ttl / HEARTBEAT_TRIES { sent.min(ended_start) } else { sent }
}

/// What an agent knows while it is registered.
#[derive(Clone, Debug)]
pub(super) struct Serving {
    pub(super) executor: ExecutorId,
    pub(super) incarnation: Incarnation,
    pub(super) ttl: Duration,
    /// Nothing may start or run from this time on.
    pub(super) deadline: LeaseDeadline,
    /// When the registration is given up: at the deadline. But if registering took longer than the lease, so that nothing could
    /// start yet, there is one ttl more for the first acknowledgement. It is not given up while attempts run on without the lease.
    fence_at: Time,
    sequence: u64,
    /// Heartbeats that are not answered yet.
    inflight: BTreeMap<RequestKey, Sent>,
    last_sent: Option<Time>,
    /// Whether there is something new that the masters have not been sent.
    pub(super) changed: bool,
    /// No master has accepted one of the last heartbeats: the next is sent sooner, and to another master.
    unheard: bool,
    /// The log index of the newest desired set.
    pub(super) seen: Index,
    /// The attempts that the newest desired set names.
    pub(super) named: BTreeSet<AttemptId>,
    /// While the agent shuts down: until when it tries to report how its last attempts ended.
    pub(super) report_by: Option<Time>,
    pub(super) images: Images,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    sequence: u64,
    at: Time,
}

impl Serving {
    /// `sent`: when the registration was first requested.
    pub(super) fn new(
        executor: ExecutorId,
        incarnation: Incarnation,
        ttl: Duration,
        sent: Time,
        now: Time,
    ) -> Self {
        let deadline = LeaseDeadline::new(sent, ttl);
        Self {
            executor,
            incarnation,
            ttl,
            deadline,
            fence_at: if deadline.holds(now) { deadline.end() } else { now + ttl },
            sequence: 0,
            inflight: BTreeMap::new(),
            last_sent: None,
            changed: false,
            unheard: false,
            seen: Index(0),
            named: BTreeSet::new(),
            report_by: None,
            images: Images::new(),
        }
    }

    /// Whether the lease has ended, and some attempts run on.
    pub(super) fn is_cut_off(&self) -> bool {
        self.fence_at == Time::FAR
    }

    /// When the agent must next send a heartbeat, or fence itself.
    pub(super) fn due(&self, config: &AgentConfig) -> Time {
        self.fence_at.min(self.heartbeat_due(config))
    }

    fn heartbeat_due(&self, config: &AgentConfig) -> Time {
        if self.inflight.len() >= limits::HEARTBEATS_INFLIGHT {
            mark::reach(CodePath::HeartbeatsFull);
            return Time::FAR;
        }

        let gap = Duration::from_millis(limits::HEARTBEAT_GAP_MS);
        let wait = match (self.changed, self.unheard) {
            (true, _) => gap.min(config.heartbeat),
            (false, true) => config.heartbeat / 2,
            (false, false) => config.heartbeat,
        };
        self.last_sent.map_or(Time(0), |last| last + wait)
    }

    /// Notes an acknowledgement. Returns the new deadline, if it is later than before.
    fn acknowledged(&mut self, sent: Time) -> Option<Time> {
        if !self.deadline.renew(sent, self.ttl) {
            mark::reach(CodePath::AcknowledgedLate);
            return None;
        }

        self.fence_at = self.deadline.end();
        Some(self.deadline.end())
    }
}

impl Agent {
    /// Fences the agent if its lease is over. With attempts that need no lease, it kills only the others.
    pub(super) fn check_lease(&mut self, now: Time) {
        if let Stage::Serving(serving) = &mut self.stage
            && now >= serving.fence_at
        {
            if self.attempts.any_runs_on() {
                mark::reach(CodePath::AgentCutOff);
                serving.fence_at = Time::FAR;
                return self.attempts.kill_leased(&mut self.outputs);
            }

            mark::reach(CodePath::FencedByTime);
            let reason = format!("no heartbeat was acknowledged within {:?}", serving.ttl);
            self.fence(now, reason);
        }
    }

    /// Ends all work. The agent registers again when every process has ended.
    fn fence(&mut self, now: Time, reason: String) {
        let Stage::Serving(serving) = &self.stage else { return };
        self.stage = Stage::Fenced { executor: serving.executor, incarnation: serving.incarnation };
        self.trace(AgentTrace::Fenced { reason });
        mark::reach_if(self.attempts.any_live(), CodePath::FencedWorking);
        self.attempts.abandon_all(now, &mut self.outputs);
    }

    /// Sends a heartbeat, if it is time for one.
    pub(super) fn heartbeat(&mut self, now: Time) {
        let restarts_locally = self.restarts_locally();
        let Stage::Serving(serving) = &mut self.stage else { return };
        if serving.heartbeat_due(&self.config) > now {
            return;
        }

        serving.sequence += 1;
        serving.last_sent = Some(now);
        serving.changed = false;
        serving.unheard = false;

        let sent = Sent { sequence: serving.sequence, at: now };
        let timeout = serving.ttl / HEARTBEAT_TRIES;
        let released = pb::HeartbeatRequest {
            executor: serving.executor.0,
            incarnation: serving.incarnation.0,
            sequence: sent.sequence,
            reports: if restarts_locally {
                self.attempts.reports_while_cut_off()
            } else {
                self.attempts.reports()
            },
        };

        let key = if self.takes_tails {
            let mut request = v2::HeartbeatRequest::default();
            request.released = Some(released);
            request.level = SHIPPED_LEVEL;
            request.measured = self.measured.take();
            request.images.extend(serving.images.values().flatten().cloned());
            request.report = self.executor_report().map(Box::new);
            self.ask_v2(request.into(), timeout)
        } else {
            self.ask(client_request::Body::Heartbeat(released), timeout)
        };
        if let Stage::Serving(serving) = &mut self.stage {
            serving.inflight.insert(key, sent);
        }
    }

    pub(super) fn on_heartbeat_reply(
        &mut self,
        now: Time,
        key: RequestKey,
        reply: Option<pb::ClientReply>,
        tail: &v2::ReplyTail,
    ) {
        let Stage::Serving(serving) = &mut self.stage else { return };
        let Some(sent) = serving.inflight.remove(&key) else { return };

        match reply.and_then(|reply| reply.body) {
            Some(client_reply::Body::Heartbeat(reply)) if reply.sequence == sent.sequence => {
                let was_cut_off = serving.is_cut_off();
                serving.changed |= was_cut_off;
                let from = sent.at;
                if let Some(deadline) = serving.acknowledged(from) {
                    self.outputs.push_back(AgentOutput::Extend { deadline }.into());
                }
                self.check_lease(now);
                if was_cut_off && !self.is_cut_off() {
                    self.attempts.stop_unproven(now, &mut self.outputs);
                }
                self.reconcile(now, Index(reply.index), reply.desired, tail);
            }
            Some(client_reply::Body::Refusal(refusal))
                if matches!(refusal.code(), pb::RefusalCode::NotFound | pb::RefusalCode::Stale) =>
            {
                mark::reach(CodePath::FencedByRefusal);
                self.fence(now, format!("the cluster refused a heartbeat: {}", refusal.message));
            }
            Some(client_reply::Body::Refusal(refusal)) if refusal.code() != pb::RefusalCode::Unavailable => {}
            // The next heartbeat repeats everything.
            Some(_) | None => serving.unheard = true,
        }
    }
}
