//! Reads the progress that a worker without `quorate.v2` has put into the texts of its report.

use quorate_migration::{error::CAN_BE_SKIPPED, progress::Progress};
use quorate_proto::{v1 as pb, v2};

/// `None`: the report has no position.
pub(super) fn progress(source: &str, task: &str, observed: &pb::Observed) -> Option<v2::Progress> {
    if observed.position.is_empty() {
        return None;
    }

    let Progress { position, load, lag, gtids } = Progress::parse(&observed.position);
    let mut progress = v2::Progress::default();
    source.clone_into(&mut progress.source);
    task.clone_into(&mut progress.task);
    progress.position = position;
    progress.gtids = gtids;
    progress.lag_seconds = lag;
    progress.can_be_skipped = observed.error.contains(CAN_BE_SKIPPED);

    if let Some(read) = load {
        let load = progress.load.insert(v2::Load::default());
        load.rows = read.rows;
        load.total = read.total;
        load.rate = read.rate;
    }
    Some(progress)
}
