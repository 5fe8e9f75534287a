//! What an agent hands to the next program of its executor, which goes on under the same registration. The masters notice nothing.
//!
//! The next program may be of another version, so these messages only grow.

use super::{
    Agent, AgentConfig, AgentTrace, Stage,
    attempts::HandedAttempt,
    heartbeat::Serving,
    keys::{attempt_id, attempt_key},
};
use crate::types::{AttemptId, ClusterId, ExecutorId, Incarnation, Index, Now, RequestKey, Term, Time};
use core::time::Duration;
use prost::Message;
use quorate_proto::v1 as pb;

#[derive(Message)]
struct Handover {
    /// 0: the agent was not registered, and hands nothing over.
    #[prost(uint64, tag = "1")]
    executor: u64,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    ttl_ms: u64,
    /// When the last acknowledged heartbeat was sent.
    #[prost(uint64, tag = "4")]
    renewed: u64,
    #[prost(uint64, tag = "5")]
    seen: u64,
    #[prost(message, repeated, tag = "6")]
    named: Vec<pb::AttemptKey>,
    #[prost(uint64, tag = "7")]
    cluster: u64,
    #[prost(uint64, tag = "8")]
    term: u64,
    #[prost(uint64, tag = "9")]
    last_key: u64,
    #[prost(message, repeated, tag = "10")]
    attempts: Vec<HandedAttempt>,
}

impl Agent {
    /// The bytes from which [`resume`](Self::resume) goes on. They have the values of secrets. `has_guard` says of an attempt that was
    /// started whether its guard is handed over too; otherwise nothing of it may have run.
    ///
    /// `None`: not now. The agent is ending its work, has results that wait for a registration, or has less than half of its
    /// lease left for the next program's start.
    #[must_use]
    pub fn hand_over(&self, now: Now, has_guard: impl Fn(&AttemptId) -> bool) -> Option<Vec<u8>> {
        let serving = match &self.stage {
            Stage::Joining(_) => {
                // The handover has no place for the results of attempts that the agent no longer holds.
                return (self.attempts.is_empty() && self.attempts.results().is_empty()).then(Vec::new);
            }
            Stage::Serving(serving)
                if !self.is_leaving() && serving.deadline.holds(now.time + serving.ttl / 2) =>
            {
                serving
            }
            Stage::Serving(_) | Stage::Fenced { .. } | Stage::Leaving(_) | Stage::Stopped => return None,
        };

        let handover = Handover {
            executor: serving.executor.0,
            incarnation: serving.incarnation.0,
            ttl_ms: serving.ttl.as_millis() as u64,
            renewed: serving.deadline.end().0 - serving.ttl.as_nanos() as u64,
            seen: serving.seen.0,
            named: serving.named.iter().map(attempt_key).collect(),
            cluster: self.cluster.0,
            term: self.term.0,
            last_key: self.last_key.0,
            attempts: self.attempts.hand_over(has_guard),
        };
        Some(handover.encode_to_vec())
    }

    /// Like [`start`](Self::start), under the registration of an executor, with a whole lease and no attempt.
    /// It stands for that executor in a simulation. In the real cluster, both would run the tasks.
    #[must_use]
    pub fn in_place_of(executor: &pb::Executor, config: AgentConfig, seed: u64, now: Now) -> Self {
        let handover = Handover {
            executor: executor.id,
            incarnation: executor.incarnation,
            ttl_ms: config.lease.ttl.as_millis() as u64,
            renewed: now.time.0,
            ..Handover::default()
        };
        Self::resume(config, seed, now, &handover.encode_to_vec()).expect("a program reads its own handover")
    }

    /// Like [`start`](Self::start), after [`hand_over`](Self::hand_over) on the same clock. The settings that
    /// were registered must be the same.
    ///
    /// # Errors
    /// The bytes are not understood.
    pub fn resume(config: AgentConfig, seed: u64, now: Now, bytes: &[u8]) -> Result<Self, String> {
        let handover = Handover::decode(bytes).map_err(|error| error.to_string())?;
        let mut agent = Self::start(config, seed, now);
        if handover.executor == 0 {
            return Ok(agent);
        }

        let executor = ExecutorId(handover.executor);
        let renewed = Time(handover.renewed);
        let mut serving = Serving::new(
            executor,
            Incarnation(handover.incarnation),
            Duration::from_millis(handover.ttl_ms),
            renewed,
            renewed,
        );
        serving.seen = Index(handover.seen);
        serving.named = handover.named.iter().filter_map(|key| attempt_id(Some(key))).collect();

        // A new agent has begun to register.
        agent.outputs.clear();
        agent.stage = Stage::Serving(serving);
        agent.cluster = ClusterId(handover.cluster);
        agent.term = Term(handover.term);
        agent.last_key = RequestKey(handover.last_key);
        agent.trace(AgentTrace::Registered { executor });

        let deadline = agent.deadline().expect("the agent serves");
        for attempt in handover.attempts {
            agent.attempts.adopt(attempt, now.time, deadline, &mut agent.outputs)?;
        }

        agent.check_lease(now.time);
        agent.settle(now.time);
        Ok(agent)
    }
}
