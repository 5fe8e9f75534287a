//! What a worker needs in order to obey `quorate task skip`. [`Migration`] and [`WorkerError`] are closed, so these stand beside them.

use super::{Migration, Unit, WorkerError};
use quorate_proto::v1 as pb;

/// Like [`Migration`], for a worker whose subtasks obey [`Unit::order`]. [`run_full`](super::run_full) tells the masters so.
pub trait FullMigration: Send + Sync + 'static {
    /// See [`Migration::run`].
    fn run(&self, unit: Unit) -> impl Future<Output = Result<(), FullWorkerError>> + Send;

    /// See [`Migration::assigned`].
    fn assigned(&self, _: &pb::WorkerAssignment) {}
}

/// Why a unit of a [`FullMigration`] cannot go on. Operators see the text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FullWorkerError {
    /// An error that every worker knows.
    Released(WorkerError),
    /// Like [`WorkerError::Lasting`], about the transaction at the position that the unit has last reported. An order can leave that
    /// transaction out.
    AtTransaction(String),
}

impl FullWorkerError {
    /// The same error for a unit that takes no orders.
    #[must_use]
    pub fn into_released(self) -> WorkerError {
        match self {
            Self::Released(error) => error,
            Self::AtTransaction(why) => WorkerError::Lasting(why),
        }
    }
}

impl From<WorkerError> for FullWorkerError {
    fn from(error: WorkerError) -> Self {
        Self::Released(error)
    }
}

/// Lets the one driver run a [`Migration`] too.
pub(super) struct Released<M>(pub(super) M);

impl<M: Migration> FullMigration for Released<M> {
    async fn run(&self, unit: Unit) -> Result<(), FullWorkerError> {
        Ok(self.0.run(unit).await?)
    }

    fn assigned(&self, assignment: &pb::WorkerAssignment) {
        self.0.assigned(assignment);
    }
}
