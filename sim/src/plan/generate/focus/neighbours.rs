//! Workloads that have nothing to do with executors, and so can run beside any subject of jobs.

use super::{
    super::{election, etcd, participants, sources, users},
    Stage,
    stage::READY_MS,
};
use crate::plan::{Operation, RareRequest as Rare};

pub(super) fn election(stage: &mut Stage) {
    stage.put(election::election);
}

pub(super) fn keys(stage: &mut Stage) {
    let has_large_values = stage.in_turn(&[true, false]);
    etcd::clients(&mut stage.draws, &mut stage.plan, has_large_values);
}

/// The same, while an operator limits the keys for moments.
pub(super) fn limited_keys(stage: &mut Stage) {
    /// The last limit is lifted so long before the end, when every client must be able to write.
    const MARGIN_MS: u64 = 4_000;

    keys(stage);
    let operator = stage.clients(1).start;
    stage.ask(operator, READY_MS - 200, Operation::Put { key: "kept".into() });

    for at_ms in stage.times(500, 1_500) {
        if at_ms + MARGIN_MS < stage.plan.duration_ms {
            stage.ask_rare(operator, at_ms, Rare::LimitKeys);
            stage.ask_rare(operator, at_ms + 300, Rare::FreeKeys);
        }
        stage.ask_rare(operator, at_ms + 400, Rare::KeyCall);
    }
}

pub(super) fn migration(stage: &mut Stage) {
    stage.put(sources::migration);
    stage.rare_requests(&[Rare::Source, Rare::ReadSources, Rare::ReadSources], 300);
}

pub(super) fn rows(stage: &mut Stage) {
    stage.play(participants::participants);
    stage.rare_requests(&[Rare::Catalog, Rare::ReadCatalog, Rare::ReadCatalog], 100);
}

pub(super) fn users(stage: &mut Stage) {
    stage.play(users::users);
    stage.rare_requests(&[Rare::Users], 1_000);
}
