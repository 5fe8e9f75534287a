//! What the searches for a job's tasks have found in one entry, so that the next task needs no search of its own.
//!
//! A placed task makes only its own executor a worse choice. So the runners-up of a search stay the best, in their order.

use crate::types::{ExecutorId, JobId};
use quorate_proto::v2::Selector;
use std::sync::Arc;

/// How good a choice an executor is; the least is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rating {
    /// Whether the task avoids it, and how many tasks of the job it has.
    pub(super) penalty: (bool, usize),
    pub(super) load: u64,
    pub(super) executor: ExecutorId,
}

/// The outcome of the last search under some conditions.
#[derive(Default)]
pub(super) enum Shortlist {
    #[default]
    NotSearched,
    NoRoom,
    /// The executors with the least penalty, the best one last.
    Found(Vec<Rating>),
}

#[derive(Default)]
pub(crate) struct Shortlists {
    job: Option<JobId>,
    /// By the conditions beyond those that the job requires.
    lists: Vec<(Vec<Selector>, Shortlist)>,
    /// The values of the job's spread label.
    pub(super) spread_values: Option<Arc<[String]>>,
}

impl Shortlists {
    /// Forgets all that was not found for this job. `None`: the next task shares nothing with those before and after it.
    pub(super) fn turn_to(&mut self, job: Option<&JobId>) {
        if job.is_none() || job != self.job.as_ref() {
            *self = Self { job: job.cloned(), ..Self::default() };
        }
    }

    pub(super) fn under<'a>(
        &mut self,
        conditions: &(impl Iterator<Item = &'a Selector> + Clone),
    ) -> &mut Shortlist {
        let known = self.lists.iter().position(|(own, _)| conditions.clone().eq(own));
        let place = known.unwrap_or_else(|| {
            self.lists.push((conditions.clone().cloned().collect(), Shortlist::NotSearched));
            self.lists.len() - 1
        });
        &mut self.lists[place].1
    }
}
