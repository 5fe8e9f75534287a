//! The metrics of the node, and of its state.

use super::{Page, hex};
use crate::{
    master::{
        driver::NodeHandle,
        services::{ETCD_VERSION, route::kebab},
        view::{DiskBytes, TickGauges},
        work::WorkDone,
    },
    shared::{limits::METRIC_SERVICES, rt::lock},
};
use quorate_core::state::Stats;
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
    page.gauges("etcd_server_version", "The version of etcd that clients are told", "server_version", [(ETCD_VERSION, 1)]);
    let minor = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
    page.gauges("etcd_cluster_version", "The same, without its last number", "cluster_version", [(minor, 1)]);
    page.gauges("etcd_server_id", "The id of this member", "server_id", [(hex(node.identity().node), 1)]);
    page.gauge("etcd_server_has_leader", "Whether a leader is known", node.leader().is_some());
    page.gauge("etcd_server_is_leader", "Whether this master leads", node.leader() == Some(node.identity().node));
    page.gauge("etcd_server_is_learner", "Whether this master is a learner", gauges.is_learner);
    page.counter("etcd_server_leader_changes_seen", "Leaders that this master has seen", standing.leaders);
    page.gauge("etcd_server_proposals_committed_total", "The last committed index of the log", gauges.committed);
    page.gauge("etcd_server_proposals_applied_total", "The last applied index of the log", *view.applied.borrow());
    page.gauge("etcd_server_proposals_pending", "Changes that this master has proposed, and not answered yet", gauges.pending);
    page.gauge("quorate_serving", "0 if this master was removed, or its state is wrong", !standing.serves_nothing);
    page.gauge("quorate_term", "The term of the consensus", standing.term);
    page.gauge("quorate_voters", "Members with a vote", gauges.voters);
    page.gauges("quorate_follower_lag_entries", "At the leader: committed entries that each other member lacks", "node", gauges.lags);
    page.gauge("quorate_migration_lag_seconds", "At the leader: the lag of the subtask that is furthest behind", gauges.migration.lag_seconds);
    page.gauge("quorate_migration_rows_left", "At the leader: about how many rows all loads have yet to write", gauges.migration.rows_left);
    page.gauge("quorate_migration_errors", "At the leader: subtasks and relays that an error has paused", gauges.migration.errors);
    page.gauges("quorate_tick_lag_seconds", "At the leader: how far each tick is behind", "of", TickGauges::OF.into_iter().zip(gauges.ticks.lag_seconds));
    page.gauge("quorate_segments_lacking", "Segments with fewer copies on query nodes than they should have", gauges.unsettled_segments.0 as u64);
    page.gauge("quorate_segments_unserved", "Segments of loaded collections that nobody serves", gauges.unserved_segments);
    page.gauge("quorate_segments_garbage", "Ended segments whose files can be deleted", gauges.unsettled_segments.1 as u64);
    page.gauge("quorate_schedules_failing", "Schedules with a run that has failed or was left out, since the last one finished", gauges.failing_schedules);
    page.gauge("quorate_log_bytes", "The log that this master keeps", gauges.log_bytes);
    page.gauge("quorate_feature_level", "The feature level of the cluster", standing.level);
    page.gauge("quorate_auth_enabled", "Whether requests need a user", view.access.borrow().settings().enabled);
    page.gauges("quorate_alarms", "Alarms of the cluster", "kind", each::<pb::AlarmKind>(|kind| gauges.state.alarms[kind]));
    if let Some(DiskBytes { used, free, quota }) = gauges.disk_bytes {
        page.gauge("quorate_disk_used_bytes", "The size of the data directory", used);
        page.gauge("quorate_disk_free_bytes", "What is free on its file system", free);
        page.gauge("quorate_disk_quota_bytes", "Its quota; 0 = none", quota);
    }
}

