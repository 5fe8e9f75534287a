//! The metrics of the node, and of its state.

use super::{Page, hex};
use crate::{
    master::{
        driver::NodeHandle,
        services::{ETCD_VERSION, route::kebab},
        view::{DiskBytes, TickGauges},
        work::WorkDone,
    },
    shared::{
        limits::METRIC_SERVICES,
        rt::{lock, wall_ms},
    },
};
use quorate_core::state::{State, Stats, enrollment::is_overdue};
use quorate_proto::{v1 as pb, v2};
use std::{fmt::Debug, sync::atomic::Ordering::Relaxed};

pub(super) fn describe(page: &mut Page, node: &NodeHandle) {
    consensus(page, node);
    work(page, node.work());
    let state = lock(&node.view().gauges).state;
    keys(page, node, &state);
    fleet(page, &state);
}

/// The names of a protobuf enum's values from 1 on, in snake case, each with its count.
fn each<E: TryFrom<i32> + Debug>(count: impl Fn(usize) -> u64) -> impl Iterator<Item = (String, u64)> {
    (1..).map_while(move |number| {
        Some((kebab(&format!("{:?}", E::try_from(number).ok()?)).replace('-', "_"), count(number as usize)))
    })
}

#[rustfmt::skip]
fn consensus(page: &mut Page, node: &NodeHandle) {
    let view = node.view();
    let gauges = lock(&view.gauges).clone();
    let standing = *view.standing.borrow();
    page.gauges("etcd_server_version", "Always 1. The label holds the etcd version reported to clients", "server_version", [(ETCD_VERSION, 1)]);
    let minor = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
    page.gauges("etcd_cluster_version", "Always 1. The label holds the major and minor etcd version reported to clients", "cluster_version", [(minor, 1)]);
    page.gauges("etcd_server_id", "Always 1. The label holds this member's id in hexadecimal", "server_id", [(hex(node.identity().node), 1)]);
    page.gauge("etcd_server_has_leader", "1 if this master knows the current leader, otherwise 0", node.leader().is_some());
    page.gauge("etcd_server_is_leader", "1 if this master is the leader, otherwise 0", node.leader() == Some(node.identity().node));
    page.gauge("etcd_server_is_learner", "1 if this master is a learner, otherwise 0", gauges.is_learner);
    page.counter("etcd_server_leader_changes_seen", "Number of leader changes that this master has seen", standing.leaders);
    page.gauge("etcd_server_proposals_committed_total", "Index of the last committed log entry", gauges.committed);
    page.gauge("etcd_server_proposals_applied_total", "Index of the last applied log entry", *view.applied.borrow());
    page.gauge("etcd_server_proposals_pending", "Number of writes proposed by this master that are still awaiting a response", gauges.pending);
    page.gauge("quorate_serving", "0 if this master has stopped serving because it was removed or its state is invalid, otherwise 1", !standing.serves_nothing);
    page.gauge("quorate_term", "Current Raft term", standing.term);
    page.gauge("quorate_voters", "Number of voting members", gauges.voters);
    page.gauges("quorate_follower_lag_entries", "Number of committed entries that each follower is missing (leader only)", "node", gauges.lags.iter().copied());
    let synced = gauges.lags.iter().map(|(node, lag)| (node, gauges.committed.saturating_sub(*lag)));
    page.gauges("quorate_follower_synced_index", "Index of the last committed entry that each follower has synced (leader only)", "node", synced);
    page.gauge("quorate_migration_lag_seconds", "Highest replication lag of any migration subtask (leader only)", gauges.migration.lag_seconds);
    page.gauge("quorate_migration_rows_left", "Estimated number of rows remaining in all full loads (leader only)", gauges.migration.rows_left);
    page.gauge("quorate_migration_errors", "Number of subtasks and relays paused by an error (leader only)", gauges.migration.errors);
    page.gauges("quorate_tick_lag_seconds", "Lag of the proxies' and writers' time ticks (leader only)", "of", TickGauges::OF.into_iter().zip(gauges.ticks.lag_seconds));
    page.gauge("quorate_segments_lacking", "Number of segments with too few loaded replicas on query nodes", gauges.unsettled_segments.0 as u64);
    page.gauge("quorate_segments_unserved", "Number of segments that belong to a loaded collection but are not served by any node", gauges.unserved_segments);
    page.gauge("quorate_segments_garbage", "Number of obsolete segments whose files can be deleted", gauges.unsettled_segments.1 as u64);
    page.gauge("quorate_schedules_failing", "Number of scheduled jobs with a failed or skipped run since their last successful run", gauges.failing_schedules);
    let application = gauges.application.unwrap_or_default();
    page.gauge("quorate_application_version", "Version of the application that the cluster runs, or 0 if it runs none", application.running.map_or(0, |it| it.version));
    page.gauge("quorate_application_timers", "Number of the application's timers and leases", application.timers);
    page.gauge("quorate_application_failing_events", "Number of events that the application cannot handle, up to 16", application.failing.len() as u64);
    page.gauge("quorate_log_bytes", "Size of the Raft log that this master retains", gauges.log_bytes);
    page.gauge("quorate_feature_level", "Current feature level of the cluster", standing.level);
    page.gauge("quorate_auth_enabled", "1 if access control is enabled, otherwise 0", view.access.borrow().settings().enabled);
    page.gauges("quorate_alarms", "Number of active alarms in the cluster", "kind", each::<pb::AlarmKind>(|kind| gauges.state.alarms[kind]));
    if let Some(DiskBytes { used, free, quota }) = gauges.disk_bytes {
        page.gauge("quorate_disk_used_bytes", "Size of the data directory", used);
        page.gauge("quorate_disk_free_bytes", "Free space on the data directory's file system", free);
        page.gauge("quorate_disk_quota_bytes", "Quota for the data directory, or 0 if there is none", quota);
    }
}

