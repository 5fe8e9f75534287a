//! A website in a full cluster, through changes, drains, upgrades and the absence of its masters.

use super::stage::{READY_MS, Stage};
use crate::{
    common::fixtures::{BACKLOG, SITE_SECRET},
    plan::{
        FaultKind, Look, Operation,
        action::{Action, ActionKind, Site, SiteStep},
    },
};

const LEASE_MS: u64 = 800;
/// By then the first version runs.
const SERVING_MS: u64 = READY_MS + 1_000;

fn deploy(stage: &mut Stage, at_ms: u64, site: Site, step: SiteStep) {
    let kind = ActionKind::Deploy { client: 0, site, step, luck: stage.luck() };
    if at_ms < stage.plan.duration_ms {
        stage.actions.push(Action { at_ms, for_ms: 0, kind });
    }
}

/// Three executors that are upgraded now and then, the first version, and the backlog.
fn begin(stage: &mut Stage, site: Site) {
    stage.executors(3, LEASE_MS);
    stage.plan.executors.offers = true;
    stage.plan.executors.slots = 5;
    stage.has_new_executors = true;

    deploy(stage, READY_MS, site, SiteStep::Good);
    deploy(stage, READY_MS + 100, site, SiteStep::Backlog);
    let end_ms = stage.plan.duration_ms;
    stage.ask(0, end_ms, Operation::Cancel { id: BACKLOG.into(), timeout_ms: 500 });

    for at_ms in stage.times(500, 2_500) {
        let kind = ActionKind::Upgrade { executor: stage.executor() };
        let for_ms = stage.range(1, 150);
        stage.actions.push(Action { at_ms, for_ms, kind });
    }
}

fn times(stage: &mut Stage, least_ms: u64, most_ms: u64) -> Vec<u64> {
    let end_ms = stage.plan.duration_ms;
    stage
        .times(least_ms, most_ms)
        .into_iter()
        .map(|ms| ms + SERVING_MS - READY_MS)
        .filter(|ms| *ms < end_ms)
        .collect()
}

/// Good versions, restarts, and bad versions in a row.
fn changes(stage: &mut Stage, site: Site, gap_ms: u64) {
    for at_ms in times(stage, gap_ms / 3, gap_ms) {
        match stage.pick(&[SiteStep::Good, SiteStep::Good, SiteStep::Bad, SiteStep::Bad, SiteStep::Restart]) {
            SiteStep::Bad => (0..3).for_each(|turn| deploy(stage, at_ms + 350 * turn, site, SiteStep::Bad)),
            // A restart lets a tag lead to another image.
            SiteStep::Restart if site.has_image => {}
            step => deploy(stage, at_ms, site, step),
        }
    }
}

fn drains(stage: &mut Stage, gap_ms: u64) {
    /// The values of the API.
    const OPEN: u8 = 0;
    const MOVING: u8 = 2;
    let operator = stage.clients(1).start;

    for at_ms in times(stage, gap_ms, 2 * gap_ms) {
        let which = stage.executor();
        stage.ask(operator, at_ms, Operation::Look { at: Look::Executors { limit: 0 } });
        stage.ask(operator, at_ms, Operation::DrainExecutor { which, drain: MOVING, deadline_ms: 3_600_000 });
        stage.ask(operator, at_ms + 1_900, Operation::DrainExecutor { which, drain: OPEN, deadline_ms: 0 });
    }
}

fn crashes(stage: &mut Stage, gap_ms: u64) {
    for at_ms in times(stage, gap_ms, 2 * gap_ms) {
        let executor = stage.executor();
        let for_ms = stage.pick(&[150, 150, 2_000]);
        let kind = if stage.percent(75) {
            FaultKind::AgentCrash { executor }
        } else {
            FaultKind::AgentShutdown { executor }
        };
        stage.fault(at_ms, for_ms, kind);
    }
}

pub(super) fn stops_first(stage: &mut Stage) {
    let site = Site {
        tasks: 3,
        parallel: stage.in_turn(&[1, 1, 2]),
        has_image: stage.in_turn(&[false, true]),
        ..Site::default()
    };
    begin(stage, site);
    changes(stage, site, 3_000);
    drains(stage, 2_500);
    crashes(stage, 2_500);
    stage.some_failovers();

    if stage.in_turn(&[false, false, true]) {
        let for_ms = stage.plan.duration_ms / 2;
        stage.fault(SERVING_MS, for_ms, FaultKind::Delay { ppm: 50_000, most_ms: 200 });
    }
}

