//! The traits that a migration worker implements.

use super::{Unit, UnitError, WorkerError};
use quorate_proto::v1 as pb;

/// What a worker does with its source.
pub trait Migration: Send + Sync + 'static {
    /// Runs a relay or a subtask until [`Unit::stopped`]. Returning `Ok` earlier means that the unit has
    /// finished for good.
    ///
    /// The future must not block its thread, and nothing that it has started may write after it returns. If
    /// it takes longer than half a second to stop after the lease has ended, the process exits with code 70:
    /// another worker is about to get the source.
    fn run(&self, unit: Unit) -> impl Future<Output = Result<(), WorkerError>> + Send;

    /// Called when the assignment has changed. Files of relays and subtasks that the assignment does not name
    /// may be deleted.
    fn assigned(&self, _: &pb::WorkerAssignment) {}
}

/// Like [`Migration`], for a worker whose subtasks obey [`Unit::order`].
/// [`run_skippable`](super::run_skippable) tells the masters so.
pub trait SkippableMigration: Send + Sync + 'static {
    /// See [`Migration::run`].
    fn run(&self, unit: Unit) -> impl Future<Output = Result<(), UnitError>> + Send;

    /// See [`Migration::assigned`].
    fn assigned(&self, _: &pb::WorkerAssignment) {}
}

/// Lets the one driver run a [`Migration`] too.
pub(super) struct WithoutOrders<M>(pub(super) M);

impl<M: Migration> SkippableMigration for WithoutOrders<M> {
    async fn run(&self, unit: Unit) -> Result<(), UnitError> {
        Ok(self.0.run(unit).await?)
    }

    fn assigned(&self, assignment: &pb::WorkerAssignment) {
        self.0.assigned(assignment);
    }
}
