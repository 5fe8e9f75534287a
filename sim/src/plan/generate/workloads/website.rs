//! A website that must stay up in a full cluster, through changes, drains, upgrades and the absence of its masters.

use crate::{
    common::fixtures::{BACKLOG, SITE_SECRET},
    plan::{
        ActionKind, FaultKind, Look, Operation, Site, SiteStep,
        generate::{
            Draft,
            draft::{MOVING, OPEN, OPERATOR, READY_MS, put},
        },
    },
};

const LEASE_MS: u64 = 800;
/// By then the first version runs.
const SERVING_MS: u64 = READY_MS + 1_000;

/// A website whose tasks need their leases.
pub(crate) fn website(draft: &mut Draft) {
    let (tasks, parallel) = draft.pick(&[(1, 1), (3, 1), (3, 1), (3, 2)]);
    let starts_first = tasks == 1 || draft.percent(25);
    let is_contested = !starts_first && draft.percent(30);
    let has_image = is_contested || draft.percent(40);
    let site = Site { tasks, parallel, starts_first, has_image, is_contested, replace_after_ms: 0 };
    begin(draft, site);

    if is_contested {
        draft.setting_changes.push(|settings| settings.value_files = true);
        draft.plan.masters.snapshot_entries = 20;
        draft.ask(OPERATOR, READY_MS - 200, put(SITE_SECRET));
        deploy(draft, READY_MS + 30, site, SiteStep::Project);
        deploy(draft, READY_MS + 60, site, SiteStep::Policy);

        // For about as long as the backlog lasts.
        for at_ms in while_serving(draft, 50, 150).into_iter().take(100) {
            deploy(draft, at_ms, site, SiteStep::Urgent);
        }
        changes(draft, site, 3_000);
        crashes(draft, 1_000);
    } else if !starts_first && !has_image && draft.percent(45) {
        draft.act(0, draft.plan.duration_ms, ActionKind::Spoil { executor: draft.executor() });
        changes(draft, site, 15_000);
    } else {
        changes(draft, site, draft.pick(&[3_000, 5_000]));
        drains(draft, 2_200);
        crashes(draft, draft.pick(&[2_500, 6_000]));
    }
}

/// A website whose tasks keep running while the masters are away or their executor is cut off.
pub(crate) fn disconnected_website(draft: &mut Draft) {
    let replace_after_ms = draft.pick(&[500, 1_500, 1_500, 20_000]);
    let site = Site { tasks: 3, parallel: 1, replace_after_ms, ..Site::default() };
    begin(draft, site);

    if draft.percent(35) {
        for at_ms in (SERVING_MS..draft.plan.duration_ms).step_by(7_000).take(10) {
            draft.fault(at_ms, 6_000, FaultKind::CutExecutor { executor: draft.executor() });
        }
    } else {
        short_absences(draft);
    }

    if draft.percent(50) {
        drains(draft, draft.pick(&[2_000, 5_000]));
    }
    if draft.percent(35) {
        changes(draft, site, 6_000);
        crashes(draft, 5_000);
    }
    // No wall clock may shorten `replace_after`.
    if draft.percent(25) {
        let resync = |master| FaultKind::WallResync { master, by_ms: 2_000, period_ms: 700 };
        draft.masters().for_each(|master| draft.throughout(resync(master)));
    }
}

fn short_absences(draft: &mut Draft) {
    // With slow disks, an executor may come back while the end of its lease waits for its commit.
    if draft.percent(50) {
        draft.set_syncs(50, 90_000);
        for at_ms in while_serving(draft, 300, 900) {
            let for_ms = draft.range(LEASE_MS - 150, LEASE_MS + 100);
            draft.fault(at_ms, for_ms, FaultKind::CutExecutor { executor: draft.executor() });
        }
    }

    for at_ms in while_serving(draft, 1_500, 5_000) {
        let executor = draft.executor();
        let for_ms = draft.pick(&[LEASE_MS, LEASE_MS + 100, 2_200, 3_200]);

        if draft.percent(35) {
            draft.masters().for_each(|master| draft.fault(at_ms, for_ms, FaultKind::Crash { master }));
        } else {
            draft.fault(at_ms, for_ms, FaultKind::CutExecutor { executor });
        }
        if draft.percent(50) {
            draft.act(at_ms + draft.range(0, 1_200), 1, ActionKind::Spoil { executor });
        }
    }
}

/// Three executors that are upgraded now and then, the first version, and the backlog.
fn begin(draft: &mut Draft, site: Site) {
    draft.add_executors(3);
    draft.set_lease(LEASE_MS);
    draft.keeps_timeouts = true;
    draft.plan.executors.offers = true;
    draft.plan.executors.slots = 5;
    draft.setting_changes.push(|settings| settings.new_executors = 3);

    deploy(draft, READY_MS, site, SiteStep::Good);
    deploy(draft, READY_MS + 100, site, SiteStep::Backlog);
    draft.ask(OPERATOR, draft.plan.duration_ms, Operation::Cancel { id: BACKLOG.into(), timeout_ms: 500 });

    for at_ms in draft.times(500, 2_500) {
        draft.act(at_ms, draft.range(1, 150), ActionKind::Upgrade { executor: draft.executor() });
    }
}

fn deploy(draft: &mut Draft, at_ms: u64, site: Site, step: SiteStep) {
    draft.act(at_ms, 0, ActionKind::Deploy { client: OPERATOR, site, step, luck: draft.luck() });
}

fn while_serving(draft: &Draft, least_ms: u64, most_ms: u64) -> Vec<u64> {
    draft.times(least_ms, most_ms).into_iter().map(|at_ms| at_ms + SERVING_MS - READY_MS).collect()
}

/// Good versions, restarts, and bad versions in a row.
fn changes(draft: &mut Draft, site: Site, gap_ms: u64) {
    use SiteStep::{Bad, Good, Restart};

    for at_ms in while_serving(draft, gap_ms / 3, gap_ms) {
        match draft.pick(&[Good, Good, Bad, Bad, Restart]) {
            Bad => (0..3).for_each(|turn| deploy(draft, at_ms + 350 * turn, site, Bad)),
            // A restart lets a tag lead to another image.
            Restart if site.has_image => {}
            step => deploy(draft, at_ms, site, step),
        }
    }
}

fn drains(draft: &mut Draft, gap_ms: u64) {
    let operator = draft.client();

    for at_ms in while_serving(draft, gap_ms, 2 * gap_ms) {
        let which = draft.executor();
        draft.ask(operator, at_ms, Operation::Look { at: Look::Executors { limit: 0 } });
        draft.ask(operator, at_ms, Operation::DrainExecutor { which, drain: MOVING, deadline_ms: 3_600_000 });
        draft.ask(operator, at_ms + 1_900, Operation::DrainExecutor { which, drain: OPEN, deadline_ms: 0 });
    }
}

fn crashes(draft: &mut Draft, gap_ms: u64) {
    for at_ms in while_serving(draft, gap_ms, 2 * gap_ms) {
        let executor = draft.executor();
        let kind = if draft.percent(75) {
            FaultKind::AgentCrash { executor }
        } else {
            FaultKind::AgentShutdown { executor }
        };
        draft.fault(at_ms, draft.pick(&[150, 150, 2_000]), kind);
    }
}
