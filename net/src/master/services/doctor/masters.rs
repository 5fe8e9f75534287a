//! Gathers the evidence about masters: what each reports, whom it reaches, and what the leader has seen it sync.

use super::super::OverviewService;
use crate::shared::{
    limits::{CALL_TIMEOUT, DOCTOR_POLL, DOCTOR_PROBE_PERIOD, DOCTOR_SYNC},
    rt::{self, Instant, lock, timeout, wall_ms},
};
use futures::future::{join_all, join3};
use quorate_core::{
    doctor::{Evidence, MasterEvidence, Replication},
    types::NodeId,
};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, doctor_client::DoctorClient, evidence_client::EvidenceClient},
};
use std::sync::atomic::Ordering::Relaxed;
use tonic::Code;

/// How far the leader's log has come, compared with an entry that all masters should sync.
pub(super) struct SyncProgress {
    target: u64,
    committed: u64,
    /// How many committed entries each follower lacks.
    lags: Vec<(NodeId, u64)>,
}

impl SyncProgress {
    const fn has_synced(&self, lag: u64) -> bool {
        self.committed.saturating_sub(lag) >= self.target
    }

    pub(super) fn add_to(&self, evidence: &mut Evidence) {
        evidence.cannot_commit = !self.has_synced(0);

        for master in &mut evidence.masters {
            master.replication = match self.lags.iter().find(|(node, _)| node.0 == master.member.id) {
                Some((_, lag)) if !self.has_synced(*lag) && *lag > 0 => Replication::Behind(*lag),
                Some(_) => Replication::Synced,
                // A leader with a stalled disk steps down by itself.
                None if master.member.id == evidence.node => Replication::Synced,
                None => Replication::Unknown,
            };
        }
    }
}

impl OverviewService {
    pub(super) async fn visit_all(&self, members: Vec<pb::Member>) -> Vec<MasterEvidence> {
        join_all(members.into_iter().map(|member| self.visit(member))).await
    }

    async fn visit(&self, member: pb::Member) -> MasterEvidence {
        let mut master = MasterEvidence::default();
        let clock = self.clock_off_ms(NodeId(member.id), &member.peer_address);

        (master.report, master.clock_off_ms, master.observation) =
            join3(self.report(member.clone()), clock, self.observation(&member)).await;
        master.member = member;
        master
    }

    /// How far a master's clock is outside of the time that the question takes. So a slow answer is no wrong clock.
    async fn clock_off_ms(&self, node: NodeId, address: &str) -> Option<u64> {
        if node == self.api.node.identity().node {
            return Some(0);
        }
        let ask = async || {
            let mut peer = DoctorClient::new(self.peers.get(address).ok()?);
            Some(
                peer.examine(message!(v2::ExamineRequest { clock_only: true })).await.ok()?.get_ref().wall_ms,
            )
        };
        let ask_twice = async {
            if let Some(its_ms) = ask().await {
                return Some(its_ms);
            }
            // The failure of a cached connection does not show that the peer is unreachable.
            self.peers.forget(address);
            ask().await
        };

        let asked_ms = wall_ms();
        let its_ms = timeout(CALL_TIMEOUT, ask_twice).await??;
        Some(asked_ms.saturating_sub(its_ms).max(its_ms.saturating_sub(wall_ms())))
    }

    async fn observation(&self, member: &pb::Member) -> Option<v2::Observation> {
        if member.id == self.api.node.identity().node.0 {
            return Some(self.observe_self().await);
        }

        // The peer may itself wait for a whole call.
        let mut peer = EvidenceClient::new(self.peers.get(&member.peer_address).ok()?);
        Some(
            timeout(CALL_TIMEOUT * 3 / 2, peer.observe(v2::ObserveRequest::default()))
                .await?
                .ok()?
                .into_inner(),
        )
    }

    pub(super) async fn observe_self(&self) -> v2::Observation {
        let node = &self.api.node;
        let members = node.members();
        let calls = members
            .iter()
            .map(async |(id, address)| self.clock_off_ms(*id, &address.peer).await.map(|_| id.0));
        let reaches = join_all(Vec::from_iter(calls)).await.into_iter().flatten().collect();

        message!(v2::Observation {
            reaches: reaches,
            has_stale_certificate: self.security.acceptors().any(|(_, it)| it.tls.is_stale()),
            damaged_files: node.work().damaged_files.load(Relaxed),
            backups: lock(&node.view().backup_schedule).clone()
        })
    }

    /// At the leader: waits a short time for all masters to sync a recent entry.
    pub(super) async fn await_sync(&self) -> SyncProgress {
        let deadline = Instant::now() + DOCTOR_SYNC;
        let gauges = &self.api.node.view().gauges;
        let committed = lock(gauges).committed;
        let target = timeout(DOCTOR_SYNC, self.probe(committed)).await.unwrap_or(committed + 1);

        loop {
            let progress = {
                let gauges = lock(gauges);
                SyncProgress { target, committed: gauges.committed, lags: gauges.lags.clone() }
            };
            let is_done =
                progress.has_synced(0) && progress.lags.iter().all(|(_, lag)| progress.has_synced(*lag));
            if is_done || Instant::now() >= deadline {
                return progress;
            }
            rt::sleep(DOCTOR_POLL).await;
        }
    }

    /// Writes an entry without an effect, because a hung disk does not show while the log is idle. Returns the index that all
    /// masters should reach.
    async fn probe(&self, committed: u64) -> u64 {
        let last_probe = &self.api.node.view().last_probe;
        if lock(last_probe).is_some_and(|at| at.elapsed() < DOCTOR_PROBE_PERIOD) {
            return committed;
        }

        let api = self.api.as_master();
        match api.ask(pb::OpenSessionRequest::default()).await {
            Ok((index, pb::OpenSessionReply { session, .. })) => {
                *lock(last_probe) = Some(Instant::now());
                rt::spawn(async move { drop(api.ask(pb::CloseSessionRequest { session }).await) });
                index
            }
            Err(status) if status.code() == Code::Unavailable => committed + 1,
            Err(_) => committed,
        }
    }
}
