//! Carries out the desired set, which comes whole with each acknowledgement.

use super::{
    Agent, AgentTrace, Stage,
    attempts::{self, Launch},
    keys::attempt_id,
};
use crate::{
    limits,
    mark::{self, CodePath},
    types::{AttemptId, Index, Time},
};
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;

impl Agent {
    /// Makes the attempts here match the desired set. A set that is older than one seen before is ignored.
    pub(super) fn reconcile(
        &mut self,
        now: Time,
        index: Index,
        desired: Vec<pb::DesiredAttempt>,
        tails: &v2::ReplyTail,
    ) {
        let Stage::Serving(serving) = &mut self.stage else { return };
        if index < serving.seen {
            mark::reach(CodePath::SetOld);
            return;
        }
        if desired.len() > limits::HEARTBEAT_REPORTS {
            let count = desired.len();
            let limit = limits::HEARTBEAT_REPORTS;
            return self.trace(AgentTrace::BadSet { message: format!("{count} attempts: at most {limit}") });
        }

        serving.seen = index;
        let wanted: BTreeMap<AttemptId, pb::DesiredAttempt> =
            desired.into_iter().filter_map(|one| Some((attempt_id(one.attempt.as_ref())?, one))).collect();
        serving.named = wanted.keys().cloned().collect();

        self.drop_unnamed(index, &wanted);
        self.follow_image_orders(&tails.images);
        if let Some(orders) = &tails.executor_orders {
            self.follow_executor_orders(orders);
        }
        for (id, one) in wanted {
            self.reconcile_attempt(now, id, index, one, tails);
        }
    }

    /// Drops the attempts that the set does not name, except those that a call newer than the set has brought.
    fn drop_unnamed(&mut self, index: Index, wanted: &BTreeMap<AttemptId, pb::DesiredAttempt>) {
        mark::reach_when(
            || self.attempts.iter().any(|(id, attempt)| attempt.index > index && !wanted.contains_key(id)),
            CodePath::SetOlderThanCall,
        );

        let stale: Vec<AttemptId> = self
            .attempts
            .iter()
            .filter(|(_, attempt)| attempt.index <= index)
            .filter(|(id, _)| !wanted.contains_key(id))
            .map(|(id, _)| id.clone())
            .collect();

        for id in stale {
            self.attempts.drop(&id, &mut self.outputs);
        }
    }

    fn reconcile_attempt(
        &mut self,
        now: Time,
        id: AttemptId,
        index: Index,
        one: pb::DesiredAttempt,
        tails: &v2::ReplyTail,
    ) {
        self.attempts.desired_at(&id, index);
        if one.stop {
            return self.stop_attempt(now, id, index);
        }
        if self.attempts.knows(&id) {
            return self.attempts.confirm(&id);
        }

        let superseded = self.attempts.newest(&id.task).is_some_and(|newest| newest > id.epoch);
        let Some(specification) = one.specification else { return };
        mark::reach_if(superseded, CodePath::SetSuperseded);
        mark::reach_when(|| !superseded && self.no_room(&specification).is_some(), CodePath::SetNoRoom);
        mark::reach_if(self.is_leaving(), CodePath::SetWhileLeaving);
        // Otherwise the task would wait for the slowest of those that are stopping here, and count as interrupted.
        let gives_back = self.attempts.any_live() || self.identity.is_some();
        if self.is_leaving() && self.takes_tails && gives_back && !self.attempts.is_full() {
            self.attempts.give_back(&id, index, "its executor is shutting down");
            return self.note_news(self.identity.is_some());
        }

        // An attempt that does not fit waits for a later set: each set names the attempt until it is reported.
        if superseded || self.is_leaving() || self.no_room(&specification).is_some() {
            return;
        }

        let tail = one.attempt.as_ref().and_then(|attempt| tails.of_attempt(attempt));
        if tail.is_some() && !self.takes_tails {
            let message = format!("{id} has options that this executor has not said that it knows");
            return self.trace(AgentTrace::BadSet { message });
        }

        let launch = Launch::new(specification, tail.cloned());
        self.attempts.park(id.clone(), launch, index, Time::FAR, &mut self.outputs);
        self.attempts.confirm(&id);
    }

    /// Asks an attempt to end, or ensures that it never starts.
    pub(super) fn stop_attempt(&mut self, now: Time, id: AttemptId, index: Index) {
        let news = if self.attempts.knows(&id) {
            self.attempts.stop(&id, now, &mut self.outputs)
        } else if self.attempts.is_full() {
            false
        } else {
            mark::reach(CodePath::StoppedUnknown);
            self.attempts.record_never_started(id, index);
            true
        };

        self.note_news(news);
    }

    /// Why one more attempt does not fit, if it does not.
    pub(super) fn no_room(&self, specification: &pb::JobSpecification) -> Option<String> {
        let needed = attempts::slots_of(specification);
        let used = self.attempts.slots_used();
        if self.attempts.is_full() {
            return Some(format!("{} attempts are held: that is the limit", limits::HEARTBEAT_REPORTS));
        }
        let over = used + u64::from(needed) > u64::from(self.config.slots);
        over.then(|| format!("{needed} slots are needed, and {used} of {} are taken", self.config.slots))
    }
}
