//! What the masters and an executor with a durable identity tell each other in heartbeats, beside attempts.

use super::{identity, shutdown};
use crate::{
    limits::{HEARTBEAT_DELETIONS, HEARTBEAT_REPORTS, REPORT_TEXT_BYTES},
    state::jobs::{
        lifecycle::{readiness, volumes},
        placement,
        states::shortened,
        tables::{Tables, Txn, resources::By},
    },
    types::{ExecutorId, Incarnation},
};
use quorate_proto::{message, v2};

impl Tables {
    /// The parts of an executor's report that would change the state, if there are any.
    pub(crate) fn executor_news(
        &self,
        id: ExecutorId,
        report: &v2::ExecutorReport,
    ) -> Option<v2::ExecutorReport> {
        let executor = self.fleet.get(id)?;
        let mut news = v2::ExecutorReport::default();
        let Some(identity) = self.fleet.identities.get(&id) else {
            news.directory = report.directory;
            news.version = shortened(report.version.clone(), REPORT_TEXT_BYTES);
            return (report.directory != 0).then_some(news);
        };

        if !identity::copies(self, executor, ExecutorId(report.rival)).is_empty() {
            news.rival = report.rival;
        }
        // A restart can turn into a stop, but a delayed heartbeat must not reverse that.
        if report.shutdown() > identity.shutdown() {
            news.set_shutdown(report.shutdown());
        }

        let changes = report.readiness.iter().filter(|it| readiness::changed_by(self, id, it).is_some());
        news.readiness.extend(changes.take(HEARTBEAT_REPORTS).map(|it| {
            let failure = shortened(it.failure.clone(), REPORT_TEXT_BYTES);
            message!(v2::ReadinessReport { attempt: it.attempt.clone(), failure: failure })
        }));

        let deleted =
            report.deleted.iter().filter(|it| volumes::changed_by(self, executor.directory, it).is_some());
        news.deleted.extend(deleted.take(HEARTBEAT_DELETIONS).cloned().map(|mut it| {
            it.failure = shortened(it.failure, REPORT_TEXT_BYTES);
            it
        }));
        (news != v2::ExecutorReport::default()).then_some(news)
    }

    /// The response to an executor's report. `None`: the cluster does not know its identity yet.
    pub(crate) fn executor_orders(&self, id: ExecutorId, asks_for_files: bool) -> Option<v2::ExecutorOrders> {
        let executor = self.fleet.get(id).filter(|_| self.fleet.identities.contains_key(&id))?;
        let is_closed = self.fleet.shutting_down.contains(&id);
        let mut orders = message!(v2::ExecutorOrders { directory: executor.directory, is_closed: is_closed });
        if self.fleet.owner(executor.directory).is_none_or(|owner| owner.id != id.0) {
            return Some(orders);
        }

        orders.rival = identity::rival(self, executor).map_or(0, |rival| rival.0);
        let deleting = self.volumes.deleting_in(executor.directory).filter(|(_, it)| it.failure.is_empty());
        orders.deletions.extend(deleting.take(HEARTBEAT_DELETIONS).map(|(_, volume)| {
            message!(v2::VolumeDeletion { id: volume.id.clone(), order: volume.deletion })
        }));
        if asks_for_files {
            let serials = self.resources.by(By::Executor(id.0)).map(|it| it.serial).collect();
            orders.files = Some(message!(v2::KeptFiles { serials: serials }));
        }
        Some(orders)
    }
}

/// Applies the news of an executor. Returns false, and ignores them, if they come from another run of the executor.
pub(crate) fn apply(
    txn: &mut Txn<'_>,
    id: ExecutorId,
    incarnation: Incarnation,
    report: v2::ExecutorReport,
) -> bool {
    let Some(executor) = txn.tables().fleet.get(id).filter(|it| it.incarnation == incarnation.0).cloned()
    else {
        return false;
    };
    let Some(identity) = txn.tables().fleet.identities.get(&id).cloned() else {
        if report.directory != 0 {
            identity::identify(txn, id, report.directory, report.version);
        }
        return true;
    };

    identity::separate_copies(txn, &executor, ExecutorId(report.rival));
    if report.shutdown() > identity.shutdown() {
        shutdown::begin(txn, id, report.shutdown());
    }
    for change in report.readiness {
        readiness::apply(txn, id, change);
    }
    for deletion in report.deleted {
        // The volume's task may have waited for this.
        if volumes::deleted(txn, executor.directory, deletion) {
            placement::postpone(txn);
        }
    }
    true
}
