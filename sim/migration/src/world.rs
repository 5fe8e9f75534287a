//! All that the runs of a subtask share.

use crate::{source::Source, target::Target};
use quorate_base::random::Rng;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) source: Source,
    pub(crate) target: Target,
    /// Whether connections are lost, and deadlocks happen.
    pub(crate) has_faults: bool,
    /// How often an operator has resumed the task after a warning.
    pub(crate) resumed: u64,
    /// A run has ended at a warning, and nobody has resumed the task yet.
    pub(crate) awaits_resume: bool,
    /// The most rows of a chunk.
    pub(crate) chunk_rows: u64,
    /// How often each rare thing has happened.
    pub(crate) marks: BTreeMap<&'static str, u64>,
}

impl World {
    pub(crate) const fn awaits_operator(&self) -> bool {
        self.target.has_untold_warning || self.awaits_resume
    }

    pub(crate) fn mark(&mut self, name: &'static str, has_happened: bool) {
        *self.marks.entry(name).or_default() += u64::from(has_happened);
    }
}

/// One thread has it. The lock is there because the futures of a migration must be `Send`.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Mutex<World>>);

impl Shared {
    pub(crate) fn new(world: World) -> Self {
        Self(Arc::new(Mutex::new(world)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
