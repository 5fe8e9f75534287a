//! What attempts leave for later registrations of their executor: results, running processes and volumes.

use super::{Attempt, AttemptState, Attempts, Launch, Outputs};
use crate::{
    agent::{
        ExecutorOutput,
        keys::{attempt_id, attempt_key},
    },
    limits::{HEARTBEAT_REPORTS, REPORT_TEXT_BYTES},
    types::{AttemptId, Index, Time},
};
use pb::AttemptEnd;
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;

/// The results that no master is known to have recorded.
#[derive(Clone, Debug, Default)]
pub(super) struct Results {
    all: BTreeMap<AttemptId, pb::AttemptReport>,
    /// The disk has to be written. It need not be when a result is acknowledged: the masters ignore a repeated one.
    is_unsaved: bool,
}

impl Results {
    pub(super) fn record(&mut self, id: &AttemptId, attempt: &Attempt) {
        let mut report = attempt.report(id);
        let is_result = match report.end() {
            AttemptEnd::Exited | AttemptEnd::Signaled => true,
            AttemptEnd::NotStarted => report.code == 0,
            _ => false,
        };

        if is_result && attempt.is_batch() && self.all.len() < HEARTBEAT_REPORTS {
            report.message.truncate(report.message.floor_char_boundary(REPORT_TEXT_BYTES));
            self.all.insert(id.clone(), report);
            self.is_unsaved = true;
        }
    }

    pub(super) fn acknowledge(&mut self, id: &AttemptId) {
        self.all.remove(id);
    }
}

impl Attempt {
    fn volumes(&self) -> &[v2::VolumeMount] {
        self.launch.as_ref().and_then(|launch| launch.tail.as_ref()).map_or(&[], |tail| &tail.volumes)
    }

    /// The task number in the names of its volumes.
    const fn volume_task(&self, id: &AttemptId) -> u32 {
        if self.is_system { 0 } else { id.task.number }
    }
}

impl Attempts {
    /// Keeps results from now on, beginning with those from the disk.
    pub(in crate::agent) fn keep_results(&mut self, stored: Vec<pb::AttemptReport>) {
        let stored =
            stored.into_iter().filter_map(|report| Some((attempt_id(report.attempt.as_ref())?, report)));
        let all = BTreeMap::from_iter(stored.take(HEARTBEAT_REPORTS));

        let mut results = Results { is_unsaved: !all.is_empty(), all };
        self.all.iter().for_each(|(id, attempt)| results.record(id, attempt));
        self.results = Some(results);
    }

    pub(in crate::agent) fn results(&self) -> Vec<pb::AttemptReport> {
        self.results.iter().flat_map(|results| results.all.values()).cloned().collect()
    }

    /// Has the results written if there are new ones.
    pub(in crate::agent) fn save_results(&mut self, outputs: &mut Outputs) {
        if self.results.as_mut().is_some_and(|results| core::mem::take(&mut results.is_unsaved)) {
            outputs.push_back(ExecutorOutput::StoreResults { results: self.results() });
        }
    }

    /// The executor has registered, so only the results of attempts that it still holds remain to be reported. The
    /// others must leave the disk: another cluster could use their epochs.
    pub(in crate::agent) fn forget_earlier_results(&mut self) {
        let Some(results) = &mut self.results else { return };
        results.all.retain(|id, _| self.all.contains_key(id));
        results.is_unsaved = true;
    }

    /// Takes over an attempt that has survived the executor's last process.
    pub(in crate::agent) fn adopt_survivor(
        &mut self,
        id: AttemptId,
        launch: Launch,
        now: Time,
        outputs: &mut Outputs,
    ) {
        debug_assert!(launch.outlives_lease(), "only an attempt with `disconnect` survives");
        let mut attempt = Attempt::parked(launch.clone(), Index(0), Time::FAR);
        attempt.started = true;
        attempt.begin_running(now);
        attempt.note_volumes_used();

        let Launch { specification, tail } = launch;
        outputs.push_back(ExecutorOutput::Adopt {
            attempt: id.clone(),
            specification,
            tail,
            deadline: Time::FAR,
        });
        self.all.insert(id, attempt);
    }

    /// Whether any attempt has survived the executor's last process. No log index is known for such an attempt.
    pub(in crate::agent) fn has_adopted(&self) -> bool {
        self.all.values().any(|attempt| attempt.is_live() && attempt.index == Index(0))
    }

    /// The attempts that a registration is to keep. Those that have ended for good are forgotten.
    pub(in crate::agent) fn survivors(&mut self, outputs: &mut Outputs) -> Vec<pb::AttemptKey> {
        debug_assert!(self.has_only_survivors(), "an executor registers when all other processes have ended");
        let ended = self.all.iter().filter(|(_, it)| !it.is_live() && !it.restarts_locally());
        for id in Vec::from_iter(ended.map(|(id, _)| id.clone())) {
            self.forget(&id, outputs);
        }
        self.all.keys().map(attempt_key).collect()
    }

    /// Whether all attempts that have processes may keep running without a lease.
    pub(in crate::agent) fn has_only_survivors(&self) -> bool {
        self.all.values().all(|attempt| !attempt.is_live() || attempt.runs_on())
    }

    /// The task number and the name of each volume of an attempt.
    pub(in crate::agent) fn volumes_of(&self, id: &AttemptId) -> impl Iterator<Item = (u32, &str)> {
        let attempt = self.all.get(id).map(|attempt| (attempt.volume_task(id), attempt.volumes()));
        attempt.into_iter().flat_map(|(task, volumes)| volumes.iter().map(move |it| (task, it.name.as_str())))
    }

    /// Whether processes use the volumes of an attempt that has not started. They may belong to another task, if a service was
    /// replaced by a system job of the same id, or a system task has got another number.
    pub(super) fn are_volumes_taken(&self, id: &AttemptId) -> bool {
        fn owner<'a>((id, attempt): (&'a AttemptId, &Attempt)) -> Option<(&'a str, u32)> {
            (!attempt.volumes().is_empty()).then(|| (id.task.job.as_str(), attempt.volume_task(id)))
        }

        let Some(own) = self.all.get_key_value(id).and_then(owner) else { return false };
        self.all.iter().filter(|(_, attempt)| attempt.is_live()).any(|other| owner(other) == Some(own))
    }

    pub(in crate::agent) fn may_use_volumes_of(&self, job: &str, task: u32) -> bool {
        self.all.iter().any(|(id, attempt)| {
            !matches!(attempt.state, AttemptState::Ended { .. })
                && (id.task.job.as_str(), attempt.volume_task(id)) == (job, task)
                && !attempt.volumes().is_empty()
        })
    }
}
