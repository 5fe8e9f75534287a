//! What the passing of time, and the events of their processes, do to attempts.

use super::{Attempt, AttemptState, Attempts, Outputs};
use crate::{
    agent::{AgentOutput, ExecutorOutput, ProcessEvent, keys::attempt_key},
    limits,
    mark::{self, CodePath},
    types::{AttemptId, Time},
};
use quorate_proto::{message, v1 as pb, v2};

const SIGTERM: i32 = 15;

impl ProcessEvent {
    /// Whether the command has run. One that ends at once may never be reported as started.
    pub(in crate::agent) const fn shows_start(&self) -> bool {
        matches!(
            self,
            Self::Started | Self::Ended { end: pb::AttemptEnd::Exited | pb::AttemptEnd::Signaled, .. }
        )
    }
}

impl Attempt {
    pub(super) fn begin_running(&mut self, now: Time) {
        self.state = AttemptState::Running;
        self.health.iter_mut().for_each(|health| health.start(now));
        self.readiness.iter_mut().for_each(|readiness| readiness.start(now));
    }

    /// If the executor starts the attempt again by itself, it must not replace a missing volume with an empty one.
    pub(super) fn note_volumes_used(&mut self) {
        let tail = self.launch.as_mut().and_then(|launch| launch.tail.as_mut());
        tail.into_iter().flat_map(|tail| &mut tail.volumes).for_each(|volume| volume.has_data = true);
    }

    fn due(&self) -> Option<Time> {
        match self.state {
            AttemptState::Parked { until, confirmed: false } | AttemptState::Lingering { until } => {
                Some(until)
            }
            AttemptState::Terminating { kill_at } => Some(kill_at),
            AttemptState::Running => {
                let health = self.health.as_ref().and_then(|it| it.next);
                health.into_iter().chain(self.readiness.as_ref().and_then(|it| it.next)).min()
            }
            AttemptState::Parked { .. }
            | AttemptState::Starting
            | AttemptState::Killed
            | AttemptState::Ended { .. } => None,
        }
    }
}

impl Attempts {
    /// When [`expire`](Self::expire) next has something to do.
    pub(in crate::agent) fn due(&self) -> Option<Time> {
        self.all.values().filter_map(Attempt::due).min()
    }

    /// Takes the result of a readiness check. Returns whether there is something new to report.
    pub(in crate::agent) fn readiness_checked(
        &mut self,
        now: Time,
        id: &AttemptId,
        failure: Option<&str>,
    ) -> bool {
        let attempt = self.all.get_mut(id).filter(|attempt| matches!(attempt.state, AttemptState::Running));
        attempt.and_then(|it| it.readiness.as_mut()).is_some_and(|readiness| readiness.checked(now, failure))
    }

    pub(in crate::agent) fn readiness_reports(&self) -> Vec<v2::ReadinessReport> {
        let verdicts =
            self.all.iter().filter_map(|(id, it)| Some((id, it.readiness.as_ref()?.verdict.clone()?)));
        let report = |(id, failure)| {
            message!(v2::ReadinessReport { attempt: Some(attempt_key(id)), failure: failure })
        };
        verdicts.map(report).collect()
    }

    /// Begins health checks, forgets parked attempts that were not confirmed in time, and kills attempts that did not end in time.
    pub(in crate::agent) fn expire(&mut self, now: Time, outputs: &mut Outputs) {
        if self.due().is_none_or(|due| due > now) {
            return;
        }

        for (id, attempt) in self.all.iter_mut().filter(|(_, it)| matches!(it.state, AttemptState::Running)) {
            if attempt.health.as_mut().and_then(|it| it.next.take_if(|next| *next <= now)).is_some() {
                outputs.push_back(AgentOutput::Check { attempt: id.clone() }.into());
            }
            if attempt.readiness.as_mut().and_then(|it| it.next.take_if(|next| *next <= now)).is_some() {
                outputs.push_back(ExecutorOutput::CheckReadiness { attempt: id.clone() });
            }
        }

        for (id, attempt) in &mut self.all {
            if matches!(attempt.state, AttemptState::Lingering { until } if until <= now) {
                attempt.terminate(id, now, outputs);
            }
        }

        let held = self.all.len();
        self.all.retain(|_, attempt| {
            !matches!(attempt.state, AttemptState::Parked { until, confirmed: false } if until <= now)
        });
        mark::reach_if(self.all.len() < held, CodePath::ParkedTooLong);

        let late: Vec<AttemptId> = self
            .all
            .iter()
            .filter(|(_, attempt)| {
                matches!(attempt.state, AttemptState::Terminating { kill_at } if kill_at <= now)
            })
            .map(|(id, _)| id.clone())
            .collect();
        for id in late {
            mark::reach(CodePath::StopTooLong);
            self.kill(&id, outputs);
        }
    }

    /// Notes what happened to an attempt's processes. Returns whether there is something new to report.
    pub(in crate::agent) fn happened(
        &mut self,
        now: Time,
        id: &AttemptId,
        event: ProcessEvent,
        outputs: &mut Outputs,
    ) -> bool {
        let Some(attempt) = self.all.get_mut(id).filter(|attempt| attempt.is_live()) else { return false };
        if event.shows_start() {
            attempt.note_volumes_used();
        }

        match event {
            ProcessEvent::Started => {
                if !matches!(attempt.state, AttemptState::Starting) {
                    mark::reach(CodePath::StartedLate);
                    return false;
                }
                attempt.begin_running(now);
                return true;
            }
            ProcessEvent::Checked { failure } => {
                let (AttemptState::Running, Some(health)) = (&attempt.state, &mut attempt.health) else {
                    return false;
                };
                let is_news = !health.has_passed && failure.is_none();
                attempt.health_failure = health.checked(now, failure);
                return is_news || (attempt.health_failure.is_some() && self.stop(id, now, outputs));
            }
            ProcessEvent::Ended { .. } if let Some(why) = attempt.health_failure.take() => {
                attempt.end(pb::AttemptEnd::Signaled, SIGTERM, &why);
                attempt.stopped = false;
            }
            ProcessEvent::NotStarted { message } | ProcessEvent::Unable { message } if attempt.stopped => {
                attempt.end(pb::AttemptEnd::Stopped, 0, &message);
            }
            ProcessEvent::NotStarted { message } => attempt.end(pb::AttemptEnd::NotStarted, 0, &message),
            ProcessEvent::Unable { message } => {
                attempt.end(pb::AttemptEnd::NotStarted, limits::EXECUTOR_UNABLE, &message);
            }
            // SIGKILL cannot produce this exit code, so the command had finished before the lease ended.
            ProcessEvent::Ended { end: end @ pb::AttemptEnd::Exited, code: 0, message }
                if attempt.is_fenced && attempt.is_batch() && self.results.is_some() =>
            {
                attempt.end(end, 0, &message);
            }
            // Once the attempt was asked to end, its exit code is no result: a command may answer SIGTERM with exit code 0.
            ProcessEvent::Ended { code, message, .. } if attempt.stopped => {
                attempt.end(pb::AttemptEnd::Stopped, code, &message);
            }
            ProcessEvent::Ended { end, code, message } => attempt.end(end, code, &message),
        }

        attempt.restarts.ended(now, attempt.launch.as_ref());
        if let Some(results) = &mut self.results {
            results.record(id, attempt);
        }
        if !attempt.named {
            mark::reach(CodePath::EndedUnnamed);
            self.forget(id, outputs);
        }
        true
    }
}
