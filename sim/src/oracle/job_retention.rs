//! Tracks how long each ended job is kept, from the committed log, independently of the state's own tables.

use super::{Ledger, declared::is_job_request, reading::job_ended};
use crate::metrics::situation::Situation;
use quorate_core::{
    command::{LogCommand, LogProposal},
    level::{OPERATED_LEVEL, SAFEGUARDS_LEVEL},
    limits::{JOBS_KEPT, several_pieces},
    state::State,
    types::JobId,
};
use quorate_proto::v1::{Job, JobState};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct JobRetention {
    /// For each job the cluster time until which it is kept, in milliseconds.
    kept_until: BTreeMap<JobId, u64>,
    /// The copies that `job run` has made of ended jobs. Their ids look like those of parts, but they are jobs of their own.
    copies: BTreeSet<JobId>,
}

/// The job whose id stands before the last dot of this id.
fn namesake<'a>(state: &'a State, id: &JobId) -> Option<&'a Job> {
    let (prefix, _) = id.as_str().rsplit_once('.')?;
    state.job(&JobId::parse(prefix)?)
}

impl JobRetention {
    /// A job was created. `had_ended`: whether a job had ended before this entry.
    pub(super) fn began(&mut self, id: &JobId, had_ended: impl Fn(&str) -> bool) {
        if id.as_str().rsplit_once('.').is_some_and(|(prefix, _)| had_ended(prefix)) {
            self.copies.insert(id.clone());
        } else {
            self.copies.remove(id);
        }
    }

    /// A job has ended.
    pub(super) fn ended(&mut self, state: &State, id: &JobId) {
        let specification = state.job(id).and_then(|job| job.specification.as_ref());
        let keep = specification.map_or(0, |it| it.keep_ms);
        // Without a time limit, or at a feature level that has none, the job is kept forever.
        let stays = keep == 0 || state.feature_level() < OPERATED_LEVEL;
        let until = if stays { u64::MAX } else { state.time().0.saturating_add(keep) };
        self.kept_until.insert(id.clone(), until);
    }

    /// Whether an entry may remove a job in this state: because a client requested it, because its time is over, or because
    /// there are too many. `deleted`: how many jobs the entry has deleted.
    pub(super) fn may_go(
        &self,
        ledger: &mut Ledger,
        state: &State,
        proposal: &LogProposal,
        id: &JobId,
        was: JobState,
        deleted: usize,
    ) -> bool {
        let due = match &proposal.command {
            LogCommand::DeleteJob { id: asked } => asked == id,
            LogCommand::ForgetJobs { jobs } => {
                let is_crowded = state.jobs().count() + deleted > several_pieces(JOBS_KEPT);
                jobs.contains(id)
                    && (is_crowded || self.kept_until.get(id).is_some_and(|until| *until <= state.time().0))
            }
            _ => false,
        };
        let namesake = namesake(state, id);
        let is_copy = self.copies.contains(id);
        if is_copy && namesake.is_some_and(|job| !job_ended(job.state())) {
            ledger.reach(Situation::CopyGoesBesideNamesake);
        }
        if is_copy || !id.as_str().contains('.') {
            return job_ended(was) && due;
        }

        // A step or a worker stays while its parent needs it, unless a JobMaster forgets it. A schedule's rules check its runs.
        let is_needed = namesake.is_some_and(|it| !job_ended(it.state()) && it.options().schedule.is_none());
        let is_asked = is_job_request(&proposal.command)
            || (due
                && matches!(&proposal.command, LogCommand::DeleteJob { .. })
                && state.feature_level() < SAFEGUARDS_LEVEL);
        job_ended(was) && (!is_needed || is_asked)
    }
}