#[rustfmt::skip]
fn work(page: &mut Page, work: &WorkDone) {
    let done = work.told();
    let refusals = lock(&work.refusals).clone();
    let refused = |code: usize| refusals.iter().find(|it| *it.0 as usize == code).map_or(0, |it| *it.1);
    page.0.register("etcd_disk_wal_fsync_duration_seconds", "Time taken to write and sync one batch of log entries", work.sync_seconds.clone());
    page.counter("etcd_disk_wal_write_bytes", "Total size of the log entries written", done.bytes);
    page.counter("quorate_damaged_files", "Number of corrupt files found by the background scrubber or at startup", work.damaged_files.load(Relaxed));
    page.0.register("quorate_request_duration_seconds", "Latency of requests on the streams that Quorate's own clients use", work.request_seconds.clone());
    let failed = refused(pb::RefusalCode::Unavailable as usize);
    page.counter("etcd_server_proposals_failed", "Number of requests that failed because there was no leader or quorum", failed);
    page.counter("quorate_requests", "Number of requests that this master has responded to, across all APIs", done.answers);
    page.counters("quorate_refusals", "Number of requests that this master has rejected", "code", each::<pb::RefusalCode>(refused));
    page.counter("quorate_loop_inputs", "Number of inputs handled by this master's event loop", done.inputs);
    let events = WorkDone::EVENTS.into_iter().zip(work.events.iter().map(|count| count.load(Relaxed)));
    page.counters("quorate_events", "Number of cluster events that this master has observed", "event", events);
}

#[rustfmt::skip]
fn keys(page: &mut Page, node: &NodeHandle, state: &Stats) {
    let (streams, watches) = lock(&node.view().watching).watches.sizes();
    page.gauge("etcd_mvcc_db_total_size_in_bytes", "Total size of the replicated state", state.bytes);
    page.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the keys and their MVCC history", state.key_status.bytes_in_use);
    // Alerts divide by it.
    if state.key_limits.quota_bytes > 0 {
        page.gauge("etcd_server_quota_backend_bytes", "Storage quota for keys and their history. Absent if no quota is set", state.key_limits.quota_bytes);
    }
    page.gauge("etcd_debugging_mvcc_keys_total", "Number of keys", state.keys);
    page.gauge("etcd_debugging_mvcc_current_revision", "Current revision of the key-value store", state.revision);
    page.gauge("etcd_debugging_mvcc_compact_revision", "Oldest revision that can still be read", state.key_status.compacted.0);
    page.gauge("etcd_debugging_mvcc_watch_stream_total", "Number of watch streams on this master", streams as u64);
    page.gauge("etcd_debugging_mvcc_watcher_total", "Number of watches on this master", watches as u64);
    page.gauge("quorate_leases", "Number of key leases", state.key_leases);
    page.gauge("quorate_sessions", "Number of open client sessions", state.sessions);
}

