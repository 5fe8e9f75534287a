//! An attempt on its way to the next program of its executor.

use super::{Attempt, AttemptState, Attempts, Launch, Outputs};
use crate::{
    agent::{AgentOutput, ExecutorOutput, keys::attempt_id},
    types::{AttemptId, Index, Time},
};
use prost::{Message, Oneof};
use quorate_proto::{v1 as pb, v2};

#[derive(Message)]
pub(in crate::agent) struct HandedAttempt {
    #[prost(message, required, tag = "1")]
    report: pb::AttemptReport,
    #[prost(message, optional, tag = "2")]
    specification: Option<pb::JobSpecification>,
    #[prost(message, optional, tag = "3")]
    tail: Option<v2::JobDefinition>,
    #[prost(uint64, tag = "4")]
    index: u64,
    #[prost(bool, tag = "5")]
    named: bool,
    #[prost(bool, tag = "6")]
    started: bool,
    #[prost(bool, tag = "7")]
    stopped: bool,
    #[prost(string, optional, tag = "8")]
    health_failure: Option<String>,
    #[prost(uint32, tag = "9")]
    failed_checks: u32,
    #[prost(oneof = "Stage", tags = "10, 11, 12, 13, 14, 15, 16")]
    stage: Option<Stage>,
    /// The phase does not show this for an attempt that has never been ready.
    #[prost(bool, tag = "17")]
    has_passed_health: bool,
    #[prost(string, optional, tag = "18")]
    readiness: Option<String>,
}

/// An [`AttemptState`], with its time if it has one.
#[derive(Oneof)]
enum Stage {
    #[prost(message, tag = "10")]
    Confirmed(()),
    #[prost(message, tag = "11")]
    Starting(()),
    /// Since when its health is checked.
    #[prost(uint64, tag = "12")]
    Running(u64),
    #[prost(uint64, tag = "13")]
    Lingering(u64),
    #[prost(uint64, tag = "14")]
    Terminating(u64),
    #[prost(message, tag = "15")]
    Killed(()),
    #[prost(message, tag = "16")]
    Ended(()),
}

impl Attempt {
    /// `None`: nothing of it has run, and the next desired set says whether it is to.
    fn stage(&self, has_guard: bool) -> Option<Stage> {
        Some(match self.state {
            AttemptState::Ended { .. } => Stage::Ended(()),
            AttemptState::Parked { confirmed: true, .. } => Stage::Confirmed(()),
            AttemptState::Parked { .. } => return None,
            _ if !has_guard => return (!self.stopped).then_some(Stage::Confirmed(())),
            AttemptState::Starting => Stage::Starting(()),
            AttemptState::Running => {
                Stage::Running(self.health.as_ref().map_or(0, |health| health.started.0))
            }
            AttemptState::Lingering { until } => Stage::Lingering(until.0),
            AttemptState::Terminating { kill_at } => Stage::Terminating(kill_at.0),
            AttemptState::Killed => Stage::Killed(()),
        })
    }
}

impl Attempts {
    pub(in crate::agent) fn hand_over(&self, has_guard: impl Fn(&AttemptId) -> bool) -> Vec<HandedAttempt> {
        let handed = self.all.iter().filter_map(|(id, attempt)| {
            let launch = attempt.launch.as_ref();

            Some(HandedAttempt {
                stage: Some(attempt.stage(has_guard(id))?),
                report: attempt.report(id),
                specification: launch.map(|it| (*it.specification).clone()),
                tail: launch.and_then(|it| it.tail.as_deref().cloned()),
                index: attempt.index.0,
                named: attempt.named,
                started: attempt.started,
                stopped: attempt.stopped,
                health_failure: attempt.health_failure.clone(),
                failed_checks: attempt.health.as_ref().map_or(0, |health| health.failures),
                has_passed_health: attempt.health.as_ref().is_some_and(|health| health.has_passed),
                readiness: attempt.readiness.as_ref().and_then(|readiness| readiness.verdict.clone()),
            })
        });
        handed.collect()
    }

    /// Takes an attempt over. `deadline` is the end of the lease.
    pub(in crate::agent) fn adopt(
        &mut self,
        handed: HandedAttempt,
        now: Time,
        deadline: Time,
        outputs: &mut Outputs,
    ) -> Result<(), String> {
        let HandedAttempt { report, named, started, stopped, health_failure, .. } = handed;
        let id = attempt_id(report.attempt.as_ref()).ok_or("an attempt has no name")?;
        let launch = Launch::new(handed.specification.unwrap_or_default(), handed.tail);
        let mut attempt = Attempt {
            named,
            started,
            stopped,
            health_failure,
            ..Attempt::parked(launch.clone(), Index(handed.index), Time::FAR)
        };

        attempt.state = match handed
            .stage
            .ok_or_else(|| format!("{id} is in a state that this program does not know"))?
        {
            Stage::Confirmed(()) => AttemptState::Parked { until: Time::FAR, confirmed: true },
            Stage::Starting(()) => AttemptState::Starting,
            Stage::Running(since) => {
                if let Some(health) = &mut attempt.health {
                    health.start(Time(since));
                    health.has_passed =
                        handed.has_passed_health || report.phase() == pb::AttemptPhase::Running;
                    health.failures = handed.failed_checks;
                }
                if let Some(readiness) = &mut attempt.readiness {
                    readiness.start(now);
                    readiness.was_ready = report.phase() == pb::AttemptPhase::Running
                        || handed.readiness.as_deref() == Some("");
                    readiness.verdict = handed.readiness;
                }
                AttemptState::Running
            }
            Stage::Lingering(until) => AttemptState::Lingering { until: Time(until) },
            Stage::Terminating(kill_at) => AttemptState::Terminating { kill_at: Time(kill_at) },
            Stage::Killed(()) => AttemptState::Killed,
            Stage::Ended(()) => {
                AttemptState::Ended { end: report.end(), code: report.code, message: report.message }
            }
        };

        let has_broker = attempt.is_live() && launch.specification.options().engine.is_some();
        if attempt.is_live() {
            let deadline = if launch.outlives_lease() { Time::FAR } else { deadline };
            let Launch { specification, tail } = launch;
            outputs.push_back(ExecutorOutput::Adopt { attempt: id.clone(), specification, tail, deadline });
        }
        // The order may not have reached the guard.
        if matches!(attempt.state, AttemptState::Killed) {
            outputs.push_back(AgentOutput::Kill { attempt: id.clone() }.into());
        }

        self.all.insert(id.clone(), attempt);
        // The broker of a JobMaster or a job worker has ended with the last program.
        if has_broker {
            self.stop(&id, now, outputs);
        }
        Ok(())
    }
}
