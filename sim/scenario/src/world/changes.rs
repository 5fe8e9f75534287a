//! Decides which job files belong to the warm-up, and which change a real cluster.
//!
//! Nothing that happens in the warm-up is judged. A file that could harm the work of a real cluster is therefore applied when
//! the story begins.

use super::Cluster;
use crate::{
    setup::{Job, family},
    story::Story,
};
use quorate_proto::v1::JobEffect;
use std::{collections::BTreeSet, mem, sync::Arc, time::Duration};

/// The job files that are applied at the beginning of every story.
#[derive(Debug, Default)]
pub(super) struct Changes {
    jobs: Vec<Job>,
    /// The sentences that tell the user why.
    notes: Vec<String>,
}

impl Cluster {
    /// Applies job files, and waits until nothing changes any more.
    pub(super) fn warm_up(&mut self, jobs: &[Job], progress: &impl Fn(Duration)) -> Result<(), String> {
        self.apply(jobs)?;
        self.busy_for(Duration::ZERO);
        self.run_to_rest(self.now.time + Story::PATIENCE, progress);
        Ok(())
    }

    /// Warms a real cluster up with the harmless job files, and keeps the others for the story.
    pub(super) fn warm_up_origin(
        &mut self,
        jobs: &[Job],
        progress: &impl Fn(Duration),
    ) -> Result<(), String> {
        // The masters know best what differs, and which changes they refuse.
        let effects = self.clone().apply(jobs)?;
        let with_effect = |wanted: &[JobEffect]| {
            let found = effects.iter().filter(|change| wanted.contains(&change.effect()));
            BTreeSet::from_iter(found.map(|change| change.id.as_str()))
        };
        let created = with_effect(&[JobEffect::Created]);
        let mut deferred = with_effect(&[JobEffect::Updated, JobEffect::Rolling]);
        let mut notes = Vec::from_iter(
            deferred
                .iter()
                .map(|id| format!("the file of {id} differs from the cluster's job, and is applied")),
        );

        let split = |deferred: &BTreeSet<&str>| -> (Vec<Job>, Vec<Job>) {
            jobs.iter().cloned().partition(|job| deferred.contains(job.id.as_str()))
        };
        self.awaited.extend(jobs.iter().flat_map(|job| job.definition.after.clone()));
        let before = (!created.is_empty()).then(|| self.clone());
        self.warm_up(&split(&deferred).1, progress)?;

        if let Some((before, victim)) = before.zip(self.victim_of(&created)) {
            // New jobs may depend on each other, so they stay together.
            notes.push(format!("the new jobs are applied, because they preempt {victim}"));
            deferred.extend(created);
            *self = before;
            self.warm_up(&split(&deferred).1, progress)?;
        }

        self.changes = Arc::new(Changes { jobs: split(&deferred).0, notes });
        Ok(())
    }

    /// A job of the real cluster that one of the `new` jobs has preempted during the warm-up.
    fn victim_of(&self, new: &BTreeSet<&str>) -> Option<String> {
        let is_new = |job: &str| family(job).any(|id| new.contains(id));
        let first = self.outcome.preempted.iter().find(|it| is_new(&it.by) && !is_new(&it.job))?;
        Some(first.job.clone())
    }

    /// Applies the job files that were kept for the story.
    pub(super) fn apply_changes(&mut self) -> Result<(), String> {
        let changes = mem::take(&mut self.changes);
        if changes.jobs.is_empty() {
            return Ok(());
        }

        for note in &changes.notes {
            self.note(note.clone());
        }
        self.apply(&changes.jobs)?;
        self.busy_for(Duration::ZERO);
        self.sample();
        Ok(())
    }
}