#[rustfmt::skip]
fn work(page: &mut Page, work: &WorkDone) {
    let done = work.told();
    let refusals = lock(&work.refusals).clone();
    let refused = |code: usize| refusals.iter().find(|it| *it.0 as usize == code).map_or(0, |it| *it.1);
    page.0.register("etcd_disk_wal_fsync_duration_seconds", "Writing and syncing one batch of the log", work.sync_seconds.clone());
    page.counter("etcd_disk_wal_write_bytes", "Bytes of entries that were written", done.bytes);
    page.counter("quorate_damaged_files", "Files in which the scrubber has found damage", work.damaged_files.load(Relaxed));
    page.0.register("quorate_request_duration_seconds", "Requests over the stream of Quorate's own client", work.request_seconds.clone());
    let failed = refused(pb::RefusalCode::Unavailable as usize);
    page.counter("etcd_server_proposals_failed", "Requests that failed for lack of a leader or a majority", failed);
    page.counter("quorate_requests", "Requests that the node has answered, over any API", done.answers);
    page.counters("quorate_refusals", "Those of them that it has refused", "code", each::<pb::RefusalCode>(refused));
    page.counter("quorate_loop_inputs", "Inputs that the node has taken", done.inputs);
    let events = WorkDone::EVENTS.into_iter().zip(work.events.iter().map(|count| count.load(Relaxed)));
    page.counters("quorate_events", "What this master has seen happen", "event", events);
}

#[rustfmt::skip]
fn keys(page: &mut Page, node: &NodeHandle, state: &Stats) {
    let (streams, watches) = lock(&node.view().watching).watches.sizes();
    page.gauge("etcd_mvcc_db_total_size_in_bytes", "The size of the state", state.bytes);
    page.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the keys and their history", state.key_status.bytes_in_use);
    // Alerts divide by it.
    if state.key_limits.quota_bytes > 0 {
        page.gauge("etcd_server_quota_backend_bytes", "The quota of the keys and their history", state.key_limits.quota_bytes);
    }
    page.gauge("etcd_debugging_mvcc_keys_total", "Keys", state.keys);
    page.gauge("etcd_debugging_mvcc_current_revision", "The newest revision", state.revision);
    page.gauge("etcd_debugging_mvcc_compact_revision", "The oldest revision that can be read", state.key_status.compacted.0);
    page.gauge("etcd_debugging_mvcc_watch_stream_total", "Streams of watches at this master", streams as u64);
    page.gauge("etcd_debugging_mvcc_watcher_total", "Watches at this master", watches as u64);
    page.gauge("quorate_leases", "Leases of keys", state.key_leases);
    page.gauge("quorate_sessions", "Sessions of clients", state.sessions);
}

/// Names a bounded number of services, the worst first.
#[rustfmt::skip]
pub(super) fn services(page: &mut Page, all: &[v2::ServiceHealth]) {
    let count = |health| all.iter().filter(|it| it.health as usize == health).count() as u64;
    page.gauges("quorate_services", "Services that are meant to run", "health", each::<v2::Health>(count));

    let mut named = Vec::from_iter(all);
    named.sort_by_key(|it| -it.health);
    named.truncate(METRIC_SERVICES);
    page.gauges("quorate_service_tasks_healthy", "Tasks of each service that serve", "service", named.iter().map(|it| (&it.job, it.healthy.into())));
    page.gauges("quorate_service_tasks_wanted", "Tasks that each service is to have", "service", named.iter().map(|it| (&it.job, it.wanted.into())));
}

#[rustfmt::skip]
fn fleet(page: &mut Page, state: &Stats) {
    page.gauges("quorate_jobs", "Jobs that are kept", "state", each::<pb::JobState>(|number| state.jobs[number]));
    page.gauges("quorate_tasks", "Their tasks", "state", each::<pb::TaskState>(|number| state.tasks[number]));
    page.gauge("quorate_executors", "Registered executors", state.executors);
    page.gauge("quorate_executors_set_aside", "Those of them that cannot start tasks", state.executors_aside);
    page.gauge("quorate_slots", "Slots of all executors", state.slots);
    page.gauge("quorate_slots_used", "Those of them that tasks take", state.slots_used);
    page.gauge("quorate_collections", "Collections", state.collections);
    page.gauges("quorate_segments", "Their segments", "state", ["growing", "sealed", "flushed"].into_iter().zip(state.segments));
    page.gauge("quorate_participants", "Proxies, writers and query nodes", state.participants);
    page.gauges("quorate_sources", "Sources of a data migration", "state", ["bound", "unbound"].into_iter().zip(state.sources));
    page.gauges("quorate_workers", "Its workers", "state", ["online", "offline"].into_iter().zip(state.workers));
}
