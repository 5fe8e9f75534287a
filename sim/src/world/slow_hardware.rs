//! What slow disks and slow links may cost a cluster with default timeouts: time, but no leader and no lease.

use super::World;
use crate::{
    common::{fixtures::HOLDER_LUCK, time::MILLISECOND},
    oracle::{Invariant, quorum::is_quorum},
    plan::{Action, ActionKind, EtcdStep, FaultKind, Operation, Plan},
};
use quorate_core::{
    contract::Timing, level::ADAPTIVE_TIMEOUTS_LEVEL, limits::KEY_LEASE_GRACE_MS, types::Term,
};
use quorate_proto::v1::{self as pb, client_reply::Body, keys_reply::Answer};
use std::collections::BTreeMap;

/// The slowest sync and the longest delay of a link that the promise covers, in milliseconds.
const SYNC_MS: u64 = 1_000;
const LINK_MS: u64 = 100;
/// Votes can split, so a failover may take this many elections.
const ELECTIONS: u64 = 3;

pub(super) struct SlowHardware {
    /// The longest time for one election, until its first entry is committed, in nanoseconds.
    election: u64,
    /// The longest time until a heartbeat is acknowledged, in nanoseconds.
    heartbeat_latency: u64,
    leader: Option<(usize, Term)>,
    /// When the last leader was lost; `None` before there was one.
    lost_at: Option<u64>,
    /// Until when an executor may lose its lease, because a failover has taken most of it.
    excused_until: u64,
    /// When each executor has registered last.
    registered_at: BTreeMap<u8, u64>,
    /// When each executor has last lost its lease, and has begun to register again.
    fenced_at: BTreeMap<u8, u64>,
    /// When no leader served for the last time.
    steady_since: u64,
    /// For each key lease: when its holder got the last answer, and its TTL, both in nanoseconds.
    renewed: BTreeMap<i64, (u64, u64)>,
}

impl SlowHardware {
    /// `None`: the plan has other settings, or other causes for a new leader or a lost lease.
    pub(super) fn of(plan: &Plan, actions: &[Action]) -> Option<Self> {
        let mut sync_ms = plan.disk.sync_max_us / 1_000;
        let mut link_ms = 0;
        for fault in &plan.faults {
            match fault.kind {
                FaultKind::SlowDisk { sync_ms: slow_ms, .. } => sync_ms = sync_ms.max(slow_ms),
                FaultKind::SlowLink { by_ms, .. } => link_ms = link_ms.max(by_ms),
                _ => return None,
            }
        }

        let mut operations =
            plan.clients.iter().flat_map(|client| &client.operations).map(|it| &it.operation);
        let is_undisturbed =
            actions.iter().all(|action| matches!(action.kind, ActionKind::LoseLeader { .. }))
                && operations.all(|it| {
                    matches!(it, Operation::Put { .. } | Operation::Get { .. } | Operation::Submit { .. })
|| matches!(it, Operation::Etcd { step: EtcdStep::KeepAlive, luck } if *luck > HOLDER_LUCK)
                })
                && plan.network.loss_ppm + plan.network.tail_ppm == 0;
        let has_defaults = Timing { read_lease_drift_ppm: None, ..plan.masters.timing() }
            == Timing::default()
            && (plan.executors.lease_ms[0], plan.executors.heartbeat_ms) == (5_000, 500)
            && (0..plan.masters.clocks.len()).all(|at| plan.masters.program(at) >= ADAPTIVE_TIMEOUTS_LEVEL);

        // The timeout; a write in flight; then a pre-vote, two writes for the vote, and one for the first entry.
        let [heartbeat_ms, _, timeout_ms, ..] = plan.masters.timing_ms;
        let round_trip_ms = 2 * (link_ms + plan.network.latency_max_us / 1_000);
        let election = (timeout_ms + heartbeat_ms + 4 * sync_ms + 4 * round_trip_ms) * MILLISECOND;

        (is_undisturbed && has_defaults && sync_ms <= SYNC_MS && link_ms <= LINK_MS).then_some(Self {
            election,
            // A follower forwards it; the leader waits for the round in flight, and then for the heartbeat's own.
            heartbeat_latency: 3 * round_trip_ms * MILLISECOND,
            leader: None,
            lost_at: None,
            excused_until: 0,
            registered_at: BTreeMap::new(),
            fenced_at: BTreeMap::new(),
            steady_since: 0,
            renewed: BTreeMap::new(),
        })
    }
}

impl World {
    /// Stops the leader, if the others are running and can replace it.
    pub(super) fn lose_leader(&mut self, power: bool, until: u64) -> bool {
        let has_successors = self.masters.len() >= 3 && self.masters.iter().all(|it| it.node.is_some());
        let Some((at, _)) = self.serving().filter(|_| has_successors) else { return false };

        if let Some(promise) = &mut self.slow_hardware {
            promise.leader = None;
            promise.lost_at = Some(self.time);
        }
        self.down(at as u8, power, until)
    }