/// In turn a service that starts first, and an executor on which every process fails.
pub(super) fn starts_first_or_fails(stage: &mut Stage) {
    let (tasks, parallel, starts_first) =
        stage.in_turn(&[(1, 1, true), (3, 1, false), (3, 2, true), (3, 1, false)]);
    let site = Site { tasks, parallel, starts_first, ..Site::default() };
    begin(stage, site);

    if starts_first {
        changes(stage, site, 5_000);
        drains(stage, 2_000);
        crashes(stage, 6_000);
    } else {
        let kind = ActionKind::Spoil { executor: stage.executor() };
        stage.actions.push(Action { at_ms: 0, for_ms: stage.plan.duration_ms, kind });
        changes(stage, site, 15_000);
    }
}

/// The masters are away, or one executor is cut off, and processes fail meanwhile.
pub(super) fn runs_on(stage: &mut Stage) {
    let site = Site {
        tasks: 3,
        parallel: 1,
        replace_after_ms: stage.in_turn(&[1_500, 500, 20_000]),
        ..Site::default()
    };
    begin(stage, site);

    // With slow disks, an executor may come back while the end of its lease waits for its commit.
    if stage.in_turn(&[true, false]) {
        stage.plan.disk.sync_max_us = 90_000;
        for at_ms in times(stage, 300, 900) {
            let kind = FaultKind::CutExecutor { executor: stage.executor() };
            let for_ms = stage.range(LEASE_MS - 150, LEASE_MS + 100);
            stage.fault(at_ms, for_ms, kind);
        }
    }

    for at_ms in times(stage, 1_500, 5_000) {
        let executor = stage.executor();
        let for_ms = stage.pick(&[LEASE_MS, LEASE_MS + 100, 2_200, 3_200]);

        if stage.percent(35) {
            stage.masters().for_each(|master| stage.fault(at_ms, for_ms, FaultKind::Crash { master }));
        } else {
            stage.fault(at_ms, for_ms, FaultKind::CutExecutor { executor });
        }
        let fails_ms = at_ms + stage.range(0, 1_200);
        if stage.percent(50) && fails_ms < stage.plan.duration_ms {
            stage.actions.push(Action { at_ms: fails_ms, for_ms: 1, kind: ActionKind::Spoil { executor } });
        }
    }
    if stage.in_turn(&[false, true]) {
        changes(stage, site, 6_000);
        drains(stage, 5_000);
        crashes(stage, 5_000);
    }

    // No wall clock may shorten `replace_after`.
    if stage.in_turn(&[false, false, false, true]) {
        for master in stage.masters() {
            stage.throughout(FaultKind::WallResync { master, by_ms: 2_000, period_ms: 700 });
        }
    }
}

/// Executors are cut off for many leases. In turn their tasks are replaced, or other executors are drained meanwhile.
pub(super) fn long_absences(stage: &mut Stage) {
    let (replace_after_ms, is_drained) = stage.in_turn(&[(1_500, false), (20_000, true)]);
    begin(stage, Site { tasks: 3, parallel: 1, replace_after_ms, ..Site::default() });

    for at_ms in (SERVING_MS..stage.plan.duration_ms).step_by(7_000).take(10) {
        let kind = FaultKind::CutExecutor { executor: stage.executor() };
        stage.fault(at_ms, 6_000, kind);
    }
    if is_drained {
        drains(stage, 2_000);
    }
}

/// Features meet: the website has options of `quorate.v2` and a secret in a value file, and urgent jobs look for room.
pub(super) fn contested(stage: &mut Stage) {
    let site = Site { tasks: 3, parallel: 1, has_image: true, is_contested: true, ..Site::default() };
    stage.has_value_files = true;
    stage.plan.masters.snapshot_entries = 20;
    stage.ask(0, READY_MS - 200, Operation::Put { key: SITE_SECRET.into() });

    begin(stage, site);
    deploy(stage, READY_MS + 30, site, SiteStep::Project);
    deploy(stage, READY_MS + 60, site, SiteStep::Policy);
    // For about as long as the backlog lasts.
    for at_ms in times(stage, 50, 150).into_iter().take(100) {
        deploy(stage, at_ms, site, SiteStep::Urgent);
    }

    changes(stage, site, 3_000);
    crashes(stage, 1_000);
}
