//! Writers and query nodes that do what their heartbeats' answers say, as `docs/guides/query-nodes.md` asks. They have no rows.

use super::{Cluster, Timer};
use quorate_core::types::Time;
use quorate_proto::{
    message,
    v1::{self as pb, ParticipantRole},
    v2,
};
use std::{collections::BTreeSet, time::Duration};

const HEARTBEAT: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Default)]
pub(super) struct Participant {
    pub(super) host: usize,
    pub(super) join: v2::JoinRequest,
    pub(super) id: Option<u64>,
    pub(super) leased_until: Time,
    pub(super) is_draining: bool,
    pub(super) channels: Vec<v2::Ownership>,
    /// The segments that it has loaded.
    pub(super) segments: BTreeSet<u64>,
    /// Since when it loads its next segment. It loads one at a time.
    pub(super) loading_since: Option<Time>,
}

impl Cluster {
    pub(super) fn add_participant(&mut self, participant: Participant) {
        self.set_timer(self.now.time, Timer::Participant(self.participants.len()));
        self.participants.push(participant);
    }

    pub(super) fn kill_participants(&mut self, host: usize) {
        for at in 0..self.participants.len() {
            if self.participants[at].host == host {
                self.forget_holdings(at);
            }
        }
    }

    fn forget_holdings(&mut self, at: usize) {
        let participant = &mut self.participants[at];

        self.holdings_changed |= participant.id.is_some();
        *participant =
            Participant { host: participant.host, join: participant.join.clone(), ..Participant::default() };
    }

    pub(super) fn wake_participant(&mut self, at: usize) {
        self.set_timer(self.now.time + HEARTBEAT, Timer::Participant(at));

        let answer = self.reaches_masters(self.participants[at].host).then(|| self.take_part(at));
        if answer
            .is_some_and(|answer| answer.is_err_and(|refusal| refusal.code() == pb::RefusalCode::NotFound))
        {
            self.forget_holdings(at);
        }

        // What it holds counts only while it has a lease, which may just have ended.
        let until = self.participants[at].leased_until;
        self.holdings_changed |= (until..until + HEARTBEAT).contains(&self.now.time);
    }

    /// Joins, leaves or sends a heartbeat.
    pub(super) fn take_part(&mut self, at: usize) -> Result<(), pb::Refusal> {
        let participant = &self.participants[at];
        let is_drained = self.hosts[participant.host].drains > 0;
        let is_writer = participant.join.role() == ParticipantRole::Writer;

        match participant.id {
            None if is_drained => {}
            None => self.participants[at].id = Some(self.call_v2(participant.join.clone())?.id),
            Some(id) if is_drained && is_writer => {
                self.call(pb::RemoveParticipantRequest { request_id: None, id, stopped: true })?;
                self.forget_holdings(at);
            }
            Some(id) if is_drained != participant.is_draining => {
                self.call_v2(message!(v2::DrainQueryNodeRequest { participant: id, undo: !is_drained }))?;
                self.participants[at].is_draining = is_drained;
            }
            Some(id) => self.beat(at, id)?,
        }
        Ok(())
    }

    fn beat(&mut self, at: usize, id: u64) -> Result<(), pb::Refusal> {
        let owned = self.participants[at].channels.iter();
        let channels = owned.map(|owned| message!(v2::ChannelProgress { ownership: Some(*owned) })).collect();
        let orders =
            self.call_v2(message!(v2::ParticipantHeartbeatRequest { participant: id, channels: channels }))?;

        let participant = &mut self.participants[at];
        self.holdings_changed |= participant.leased_until <= self.now.time;
        participant.leased_until = self.now.time + Duration::from_millis(participant.join.ttl_ms);

        self.holdings_changed |= !orders.give_up.is_empty() || !orders.take.is_empty();
        participant.channels.retain(|owned| !orders.give_up.contains(owned));
        participant.channels.extend(orders.take.iter().filter_map(|taken| taken.ownership));

        let loaded = self.load_segments(at, &orders.load);
        for copy in &orders.release {
            self.participants[at].segments.remove(&copy.segment);
        }
        if !loaded.is_empty() || !orders.release.is_empty() {
            self.holdings_changed = true;
            self.call_v2(message!(v2::ReportCopiesRequest {
                participant: id,
                loaded: loaded,
                released: orders.release
            }))?;
        }
        Ok(())
    }

    /// Loads as many of these segments as there was time for, and returns them.
    fn load_segments(&mut self, at: usize, wanted: &[v2::CopyAssignment]) -> Vec<v2::LoadedCopy> {
        let each = self.begun.map_or(Duration::ZERO, |_| self.setup.load);
        let mut since = self.participants[at].loading_since.take().unwrap_or(self.now.time);
        let mut loaded = Vec::new();

        for copy in wanted.iter().filter_map(|assignment| assignment.copy) {
            if since + each > self.now.time {
                self.participants[at].loading_since = Some(since);
                self.busy_for(Duration::ZERO);
                break;
            }

            since = since + each;
            self.participants[at].segments.insert(copy.segment);
            loaded.push(message!(v2::LoadedCopy {
                copy: Some(copy),
                memory_bytes: self.memory_of(copy.segment)
            }));
        }
        loaded
    }

    /// A copy takes as much memory as the last one of its segment.
    fn memory_of(&self, segment: u64) -> u64 {
        self.records::<v2::Place>(&format!("places/{segment:020}"))
            .first()
            .map_or(0, |place| place.memory_bytes)
    }
}
