//! What the driver publishes after each turn, for services that read beside its loop.

use super::messages::Asked;
use crate::{
    shared::{
        limits::{MIGRATION_GAUGES_PERIOD, SNAPSHOT_REFUSAL_SHOWN, TICK_GAUGES_PERIOD},
        progress,
        rt::{Instant, Notify, lock, watch},
    },
    storage::values::Directory,
};
use quorate_core::{
    Node,
    doctor::ExecutorEvidence,
    state::{Access, Stats},
    types::NodeId,
    watch::{StreamId, Watches},
};
use quorate_proto::{v1 as pb, v2};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, Weak},
};

/// The facts about the node that change rarely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) term: u64,
    /// Since when no leader is known.
    pub(crate) leaderless: Option<Instant>,
    /// How many leaders the node has seen.
    pub(crate) leaders: u64,
    /// The cluster's feature level.
    pub(crate) level: u32,
    /// The cluster has a name for the node, by which etcd's tools know it.
    pub(crate) is_named: bool,
    /// The node was removed, or its state is wrong.
    pub(crate) serves_nothing: bool,
    /// It serves nothing because of its data directory, which was removed from the cluster or has lost data.
    pub(crate) is_excluded: bool,
}

/// The watches, and how the task of each stream is woken.
#[derive(Debug, Default)]
pub(crate) struct Watching {
    pub(crate) watches: Watches,
    pub(crate) wakers: BTreeMap<StreamId, Arc<Notify>>,
}

/// The space of the data directory, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskBytes {
    pub(crate) used: u64,
    pub(crate) free: u64,
    /// 0 = none.
    pub(crate) quota: u64,
}

/// What metrics say about the node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gauges {
    pub(crate) state: Stats,
    pub(crate) failing_schedules: u64,
    /// How many segments lack copies, and how many are garbage.
    pub(crate) unsettled_segments: (usize, usize),
    pub(crate) unserved_segments: u64,
    pub(crate) application: Option<v2::ApplicationStatus>,
    pub(crate) committed: u64,
    pub(crate) pending: u64,
    pub(crate) log_bytes: u64,
    pub(crate) voters: u64,
    pub(crate) is_learner: bool,
    /// At a leader: how many entries each other member lacks.
    pub(crate) lags: Vec<(NodeId, u64)>,
    pub(crate) migration: MigrationGauges,
    pub(crate) ticks: TickGauges,
    /// Measured outside the loop.
    pub(crate) disk_bytes: Option<DiskBytes>,
}

/// At a leader: what migration workers report.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MigrationGauges {
    /// Of the subtask that is furthest behind.
    pub(crate) lag_seconds: u64,
    /// About how many rows all loads have yet to write.
    pub(crate) rows_left: u64,
    /// Subtasks and relays that an error has paused.
    pub(crate) errors: u64,
    read_at: Option<Instant>,
}

impl MigrationGauges {
    /// Reads the reports, unless that was just done: they may be many.
    fn follow(&mut self, node: &Node) {
        let mut reports = node.worker_progress().peekable();
        if reports.peek().is_none() {
            *self = Self::default();
        } else if self.read_at.is_none_or(|at| at.elapsed() >= MIGRATION_GAUGES_PERIOD) {
            *self = Self { read_at: Some(Instant::now()), ..Self::default() };

            for (report, typed) in reports {
                self.errors += u64::from(report.observed.as_ref().is_some_and(|it| !it.error.is_empty()));

                let Some(progress) = progress::of_report(report, typed) else { continue };
                let rows_left = progress.load.map_or(0, |load| load.total.saturating_sub(load.rows));
                self.lag_seconds = self.lag_seconds.max(progress.lag_seconds.unwrap_or(0));
                self.rows_left = self.rows_left.saturating_add(rows_left);
            }
        }
    }
}

/// At a leader: how far the ticks of proxies and writers are behind.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TickGauges {
    /// In the order of [`OF`](Self::OF).
    pub(crate) lag_seconds: [u64; 2],
    /// At how many looks in a row each was stuck.
    stuck_for: [u64; 2],
    read_at: Option<Instant>,
}

impl TickGauges {
    pub(crate) const OF: [&str; 2] = ["proxies", "writers"];

    /// Reads the ticks, unless that was just done, and warns once of each that is stuck.
    fn follow(&mut self, node: &Node) {
        if self.read_at.is_some_and(|at| at.elapsed() < TICK_GAUGES_PERIOD) {
            return;
        }
        self.read_at = Some(Instant::now());

        let v2::TickStatus { proxies, writers, .. } = node.ticks().unwrap_or_default();
        for (place, barrier) in [proxies, writers].into_iter().map(Option::unwrap_or_default).enumerate() {
            self.lag_seconds[place] = barrier.lag_ms / 1_000;
            self.stuck_for[place] = if barrier.stuck { self.stuck_for[place] + 1 } else { 0 };

            // The first writer after a pause begins far behind, and has caught up at the next look.
            if self.stuck_for[place] == 2 {
                let unread = barrier.unread.map(|it| format!("{}/{}", it.collection, it.channel));
                tracing::warn!(
                    of = Self::OF[place],
                    lag_s = self.lag_seconds[place],
                    slowest = barrier.slowest_name,
                    participant = barrier.slowest,
                    unread_channel = unread,
                    "a tick is stuck, so reads wait and no segment is flushed: see `quorate tick show`"
                );
            }
        }
    }
}