/// Names a bounded number of services, the worst first.
#[rustfmt::skip]
pub(super) fn services(page: &mut Page, state: Option<&State>) {
    let has_failed = |job: &pb::Job| {
        job.state() == pb::JobState::Failed && job.specification().r#type() == pb::JobType::Service && job.progress().parent.is_empty()
    };
    let failed = state.iter().flat_map(|it| it.jobs()).filter(|(_, job)| has_failed(job)).count();
    page.gauge("quorate_services_failed", "Number of services that have exhausted their retries", failed as u64);

    let all = Vec::from_iter(state.iter().flat_map(|it| it.services()));
    let count = |health| all.iter().filter(|it| it.health as usize == health).count() as u64;
    page.gauges("quorate_services", "Number of services in each health state, counting only services that should be running", "health", each::<v2::Health>(count));

    let mut named = Vec::from_iter(&all);
    named.sort_by_key(|it| -it.health);
    named.truncate(METRIC_SERVICES);
    page.gauges("quorate_service_tasks_healthy", "Number of healthy tasks in each service", "service", named.iter().map(|it| (&it.job, it.healthy.into())));
    page.gauges("quorate_service_tasks_wanted", "Desired number of tasks in each service", "service", named.iter().map(|it| (&it.job, it.wanted.into())));
}

/// Backups, and the certificates of other processes.
#[rustfmt::skip]
pub(super) fn upkeep(page: &mut Page, node: &NodeHandle, state: Option<&State>) {
    let last_ms = state.and_then(State::last_backup_ms).unwrap_or(0);
    page.gauge("quorate_backup_timestamp_seconds", "Unix time of the cluster's last backup, or 0 if none has been recorded", last_ms / 1_000);
    let is_failing = lock(&node.view().backup_schedule).as_ref().is_some_and(|it| !it.failure.is_empty());
    page.gauge("quorate_backup_failing", "1 if this master's last scheduled backup failed, otherwise 0", is_failing);

    let overdue = state.map(State::enrollment).map_or(0, |all| all.nodes().filter(|it| is_overdue(it, wall_ms()) && !all.is_removed(it)).count());
    page.gauge("quorate_certificate_renewals_overdue", "Number of nodes that have not renewed their certificates in time", overdue as u64);

    let calls = lock(&node.view().executor_calls);
    let unreachable = calls.values().filter(|(_, it)| it.failure.is_some()).count();
    page.gauge("quorate_executors_unreachable", "Number of executors whose last call from the leader failed (leader only)", unreachable as u64);
    let ends_ms = calls.values().filter_map(|(_, it)| it.certificate_ends_ms).min().unwrap_or(0);
    page.gauge("quorate_executor_certificate_expiry_timestamp_seconds", "Unix time at which the first executor certificate without automatic renewal expires, or 0 if there is none (leader only)", ends_ms / 1_000);
}

#[rustfmt::skip]
fn fleet(page: &mut Page, state: &Stats) {
    page.gauges("quorate_jobs", "Number of jobs, including retained jobs that have ended", "state", each::<pb::JobState>(|number| state.jobs[number]));
    page.gauges("quorate_tasks", "Number of tasks across all jobs", "state", each::<pb::TaskState>(|number| state.tasks[number]));
    page.gauge("quorate_executors", "Number of registered executors", state.executors);
    page.gauge("quorate_executors_set_aside", "Number of executors excluded from placement because they cannot start tasks", state.executors_aside);
    page.gauge("quorate_slots", "Total number of slots on all executors", state.slots);
    page.gauge("quorate_slots_used", "Number of slots occupied by tasks", state.slots_used);
    page.gauge("quorate_collections", "Number of collections", state.collections);
    page.gauges("quorate_segments", "Number of segments across all collections", "state", ["growing", "sealed", "flushed"].into_iter().zip(state.segments));
    page.gauge("quorate_participants", "Number of registered proxies, writers and query nodes", state.participants);
    page.gauges("quorate_sources", "Number of migration sources", "state", ["bound", "unbound"].into_iter().zip(state.sources));
    page.gauges("quorate_workers", "Number of migration workers", "state", ["online", "offline"].into_iter().zip(state.workers));
}
