//! Answers the heartbeats of migration workers. The position of a relay or a subtask changes all the time, so only the leader
//! keeps it, in memory, and adds it to the lists of sources.

use super::Node;
use crate::{
    command::sources,
    lead::ProposalKind,
    state::worker_offline,
    types::{LeaseId, Time},
};
use quorate_proto::v1::{self as pb, client_reply::Body};

impl Node {
    /// Answers a migration worker's heartbeat. Its lease is renewed as of `heard`, the moment when the heartbeat arrived.
    pub(super) fn worker_heartbeat(
        &mut self,
        beat: pb::WorkerHeartbeatRequest,
        heard: Time,
    ) -> Result<pb::ClientReply, pb::Refusal> {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_active()) else {
            return Err(self.unavailable("this node has just been deposed"));
        };

        let (lease, assignment, has_news) = self.state.hear_worker(&beat)?;
        if !lead.renew(lease, heard) {
            return Err(worker_offline(&beat.name));
        }

        lead.worker_reports.insert(lease, beat.reports.clone());
        if has_news && lead.is_free(ProposalKind::Worker(lease)) {
            self.propose_tracked(ProposalKind::Worker(lease), sources::command(beat));
        }

        Ok(pb::ClientReply { index: self.state.index().0, body: Some(Body::WorkerAssignment(assignment)) })
    }

    /// What migration workers have last reported of their relays and subtasks. Only a leader knows it.
    pub fn worker_reports(&self) -> impl Iterator<Item = &pb::UnitReport> {
        self.lead.iter().flat_map(|lead| lead.worker_reports.values().flatten())
    }

    /// Fills the newest reported positions into a list of sources. Other replies are returned unchanged.
    pub(super) fn with_positions(&self, mut reply: pb::ClientReply) -> pb::ClientReply {
        let (Some(Body::ListSources(list)), Some(lead)) = (&mut reply.body, &self.lead) else { return reply };

        let fill = |observed: &mut Option<pb::Observed>, lease: LeaseId, task: &str| {
            let report = lead.worker_reports.get(&lease).into_iter().flatten().find(|it| it.task == task);
            if let Some((observed, newest)) =
                observed.as_mut().zip(report.and_then(|it| it.observed.as_ref()))
            {
                observed.position.clone_from(&newest.position);
            }
        };

        for status in &mut list.sources {
            status.relays.iter_mut().for_each(|it| fill(&mut it.relay_observed, LeaseId(it.lease), ""));
            if let Some(lease) = status.bound.as_ref().and_then(|it| self.state.worker_lease(&it.worker)) {
                status.subtasks.iter_mut().for_each(|it| fill(&mut it.observed, lease, &it.task));
            }
        }
        reply
    }
}