impl Gauges {
    /// Updates the gauges of the consensus from the node.
    fn follow(&mut self, node: &Node, me: NodeId) {
        use quorate_core::raft::membership::MemberRole;
        let raft = node.raft();
        let membership = node.raft().membership();

        self.committed = raft.commit().0;
        self.pending = node.pending_proposals() as u64;
        self.log_bytes = raft.log_bytes();
        self.is_learner = membership.part(me) == MemberRole::Learner;
        self.migration.follow(node);
        self.ticks.follow(node);

        self.voters = 0;
        self.lags.clear();
        for member in membership.members() {
            self.voters += u64::from(membership.part(member) == MemberRole::Voter);
            let progress = raft.progress(member).filter(|_| member != me);
            self.lags.extend(progress.map(|it| (member, self.committed.saturating_sub(it.matched.0))));
        }
    }
}

/// What is wrong with the data directory. The node does not know of it.
#[derive(Debug, Default)]
pub(crate) struct DiskTroubles {
    /// How many damaged values no peer has given back, and the key of the first.
    pub(crate) lost_values: Option<(usize, String)>,
    /// When the leader's snapshot was last refused, and what it needs.
    pub(crate) no_room_for_snapshot: Option<(Instant, String)>,
}

impl DiskTroubles {
    pub(crate) fn refused_snapshot(&self) -> Option<String> {
        let (_, lack) =
            self.no_room_for_snapshot.as_ref().filter(|(at, _)| at.elapsed() < SNAPSHOT_REFUSAL_SHOWN)?;
        Some(format!(
            "this master cannot catch up: the leader's state {lack}; make room, or give it an empty directory with `quorate member replace`"
        ))
    }

    pub(crate) fn alarms(&self) -> impl Iterator<Item = String> {
        let lost = self.lost_values.as_ref().map(|(count, first)| {
            format!("{count} values are lost, such as that of `{first}`: this master's log names all keys")
        });
        lost.into_iter().chain(self.refused_snapshot())
    }
}

/// The node as services see it, without asking the driver.
#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) access: watch::Sender<Access>,
    pub(crate) gauges: Mutex<Gauges>,
    pub(crate) standing: watch::Sender<Standing>,
    /// The index up to which the node has applied its log, and the watches know of it.
    pub(crate) applied: watch::Sender<u64>,
    pub(crate) watching: Mutex<Watching>,
    pub(crate) troubles: Mutex<DiskTroubles>,
    /// When an examination last wrote an entry.
    pub(crate) last_probe: Mutex<Option<Instant>>,
    /// At a leader: when it last called each executor for an examination, and with what result.
    pub(crate) executor_calls: Mutex<BTreeMap<u64, (Instant, ExecutorEvidence)>>,
    /// Set if this master takes scheduled backups.
    pub(crate) backup_schedule: Mutex<Option<v2::BackupSchedule>>,
    /// Set if this master runs in the place of an etcd, and so gives no right that etcd refuses.
    pub(crate) is_as_etcd: OnceLock<()>,
    /// Set if the node saves checkpoints. Weak, so that no handle keeps the data directory open.
    pub(crate) value_directory: OnceLock<Weak<Directory>>,
}

impl View {
    pub(crate) fn lost_values(&self) -> usize {
        lock(&self.troubles).lost_values.as_ref().map_or(0, |(count, _)| *count)
    }

    pub(crate) fn values(&self) -> Option<Arc<Directory>> {
        self.value_directory.get()?.upgrade()
    }

    /// Refuses what the core allows and etcd does not: that users set their own passwords.
    pub(crate) fn permit_as_etcd(
        &self,
        caller: Option<&pb::Caller>,
        request: &Asked,
    ) -> Result<(), pb::Refusal> {
        if let Asked::V1(request) = request
            && let Some(pb::client_request::Body::ChangeUsers(users)) = &request.body
            && let Some(pb::change_users_request::Change::SetPassword(_)) = users.change
            && let Some(caller) = caller
            && self.is_as_etcd.get().is_some()
        {
            return self.access.borrow().rights(caller)?.root();
        }
        Ok(())
    }

    /// Brings the view up to date, and wakes the streams whose watches have news. `moved`: values have left the state's memory.
    pub(super) fn publish(&self, node: &Node, me: NodeId, moved: bool) {
        let state = node.state();
        if self.access.borrow().settings() != state.access().settings() {
            self.access.send_replace(state.access().clone());
        }

        lock(&self.gauges).follow(node, me);
        if node.is_serving() && (moved || *self.applied.borrow() != state.index().0) {
            let mut gauges = lock(&self.gauges);
            gauges.state = state.stats();
            gauges.failing_schedules = state.failing_schedules();
            gauges.unsettled_segments = state.unsettled_segments();
            gauges.unserved_segments = state.unserved_segments();
            gauges.application = state.application().map(|_| state.application_status());
            drop(gauges);

            let Watching { watches, wakers } = &mut *lock(&self.watching);
            watches
                .advance(state)
                .iter()
                .filter_map(|stream| wakers.get(stream))
                .for_each(|it| it.notify_one());
            self.applied.send_replace(state.index().0);
        }

        let old = *self.standing.borrow();
        let term = node.raft().term().0;
        let is_led = node.raft().leader().is_some();
        let new = Standing {
            term,
            leaderless: (!is_led).then(|| old.leaderless.unwrap_or_else(Instant::now)),
            leaders: old.leaders + u64::from(is_led && (old.leaderless.is_some() || old.term != term)),
            level: state.feature_level(),
            is_named: state.member_name(me).is_some(),
            serves_nothing: !node.is_serving(),
            is_excluded: node.is_excluded(),
        };
        if new != old {
            self.standing.send_replace(new);
        }
    }
}