    /// Checks after each step that a leader is lost only for a cause, and is replaced in time.
    pub(super) fn check_leader_kept(&mut self) {
        let Some(mut promise) = self.slow_hardware.take().filter(|_| !self.settling) else { return };
        let serving = self.serving();

        if let Some((at, term)) = promise.leader.filter(|leader| Some(*leader) != serving) {
            let is_fast = |master: usize| self.masters[master].slow.is_empty();
            let has_faster_peers = !is_fast(at) && is_quorum(self.membership(), is_fast);
            self.ledger.check(Invariant::SlowButSteady, has_faster_peers, || {
                format!("node {} no longer leads term {term}, and no quorum has faster disks", at + 1)
            });
            promise.lost_at = Some(self.time);
        }
        promise.leader = serving;

        if serving.is_none() {
            promise.steady_since = self.time;

            // The first election follows the bootstrap.
            let elections = ELECTIONS + u64::from(promise.lost_at.is_none());
            let waited = self.time - promise.lost_at.unwrap_or(0);
            self.ledger.check(Invariant::SlowButSteady, waited <= elections * promise.election, || {
                format!("no leader has served for {} ms", waited / MILLISECOND)
            });

            // The last acknowledged heartbeat was sent up to a period and its latency earlier. The next one needs a period.
            let executors = &self.plan.executors;
            if waited + promise.heartbeat_latency
                > (executors.lease_ms[0] - 2 * executors.heartbeat_ms) * MILLISECOND
            {
                promise.excused_until = self.time + executors.lease_ms[0] * MILLISECOND;
            }
        }
        self.slow_hardware = Some(promise);
    }

    /// Under a steady leader, a holder that renews its key lease on time keeps it, and hears so before it would
    /// give up. The lease of a silent holder ends.
    pub(super) fn check_key_lease_kept(&mut self, client: u8, reply: &pb::ClientReply) {
        let Some(promise) = self.slow_hardware.as_mut().filter(|_| !self.settling) else { return };
        let Some(Body::Keys(pb::KeysReply { answer: Some(Answer::Lease(lease)), .. })) = &reply.body else {
            return;
        };
        let Some(busy) = &self.clients[usize::from(client)].busy else { return };

        let last =
            promise.renewed.insert(lease.id, (self.time, lease.ttl.unsigned_abs() * 1_000 * MILLISECOND));
        let Some((answered, ttl)) = last.filter(|(at, _)| *at > promise.steady_since && busy.attempts <= 1)
        else {
            return;
        };

        let silence = busy.call - answered;
        let latency = self.time - busy.call;
        let holds = if silence <= ttl / 3 {
            lease.ttl > 0 && silence + latency < ttl
        } else {
            lease.ttl == 0 || silence < ttl.max(KEY_LEASE_GRACE_MS * MILLISECOND) + promise.election
        };
        self.ledger.check(Invariant::SlowButSteady, holds, || {
            let [ttl, silence, latency] = [ttl, silence, latency].map(|time| time / MILLISECOND);
            format!(
                "a lease of {ttl} ms is renewed after {silence} ms, and {latency} ms later it has {} s",
                lease.ttl
            )
        });
    }

    pub(super) fn note_registration(&mut self, executor: u8) {
        if let Some(promise) = &mut self.slow_hardware {
            promise.registered_at.insert(executor, self.time);
        }
    }

    /// An executor has lost its lease, and kills its tasks.
    pub(super) fn check_lease_kept(&mut self, executor: u8) {
        let Some(promise) = self.slow_hardware.as_mut().filter(|_| !self.settling) else { return };
        let registering_since = promise.fenced_at.insert(executor, self.time).unwrap_or(0);

        // The first lease counts from when the registration was sent, so a slow commit has used up a part of it.
        // If the leader is lost before the first renewal, a shorter failover is enough to end that lease.
        let executors = &self.plan.executors;
        let was_never_renewed =
            promise.registered_at.get(&executor).zip(promise.lost_at).is_some_and(|(&registered, lost)| {
                promise.steady_since > registering_since
                    && lost < registered + executors.heartbeat_ms * MILLISECOND
                    && self.time <= registered + executors.lease_ms[0] * MILLISECOND
            });

        self.ledger.check(
            Invariant::SlowButSteady,
            self.time <= promise.excused_until || was_never_renewed,
            || format!("executor {executor} loses its lease, although a leader could have renewed it"),
        );
        self.count("lease lost in a slow failover");
    }
}
